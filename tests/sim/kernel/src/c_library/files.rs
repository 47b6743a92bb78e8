//! Files and directories.

use std::slice;

use libc::{EINVAL, ENOENT, ENOSYS, c_char, c_int, c_uint, c_void, mode_t, off_t, size_t, ssize_t};

use super::{blocking, text};
use crate::descriptors::Object;
use crate::disk::{self, Disk};
use crate::state::{Kernel, MS, SECOND, with};
use crate::{Result, baton};

/// What `opendir` returns.
struct Listing {
    fd: c_int,
    rest: Vec<(String, usize, bool)>,
    entry: libc::dirent64,
}

/// The absolute path of `path`, which is relative to the directory `at` or to the working directory.
///
/// # Safety
/// `path` ends with a zero.
unsafe fn resolve_at(at: c_int, path: *const c_char) -> Result<String> {
    // SAFETY: guaranteed by the caller.
    let path = unsafe { text(path) };
    if path.is_empty() {
        return Err(ENOENT);
    }
    with(|k| {
        if at == libc::AT_FDCWD {
            return Ok(disk::absolute(&k.process().working_directory, &path));
        }
        let (host, inode) = k.file(at).and_then(|file| k.inode_of(file))?;
        Ok(disk::absolute(&k.hosts[host].disk.path_of(inode), &path))
    })
}

/// # Safety
/// `path` ends with a zero.
unsafe fn resolve(path: *const c_char) -> Result<String> {
    // SAFETY: guaranteed by the caller.
    unsafe { resolve_at(libc::AT_FDCWD, path) }
}

/// Changes a directory. That takes time, so a process can be killed between two changes.
fn change<T>(what: std::fmt::Arguments<'_>, work: impl FnOnce(&mut Disk) -> Result<T>) -> Result<T> {
    let result = with(|k| {
        let (host, result) = (k.process().host, work(&mut k.machine().disk)?);
        k.trace(|k| format!("{}: {what}", k.hosts[host].name));
        k.disk_event(host);
        Ok(result)
    });
    baton::pause(with(|k| k.up_to(k.hardware.fsync / 10)));
    result
}

fn open_path(path: &str, flags: c_int) -> Result<c_int> {
    if path == "/dev/null" {
        return Ok(with(|k| k.open(Object::Null, flags)));
    }
    if path == "/proc/self/statm" {
        let text = with(|k| format!("0 {} 0 0 0 0 0\n", k.machine().resident_pages));
        return Ok(with(|k| k.open(Object::Text(text.into_bytes()), flags)));
    }
    if path == "/proc/sys/kernel/random/boot_id" {
        let id = with(|k| format!("{:08x}-{:04x}-0000\n", k.process().host + 1, k.machine().power_cuts));
        return Ok(with(|k| k.open(Object::Text(id.into_bytes()), flags)));
    }
    let inode = match with(|k| k.machine().disk.find(path)) {
        Ok(_) if flags & libc::O_EXCL != 0 => return Err(libc::EEXIST),
        Err(ENOENT) if flags & libc::O_CREAT != 0 => {
            let inode = change(format_args!("create {path}"), |disk| disk.create(path, false))?;
            let host = with(|k| k.process().host);
            with(|k| k.touch(host, inode));
            inode
        }
        found => found?,
    };
    with(|k| {
        let (host, disk) = (k.process().host, &mut k.machine().disk);
        match disk.is_directory(inode) {
            true if flags & libc::O_ACCMODE != libc::O_RDONLY => return Err(libc::EISDIR),
            false if flags & libc::O_DIRECTORY != 0 => return Err(libc::ENOTDIR),
            false if flags & libc::O_TRUNC != 0 && !disk.content(inode).is_empty() => {
                truncate(k, host, inode, 0)
            }
            _ => {}
        }
        Ok(k.open(Object::Inode { host, inode, position: 0 }, flags))
    })
}

fn truncate(k: &mut Kernel, host: usize, inode: usize, len: u64) {
    k.hosts[host].disk.truncate(inode, len);
    k.touch(host, inode);
}

fn describe(disk: &Disk, inode: usize) -> libc::stat64 {
    // SAFETY: `stat64` is plain data, for which all zeros are valid.
    let mut status: libc::stat64 = unsafe { std::mem::zeroed() };
    status.st_mode = match disk.target(inode) {
        Some(_) => libc::S_IFLNK | 0o777,
        None if disk.is_directory(inode) => libc::S_IFDIR | 0o755,
        None => libc::S_IFREG | 0o644,
    };
    (status.st_ino, status.st_nlink) = (inode as u64 + 1, disk.link_count(inode) as _);
    (status.st_size, status.st_blksize) = (disk.content(inode).len() as off_t, 4096);
    (status.st_mtime, status.st_mtime_nsec) =
        ((disk.modified(inode) / SECOND) as _, (disk.modified(inode) % SECOND) as _);
    status
}

fn describe_path(path: &str, flags: c_int) -> Result<libc::stat64> {
    let find = if flags & libc::AT_SYMLINK_NOFOLLOW == 0 { Disk::find } else { Disk::find_name };
    with(|k| find(&k.machine().disk, path).map(|inode| describe(&k.machine().disk, inode)))
}

fn describe_open(fd: c_int) -> Result<libc::stat64> {
    with_inode(fd, |disk, inode| describe(disk, inode))
}

/// Runs `work` on the inode of a descriptor.
fn with_inode<T>(fd: c_int, work: impl FnOnce(&mut Disk, usize) -> T) -> Result<T> {
    with(|k| {
        k.file(fd).and_then(|file| k.inode_of(file)).map(|(host, inode)| work(&mut k.hosts[host].disk, inode))
    })
}

/// A write to a file may be short, as when a signal interrupts it.
fn write_some(k: &mut Kernel, file: usize, bytes: &[u8], at: Option<u64>) -> Result<ssize_t> {
    let len = if k.inode_of(file).is_ok() { k.split(bytes.len()) } else { bytes.len() };
    k.write(file, &bytes[..len], at).map(|len| len as ssize_t)
}

fn sync(fd: c_int) -> Result<c_int> {
    let file = with(|k| k.file(fd))?;
    let (fsync, time) = with(|k| k.begin_fsync(file))?;
    baton::pause(time);
    with(|k| k.end_fsync(file, fsync)).map(|()| 0)
}

/// Lists a directory. File systems have no order of names, so it begins at any of them.
fn list(fd: c_int) -> Result<*mut Listing> {
    let mut rest: Vec<_> = with_inode(fd, |disk, directory| {
        let entry = |(name, inode): (&String, &usize)| (name.clone(), *inode, disk.is_directory(*inode));
        disk.entries(directory).map(|entries| entries.iter().map(entry).collect())
    })??;
    let first = with(|k| k.random.below(rest.len() as u64 + 1));
    rest.rotate_left(first as usize);
    // SAFETY: `dirent64` is plain data, for which all zeros are valid.
    Ok(Box::into_raw(Box::new(Listing { fd, rest, entry: unsafe { std::mem::zeroed() } })))
}

/// Copies `text` and a zero to `to`.
///
/// # Safety
/// `to` has room for them.
unsafe fn copy_text(text: &str, to: *mut c_char) -> *mut c_char {
    // SAFETY: guaranteed by the caller.
    unsafe {
        to.copy_from_nonoverlapping(text.as_ptr().cast(), text.len());
        to.add(text.len()).write(0);
    }
    to
}

simulate! {
    fn open64(path: *const c_char, flags: c_int, _mode: mode_t) -> c_int { open_path(&resolve(path)?, flags) }

    fn openat64(at: c_int, path: *const c_char, flags: c_int, _mode: mode_t) -> c_int {
        open_path(&resolve_at(at, path)?, flags)
    }

    fn close(fd: c_int) -> c_int { with(|k| k.close(fd)).map(|()| 0) }

    fn fcntl(fd: c_int, command: c_int, argument: usize) -> c_int {
        with(|k| {
            let file = k.file(fd)?;
            let open = &mut k.files[file];
            match command {
                libc::F_GETFL => return Ok(open.flags),
                libc::F_SETFL => open.flags = open.flags & libc::O_ACCMODE | argument as c_int & !libc::O_ACCMODE,
                libc::F_GETFD | libc::F_SETFD => {}
                libc::F_DUPFD_CLOEXEC => {
                    open.references += 1;
                    return Ok(k.add_descriptor(file));
                }
                _ => panic!("fcntl {command} is not simulated"),
            }
            Ok(0)
        })
    }

    fn read(fd: c_int, buffer: *mut c_void, len: size_t) -> ssize_t {
        blocking(fd, true, |k, file| k.read(file, slice::from_raw_parts_mut(buffer.cast(), len), None)).map(|len| len as _)
    }

    fn pread64(fd: c_int, buffer: *mut u8, len: size_t, at: off_t) -> ssize_t {
        let buffer = slice::from_raw_parts_mut(buffer, len);
        blocking(fd, true, |k, file| k.read(file, buffer, Some(at as u64))).map(|len| len as _)
    }

    fn write(fd: c_int, bytes: *const c_void, len: size_t) -> ssize_t {
        blocking(fd, true, |k, file| write_some(k, file, slice::from_raw_parts(bytes.cast(), len), None))
    }

    fn writev(fd: c_int, pieces: *const libc::iovec, count: c_int) -> ssize_t {
        let bytes = |piece: &libc::iovec| slice::from_raw_parts(piece.iov_base.cast::<u8>(), piece.iov_len);
        let all: Vec<u8> = slice::from_raw_parts(pieces, count as usize).iter().flat_map(bytes).copied().collect();
        blocking(fd, true, |k, file| write_some(k, file, &all, None))
    }

    fn pwrite64(fd: c_int, bytes: *const u8, len: size_t, at: off_t) -> ssize_t {
        blocking(fd, true, |k, file| write_some(k, file, slice::from_raw_parts(bytes, len), Some(at as u64)))
    }

    fn lseek64(fd: c_int, offset: off_t, from: c_int) -> off_t {
        let len = with_inode(fd, |disk, inode| disk.content(inode).len() as u64)?;
        with(|k| {
            let file = k.file(fd)?;
            let Object::Inode { position, .. } = &mut k.files[file].object else { return Err(libc::ESPIPE) };
            let start = [0, *position, len].get(from as usize).copied().ok_or(EINVAL)?;
            *position = start.checked_add_signed(offset).ok_or(EINVAL)?;
            Ok(*position as off_t)
        })
    }

    fn ftruncate64(fd: c_int, len: off_t) -> c_int {
        with(|k| k.file(fd).and_then(|file| k.inode_of(file)).map(|(host, inode)| truncate(k, host, inode, len as u64)))?;
        Ok(0)
    }

    fn fstatvfs(fd: c_int, usage: *mut libc::statvfs) -> c_int {
        let free = with_inode(fd, |disk, _| disk.faults.free_bytes.unwrap_or(u64::MAX))?;
        usage.write_bytes(0, 1);
        ((*usage).f_bavail, (*usage).f_frsize) = (free, 1);
        Ok(0)
    }

    fn fsync(fd: c_int) -> c_int { sync(fd) }

    fn fdatasync(fd: c_int) -> c_int { sync(fd) }

    // The disk has no cache that could be dropped.
    fn posix_fadvise(_fd: c_int, _at: off_t, _len: off_t, _advice: c_int) -> c_int { Ok(0) }

    fn flock(fd: c_int, operation: c_int) -> c_int {
        let file = with(|k| k.file(fd))?;
        if operation & libc::LOCK_UN != 0 {
            return with_inode(fd, |disk, _| disk.unlock(file)).map(|()| 0);
        }
        while !with_inode(fd, |disk, inode| disk.lock(inode, file, operation & libc::LOCK_EX != 0))? {
            if operation & libc::LOCK_NB != 0 {
                return Err(libc::EWOULDBLOCK);
            }
            baton::pause(MS);
        }
        Ok(0)
    }

    fn stat64(path: *const c_char, status: *mut libc::stat64) -> c_int {
        status.write(describe_path(&resolve(path)?, 0)?);
        Ok(0)
    }

    fn lstat64(path: *const c_char, status: *mut libc::stat64) -> c_int {
        status.write(describe_path(&resolve(path)?, libc::AT_SYMLINK_NOFOLLOW)?);
        Ok(0)
    }

    fn fstatat64(at: c_int, path: *const c_char, status: *mut libc::stat64, flags: c_int) -> c_int {
        status.write(describe_path(&resolve_at(at, path)?, flags)?);
        Ok(0)
    }

    fn fstat64(fd: c_int, status: *mut libc::stat64) -> c_int {
        status.write(describe_open(fd)?);
        Ok(0)
    }

    fn rename(from: *const c_char, to: *const c_char) -> c_int {
        let (from, to) = (resolve(from)?, resolve(to)?);
        change(format_args!("rename {from} to {to}"), |disk| disk.rename(&from, &to)).map(|()| 0)
    }

    fn linkat(from_at: c_int, from: *const c_char, to_at: c_int, to: *const c_char, _flags: c_int) -> c_int {
        let (from, to) = (resolve_at(from_at, from)?, resolve_at(to_at, to)?);
        change(format_args!("link {from} as {to}"), |disk| match disk.find(&from)? {
            inode if disk.is_directory(inode) => Err(libc::EPERM),
            inode => disk.link(inode, &to).map(|()| 0),
        })
    }

    fn unlink(path: *const c_char) -> c_int {
        let path = resolve(path)?;
        change(format_args!("remove {path}"), |disk| disk.remove(&path, false)).map(|()| 0)
    }

    fn unlinkat(at: c_int, path: *const c_char, flags: c_int) -> c_int {
        let path = resolve_at(at, path)?;
        change(format_args!("remove {path}"), |disk| disk.remove(&path, flags & libc::AT_REMOVEDIR != 0)).map(|()| 0)
    }

    fn rmdir(path: *const c_char) -> c_int {
        let path = resolve(path)?;
        change(format_args!("remove {path}"), |disk| disk.remove(&path, true)).map(|()| 0)
    }

    fn mkdir(path: *const c_char, _mode: mode_t) -> c_int {
        let path = resolve(path)?;
        change(format_args!("mkdir {path}"), |disk| disk.create(&path, true)).map(|_| 0)
    }

    fn opendir(path: *const c_char) -> *mut Listing { list(open_path(&resolve(path)?, libc::O_DIRECTORY)?) }

    fn fdopendir(fd: c_int) -> *mut Listing { list(fd) }

    fn dirfd(listing: *mut Listing) -> c_int { Ok((*listing).fd) }

    fn readdir64(listing: *mut Listing) -> *mut libc::dirent64 {
        let Listing { rest, entry, .. } = &mut *listing;
        let (name, inode, is_directory) = rest.pop().ok_or(0)?;
        (entry.d_ino, entry.d_type) = (inode as u64 + 1, if is_directory { libc::DT_DIR } else { libc::DT_REG });
        copy_text(name.get(..name.len().min(entry.d_name.len() - 1)).ok_or(EINVAL)?, entry.d_name.as_mut_ptr());
        Ok(std::ptr::from_mut(entry))
    }

    fn closedir(listing: *mut Listing) -> c_int { with(|k| k.close(Box::from_raw(listing).fd)).map(|()| 0) }

    fn chdir(path: *const c_char) -> c_int {
        let path = resolve(path)?;
        with(|k| {
            let disk = &k.machine().disk;
            disk.entries(disk.find(&path)?)?;
            k.process().working_directory = path;
            Ok(0)
        })
    }

    fn getcwd(buffer: *mut c_char, size: size_t) -> *mut c_char {
        let path = with(|k| k.process().working_directory.clone());
        if path.len() < size { Ok(copy_text(&path, buffer)) } else { Err(libc::ERANGE) }
    }

    fn realpath(path: *const c_char, buffer: *mut c_char) -> *mut c_char {
        let path = resolve(path)?;
        describe_path(&path, 0)?;
        Ok(copy_text(&path, if buffer.is_null() { libc::malloc(path.len() + 1).cast() } else { buffer }))
    }

    fn symlink(target: *const c_char, path: *const c_char) -> c_int {
        assert!(*target as u8 == b'/', "relative symbolic links are not simulated");
        let (target, path) = (resolve(target)?, resolve(path)?);
        change(format_args!("link {path} to {target}"), |disk| disk.symlink(target.clone(), &path)).map(|()| 0)
    }

    fn readlink(path: *const c_char, buffer: *mut c_char, size: size_t) -> ssize_t {
        let path = resolve(path)?;
        with(|k| {
            let disk = &k.machine().disk;
            let target = disk.target(disk.find_name(&path)?).ok_or(EINVAL)?;
            buffer.copy_from(target.as_ptr().cast(), target.len().min(size));
            Ok(target.len().min(size) as ssize_t)
        })
    }

    fn chmod(path: *const c_char, _mode: mode_t) -> c_int { describe_path(&resolve(path)?, 0).map(|_| 0) }

    fn fchmod(fd: c_int, _mode: mode_t) -> c_int { with_inode(fd, |_, _| 0) }

    fn fchown(fd: c_int, _user: libc::uid_t, _group: libc::gid_t) -> c_int { with_inode(fd, |_, _| 0) }

    fn statx(at: c_int, path: *const c_char, flags: c_int, _mask: c_uint, status: *mut libc::statx) -> c_int {
        // Rust's standard library asks in this way whether the call exists.
        if path.is_null() {
            return Err(libc::EFAULT);
        }
        let is_open = *path == 0 && at != libc::AT_FDCWD;
        let found = if is_open { describe_open(at)? } else { describe_path(&resolve_at(at, path)?, flags)? };
        status.write_bytes(0, 1);
        let status = &mut *status;
        (status.stx_mask, status.stx_mode) = (libc::STATX_BASIC_STATS, found.st_mode as u16);
        (status.stx_ino, status.stx_nlink) = (found.st_ino, found.st_nlink as u32);
        (status.stx_size, status.stx_blksize) = (found.st_size as u64, found.st_blksize as u32);
        (status.stx_mtime.tv_sec, status.stx_mtime.tv_nsec) = (found.st_mtime, found.st_mtime_nsec as u32);
        Ok(0)
    }

    // Rust's standard library reads and writes if these are missing.
    fn copy_file_range(_from: c_int, _at: usize, _to: c_int, _to_at: usize, _len: size_t, _flags: c_uint) -> ssize_t {
        Err(ENOSYS)
    }

    fn sendfile64(_to: c_int, _from: c_int, _at: usize, _len: size_t) -> ssize_t { Err(ENOSYS) }

    fn splice(_from: c_int, _at: usize, _to: c_int, _to_at: usize, _len: size_t, _flags: c_uint) -> ssize_t { Err(ENOSYS) }
}
