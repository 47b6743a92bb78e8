//! Finds the server among the processes of a machine.

use crate::machine::cpus;
use crate::root::MachineFiles;

/// The port of a server that was given none.
pub const DEFAULT_PORT: u16 = 6379;

/// The state LISTEN in `/proc/net/tcp`.
const LISTEN: &str = "0A";

/// The process of the server that listens at `port`. The only server of a machine is also taken if no port was given,
/// or if its sockets cannot be seen: those of another user, or in a recording.
pub fn find(root: &MachineFiles, port: Option<u16>) -> Option<u32> {
    let pid = root.unrecorded(|| {
        let all = root.processes("ringmaster");
        let listens = |pid: u32| listens(root, pid, port.unwrap_or(DEFAULT_PORT));
        match all[..] {
            [only] if port.is_none() || listens(only).is_none() => Some(only),
            _ => all.into_iter().find(|pid| listens(*pid) == Some(true)),
        }
    })?;
    // This puts it into a recording.
    root.read(&format!("/proc/{pid}/comm")).ok().map(|_| pid)
}

/// The CPU of each core of a running server; `None` if they are not pinned, or cannot be seen.
pub fn cpus_of_cores(root: &MachineFiles, pid: u32) -> Option<Vec<usize>> {
    let folder = format!("/proc/{pid}/task");
    let core = |thread: &String| {
        let index: usize =
            root.read(&format!("{folder}/{thread}/comm")).ok()?.strip_prefix("core-")?.parse().ok()?;
        Some((index, cpus::allowed(root, &format!("{folder}/{thread}"))))
    };
    let mut cores: Vec<(usize, Vec<usize>)> = root.list(&folder).iter().filter_map(core).collect();
    cores.sort();
    let only = |(_, cpus): &(usize, Vec<usize>)| (cpus.len() == 1).then(|| cpus[0]);
    cores.iter().map(only).collect::<Option<Vec<usize>>>().filter(|cpus| !cpus.is_empty())
}

/// Whether a running server has an io_uring; `None` if its descriptors cannot be seen.
pub fn has_io_uring(root: &MachineFiles, pid: u32) -> Option<bool> {
    let folder = format!("/proc/{pid}/fd");
    let kind = |fd: &String| match root.link(&format!("{folder}/{fd}"))?.as_str() {
        "anon_inode:[io_uring]" => Some(true),
        "anon_inode:[eventpoll]" => Some(false),
        _ => None,
    };
    let first = root.unrecorded(|| root.list(&folder).into_iter().find(|fd| kind(fd).is_some()))?;
    // This puts it into a recording.
    kind(&first)
}

/// Whether the process has a socket that listens at `port`; `None` if that cannot be seen.
fn listens(root: &MachineFiles, pid: u32, port: u16) -> Option<bool> {
    let folder = format!("/proc/{pid}/fd");
    let open: Vec<String> =
        root.list(&folder).iter().filter_map(|fd| root.link(&format!("{folder}/{fd}"))).collect();
    let tables =
        ["tcp", "tcp6"].map(|name| root.read(&format!("/proc/{pid}/net/{name}")).unwrap_or_default());
    let is_it = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, local, _, LISTEN, _, _, _, _, _, inode, ..] => {
            local.ends_with(&format!(":{port:04X}")) && open.contains(&format!("socket:[{inode}]"))
        }
        _ => false,
    };
    (!open.is_empty()).then(|| tables.iter().flat_map(|table| table.lines()).any(is_it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_decides() {
        let text = "== /proc/{7..8}/comm\nringmaster\n\
            == /proc/7/fd/5 -> socket:[70]\n== /proc/8/fd/5 -> socket:[80]\n== /proc/{7..8}/net/tcp\n\
            0: 00000000:1B58 00000000:0000 0A 0:0 0:0 0 0 0 70 1\n\
            1: 00000000:1B62 00000000:0000 0A 0:0 0:0 0 0 0 80 1\n";
        let root = MachineFiles::recorded(text).unwrap();
        assert_eq!([Some(7010), Some(7020), None].map(|port| find(&root, port)), [Some(8), None, None]);
        assert_eq!(root.recording(), "== /proc/8/comm\nringmaster\n");
        let alone = MachineFiles::recorded(&text.replacen("{7..8}", "7", 1)).unwrap();
        assert_eq!([Some(7000), Some(7010), None].map(|port| find(&alone, port)), [Some(7), None, Some(7)]);
    }
}
