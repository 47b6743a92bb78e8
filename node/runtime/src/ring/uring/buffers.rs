//! Receive buffers that the kernel selects: a provided buffer ring.
//!
//! A buffer per connection would waste memory on idle connections. Instead, all connections of a core share one ring
//! of buffers. The kernel takes a buffer when data arrives, and gets it back as soon as the data is parsed. With Linux
//! 6.12 and newer, the kernel puts many receives into one large buffer (`IOU_PBUF_RING_INC`), so a thousand small
//! requests use only a few pages. With older kernels, each receive takes its own buffer, so more
//! of them are added when they run out.

use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::io;
use std::os::fd::AsRawFd;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU16, Ordering};

use base::buffer_ring::{OPERATION, Request};
use base::probe;
use io_uring::{IoUring, types::BufRingEntry};

/// The ID of a client ring's only buffer group.
pub const GROUP: u16 = 0;
/// `IOU_PBUF_RING_INC` of the kernel's `io_uring.h`.
const INCREMENTAL: u16 = 2;

/// Number and size of the buffers: a few large ones, each filled by several receives, or many small ones for one
/// receive each.
const SHARED: (u16, usize) = (4, 128 * 1024);
const SINGLE: (u16, usize) = (256, 8 * 1024);

/// The number of small buffers at first, which take as much memory as the large ones.
const FIRST_COUNT: u16 = 64;

/// The buffers, and the ring that provides them to the kernel. They must live as long as the client ring.
pub struct Buffers {
    entries: NonNull<BufRingEntry>,
    /// The buffers by their IDs.
    memory: Vec<NonNull<u8>>,
    /// The number of entries, and so the most buffers.
    count: u16,
    size: usize,
    tail: u16,
    /// Whether several receives share a buffer. `offsets` then has the used bytes of each buffer.
    incremental: bool,
    offsets: Vec<usize>,
}

/// The layouts of the ring and of one buffer.
fn layouts(count: u16, size: usize) -> (Layout, Layout) {
    // The kernel refuses a ring that does not begin a page (io_uring_register_buf_ring(3)). On ARM a page has 4, 16 or
    // 64 KiB.
    // SAFETY: takes a number only.
    let page = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as usize;
    let ring = Layout::array::<BufRingEntry>(usize::from(count)).and_then(|l| l.align_to(page));
    let memory = Layout::array::<u8>(size);
    (ring.expect("a small constant"), memory.expect("a small constant"))
}

/// The memory is not touched, so a buffer becomes resident only as far as it is used.
fn allocate(layout: Layout) -> NonNull<u8> {
    // SAFETY: both layouts have a size above zero.
    let memory = unsafe { alloc(layout) };
    NonNull::new(memory).unwrap_or_else(|| handle_alloc_error(layout))
}

impl Buffers {
    /// Registers buffers with `ring`, shared by several receives if the kernel supports it.
    pub fn register(ring: &IoUring) -> io::Result<Buffers> {
        let (shared, single) = probe::limit((SHARED, SINGLE), ((2, 2048), (8, 512)));
        Buffers::register_as(ring, shared, INCREMENTAL).or_else(|_| Buffers::register_as(ring, single, 0))
    }

    fn register_as(ring: &IoUring, (count, size): (u16, usize), flags: u16) -> io::Result<Buffers> {
        let mut buffers = Buffers {
            entries: allocate(layouts(count, size).0).cast(),
            memory: Vec::new(),
            count,
            size,
            tail: 0,
            incremental: flags == INCREMENTAL,
            offsets: vec![0; usize::from(count)],
        };
        // SAFETY: so many entries were just allocated.
        unsafe { buffers.entries.write_bytes(0, usize::from(count)) };
        let address = buffers.entries.as_ptr() as u64;
        Request::new(address, count, GROUP, flags).send(|request| {
            // SAFETY: the entries are `count` zeroed, page-aligned entries that live as long as `Buffers`, which
            // the owner keeps until after the ring is gone. The request lives as long as the call.
            let result = unsafe {
                libc::syscall(libc::SYS_io_uring_register, ring.as_raw_fd(), OPERATION, &raw const request, 1)
            };
            if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
        })?;
        buffers.grow();
        Ok(buffers)
    }

    /// Provides the first buffers, or doubles their number if the ring has room.
    #[cold]
    pub fn grow(&mut self) {
        let old = self.memory.len() as u16;
        for id in old..(2 * old).max(probe::limit(FIRST_COUNT, 2)).min(self.count) {
            self.memory.push(allocate(layouts(self.count, self.size).1));
            self.provide(id);
        }
    }

    fn base(&self, id: u16) -> *mut u8 {
        self.memory[usize::from(id)].as_ptr()
    }

    /// The data of one receive.
    pub fn bytes(&self, id: u16, len: usize) -> &[u8] {
        let start = self.offsets[usize::from(id)];
        assert!(start + len <= self.size, "the kernel stays inside the buffer");
        // SAFETY: in bounds by the assert; the kernel wrote these bytes before
        // the completion and writes them again only after `release`, which takes `&mut self`.
        unsafe { std::slice::from_raw_parts(self.base(id).wrapping_add(start), len) }
    }

    /// Releases the buffer space of one receive. `more` means that the kernel continues to fill the same buffer.
    pub fn release(&mut self, id: u16, len: usize, more: bool) {
        if self.incremental && more {
            self.offsets[usize::from(id)] += len;
        } else {
            self.offsets[usize::from(id)] = 0;
            self.provide(id);
        }
    }

    fn provide(&mut self, id: u16) {
        let base = self.base(id);
        let index = usize::from(self.tail & (self.count - 1));
        // SAFETY: `index` is below `count`, the number of entries allocated; this entry is behind the tail, so
        // the kernel does not read it now.
        let entry = unsafe { &mut *self.entries.as_ptr().add(index) };
        entry.set_addr(base as u64);
        entry.set_len(self.size as u32);
        entry.set_bid(id);
        self.tail = self.tail.wrapping_add(1);
        // SAFETY: the ring's tail lies in the first entry, as `BufRingEntry::tail` says; the kernel reads it
        // atomically, and Release orders the entry's fields before it.
        unsafe {
            (*BufRingEntry::tail(self.entries.as_ptr()).cast::<AtomicU16>())
                .store(self.tail, Ordering::Release)
        }
    }
}

impl Drop for Buffers {
    fn drop(&mut self) {
        let (ring_layout, memory_layout) = layouts(self.count, self.size);
        // SAFETY: allocated with these layouts in `register_as` and `grow`; the owner drops the ring, the only other user,
        // first.
        unsafe {
            dealloc(self.entries.as_ptr().cast(), ring_layout);
            self.memory.iter().for_each(|buffer| dealloc(buffer.as_ptr(), memory_layout));
        }
    }
}
