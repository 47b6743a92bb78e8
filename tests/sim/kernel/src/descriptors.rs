//! Descriptors and the open files behind them: reading, writing, syncing and closing.

use std::collections::VecDeque;
use std::mem::take;

use libc::{EAGAIN, EBADF, EINVAL, c_int};

use crate::Result;
use crate::baton::{Waiter, Waiters};
use crate::disk::Fsync;
use crate::epoll::Interest;
use crate::state::{Kernel, MS, Time};

/// What an open file is.
pub enum Object {
    /// `/dev/null`, or a file that is closed.
    Null,
    /// Standard output or standard error.
    Log,
    /// What is left to read of a file in `/proc`.
    Text(Vec<u8>),
    /// A file or a directory.
    Inode {
        host: usize,
        inode: usize,
        position: u64,
    },
    Socket(usize),
    /// An eventfd.
    Event {
        count: u64,
        waiters: Waiters,
    },
    Ring(usize),
    Epoll(VecDeque<Interest>),
}

/// An open file. Duplicates of a descriptor and operations of an io_uring share it.
pub struct OpenFile {
    pub object: Object,
    /// The flags of `open` and `F_SETFL`.
    pub flags: c_int,
    pub references: usize,
    /// The error of an fsync through another open file, which its own next fsync reports too.
    sync_error: Option<c_int>,
}

impl Kernel {
    /// Adds an open file with one reference.
    pub fn add_file(&mut self, object: Object) -> usize {
        self.files.push(OpenFile { object, flags: libc::O_RDWR, references: 1, sync_error: None });
        self.files.len() - 1
    }

    /// Opens `object` in the running process.
    pub fn open(&mut self, object: Object, flags: c_int) -> c_int {
        let file = self.add_file(object);
        self.files[file].flags = flags;
        self.add_descriptor(file)
    }

    /// Gives a reference to `file` the lowest free descriptor.
    pub fn add_descriptor(&mut self, file: usize) -> c_int {
        let descriptors = &mut self.process().descriptors;
        let fd = descriptors.iter().position(Option::is_none).unwrap_or(descriptors.len());
        descriptors.resize(descriptors.len().max(fd + 1), None);
        descriptors[fd] = Some(file);
        fd as c_int
    }

    /// The open file of a descriptor of the running process.
    pub fn file(&mut self, fd: c_int) -> Result<usize> {
        self.process().descriptors.get(fd as usize).copied().flatten().ok_or(EBADF)
    }

    /// The socket that `file` is.
    pub fn socket_of(&self, file: usize) -> Result<usize> {
        if let Object::Socket(id) = self.files[file].object { Ok(id) } else { Err(libc::ENOTSOCK) }
    }

    /// The machine and the inode of `file`.
    pub fn inode_of(&self, file: usize) -> Result<(usize, usize)> {
        if let Object::Inode { host, inode, .. } = self.files[file].object {
            Ok((host, inode))
        } else {
            Err(EINVAL)
        }
    }

    /// Closes a descriptor of the running process.
    pub fn close(&mut self, fd: c_int) -> Result<()> {
        let file = self.file(fd)?;
        self.process().descriptors[fd as usize] = None;
        self.release(file);
        Ok(())
    }

    /// Gives up a reference to `file`. The last one closes it.
    pub fn release(&mut self, file: usize) {
        self.files[file].references -= 1;
        if self.files[file].references > 0 {
            return;
        }
        match std::mem::replace(&mut self.files[file].object, Object::Null) {
            Object::Inode { host, .. } => self.hosts[host].disk.unlock(file),
            Object::Socket(id) => self.close_socket(id),
            // Linux frees a ring, and the sockets that its operations hold, some time after it was closed.
            Object::Ring(id) => {
                let time = self.now + self.up_to(20 * MS);
                self.at(time, move |k| k.free_ring(id));
            }
            Object::Null | Object::Text(_) | Object::Log | Object::Event { .. } | Object::Epoll(_) => {}
        }
    }

    /// Wakes `waiter` when `file` may have become readable or writable.
    pub fn watch(&mut self, file: usize, waiter: Waiter) {
        match &mut self.files[file].object {
            Object::Socket(id) => self.sockets[*id].waiters.add(waiter),
            Object::Event { waiters, .. } => waiters.add(waiter),
            Object::Null
            | Object::Text(_)
            | Object::Log
            | Object::Inode { .. }
            | Object::Ring(_)
            | Object::Epoll(_) => {}
        }
    }

    /// Whether a read, or with `for_writing` a write, would not have to wait.
    pub fn is_ready(&self, file: usize, for_writing: bool) -> bool {
        match self.files[file].object {
            Object::Socket(id) if for_writing => self.can_send(id),
            Object::Socket(id) => self.sockets[id].can_receive(),
            Object::Event { count, .. } => for_writing || count > 0,
            Object::Null
            | Object::Text(_)
            | Object::Log
            | Object::Inode { .. }
            | Object::Ring(_)
            | Object::Epoll(_) => true,
        }
    }

    /// Reads from `file` without waiting, at the offset `at` or at its position.
    pub fn read(&mut self, file: usize, buffer: &mut [u8], at: Option<u64>) -> Result<usize> {
        let OpenFile { object, flags, .. } = &mut self.files[file];
        match object {
            Object::Inode { .. } if *flags & libc::O_ACCMODE == libc::O_WRONLY => Err(EBADF),
            Object::Inode { host, inode, position } => {
                let len = self.hosts[*host].disk.read(*inode, at.unwrap_or(*position), buffer)?;
                *position += if at.is_none() { len as u64 } else { 0 };
                Ok(len)
            }
            Object::Text(rest) => {
                let len = rest.len().min(buffer.len());
                buffer[..len].copy_from_slice(&rest[..len]);
                // The server uses `pread` only to read such a file from its start again.
                rest.drain(..if at.is_none() { len } else { 0 });
                Ok(len)
            }
            &mut Object::Socket(id) => self.receive(id, buffer),
            Object::Event { count: 0, .. } => Err(EAGAIN),
            Object::Event { count, .. } => {
                buffer.get_mut(..8).ok_or(EINVAL)?.copy_from_slice(&take(count).to_ne_bytes());
                Ok(8)
            }
            Object::Null | Object::Log | Object::Ring(_) | Object::Epoll(_) => Ok(0),
        }
    }

    /// Writes to `file` without waiting, at the offset `at` or at its position.
    pub fn write(&mut self, file: usize, bytes: &[u8], at: Option<u64>) -> Result<usize> {
        let OpenFile { object, flags, .. } = &mut self.files[file];
        match object {
            Object::Inode { .. } if *flags & libc::O_ACCMODE == libc::O_RDONLY => return Err(EBADF),
            Object::Inode { host, inode, position } => {
                let disk = &mut self.hosts[*host].disk;
                let end = (*flags & libc::O_APPEND != 0).then(|| disk.content(*inode).len() as u64);
                let start = end.or(at).unwrap_or(*position);
                let len = disk.write(*inode, start, bytes)?;
                *position = if at.is_none() { start + len as u64 } else { *position };
                self.journal.digest(&bytes[..len]);
                let (host, inode) = (*host, *inode);
                self.touch(host, inode);
                self.trace(|k| format!("{}: {len} bytes written at {start}", k.describe(host, inode)));
                return Ok(len);
            }
            &mut Object::Socket(id) => return self.send(id, bytes),
            Object::Event { count, waiters } => {
                *count += u64::from_ne_bytes(bytes.try_into().map_err(|_| EINVAL)?);
                let waiters = take(waiters);
                self.wake_all(waiters);
            }
            Object::Log => self.print(bytes),
            Object::Null | Object::Text(_) | Object::Ring(_) | Object::Epoll(_) => {}
        }
        Ok(bytes.len())
    }

    /// Begins an fsync of `file`. Returns it, with the time that it takes.
    pub fn begin_fsync(&mut self, file: usize) -> Result<(Fsync, Time)> {
        let (host, inode) = self.inode_of(file)?;
        let disk = &self.hosts[host].disk;
        let (fsync, delay) = (disk.begin_fsync(inode), disk.faults.fsync_delay.as_nanos() as Time);
        Ok((fsync, self.up_to(self.hardware.fsync) + delay))
    }

    /// Ends an fsync of `file`.
    pub fn end_fsync(&mut self, file: usize, fsync: Fsync) -> Result<()> {
        let (host, inode) = self.inode_of(file)?;
        let result = self.hosts[host].disk.end_fsync(fsync, &mut self.random);
        if let Err(errno) = result {
            let is_same = |object: &Object| matches!(object, Object::Inode { host: its_host, inode: its, .. } if (*its_host, *its) == (host, inode));
            self.files
                .iter_mut()
                .filter(|open| is_same(&open.object))
                .for_each(|open| open.sync_error = Some(errno));
        }
        let result = self.files[file].sync_error.take().map_or(result, Err);
        self.trace(|k| format!("{}: fsync: {result:?}", k.describe(host, inode)));
        self.disk_event(host);
        result
    }

    fn describe(&self, host: usize, inode: usize) -> String {
        format!("{}: {}", self.hosts[host].name, self.hosts[host].disk.path_of(inode))
    }
}
