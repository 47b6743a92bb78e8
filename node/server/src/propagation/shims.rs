//! The former methods of the core, until their callers use the new functions.

use crate::core::Core;
use crate::propagation::Propagate;

#[allow(dead_code)]
impl Core {
    #[deprecated = "keys: import propagation::Propagate; this shim then goes"]
    #[inline(always)]
    pub fn begin_batch(&mut self) {
        Propagate::begin_batch(self)
    }

    #[deprecated = "keys: import propagation::Propagate; this shim then goes"]
    #[inline(always)]
    pub fn end_batch(&mut self) {
        Propagate::end_batch(self)
    }

    #[deprecated = "keys: import propagation::Propagate; this shim then goes"]
    #[inline(always)]
    pub fn update_recording(&mut self) {
        Propagate::update_recording(self)
    }
}
