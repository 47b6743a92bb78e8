//! A machine, and the supervisor that starts its server again whenever it has ended.

use std::cell::Cell;
use std::time::Duration;

use kernel::{Exit, Host, Process};

use super::books::Stamp;
use super::history::{Aof, End, Ending, Files, Span};
use super::requests::judge;
use super::setup::{FIRST_PORT, Setup, address};
use super::world::World;
use super::{checks, followers, synchronous};

/// How long a server stays down after an end that no step has asked for.
const USUAL_DOWNTIME: Duration = Duration::from_millis(300);

/// What a step wants to happen between the end of a process and the next start.
#[derive(Clone, Copy)]
pub struct Restart {
    pub how: Ending,
    pub downtime: Duration,
    /// The new number of cores.
    pub cores: Option<usize>,
    /// The core whose `nodes.conf` is lost.
    pub loses_nodes_file: Option<usize>,
}

impl Restart {
    pub fn after(how: Ending, downtime: Duration) -> Restart {
        Restart { how, downtime, cores: None, loses_nodes_file: None }
    }
}

/// A host with one server.
pub struct Machine {
    pub host: Host,
    index: usize,
    process: Cell<Option<Process>>,
    /// The number of starts so far.
    pub life: Cell<u64>,
    pub cores: Cell<usize>,
    /// `appendonly` for the next start. The operator keeps it as CONFIG SET has left it.
    pub appendonly: Cell<bool>,
    /// `replicaof` for the next start. The operator changes it before the order to the running process.
    pub follows: Cell<Option<usize>>,
    /// `dir` for the next start.
    pub dir: Cell<&'static str>,
    pub files: Cell<Files>,
    /// The number of steps that make the disk fail right now.
    pub disk_errors: Cell<usize>,
    /// A step is changing `min-replicas-to-write`, and since when the process has been bound by that.
    pub demands_replicas: Cell<bool>,
    pub refuses_since: Cell<Option<Stamp>>,
    restart: Cell<Option<Restart>>,
    /// The operator wants the next start to take older files.
    rewinds: Cell<bool>,
}

impl Machine {
    pub fn new(setup: &Setup, index: usize) -> Machine {
        let files = Files {
            aof: Aof::Off,
            saved_at: Duration::ZERO,
            unsynced_since: Span::OPEN,
            stopped_since: None,
            failing_since: None,
        };
        let (cores, follows) = setup.first_start(index);
        Machine {
            host: Host::new(&format!("machine {index}"), address(index)),
            index,
            process: Cell::new(None),
            life: Cell::new(0),
            cores: Cell::new(cores),
            appendonly: Cell::new(setup.appendonly),
            follows: Cell::new(follows),
            dir: Cell::new("/data"),
            files: Cell::new(files),
            disk_errors: Cell::new(0),
            demands_replicas: Cell::new(false),
            refuses_since: Cell::new(None),
            restart: Cell::new(None),
            rewinds: Cell::new(false),
        }
    }

    /// The process, unless it has ended.
    pub fn running(&self) -> Option<Process> {
        self.process.get().filter(|process| process.exit().is_none())
    }

    pub fn change_files(&self, change: impl FnOnce(&mut Files)) {
        let mut files = self.files.get();
        change(&mut files);
        self.files.set(files);
    }

    pub fn is_asked_to_end(&self) -> bool {
        self.restart.get().is_some()
    }

    /// Notes that a step is about to end the process. Of several ways to end it, the harshest counts.
    pub fn expect_end(&self, restart: Restart) {
        if self.restart.get().is_none_or(|earlier| restart.how as u8 >= earlier.how as u8) {
            self.restart.set(Some(restart));
        }
    }

    pub fn start(&self, setup: &Setup) -> Process {
        let (cores, appendonly) = (self.cores.get(), self.appendonly.get());
        kernel::note(format_args!("machine {} starts its server, cores {cores}", self.index));
        self.change_files(|files| {
            files.aof = if appendonly { Aof::On } else { Aof::Off };
            files.failing_since = (self.disk_errors.get() > 0).then(kernel::now);
        });
        let mut arguments = setup.arguments(self.index, cores, appendonly, self.follows.get());
        arguments.extend(["--dir", self.dir.get()].map(str::to_owned));
        if self.rewinds.take() {
            arguments.extend(["--load-mismatched-files", "rewind"].map(str::to_owned));
        }
        let process = self.host.start(arguments);
        self.process.set(Some(process));
        self.refuses_since.set(None);
        self.life.set(self.life.get() + 1);
        process
    }

    /// Keeps the server running for the rest of the run, and enters each of its ends in the history.
    pub async fn supervise(&self, world: &'static World) {
        let (mut most_cores, mut processes) = (self.cores.get(), Vec::new());
        loop {
            let process = self.start(&world.setup);
            world.history.borrow_mut().processes.push(process);
            processes.push(process);
            if self.follows.get().is_some() && self.life.get() > 1 {
                kernel::spawn(followers::read_after_start(world, self.index, process));
            }
            let exit = process.ended().await;
            let asked = self.restart.take();
            let code = if let Exit::Code(code) = exit { Some(code) } else { None };
            if code == Some(1) && self.cores.get() < most_cores && self.needs_all_cores(world, process) {
                self.cores.set(most_cores);
                continue;
            }
            // Only now, having been told, does the operator give up what the files lack.
            if code == Some(1) && process.log().iter().any(|line| line.contains("promoted before its AOF")) {
                kernel::count("the start of a replica that was promoted too early is refused");
                let ends = &mut world.history.borrow_mut().ends;
                let last = ends.iter_mut().rfind(|end| end.machine == self.index).expect("it has run before");
                assert_ne!(last.how, Ending::Shutdown, "a shutdown must complete the AOF");
                last.files.aof = Aof::Starting;
                self.rewinds.set(true);
                continue;
            }
            if code == Some(1) && process.log().iter().any(|line| line.contains("Bad file format")) {
                judge(world, |judge| checks::aof_may_be_damaged(judge, self.index));
            }
            checks::exit_has_a_reason(self.index, code, asked.is_some(), self.files.get());
            let mut restart = asked.unwrap_or(Restart::after(Ending::Crash, USUAL_DOWNTIME));
            if code != Some(0) && !matches!(restart.how, Ending::PowerCut | Ending::LostDisk) {
                restart = Restart::after(Ending::Crash, restart.downtime);
            }
            self.enter_end(world, &processes, restart);
            if restart.how == Ending::LostDisk {
                self.host.lose_files(|path| !path.contains("nodes.conf") && !path.contains("group.conf"));
            }
            if world.setup.is_group() {
                super::group::note_end(world, self.index, restart.how);
            }
            if let Some(core) = restart.loses_nodes_file {
                self.lose_nodes_file(core);
            }
            kernel::sleep(restart.downtime).await;
            self.cores.set(restart.cores.unwrap_or(self.cores.get()));
            most_cores = most_cores.max(self.cores.get());
        }
    }

    /// Whether the start of `process` with fewer cores was refused for a reason that the manual gives: a core that would be
    /// removed still owns slots, or has an outdated AOF, and no later save shows that it is not needed.
    fn needs_all_cores(&self, world: &World, process: Process) -> bool {
        let (history, log) = (world.history.borrow(), process.log());
        let has_said = |text| log.iter().any(|line| line.contains(text));
        let mut ends = history.ends.iter().filter(|end| end.machine == self.index);
        let is_saved_later = ends.clone().next_back().is_some_and(|last| {
            last.files.aof == Aof::Off && last.how == Ending::Shutdown && world.setup.has_save_points
        });
        let needs_aof = has_said("while the AOF was off. Start once with cores")
            && ends.any(|end| end.files.aof != Aof::On)
            && (!is_saved_later || history.has_clock_steps);
        let has_slots = has_said("cores, but cores is");
        if needs_aof {
            kernel::count("a start with fewer cores is refused after the AOF was off");
        } else if has_slots {
            kernel::count("a start with fewer cores is refused");
        }
        needs_aof || has_slots
    }

    /// Empties the `nodes.conf` of a core, if all cores have one from which it can be restored.
    fn lose_nodes_file(&self, core: usize) {
        let path = |core: usize| format!("{}/{}/nodes.conf", self.dir.get(), FIRST_PORT + core as u16);
        let has_file = |core| self.host.read_file(&path(core)).is_some_and(|content| !content.is_empty());
        if (0..self.cores.get()).all(has_file) {
            kernel::note(format_args!("core {core} of machine {} loses its nodes.conf", self.index));
            self.host.write_file(&path(core), b"");
        }
    }

    fn enter_end(
        &self,
        world: &'static World,
        processes: &[Process],
        Restart { how, downtime, .. }: Restart,
    ) {
        kernel::note(format_args!("the server of machine {} has ended: {how:?}", self.index));
        let (machine, is_of_follower) = (self.index, self.follows.get().is_some());
        let (down, files, recovered_ends) =
            (Span::from_now(downtime), self.files.get(), world.history.borrow().recovered_ends);
        let has_lone_master = synchronous::has_lone_master(processes, self.cores.get())
            || world.history.borrow().lone_masters.contains(&machine);
        let end = End { machine, is_of_follower, how, down, files, has_lone_master, recovered_ends };
        world.history.borrow_mut().ends.push(end);
        if world.setup.is_synchronous && !world.setup.is_group() {
            kernel::spawn(synchronous::watch_recovery(world));
        }
        world.books.borrow_mut().writes.iter_mut().for_each(|write| write.reached[machine] = None);
        self.change_files(|files| files.stopped_since = None);
        self.change_files(|files| match how {
            Ending::Shutdown if world.setup.has_save_points => files.saved_at = kernel::now(),
            Ending::Crash => files.unsynced_since = files.unsynced_since.min(kernel::now()),
            Ending::LostDisk => files.saved_at = Duration::ZERO,
            _ => {}
        });
    }
}
