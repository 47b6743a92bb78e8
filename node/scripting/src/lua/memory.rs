//! The memory of a Lua state, counted and limited.
//!
//! A script that exceeds the limit gets Lua's own out-of-memory error. Lua raises it with `longjmp`, which must not
//! skip Rust frames. So the limit is enforced only while Lua code itself runs
//! ([`Memory::set_enforced`]). Memory that Rust code allocated beyond the limit is detected when Lua continues
//! ([`Memory::is_over`]).

use std::alloc::{Layout, alloc, dealloc, realloc};
use std::cell::Cell;
use std::ffi::c_void;
use std::ptr::{self, NonNull};

use store::slab;

/// Alignment of all blocks: that of a double or a pointer (`LUAI_USER_ALIGNMENT_T` in `luaconf.h`).
const ALIGN: usize = 8;

/// Blocks of up to this size come from the slab. It is quicker than the global allocator because it is told the size
/// of what is freed, and most blocks of a script are small strings and tables.
const SMALL_MAX: usize = 128;

/// Bytes of garbage that may always stay after a script.
const GARBAGE_KEPT: usize = 1 << 20;

/// The memory accounting of one state.
#[derive(Debug)]
pub(crate) struct Memory {
    used: Cell<usize>,
    /// Bytes in use after the last full collection.
    alive: Cell<usize>,
    /// Limit in bytes.
    limit: Cell<usize>,
    is_enforced: Cell<bool>,
}

impl Memory {
    /// Creates the accounting for a limit in bytes.
    pub fn new(limit: usize) -> Memory {
        Memory {
            used: Cell::new(0),
            alive: Cell::new(0),
            limit: Cell::new(limit),
            is_enforced: Cell::new(false),
        }
    }

    /// Changes the limit in bytes.
    pub fn set_limit(&self, limit: usize) {
        self.limit.set(limit);
    }

    /// The limit in bytes.
    pub fn limit(&self) -> usize {
        self.limit.get()
    }

    /// Bytes in use.
    pub fn used(&self) -> usize {
        self.used.get()
    }

    /// Whether usage exceeds the limit.
    pub fn is_over(&self) -> bool {
        self.is_over_with(0)
    }

    /// Whether usage would exceed the limit with `more` additional bytes.
    pub fn is_over_with(&self, more: usize) -> bool {
        self.used.get().saturating_add(more) > self.limit.get()
    }

    /// Whether usage is high enough to require a garbage collection. Lua collects only while scripts run, so what a large
    /// one leaves would count against `maxmemory` for ever.
    pub fn needs_collection(&self) -> bool {
        self.used.get() > (self.limit.get() / 2).min(3 * self.alive.get() + GARBAGE_KEPT)
    }

    /// Notes that all garbage was collected.
    pub fn collected(&self) {
        self.alive.set(self.used.get());
    }

    /// Sets whether allocations beyond the limit fail. Returns the previous setting.
    pub fn set_enforced(&self, on: bool) -> bool {
        self.is_enforced.replace(on)
    }

    fn may_grow(&self, old: usize, new: usize) -> bool {
        !self.is_enforced.get() || new <= old || self.used.get() - old + new <= self.limit.get()
    }
}

/// Lua's allocation function (`lua_Alloc`).
///
/// # Safety
/// To be called by Lua: `memory` points to the [`Memory`] of the state, and `block` is null or a block of `old` bytes
/// that this function returned.
pub(super) unsafe extern "C" fn allocate(
    memory: *mut c_void,
    block: *mut c_void,
    old: usize,
    new: usize,
) -> *mut c_void {
    // SAFETY: the state was created with a pointer to its memory accounting, which outlives it.
    let memory = unsafe { &*memory.cast::<Memory>() };
    let old = if block.is_null() { 0 } else { old };
    if new > 0 && !memory.may_grow(old, new) {
        return ptr::null_mut();
    }
    // SAFETY: `block` was allocated here with `old` bytes.
    let moved = unsafe { resize(block.cast(), old, new) };
    if new == 0 || !moved.is_null() {
        memory.used.set(memory.used.get() - old + new);
    }
    moved.cast()
}

/// Moves the content of `block` to one of `new` bytes. Returns null if `new` is 0, or if there is no memory; `block` then
/// stays.
///
/// # Safety
/// Unless `old` is 0, this function returned `block` for `old` bytes.
#[inline]
unsafe fn resize(block: *mut u8, old: usize, new: usize) -> *mut u8 {
    let layout = |size| Layout::from_size_align(size, ALIGN);
    let (Ok(old_layout), Ok(new_layout)) = (layout(old), layout(new)) else { return ptr::null_mut() };
    // SAFETY: the size of a block tells which allocator has it. Neither is asked for 0 bytes, and both blocks have the
    // bytes that are copied.
    unsafe {
        let moved = match new {
            0 => ptr::null_mut(),
            1..=SMALL_MAX => slab::alloc(new).as_ptr(),
            _ if old > SMALL_MAX => return realloc(block, old_layout, new),
            _ => alloc(new_layout),
        };
        if old == 0 || new > 0 && moved.is_null() {
            return moved;
        }
        if new > 0 {
            moved.copy_from_nonoverlapping(block, old.min(new));
        }
        match old {
            ..=SMALL_MAX => slab::free(NonNull::new_unchecked(block), old),
            _ => dealloc(block, old_layout),
        }
        moved
    }
}
