//! Reply buffers that are kept for reuse.

use crate::client::Clients;
use crate::client::connection::Client;

/// Maximum number of spare reply buffers.
const SPARE_BUFFERS: usize = 64;

/// Maximum capacity of a spare reply buffer, in bytes.
const SPARE_BUFFER_MAX: usize = 64 * 1024;

/// The memory of the spare reply buffers that outlast a burst, in bytes.
const RESTING_BYTES: usize = 64 * 1024;

/// Initial capacity of a reply buffer, in bytes.
const NEW_BUFFER: usize = 1024;

impl Clients {
    /// Takes a spare reply buffer, or allocates one.
    pub fn take_buffer(&mut self) -> Vec<u8> {
        self.spare_buffers.pop().unwrap_or_else(|| Vec::with_capacity(NEW_BUFFER))
    }

    /// Gives a client a reply buffer if it has none.
    #[inline]
    pub fn ensure_reply_buffer(&mut self, client: &mut Client) {
        let ready = client.ready_mut();
        if ready.capacity() == 0 {
            ready.adopt_buffer(self.take_buffer());
        }
    }

    /// Memory of the spare reply buffers, in bytes.
    pub fn spare_memory(&self) -> u64 {
        self.spare_buffers.iter().map(|buffer| buffer.capacity() as u64).sum()
    }

    /// Frees the spare buffers and queues that only a burst has needed.
    pub fn free_spare_buffers(&mut self) {
        let mut bytes = 0;
        self.spare_buffers.retain(|buffer| {
            bytes += buffer.capacity();
            bytes <= RESTING_BYTES
        });
        self.spare_queues.shrink();
    }

    /// Keeps a reply buffer for reuse, unless it is too large or there are enough.
    pub fn give_buffer(&mut self, buffer: Vec<u8>) {
        if self.spare_buffers.len() < SPARE_BUFFERS && (1..=SPARE_BUFFER_MAX).contains(&buffer.capacity()) {
            let mut buffer = buffer;
            buffer.clear();
            self.spare_buffers.push(buffer);
        }
    }
}
