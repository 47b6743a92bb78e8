//! The former methods of the core, until their callers use the new functions.

use crate::coordinator::Coordinate;
use crate::core::Core;

#[allow(dead_code)]
impl Core {
    #[deprecated = "keys: Execute::serve_blocked; give that the body of this shim first"]
    #[inline(always)]
    pub fn serve_blocked(&mut self) {
        if self.blocked.has_due() {
            Coordinate::serve_waiters(self)
        }
    }
}
