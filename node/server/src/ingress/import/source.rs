//! The standalone server whose data the process takes over. `ingress::import` does that.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// The state of the link to a source.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SourceLink {
    Down,
    ReceivingSnapshot,
    Up,
}

impl SourceLink {
    /// As ROLE names it.
    pub fn name(self) -> &'static str {
        match self {
            SourceLink::Down => "connect",
            SourceLink::ReceivingSnapshot => "sync",
            SourceLink::Up => "connected",
        }
    }
}

/// The server that REPLICAOF has named on the ingress.
#[derive(Clone)]
pub struct Source {
    /// Tells this request from earlier ones, whose tasks may still run.
    pub id: u64,
    pub host: String,
    pub port: u16,
    pub link: SourceLink,
    /// Its stream is applied up to here.
    pub offset: u64,
}

/// The source of the process, if it has one.
#[derive(Default)]
pub struct Import(Mutex<Option<Source>>);

impl Import {
    /// Locks it.
    pub fn source(&self) -> MutexGuard<'_, Option<Source>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `work` on the source if it is still the one with this ID.
    pub fn with<R>(&self, id: u64, work: impl FnOnce(&mut Source) -> R) -> Option<R> {
        self.source().as_mut().filter(|source| source.id == id).map(work)
    }
}
