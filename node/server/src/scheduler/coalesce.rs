//! Request coalescing: how long a busy core waits for more requests before it wakes up, and for how many.
//!
//! It waits for up to `coalesce-usec` microseconds, twice as long while clients send pipelines. The default is 0: a
//! core does not wait unless told to, because waiting saves CPU time but delays requests.
//!
//! A core that is faster than its clients would wake up for each single request. Each wake-up costs a system call, a
//! context switch and cold caches. So the core lets some requests accumulate, like interrupt coalescing of network
//! cards. The kernel collects them without waking up the thread.
//!
//! The number of requests to wait for is estimated once per millisecond, from the millisecond before:
//!
//! - It is about the number of receives in one window (`coalesce-usec`).
//! - It is at most half of the active clients, because a client that waits for its reply sends nothing more. A single
//!   client or a few are never delayed.
//! - With fewer than three receives per window the core does not wait: there is nothing to collect. Above that it waits
//!   even if it is not fully busy.
//! - A core that exchanges messages with siblings does not wait either.
//!
//! No request waits longer than the window. Pipelines get a longer one because their clients ask for throughput, and a
//! pipeline takes a while anyway.

/// The receives of the current millisecond, and the estimate from the last one.
#[derive(Debug, Default)]
pub struct Coalescer {
    /// The current millisecond, unix time in ms.
    ms: u64,
    /// Receives in it.
    receives: u64,
    /// Clients that sent something in it.
    clients: u64,
    /// Whether a sibling sent a message in it.
    siblings: bool,
    /// Commands run before it began.
    commands: u64,
    /// The estimate; see [`Coalescer::expected`].
    expected: usize,
    /// Whether clients send pipelines, according to the last millisecond.
    pipelined: bool,
}

/// With fewer receives per window, waiting does not pay.
const MIN_RECEIVES: u64 = 3;

/// Upper limit of the estimate. It bounds the length of an event loop iteration.
const MAX_EXPECTED: u64 = 64;

/// Average number of commands per receive from which on the traffic counts as pipelined.
const COMMANDS_PER_PIPELINE: u64 = 4;

impl Coalescer {
    /// Counts a receive. `first` marks the first one of this client in this millisecond.
    #[inline]
    pub fn received(&mut self, first: bool) {
        self.receives += 1;
        self.clients += u64::from(first);
    }

    /// Notes a message from a sibling. The sibling waits for an answer, which the window would delay.
    #[inline]
    pub fn sibling_message(&mut self) {
        self.siblings = true;
    }

    /// Starts an iteration at `now_ms`, before which `commands` have run. Updates the estimate when a new millisecond
    /// begins. `window_us` is the window in microseconds.
    #[inline]
    pub fn begin_iteration(&mut self, now_ms: u64, window_us: u32, commands: u64) {
        if now_ms == self.ms {
            return;
        }
        // The clock may have been set back.
        let us = now_ms.saturating_sub(self.ms).max(1) * 1000;
        let in_window = self.receives * u64::from(window_us) / us;
        let pipelined = commands.saturating_sub(self.commands) >= self.receives * COMMANDS_PER_PIPELINE;
        let expected = match in_window {
            ..MIN_RECEIVES => 1,
            _ if self.siblings => 1,
            // One and a half times the average, so that usually the whole window is used.
            _ => {
                ((in_window << u32::from(pipelined)) * 3 / 2).min(self.clients / 2).min(MAX_EXPECTED) as usize
            }
        };
        *self = Coalescer { ms: now_ms, commands, expected, pipelined, ..Coalescer::default() };
    }

    /// The number of receives to wait for within the window; 1 means not to wait for more.
    pub fn expected(&self) -> usize {
        self.expected.max(1)
    }

    /// The window in microseconds; `window_us` is the one without pipelines.
    pub fn window_us(&self, window_us: u32) -> u32 {
        window_us << u32::from(self.pipelined)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW_US: u32 = 100;

    /// The estimate after a millisecond in which each of `clients` sent `times` times.
    fn after(clients: u64, times: u64) -> usize {
        let mut coalescer = Coalescer::default();
        coalescer.begin_iteration(1000, WINDOW_US, 0);
        for _ in 0..clients {
            (0..times).for_each(|i| coalescer.received(i == 0));
        }
        coalescer.begin_iteration(1001, WINDOW_US, 0);
        coalescer.expected()
    }

    #[test]
    fn as_many_are_expected_as_came_in_a_window() {
        assert_eq!(after(50, 1), 7);
        assert_eq!(after(50, 2), 15);
        assert_eq!(after(10_000, 1), MAX_EXPECTED as usize);
    }

    #[test]
    fn a_core_with_time_to_spare_waits_for_nobody() {
        assert_eq!(after(29, 1), 1);
        assert_eq!(after(30, 1), 4);
    }

    #[test]
    fn few_clients_wait_for_nobody() {
        assert_eq!(after(0, 0), 1);
        assert_eq!(after(1, 100), 1);
        assert_eq!(after(3, 100), 1);
        // Of four clients, two may wait for their replies.
        assert_eq!(after(4, 100), 2);
    }

    #[test]
    fn pipelines_wait_twice_as_long() {
        for (commands, expected, window_us) in [(399, 15, WINDOW_US), (400, 30, 2 * WINDOW_US)] {
            let mut coalescer = Coalescer::default();
            coalescer.begin_iteration(1000, WINDOW_US, 5000);
            (0..100).for_each(|_| coalescer.received(true));
            coalescer.begin_iteration(1001, WINDOW_US, 5000 + commands);
            assert_eq!((coalescer.expected(), coalescer.window_us(WINDOW_US)), (expected, window_us));
        }
    }

    #[test]
    fn nobody_waits_while_siblings_speak() {
        let mut coalescer = Coalescer::default();
        for (ms, siblings, expected) in [(1, true, 1), (2, false, 15), (3, false, 15)] {
            coalescer.begin_iteration(ms, WINDOW_US, 0);
            (0..100).for_each(|_| coalescer.received(true));
            if siblings {
                coalescer.sibling_message();
            }
            coalescer.begin_iteration(ms + 1, WINDOW_US, 0);
            assert_eq!(coalescer.expected(), expected);
        }
    }

    #[test]
    fn a_pause_ends_it() {
        let mut coalescer = Coalescer::default();
        coalescer.begin_iteration(1000, WINDOW_US, 0);
        (0..100).for_each(|_| coalescer.received(true));
        coalescer.begin_iteration(1001, WINDOW_US, 0);
        assert_eq!(coalescer.expected(), 15);
        (0..100).for_each(|_| coalescer.received(true));
        coalescer.begin_iteration(1101, WINDOW_US, 0);
        assert_eq!(coalescer.expected(), 1);
    }

    #[test]
    fn no_window_no_company() {
        let mut coalescer = Coalescer::default();
        (0..1000).for_each(|_| coalescer.received(true));
        coalescer.begin_iteration(1, 0, 0);
        assert_eq!(coalescer.expected(), 1);
    }
}
