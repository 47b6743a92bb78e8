//! The state of full synchronizations. `replication::full_sync` carries them out.

use std::task::Waker;

/// Full synchronizations: one at a time. Replicas that arrive meanwhile share the next one.
#[derive(Default)]
pub struct FullSyncs {
    /// The number of the latest snapshot.
    last: u64,
    /// The snapshot being sent.
    running: Option<RunningFullSync>,
    /// The next snapshot is to begin without delay.
    requested: bool,
}

/// A snapshot being sent to replicas.
struct RunningFullSync {
    /// Its number.
    number: u64,
    /// Its first bytes were sent. From now on no keep-alive newline may be sent, as it would end up inside the
    /// snapshot.
    started: bool,
    /// Wakes the sending task when a replica has taken bytes or disconnected.
    waker: Option<Waker>,
}

impl FullSyncs {
    /// Begins to send the next snapshot. Returns its number.
    pub fn begin(&mut self) -> u64 {
        self.last += 1;
        self.running = Some(RunningFullSync { number: self.last, started: false, waker: None });
        self.last
    }

    /// Notes that bytes of the snapshot are sent now.
    pub fn note_started(&mut self) {
        if let Some(running) = &mut self.running {
            running.started = true;
        }
    }

    /// Lets the sending task wait until [`FullSyncs::wake`].
    pub fn wait(&mut self, waker: &Waker) {
        if let Some(running) = &mut self.running {
            running.waker = Some(waker.clone());
        }
    }

    /// Ends the snapshot being sent.
    pub fn end(&mut self) {
        self.running = None;
    }

    /// Wakes the sending task: a replica has taken bytes or disconnected.
    pub fn wake(&mut self) {
        if let Some(waker) = self.running.as_mut().and_then(|running| running.waker.take()) {
            waker.wake();
        }
    }

    /// Whether replicas that receive this snapshot still need keep-alive newlines.
    pub fn needs_keepalive(&self, number: u64) -> bool {
        self.running.as_ref().is_some_and(|running| running.number == number && !running.started)
    }

    /// Asks for a snapshot without delay. It begins once the current requests have run, when all clients are in the
    /// client table again.
    pub fn request_now(&mut self) {
        self.requested = true;
    }

    /// Whether a snapshot without delay was asked for.
    pub fn is_requested(&self) -> bool {
        self.requested
    }

    /// Whether a snapshot without delay was asked for since the last call.
    pub fn take_request(&mut self) -> bool {
        std::mem::take(&mut self.requested)
    }

    /// Whether a snapshot is being sent.
    pub fn is_busy(&self) -> bool {
        self.running.is_some()
    }
}
