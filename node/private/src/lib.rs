//! Keeps passwords and data from the other users of the host: in the process list, and in the files of the tools.

use std::ffi::{CStr, c_char};
use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

unsafe extern "C" {
    /// `argv[0]`, in glibc and in musl.
    static program_invocation_name: *mut c_char;
}

/// The arguments of the process, without the name of the program.
pub fn arguments() -> Vec<String> {
    std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect()
}

/// Overwrites secrets with stars, for the process list and for whoever reads the arguments later. `secrets` has, for each
/// of the [`arguments`], the byte at which its secret begins. It is for the start of `main`, before there are other threads.
pub fn hide_arguments(secrets: &[Option<usize>]) {
    // SAFETY: the C library sets it before `main`, and nothing changes it later.
    let mut at = unsafe { program_invocation_name };
    for (word, secret) in std::env::args_os().zip([None].iter().chain(secrets)) {
        // SAFETY: Linux puts the arguments one after the other, each with a zero at its end, and `at` has passed only the
        // earlier ones.
        if unsafe { CStr::from_ptr(at) }.to_bytes() != word.as_encoded_bytes() {
            return;
        }
        let kept = secret.map_or(word.len(), |start| start.min(word.len()));
        // SAFETY: these are the bytes that were just compared. They are on the stack, and `std` holds no reference to them.
        unsafe {
            at.add(kept).write_bytes(b'*', word.len() - kept);
            at = at.add(word.len() + 1);
        }
    }
}

/// Like [`File::create`], but only the owner can read the file.
///
/// # Errors
/// An I/O error, or a file of another user is in the way.
pub fn create_file(path: &Path) -> io::Result<File> {
    // Somebody may have opened the old file while that was allowed.
    if path.symlink_metadata().is_ok_and(|old| old.is_file()) {
        let _ = fs::remove_file(path);
    }
    let mut options = File::options();
    match options.write(true).mode(0o600).create_new(true).open(path) {
        // A pipe, a device, a link, or a file that cannot be removed.
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {
            let file = options.create_new(false).create(true).truncate(false).open(path)?;
            if file.metadata()?.is_file() {
                file.set_permissions(Permissions::from_mode(0o600))?;
                file.set_len(0)?;
            }
            Ok(file)
        }
        created => created,
    }
}

/// Like [`fs::create_dir_all`], but only the owner can enter the new directories.
///
/// # Errors
/// An I/O error.
pub fn create_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}
