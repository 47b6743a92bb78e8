//! The cost of each slot: CPU time, bytes in and bytes out. Used by CLUSTER SLOT-STATS and for balancing slots between
//! cores.
//!
//! A request is billed to the slot of its keys:
//!
//! - The slot is known before the request runs, except for EXEC and for scripts that declare no keys. These are billed
//!   to the slot of the first key they access, and to no slot once they access a second one.
//! - The cost includes nested commands, and what this core sends to replicas for the request.
//! - A blocked command is billed when its wait ends. The command that unblocked it then continues with its own bill.
//! - On a replica, the master's commands count as requests.
//! - Shard channel messages are billed to the slot of the channel.
//!
//! Counters exist only for the groups of slots that were billed. While the statistics are off, a request costs one branch.

mod record;

use base::{SLOT_COUNT, Slot};

/// Accumulated cost of a slot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SlotCost {
    /// Number of requests.
    pub requests: u64,
    /// Run time of commands in microseconds.
    pub cpu_us: u64,
    /// Bytes of requests.
    pub bytes_in: u64,
    /// Bytes of replies, of shard channel messages, and of the replication stream.
    pub bytes_out: u64,
}

/// The slot to which a request is billed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Bill {
    /// The request has not accessed a key yet.
    #[default]
    None,
    /// All keys accessed so far are in this slot.
    Slot(Slot),
    /// The request has accessed several slots. It is not billed.
    Several,
}

/// The current request.
#[derive(Debug, Clone, Copy, Default)]
pub struct Request {
    /// Length in bytes.
    bytes: usize,
    bill: Bill,
}

/// The number of neighboring slots whose counters are allocated together.
const GROUP: usize = 16;

/// The slot counters of a core.
#[derive(Default)]
pub struct SlotStats {
    /// Empty while the statistics are off.
    groups: Vec<Option<Box<[SlotCost; GROUP]>>>,
    request: Request,
}

impl SlotStats {
    /// Turns the statistics on or off. Turning them off deletes the counters.
    pub fn switch(&mut self, on: bool) {
        if on != self.is_on() {
            self.groups = vec![None; if on { SLOT_COUNT / GROUP } else { 0 }];
        }
    }

    /// Whether the statistics are on.
    #[inline]
    pub fn is_on(&self) -> bool {
        !self.groups.is_empty()
    }

    /// Starts a request of `bytes` bytes. Returns the interrupted request for [`SlotStats::resume`].
    #[inline]
    pub fn begin(&mut self, bytes: usize) -> Request {
        std::mem::replace(&mut self.request, Request { bytes, bill: Bill::None })
    }

    /// Continues an interrupted request.
    pub fn resume(&mut self, request: Request) {
        self.request = request;
    }

    /// Adds bytes to the length of the current request.
    pub fn add_request_bytes(&mut self, bytes: usize) {
        self.request.bytes += bytes;
    }

    /// Length of the current request in bytes.
    pub fn request_bytes(&self) -> usize {
        self.request.bytes
    }

    /// Records that the current request accesses keys of `slot`.
    #[inline]
    pub fn bill(&mut self, slot: Slot) {
        if self.is_on() {
            self.request.bill = match self.request.bill {
                Bill::None => Bill::Slot(slot),
                Bill::Slot(other) if other == slot => Bill::Slot(slot),
                _ => Bill::Several,
            };
        }
    }

    fn billed(&mut self) -> Option<&mut SlotCost> {
        let Bill::Slot(slot) = self.request.bill else { return None };
        self.cost_mut(slot)
    }

    fn cost_mut(&mut self, slot: Slot) -> Option<&mut SlotCost> {
        Some(&mut self.groups.get_mut(slot.index() / GROUP)?.get_or_insert_default()[slot.index() % GROUP])
    }

    /// Adds run time to the slot of the current request.
    pub fn add_run_time(&mut self, us: u64) {
        if let Some(cost) = self.billed() {
            cost.cpu_us += us;
        }
    }

    /// Completes the current request: adds it and its `bytes_out` to its slot.
    pub fn finish_request(&mut self, bytes_out: usize) {
        let bytes_in = self.request.bytes as u64;
        if let Some(cost) = self.billed() {
            cost.requests += 1;
            cost.bytes_in += bytes_in;
            cost.bytes_out += bytes_out as u64;
        }
    }

    /// Adds bytes sent to replicas to the slot of the current request.
    pub fn add_replicated_bytes(&mut self, bytes: usize) {
        if let Some(cost) = self.billed() {
            cost.bytes_out += bytes as u64;
        }
    }

    /// Adds bytes sent to subscribers of a shard channel of `slot`.
    pub fn add_published_bytes(&mut self, slot: Slot, bytes: usize) {
        if let Some(cost) = self.cost_mut(slot) {
            cost.bytes_out += bytes as u64;
        }
    }

    /// The cost of `slot` so far.
    pub fn of(&self, slot: Slot) -> SlotCost {
        let group = self.groups.get(slot.index() / GROUP).and_then(Option::as_ref);
        group.map_or(SlotCost::default(), |costs| costs[slot.index() % GROUP])
    }

    /// Resets the counters of slots that another node serves now.
    pub fn reset_slots(&mut self, slots: &[Slot]) {
        for slot in slots {
            let Some(group) = self.groups.get_mut(slot.index() / GROUP) else { return };
            group.take_if(|costs| {
                costs[slot.index() % GROUP] = SlotCost::default();
                **costs == [SlotCost::default(); GROUP]
            });
        }
    }

    /// Resets all counters (CONFIG RESETSTAT).
    pub fn reset(&mut self) {
        self.groups.fill(None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slot(number: u16) -> Slot {
        Slot::new(number).unwrap()
    }

    #[test]
    fn a_request_is_billed_to_its_one_slot() {
        let mut stats = SlotStats::default();
        stats.begin(10);
        stats.bill(slot(1));
        stats.finish_request(5);
        assert_eq!(stats.of(slot(1)), SlotCost::default(), "nothing is counted while it is off");
        stats.switch(true);
        stats.begin(10);
        stats.bill(slot(1));
        stats.bill(slot(1));
        stats.add_run_time(3);
        stats.finish_request(5);
        assert_eq!(stats.of(slot(1)), SlotCost { requests: 1, cpu_us: 3, bytes_in: 10, bytes_out: 5 });
        stats.begin(7);
        stats.add_run_time(3);
        stats.finish_request(5);
        stats.begin(7);
        stats.bill(slot(2));
        stats.bill(slot(3));
        stats.add_run_time(3);
        stats.finish_request(5);
        let total: u64 = Slot::all().map(|slot| stats.of(slot).bytes_in).sum();
        assert_eq!(total, 10, "neither no slot nor several are billed");
    }

    #[test]
    fn an_interrupted_request_goes_on() {
        let mut stats = SlotStats::default();
        stats.switch(true);
        stats.begin(10);
        stats.bill(slot(1));
        let interrupted = stats.begin(20);
        stats.bill(slot(2));
        stats.finish_request(4);
        stats.resume(interrupted);
        stats.finish_request(1);
        assert_eq!(stats.of(slot(1)).bytes_in, 10);
        assert_eq!(stats.of(slot(2)), SlotCost { requests: 1, cpu_us: 0, bytes_in: 20, bytes_out: 4 });
        stats.reset_slots(&[slot(2)]);
        assert_eq!(stats.of(slot(2)), SlotCost::default());
    }
}
