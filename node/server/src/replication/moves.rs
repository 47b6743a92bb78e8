//! What a move of slots or keys needs from the replicas of a master.

use std::borrow::Cow;

use base::Slot;
use cluster::{Cluster, MoveNote, Node, SetSlot, SlotSet};
use commands::Args;

use crate::process::env::Env;
use crate::propagation::batch::DatabaseSpan;
use crate::replication::{Replication, Scope};

/// A note is a request for an acknowledgement with further arguments, which Redis and Valkey ignore.
const NOTE: [&str; 4] = ["REPLCONF", "GETACK", "*", "MOVE"];

impl Replication {
    /// Whether every replica that could be elected has acknowledged the stream up to `offset`.
    pub fn electable_replicas_have(&self, env: &Env, cluster: &Cluster, offset: u64) -> bool {
        let is_replicating = |node: &Node| {
            let lag_s = self.replicas().of_node(node.id).map(|replica| replica.lag_s(env.bus_now()));
            lag_s.is_some_and(|lag_s| lag_s * 1000 <= cluster.config().node_timeout)
        };
        self.replicas().acked(offset) >= cluster.electable_replicas(is_replicating)
            && self.in_sync_replicas_have(cluster, offset)
    }

    /// Asks the replicas to acknowledge all writes so far, and returns their offset.
    pub fn ask_for_offset(&mut self) -> u64 {
        self.ask_for_acks();
        self.offset()
    }

    /// Tells the replicas what has happened to `slots`. Returns the offset at which they know it.
    pub fn send_move_note(&mut self, cluster: &Cluster, note: MoveNote, slots: &SlotSet) -> u64 {
        if matches!(note, MoveNote::Copying | MoveNote::Offered(_)) {
            self.import_notes.push((note, slots.clone()));
        }
        // A replica that the bus does not show yet gets the deletions too, now or from the backlog.
        if cluster.has_replicas() || self.stream.backlog.is_some() {
            self.feed_note(note, slots);
            // A replica of Redis or Valkey does not know the note, and would acknowledge it up to a second later.
            self.ask_for_acks();
        }
        self.offset()
    }

    /// Called at the end of an import of `slots`.
    pub fn end_import(&mut self, slots: &SlotSet) {
        self.import_notes.retain(|(_, noted)| !slots.iter().any(|slot| noted.contains(slot)));
    }

    /// Tells the replicas whose snapshot begins now which slots are gone, in doubt or requested, and which this master is importing.
    pub(super) fn repeat_move_notes(&mut self, cluster: &Cluster) {
        if cluster.is_failing_over() || cluster.myself().is_replica() {
            return;
        }
        for (note, slots) in cluster.notes_for_new_replica().chain(self.import_notes.clone()) {
            self.feed_note(note, &slots);
        }
    }

    fn feed_note(&mut self, note: MoveNote, slots: &SlotSet) {
        let (text, mut command) = (note.text(slots), Vec::new());
        let words = [&NOTE[..], &[&text]].concat();
        resp::write_command(&mut command, words.iter().map(|word| word.as_bytes()));
        self.feed_control(Scope::Core, &command);
    }

    /// Sends a SETSLOT to the replicas, if they follow it.
    pub fn stream_set_slot(&mut self, slot: Slot, action: SetSlot) {
        if self.streams_set_slot() {
            let (line, mut command) = (format!("CLUSTER SETSLOT {slot} {action}"), Vec::new());
            resp::write_command(&mut command, Vec::from_iter(line.split(' ').map(str::as_bytes)).into_iter());
            self.feed(&[resp::Segment::Bytes(&command)], DatabaseSpan::default());
        }
    }
}

/// The text of the note in a REPLCONF of the master, if it has one.
pub(super) fn move_note<'a>(args: &Args<'a>) -> Option<Cow<'a, str>> {
    let has_note = args.len() == NOTE.len() + 1 && args.is(NOTE.len() - 1, "move");
    has_note.then(|| String::from_utf8_lossy(args[NOTE.len()]))
}
