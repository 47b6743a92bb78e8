//! A ring of provided buffers, from which a receive takes its buffer.

use libc::{EINVAL, ENOBUFS, c_int};

use crate::Result;
use crate::state::Kernel;

const REGISTER_IOWQ_AFF: u32 = 17;
const REGISTER_PBUF_RING: u32 = 22;
const PBUF_RING_INC: u16 = 2;
const COMPLETION_HAS_BUFFER: u32 = 1;
const COMPLETION_BUFFER_MORE: u32 = 1 << 4;

/// The beginning of `struct io_uring_buf_reg`.
#[repr(C)]
struct Registration {
    address: u64,
    entries: u32,
    _group: u16,
    flags: u16,
}

/// `struct io_uring_buf`. The first one has the tail of the ring.
#[repr(C)]
struct Buffer {
    address: *mut u8,
    len: u32,
    id: u16,
    tail: u16,
}

/// A ring of buffers in the memory of a process.
#[derive(Clone, Copy)]
pub struct BufferRing {
    buffers: *mut Buffer,
    mask: u16,
    head: u16,
    /// Whether several receives share a buffer.
    is_incremental: bool,
}

impl Kernel {
    /// `io_uring_register`, which knows only the registration of buffers.
    ///
    /// # Safety
    /// `argument` is valid as io_uring_register(2) requires, and so are the buffers while the ring is entered.
    pub unsafe fn register(&mut self, fd: c_int, operation: u32, argument: usize) -> Result<()> {
        let ring = self.ring_of(fd)?;
        if operation == REGISTER_IOWQ_AFF {
            return Ok(());
        }
        assert!(operation == REGISTER_PBUF_RING, "io_uring_register {operation} is not simulated");
        // SAFETY: guaranteed by the caller.
        let Registration { address, entries, flags, .. } = *unsafe { &*(argument as *const Registration) };
        let is_incremental = flags & PBUF_RING_INC != 0;
        if is_incremental && !self.hardware.is_recent {
            return Err(EINVAL);
        }
        let (buffers, mask) = (address as *mut Buffer, (entries - 1) as u16);
        self.rings[ring].buffers = Some(BufferRing { buffers, mask, head: 0, is_incremental });
        Ok(())
    }

    /// Reads from `file` into the next buffer of `ring`. Returns the length and the flags of the completion.
    ///
    /// # Safety
    /// The process of the ring is running.
    pub(super) unsafe fn read_into_buffer(&mut self, ring: usize, file: usize) -> Result<(usize, u32)> {
        let mut provided = self.rings[ring].buffers.ok_or(ENOBUFS)?;
        // SAFETY: `register` was promised valid buffers, and the index is masked. The process has provided the buffers
        // between head and tail, and does not use them.
        let (buffer, memory) = unsafe {
            if provided.head == (*provided.buffers).tail {
                return Err(ENOBUFS);
            }
            let buffer = &mut *provided.buffers.add(usize::from(provided.head & provided.mask));
            let memory = std::slice::from_raw_parts_mut(buffer.address, buffer.len as usize);
            (buffer, memory)
        };
        let len = self.read(file, memory, None)?;
        if len == 0 {
            return Ok((0, 0));
        }
        let flags = COMPLETION_HAS_BUFFER | u32::from(buffer.id) << 16;
        if provided.is_incremental && len < memory.len() {
            (buffer.address, buffer.len) = (buffer.address.wrapping_add(len), buffer.len - len as u32);
            return Ok((len, flags | COMPLETION_BUFFER_MORE));
        }
        provided.head = provided.head.wrapping_add(1);
        self.rings[ring].buffers = Some(provided);
        Ok((len, flags))
    }
}
