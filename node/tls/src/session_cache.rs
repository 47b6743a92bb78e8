//! The sessions that clients may resume.
//!
//! The cache of rustls allocates for its whole limit at once (`LimitedCache::new`), and forgets nothing by age. So it
//! cannot be without a limit, which `tls-session-cache-size 0` asks for.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use config::Tls;
use rustls::server::StoresServerSessions;

/// The seconds that `tls-session-cache-timeout 0` stands for: OpenSSL's default for TLS.
const DEFAULT_TIMEOUT_S: u32 = 7200;

/// The sessions of one core, limited by number and age.
pub struct SessionCache {
    limit: usize,
    timeout: Duration,
    sessions: Mutex<Sessions>,
}

#[derive(Default)]
struct Sessions {
    by_id: HashMap<Vec<u8>, Vec<u8>>,
    /// The oldest first, including those that were taken.
    by_age: VecDeque<(Instant, Vec<u8>)>,
}

impl SessionCache {
    /// An empty cache.
    pub fn new(tls: &Tls) -> SessionCache {
        let or = |value: u32, if_zero: u32| if value == 0 { if_zero } else { value };
        SessionCache {
            limit: or(tls.session_cache_size, u32::MAX) as usize,
            timeout: Duration::from_secs(or(tls.session_cache_timeout, DEFAULT_TIMEOUT_S).into()),
            sessions: Mutex::default(),
        }
    }

    /// The sessions that are within both limits.
    fn current(&self) -> MutexGuard<'_, Sessions> {
        let mut sessions = self.sessions.lock().unwrap_or_else(PoisonError::into_inner);
        let Sessions { by_id, by_age } = &mut *sessions;
        while let Some((made, id)) = by_age.front()
            && (by_age.len() > self.limit || made.elapsed() >= self.timeout)
        {
            by_id.remove(id);
            by_age.pop_front();
        }
        sessions
    }
}

impl StoresServerSessions for SessionCache {
    fn put(&self, id: Vec<u8>, session: Vec<u8>) -> bool {
        let mut sessions = self.current();
        sessions.by_age.push_back((Instant::now(), id.clone()));
        sessions.by_id.insert(id, session);
        true
    }

    fn get(&self, id: &[u8]) -> Option<Vec<u8>> {
        self.current().by_id.get(id).cloned()
    }

    fn take(&self, id: &[u8]) -> Option<Vec<u8>> {
        self.current().by_id.remove(id)
    }

    fn can_cache(&self) -> bool {
        true
    }
}

impl fmt::Debug for SessionCache {
    /// Without the sessions, which are secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionCache").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_go_by_number_and_by_age() {
        let mut cache = SessionCache::new(&Tls { session_cache_size: 2, ..Tls::default() });
        assert!((1..=3).all(|id| cache.put(vec![id], vec![id])));
        assert_eq!([cache.get(&[1]), cache.take(&[2]), cache.get(&[2])], [None, Some(vec![2]), None]);
        assert_eq!(cache.get(&[3]), Some(vec![3]));
        cache.timeout = Duration::ZERO;
        assert_eq!(cache.get(&[3]), None);
    }
}
