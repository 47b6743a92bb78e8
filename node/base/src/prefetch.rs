//! CPU prefetch: load a cache line before it is read.

/// Size of a cache line in bytes.
const LINE: usize = 64;
/// Most bytes to prefetch at once. More would evict lines that are in use.
const AHEAD: usize = 4096;

/// Starts loading the cache line at `address`, which may be invalid. Does nothing on architectures where
/// stable Rust has no prefetch instruction.
#[inline]
pub fn read<T>(address: *const T) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: a prefetch never faults and has no effect visible to the program. All x86-64 CPUs have SSE.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T0>(address.cast());
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = address;
}

/// Starts loading `count` cache lines from `address` on.
#[inline]
pub fn lines(address: *const u8, count: usize) {
    (0..count).for_each(|line| read(address.wrapping_add(line * LINE)));
}

/// Starts loading every cache line that `len` bytes from `address` on touch.
#[inline]
pub fn span(address: *const u8, len: usize) {
    lines(address, (address.addr() % LINE + len).div_ceil(LINE));
}

/// Starts loading the first cache lines of `bytes`, at most [`AHEAD`] bytes. The lines are likely in another
/// core's cache, and loading them in parallel is faster than one after another.
#[inline]
pub fn bytes(bytes: &[u8]) {
    span(bytes.as_ptr(), bytes.len().min(AHEAD));
}
