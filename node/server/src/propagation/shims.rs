//! The former methods of the core, until their callers use the new functions.

use crate::core::Core;
use crate::propagation::{HasBatchWriter, Propagate};
use commands::Args;
use commands::table::CommandRef;

#[allow(dead_code)]
impl Core {
    #[deprecated = "keys: the method of the same name of propagation::Propagate (on a concrete Core write Propagate::begin_batch(self, ..) until this shim is gone)"]
    #[inline(always)]
    pub fn begin_batch(&mut self) {
        Propagate::begin_batch(self)
    }

    #[deprecated = "keys: the method of the same name of propagation::Propagate (on a concrete Core write Propagate::end_batch(self, ..) until this shim is gone)"]
    #[inline(always)]
    pub fn end_batch(&mut self) {
        Propagate::end_batch(self)
    }

    #[deprecated = "keys: the method of the same name of propagation::Propagate (on a concrete Core write Propagate::in_batch(self, ..) until this shim is gone)"]
    #[inline(always)]
    pub fn in_batch(&self) -> bool {
        Propagate::in_batch(self)
    }

    #[deprecated = "keys: the method of the same name of propagation::Propagate (on a concrete Core write Propagate::propagate(self, ..) until this shim is gone)"]
    #[inline(always)]
    pub fn propagate(&mut self, words: &[&[u8]]) {
        Propagate::propagate(self, words)
    }

    #[deprecated = "keys: the method of the same name of propagation::Propagate (on a concrete Core write Propagate::update_recording(self, ..) until this shim is gone)"]
    #[inline(always)]
    pub fn update_recording(&mut self) {
        Propagate::update_recording(self)
    }

    #[deprecated = "keys: host.batch_writer().add_effects(command, args)"]
    #[inline(always)]
    pub fn propagate_effects(&mut self, command: CommandRef, args: &Args<'_>) {
        self.batch_writer().add_effects(command, args)
    }
}
