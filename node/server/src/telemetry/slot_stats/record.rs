//! Bills the current request to its slot. See `telemetry::slot_stats` for the rules.

use base::Slot;

use crate::telemetry::Telemetry;
use crate::telemetry::slot_stats::{Request, SlotCost};

impl Telemetry {
    /// Whether the costs of slots are counted. If not, the methods here do nothing but keep the length of the request.
    #[inline]
    pub fn counts_slots(&self) -> bool {
        self.slot_stats.is_on()
    }

    /// Starts a request of `bytes` bytes. Returns the interrupted request for [`Telemetry::resume_request`].
    #[inline]
    pub fn begin_request(&mut self, bytes: usize) -> Request {
        self.slot_stats.begin(bytes)
    }

    /// Continues an interrupted request.
    pub fn resume_request(&mut self, request: Request) {
        self.slot_stats.resume(request);
    }

    /// Adds bytes to the length of the current request.
    pub fn add_request_bytes(&mut self, bytes: usize) {
        self.slot_stats.add_request_bytes(bytes);
    }

    /// The length of the current request in bytes.
    #[inline]
    pub fn request_bytes(&self) -> usize {
        self.slot_stats.request_bytes()
    }

    /// Records that the current request accesses keys of `slot`.
    #[inline]
    pub fn bill_slot(&mut self, slot: Slot) {
        self.slot_stats.bill(slot);
    }

    /// Bills run time that [`Telemetry::count_command`] has not seen.
    pub fn bill_run_time(&mut self, us: u64) {
        self.slot_stats.add_run_time(us);
    }

    /// Bills bytes that are sent to replicas for the current request.
    pub fn bill_replicated_bytes(&mut self, bytes: usize) {
        self.slot_stats.add_replicated_bytes(bytes);
    }

    /// Bills bytes that are sent to the subscribers of a shard channel of `slot`.
    pub fn bill_published_bytes(&mut self, slot: Slot, bytes: usize) {
        self.slot_stats.add_published_bytes(slot, bytes);
    }

    /// Completes the current request, whose reply has `bytes_out` bytes.
    #[inline]
    pub fn finish_request(&mut self, bytes_out: usize) {
        self.slot_stats.finish_request(bytes_out);
    }

    /// The cost of `slot` so far.
    pub fn slot_cost(&self, slot: Slot) -> SlotCost {
        self.slot_stats.of(slot)
    }

    /// Resets the costs of slots that another node serves now.
    pub fn reset_slots(&mut self, slots: &[Slot]) {
        self.slot_stats.reset_slots(slots);
    }
}
