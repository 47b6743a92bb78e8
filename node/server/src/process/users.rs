//! The users of the process: one set for all cores, which is replaced as a whole.
//!
//! Two clients may change users on two cores at the same time, so a change is made under a lock, on the newest set. To
//! check a command, a core needs no lock: it holds a reference to the set.
//!
//! A core compares version numbers and takes the newer set between the arrival of a request and its run: at the start of an
//! iteration for its own clients, and before each message, piece or job of a sibling. After a client got OK from ACL SETUSER,
//! the change therefore applies on every core.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use acl::{Defaults, Users};
use config::{AclPubsubDefault, Config, Disk, Files, reason};
use runtime::allocator;
use runtime::log::notice;

/// The shared set of users, and its version.
pub struct SharedUsers {
    newest: Mutex<Arc<Users>>,
    version: AtomicU64,
}

impl SharedUsers {
    /// Starts with `users`, as version 0.
    pub fn new(users: Users) -> SharedUsers {
        SharedUsers { newest: Mutex::new(Arc::new(users)), version: AtomicU64::new(0) }
    }

    /// The version of the newest set.
    #[inline]
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// The newest set, and a version that is not newer than it.
    pub fn newest(&self) -> (Arc<Users>, u64) {
        let version = self.version();
        (self.newest.lock().unwrap_or_else(PoisonError::into_inner).clone(), version)
    }

    /// Reads from the newest set, which a core's own may lag behind.
    pub fn read<T>(&self, read: impl FnOnce(&Users) -> T) -> T {
        let (users, _) = self.newest();
        let found = read(&users);
        SharedUsers::release(users);
        found
    }

    /// Changes the users. If `change` fails, the set stays as it was.
    pub fn change<T, E>(&self, change: impl FnOnce(&mut Users) -> Result<T, E>) -> Result<T, E> {
        let (done, bytes) = allocator::measure_allocation(|| self.replace(change));
        // After a failed change only its error is still allocated, and that is not shared.
        if done.is_ok() {
            allocator::move_to_shared(bytes);
        }
        done
    }

    /// Drops a core's reference to an old set. The core that drops the last one frees the memory, which was counted as
    /// shared.
    pub fn release(users: Arc<Users>) {
        let ((), bytes) = allocator::measure_allocation(|| drop(users));
        allocator::move_to_shared(bytes);
    }

    fn replace<T, E>(&self, change: impl FnOnce(&mut Users) -> Result<T, E>) -> Result<T, E> {
        let mut newest = self.newest.lock().unwrap_or_else(PoisonError::into_inner);
        let mut users = Users::clone(&newest);
        let done = change(&mut users)?;
        *newest = Arc::new(users);
        self.version.fetch_add(1, Ordering::Release);
        Ok(done)
    }
}

/// The users at startup: those in the `aclfile`, else those in the configuration. `named` tells whether the
/// configuration defines any.
///
/// # Errors
/// All errors in the file, or that both define users.
pub fn at_start(config: &Config, users: Users, named: bool) -> Result<Users, String> {
    let file = &config.security.aclfile;
    if file.is_empty() {
        for user in users.iter().filter(|user| named && !user.is_enabled()) {
            notice!(
                "The user '{}' is disabled (there is no 'on' modifier in the user description). Make sure this is \
                 not a configuration error.",
                String::from_utf8_lossy(user.name())
            );
        }
        return Ok(users);
    }
    if named {
        return Err(
            "Configuring Ringmaster with users defined in its configuration file and at the same setting an \
                    ACL file path is invalid. This setup is very likely to lead to configuration errors and \
                    security holes, please define either an ACL file or declare users directly in the \
                    configuration file, but not both."
                .to_owned(),
        );
    }
    let all_channels = config.security.acl_pubsub_default == AclPubsubDefault::AllChannels;
    let content = Disk.read(file).map_err(|e| format!("opening file '{file}': {}", reason(&e)));
    let loaded = content.and_then(|content| users.load(&content, file, Defaults { all_channels }));
    loaded.map_err(|errors| format!("Aborting Ringmaster startup because of ACL errors: {errors}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_change_changes_nothing() {
        let shared = SharedUsers::new(Users::default());
        let failed = shared.change(|users| {
            users.set_default_password(b"pw");
            Err::<(), _>("no")
        });
        assert_eq!((failed, shared.version()), (Err("no"), 0));
        assert!(!shared.newest().0.requires_auth());
        let done = shared.change(|users| {
            users.set_default_password(b"pw");
            Ok::<_, ()>(1)
        });
        assert_eq!(done, Ok(1));
        assert!(shared.newest().0.requires_auth() && shared.newest().1 == 1);
    }
}
