//! The texts of the scripts of one engine, for the engines of other threads.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use store::hash::Seeded;

use crate::scripts::{Digest, read_digest};

/// Where an engine lists its scripts. Its memory belongs to that engine: no other thread allocates or frees any of it.
#[derive(Clone, Default)]
pub struct Catalog(Arc<Mutex<HashMap<Digest, Bytes, Seeded>>>);

impl Catalog {
    pub(crate) fn texts(&self) -> MutexGuard<'_, HashMap<Digest, Bytes, Seeded>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A copy of the text with this SHA-1, in hexadecimal digits.
    pub fn text_of(&self, sha: &[u8]) -> Option<Vec<u8>> {
        self.texts().get(&read_digest(sha)?).map(|text| text.to_vec())
    }

    /// No longer lists the scripts that its engine has now.
    pub fn withdraw_all(&self) {
        self.texts().clear();
    }
}
