//! Machines: each has an address, a disk and a clock.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use crate::baton::Waiters;
use crate::disk::{Disk, DiskFaults};
use crate::net::Stream;
use crate::process::{Exit, Process};
use crate::state::{Kernel, MS, SECOND, Time, with};
use crate::tasks::wait_for;

/// The wall clock at the start of every run: 1 January 2026.
const START: Time = 1_767_225_600 * SECOND;

/// The state of the way from one machine to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Link {
    /// It has the usual latency.
    Up,
    /// It takes up to this much longer.
    Slow(Duration),
    /// Nothing arrives. What was sent arrives when the link is up again, as with TCP.
    Cut,
    /// The same, but only for connections to this port and the next 15.
    CutPorts(u16),
}

/// What the kernel knows of a machine.
pub struct Machine {
    pub name: String,
    pub ip: Ipv4Addr,
    pub disk: Disk,
    /// They wait for the next change of a directory, or the next fsync.
    pub disk_watchers: Waiters,
    pub disk_events: u64,
    pub has_power: bool,
    pub power_cuts: u16,
    /// The resident memory that its processes find in `/proc`, in pages.
    pub resident_pages: u32,
    /// The links to other machines that are not up.
    pub links: BTreeMap<usize, Link>,
    /// The wall clock at the virtual time 0.
    pub epoch: Time,
}

impl Kernel {
    /// The machine of the running thread.
    pub fn machine(&mut self) -> &mut Machine {
        let host = self.process().host;
        &mut self.hosts[host]
    }

    /// Gives a file of `host` the present time.
    pub fn touch(&mut self, host: usize, inode: usize) {
        let machine = &mut self.hosts[host];
        machine.disk.touch(inode, machine.epoch + self.now);
    }

    /// Tells the watchers of a disk that something has happened.
    pub fn disk_event(&mut self, host: usize) {
        self.hosts[host].disk_events += 1;
        let watchers = std::mem::take(&mut self.hosts[host].disk_watchers);
        self.wake_all(watchers);
    }
}

/// A machine, as a task sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Host(usize);

impl Host {
    /// Adds a machine. Its disk has only the empty directory `/data`, in which processes start.
    pub fn new(name: &str, ip: Ipv4Addr) -> Host {
        with(|k| {
            k.hosts.push(Machine {
                name: name.to_owned(),
                ip,
                disk: Disk::new(),
                disk_watchers: Waiters::default(),
                disk_events: 0,
                has_power: true,
                power_cuts: 0,
                resident_pages: 0,
                links: BTreeMap::new(),
                epoch: START,
            });
            Host(k.hosts.len() - 1)
        })
    }

    fn with<T>(self, work: impl FnOnce(&mut Machine) -> T) -> T {
        with(|k| work(&mut k.hosts[self.0]))
    }

    /// Its address.
    pub fn ip(self) -> Ipv4Addr {
        self.with(|machine| machine.ip)
    }

    /// Starts the program. After a power cut, this boots the machine.
    pub fn start(self, args: Vec<String>) -> Process {
        with(|k| {
            k.hosts[self.0].has_power = true;
            k.retransmit();
            k.start_process(self.0, args)
        })
    }

    /// Ends its processes without a word to their peers. What was not synced is lost or torn.
    pub fn power_cut(self) {
        with(|k| {
            k.hosts[self.0].has_power = false;
            k.hosts[self.0].power_cuts += 1;
            k.forget_sockets(self.0);
            for id in 0..k.processes.len() {
                if k.processes[id].host == self.0 {
                    k.end_process(id, Exit::Killed);
                }
            }
            k.hosts[self.0].disk.lose_power(&mut k.random);
        });
    }

    /// Sets its wall clock forward or back.
    pub fn step_clock(self, ms: i64) {
        self.with(|machine| machine.epoch = machine.epoch.saturating_add_signed(ms * MS as i64));
    }

    /// Sets the faults of its disk.
    pub fn set_disk(self, faults: DiskFaults) {
        self.with(|machine| machine.disk.faults = faults);
    }

    /// Waits until a directory has changed or a file was synced. The caller runs before the next such event, so a
    /// kill can hit the moment between two renames.
    pub async fn disk_event(self) {
        let before = self.with(|machine| machine.disk_events);
        wait_for(|k, waiter| {
            k.hosts[self.0].disk_watchers.add(waiter);
            (k.hosts[self.0].disk_events > before).then_some(())
        })
        .await;
    }

    /// The paths and sizes of all its files.
    pub fn files(self) -> Vec<(String, u64)> {
        self.with(|machine| machine.disk.all_files())
    }

    /// The content of a file.
    pub fn read_file(self, path: &str) -> Option<Vec<u8>> {
        self.with(|machine| Some(machine.disk.content(machine.disk.find(path).ok()?).to_vec()))
    }

    /// Writes a file, which is on the disk at once.
    ///
    /// # Panics
    /// If its directory does not exist, or the disk is full.
    pub fn write_file(self, path: &str, bytes: &[u8]) {
        self.with(|machine| machine.disk.install(path, bytes)).expect("the file can be written");
    }

    /// Removes the files whose paths are `lost`, and the directories that are empty then. No process may be running.
    pub fn lose_files(self, is_lost: impl Fn(&str) -> bool) {
        self.with(|machine| {
            for (path, _) in machine.disk.all_files().into_iter().filter(|(path, _)| is_lost(path)) {
                machine.disk.remove(&path, false).expect("the file is there");
            }
            machine.disk.remove_empty_directories();
            let faults = machine.disk.faults;
            machine.disk = machine.disk.copy();
            machine.disk.faults = faults;
        });
    }

    /// Replaces the files of `other` by those that this machine has now.
    pub fn copy_disk_to(self, other: Host) {
        let copy = self.with(|machine| machine.disk.copy());
        other.with(|machine| machine.disk = copy);
    }

    /// Sets the state of the way to another machine. The way back stays as it is.
    pub fn set_link(self, to: Host, link: Link) {
        with(|k| {
            k.hosts[self.0].links.insert(to.0, link);
            k.retransmit();
        });
    }

    /// Sets the resident memory that the processes of the machine find, if they start later.
    pub fn set_resident_pages(self, pages: u32) {
        self.with(|machine| machine.resident_pages = pages);
    }

    /// Resets all connections between the two machines.
    pub fn reset_connections(self, other: Host) {
        with(|k| k.reset_connections(self.0, other.0));
    }

    /// Opens a connection from this machine.
    ///
    /// # Errors
    /// The connection is refused, or no machine has the address.
    pub async fn connect(self, to: SocketAddr) -> io::Result<Stream> {
        Stream::connect(self.0, to).await
    }
}
