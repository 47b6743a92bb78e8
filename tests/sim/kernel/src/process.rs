//! Processes: their start, their signals, their output and their end.

use std::collections::VecDeque;
use std::mem::take;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use crate::baton::{self, Waiter, Waiters};
use crate::descriptors::Object;
use crate::journal::Kind;
use crate::state::{Kernel, Time, shared, with};
use crate::tasks::wait_for;

/// How a process has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// It has exited with this status.
    Code(i32),
    /// By a signal or a power cut.
    Killed,
}

/// The signals that a task can send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    /// SIGTERM
    Term,
    /// SIGINT
    Int,
    /// SIGKILL
    Kill,
    /// SIGSTOP
    Stop,
    /// SIGCONT
    Cont,
}

/// What the kernel knows of a process.
#[derive(Default)]
pub struct ProcessState {
    pub host: usize,
    pub args: Vec<String>,
    /// `None` until it is forked.
    pub real_pid: Option<libc::pid_t>,
    /// The open file of each descriptor.
    pub descriptors: Vec<Option<usize>>,
    pub working_directory: String,
    /// The address space that its calls of `mmap` have taken.
    pub mapped_bytes: usize,
    /// Whether it has blocked signals in order to wait for them. Until then they end it.
    pub takes_signals: bool,
    pub signals: VecDeque<libc::c_int>,
    pub is_stopped: bool,
    pub exit: Option<Exit>,
    /// They wait for a signal or for the end.
    pub waiters: Waiters,
    log: Vec<String>,
    unfinished_line: Vec<u8>,
}

impl Kernel {
    /// The process of the running thread.
    pub fn process(&mut self) -> &mut ProcessState {
        let id = self.thread().process;
        &mut self.processes[id]
    }

    /// Adds a process, which is forked when its main thread is due.
    pub fn start_process(&mut self, host: usize, args: Vec<String>) -> Process {
        let id = self.processes.len();
        let descriptors =
            [Object::Null, Object::Log, Object::Log].map(|object| Some(self.add_file(object))).into();
        let working_directory = crate::disk::WORKING_DIRECTORY.to_owned();
        self.processes.push(ProcessState {
            host,
            args,
            descriptors,
            working_directory,
            ..ProcessState::default()
        });
        self.add_thread(id);
        Process(id)
    }

    /// Sends a signal that a process can wait for.
    pub fn send_signal(&mut self, id: usize, signal: libc::c_int) {
        let process = &mut self.processes[id];
        if !process.takes_signals {
            return self.end_process(id, Exit::Killed);
        }
        if !process.signals.contains(&signal) {
            process.signals.push_back(signal);
        }
        let waiters = take(&mut process.waiters);
        self.wake_all(waiters);
    }

    /// Ends a process, unless it has ended, and closes its files.
    pub fn end_process(&mut self, id: usize, exit: Exit) {
        let process = &mut self.processes[id];
        if process.exit.is_some() {
            return;
        }
        process.exit = Some(exit);
        // If the process is the one that runs this code, it exits when it has passed the baton on.
        if let Some(pid) = process.real_pid.filter(|pid| *pid != shared().holder.load(SeqCst)) {
            // SAFETY: takes numbers only. The process still runs, so the ID is its own.
            unsafe { libc::kill(pid, libc::SIGKILL) };
        }
        let (descriptors, waiters, host) =
            (take(&mut process.descriptors), take(&mut process.waiters), process.host);
        self.record(Kind::Note, format!("{}: the process has ended: {exit:?}", self.hosts[host].name));
        let threads = self.threads_of(id);
        self.schedule.living.retain(|thread| !threads.contains(thread));
        descriptors.into_iter().flatten().for_each(|file| self.release(file));
        self.wake_all(waiters);
    }

    /// Takes what the running process prints.
    pub fn print(&mut self, bytes: &[u8]) {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            let process = self.process();
            process.unfinished_line.extend_from_slice(piece);
            if piece.ends_with(b"\n") {
                let line =
                    String::from_utf8_lossy(take(&mut process.unfinished_line).trim_ascii_end()).into_owned();
                process.log.push(line.clone());
                let host = process.host;
                self.record(Kind::Log, format!("{}: {line}", self.hosts[host].name));
            }
        }
    }
}

/// Ends the process of the running thread.
pub fn exit(exit: Exit) -> ! {
    with(|k| {
        let id = k.thread().process;
        k.end_process(id, exit);
    });
    baton::end_thread()
}

/// A process, as a task sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Process(usize);

impl Process {
    /// Sends a signal.
    pub fn signal(self, signal: Signal) {
        with(|k| match signal {
            Signal::Term => k.send_signal(self.0, libc::SIGTERM),
            Signal::Int => k.send_signal(self.0, libc::SIGINT),
            Signal::Kill => k.end_process(self.0, Exit::Killed),
            Signal::Stop | Signal::Cont => k.processes[self.0].is_stopped = signal == Signal::Stop,
        });
    }

    /// Keeps the thread named `core-INDEX` from running for `time`.
    pub fn stall_core(self, index: usize, time: Duration) {
        let name = format!("core-{index}");
        with(|k| {
            for id in k.threads_of(self.0) {
                let thread = &mut k.schedule.threads[id];
                if thread.name == name {
                    thread.stalled_until = thread.stalled_until.max(k.now + time.as_nanos() as Time);
                }
            }
        });
    }

    /// How it has ended; `None` while it runs.
    pub fn exit(self) -> Option<Exit> {
        with(|k| k.processes[self.0].exit)
    }

    /// Waits for its end.
    pub async fn ended(self) -> Exit {
        wait_for(|k, waiter: Waiter| {
            k.processes[self.0].waiters.add(waiter);
            k.processes[self.0].exit
        })
        .await
    }

    /// The lines that it has printed.
    pub fn log(self) -> Vec<String> {
        with(|k| k.processes[self.0].log.clone())
    }
}
