//! The receive buffers that a thread provides to the kernel (a provided buffer ring).
//!
//! One buffer per connection would waste memory. Instead the kernel picks a buffer from a shared pool when data arrives
//! (`io_uring_register_buf_ring(3)`), and gets it back as soon as the data is processed.

use std::alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error};
use std::io;
use std::os::fd::AsRawFd;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU16, Ordering};

use base::buffer_ring::{OPERATION, Request};
use io_uring::IoUring;
use io_uring::types::BufRingEntry;

use super::Filled;

/// Number of buffers. The kernel requires a power of two.
const COUNT: u16 = 256;
/// Size of a buffer, in bytes.
const SIZE: usize = 16 * 1024;
/// The kernel wants the ring to begin a page. This is the largest size of a page on x86-64 and ARM.
const PAGE: usize = 64 << 10;
/// The ID of the only buffer group of a ring.
pub const GROUP: u16 = 0;

/// The buffer pool and the ring that describes it to the kernel. Must be dropped after the io_uring with which it is
/// registered.
#[derive(Debug)]
pub struct Buffers {
    entries: NonNull<BufRingEntry>,
    stock: NonNull<u8>,
    tail: u16,
    abandoned: bool,
}

impl Buffers {
    /// Allocates the pool and registers it with `ring`.
    pub fn register(ring: &IoUring) -> io::Result<Buffers> {
        let mut buffers = Buffers {
            entries: allocate(entries_layout()),
            stock: allocate(stock_layout()),
            tail: 0,
            abandoned: false,
        };
        let address = buffers.entries.as_ptr() as u64;
        Request::new(address, COUNT, GROUP, 0).send(|request| {
            // SAFETY: `entries` is page-aligned, has room for COUNT entries, and `Uring` drops the io_uring first.
            // The request lives as long as the call.
            let result = unsafe {
                libc::syscall(libc::SYS_io_uring_register, ring.as_raw_fd(), OPERATION, &raw const request, 1)
            };
            if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
        })?;
        for id in 0..COUNT {
            buffers.give(id);
        }
        Ok(buffers)
    }

    /// The buffer that a completion refers to, with `len` received bytes.
    pub fn filled(&self, id: u16, len: u32) -> Filled {
        assert!(id < COUNT && len as usize <= SIZE, "the kernel names a buffer that it was not given");
        Filled { id, len }
    }

    /// The received bytes.
    pub fn bytes(&self, filled: &Filled) -> &[u8] {
        assert!(filled.id < COUNT && filled.len as usize <= SIZE, "it is of another ring");
        // SAFETY: `filled` lies in the pool, and until it is returned the kernel does not write to it
        // (io_uring_register_buf_ring(3)).
        unsafe {
            std::slice::from_raw_parts(
                self.stock.as_ptr().add(usize::from(filled.id) * SIZE),
                filled.len as usize,
            )
        }
    }

    /// Returns a buffer to the kernel.
    pub fn recycle(&mut self, filled: Filled) {
        self.give(filled.id);
    }

    /// Prevents the memory from being freed, because the kernel may still write to it.
    pub fn abandon(&mut self) {
        self.abandoned = true;
    }

    fn give(&mut self, id: u16) {
        let index = usize::from(self.tail & (COUNT - 1));
        // SAFETY: `index` is below COUNT; the kernel reads the entry only once the tail below has passed it.
        unsafe {
            let entry = &mut *self.entries.as_ptr().add(index);
            entry.set_addr(self.stock.as_ptr().add(usize::from(id) * SIZE) as u64);
            entry.set_len(SIZE as u32);
            entry.set_bid(id);
        }
        self.tail = self.tail.wrapping_add(1);
        // SAFETY: `entries` is the start of the ring, where `tail` finds the field; the kernel only reads it.
        unsafe {
            let tail = BufRingEntry::tail(self.entries.as_ptr()).cast_mut();
            AtomicU16::from_ptr(tail).store(self.tail, Ordering::Release);
        }
    }
}

impl Drop for Buffers {
    fn drop(&mut self) {
        if self.abandoned {
            return;
        }
        // SAFETY: both were allocated with these layouts, and the ring that used them is gone.
        unsafe {
            dealloc(self.entries.as_ptr().cast(), entries_layout());
            dealloc(self.stock.as_ptr(), stock_layout());
        }
    }
}

fn entries_layout() -> Layout {
    let size = usize::from(COUNT) * size_of::<BufRingEntry>();
    Layout::from_size_align(size, PAGE).expect("a small constant layout")
}

fn stock_layout() -> Layout {
    Layout::from_size_align(usize::from(COUNT) * SIZE, PAGE).expect("a small constant layout")
}

fn allocate<T>(layout: Layout) -> NonNull<T> {
    // SAFETY: both layouts have a size above zero.
    let memory = unsafe { alloc_zeroed(layout) };
    NonNull::new(memory.cast()).unwrap_or_else(|| handle_alloc_error(layout))
}
