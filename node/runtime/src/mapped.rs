//! Very large blocks are mappings of their own.
//!
//! mimalloc grows a block by copying it, and keeps the old one for a while. For a value or a reply of hundreds of megabytes
//! that stops the core and takes more than twice the memory. The kernel moves a mapping without touching its pages.

use std::ptr;

use crate::cpus::{self, Mask};

use libc::c_void;

/// Blocks of this size or more are mapped. Smaller ones gain more from being used again.
pub const MIN: usize = 32 << 20;

/// Bytes that are given back in one system call, during which no thread can map memory.
const SLICE: usize = 4 << 20;

/// A new block of zeros, aligned to a page; null if there is no memory.
#[cold]
pub fn alloc(size: usize) -> *mut u8 {
    let (access, kind) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
    // SAFETY: a new mapping at an address of the kernel's choice touches nothing that exists.
    or_null(unsafe { libc::mmap(ptr::null_mut(), size, access, kind, -1, 0) })
}

/// Changes the size of a block. If that fails, the result is null and the block stays.
///
/// # Safety
/// `block` is a live block of this module with `size` bytes.
#[cold]
pub unsafe fn realloc(block: *mut u8, size: usize, new_size: usize) -> *mut u8 {
    // SAFETY: guaranteed by the caller.
    or_null(unsafe { libc::mremap(block.cast(), size, new_size, libc::MREMAP_MAYMOVE) })
}

/// Frees a block on a thread of its own, because that takes a tenth of a second for each gigabyte. The thread is made
/// without `std`, which would allocate.
///
/// # Safety
/// `block` is a live block of this module with `size` bytes, and is not used afterwards.
#[cold]
pub unsafe fn free(block: *mut u8, size: usize) {
    /// What the block begins with: its size, and the CPUs for the thread.
    type Head = (usize, Option<Mask>);
    extern "C" fn unmap_aside(block: *mut c_void) -> *mut c_void {
        // SAFETY: the block is this function's alone, and begins with a `Head`.
        cpus::stand_aside(unsafe { block.cast::<Head>().read() }.1);
        unmap(block)
    }
    fn unmap(block: *mut c_void) -> *mut c_void {
        // SAFETY: the block is this function's alone, and begins with a `Head`. `SLICE` is a multiple of any page size.
        unsafe {
            let (size, _) = block.cast::<Head>().read();
            (0..size)
                .step_by(SLICE)
                .for_each(|at| _ = libc::munmap(block.wrapping_byte_add(at), SLICE.min(size - at)));
        }
        ptr::null_mut()
    }
    // SAFETY: the caller gives the block up. It is aligned and large enough for a `Head`. All zeros are a `pthread_t`.
    unsafe {
        block.cast::<Head>().write((size, cpus::aside()));
        let mut thread = std::mem::zeroed();
        match libc::pthread_create(&raw mut thread, ptr::null(), unmap_aside, block.cast()) {
            0 => _ = libc::pthread_detach(thread),
            _ => _ = unmap(block.cast()),
        }
    }
}

fn or_null(result: *mut c_void) -> *mut u8 {
    if result == libc::MAP_FAILED { ptr::null_mut() } else { result.cast() }
}
