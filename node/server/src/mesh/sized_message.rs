//! Keeps the memory count right when memory moves between cores.
//!
//! Each core counts what it allocates and frees (`runtime::allocator`). Messages are allocated on one core and freed on
//! another. Without correction, `used_memory` would grow on the sender and shrink on the receiver. So each message
//! carries its size: the mesh subtracts it from the sender when the message enters the queue, and
//! [`SizedMessage::open`] adds it to the receiver.
//!
//! The size is measured while the message is created. The closure is an `Fn`, so it cannot move existing memory, which
//! would not be measured, into the message. For memory that is moved without a copy, the caller gives the size
//! ([`SizedMessage::with_size`]).

use runtime::allocator;

use crate::mesh::Payload;

/// A message and its size in bytes.
pub struct SizedMessage<M> {
    message: M,
    bytes: isize,
}

impl<M, F: Fn() -> M> From<F> for SizedMessage<M> {
    /// Creates a message with `make` and measures it.
    fn from(make: F) -> SizedMessage<M> {
        let (message, bytes) = allocator::measure_allocation(make);
        SizedMessage { message, bytes }
    }
}

impl<M: Payload> SizedMessage<M> {
    /// Creates a message that may fail, and measures it.
    ///
    /// # Errors
    /// The error of `make`.
    pub fn try_new<E>(make: impl Fn() -> Result<M, E>) -> Result<SizedMessage<M>, E> {
        let (message, bytes) = allocator::measure_allocation(make);
        Ok(SizedMessage { message: message?, bytes })
    }

    /// A message that holds `bytes` bytes.
    pub fn with_size(message: M, bytes: isize) -> SizedMessage<M> {
        SizedMessage { message, bytes }
    }

    /// Request frames.
    pub(super) fn requests(frames: Vec<u8>) -> SizedMessage<M> {
        let bytes = allocator::bytes_of(&frames);
        SizedMessage { message: M::requests(frames), bytes }
    }

    /// Reply frames.
    pub fn replies(frames: Vec<u8>) -> SizedMessage<M> {
        let bytes = allocator::bytes_of(&frames);
        SizedMessage { message: M::replies(frames), bytes }
    }

    /// Changes the message, and measures that.
    pub(super) fn change<R>(&mut self, change: impl Fn(&mut M) -> R) -> R {
        let (result, bytes) = allocator::measure_allocation(|| change(&mut self.message));
        self.bytes += bytes;
        result
    }

    /// The memory that it holds, in bytes.
    pub(super) fn bytes(&self) -> isize {
        self.bytes
    }

    /// The same with its place in a backlog if it is a notice, and 0 for any other message.
    pub(super) fn notice_bytes(&self) -> usize {
        if self.message.is_notice() { self.bytes.max(0) as usize + size_of::<SizedMessage<M>>() } else { 0 }
    }

    /// The memory of a handover, and 0 for any other message.
    pub(super) fn handover_bytes(&self) -> usize {
        if self.message.is_handover() { self.bytes.max(0) as usize } else { 0 }
    }

    /// The message, without taking over its memory.
    pub(super) fn peek(&self) -> &M {
        &self.message
    }

    /// Takes the message out and adds its size to the count of this core, which will free it.
    pub fn open(self) -> M {
        allocator::add_held_bytes(self.bytes);
        self.message
    }
}

/// A value that a job has made for the coordinator of a cross-core transaction, with its size. It must share no memory
/// with its core.
pub struct Parcel<T>(T, isize);

impl<T> Parcel<T> {
    /// Creates a value with `make`, and takes its size off the count of this core.
    pub fn new(make: impl Fn() -> T) -> Parcel<T> {
        let (value, bytes) = allocator::measure_allocation(make);
        allocator::add_held_bytes(-bytes);
        Parcel(value, bytes)
    }

    /// A copy of `value`, whose clone must share no memory with it.
    pub fn copy_of(value: T) -> Parcel<T>
    where
        T: Clone,
    {
        Parcel::new(|| value.clone())
    }

    /// The value, without taking over its memory.
    pub fn peek(&self) -> &T {
        &self.0
    }

    /// Takes the value out and adds its size to the count of this core.
    pub fn open(self) -> T {
        allocator::add_held_bytes(self.1);
        self.0
    }
}

/// Opens all `outcomes`, and returns the first error.
pub fn first_error<E>(outcomes: impl IntoIterator<Item = Parcel<Result<(), E>>>) -> Result<(), E> {
    outcomes.into_iter().map(Parcel::open).reduce(Result::and).unwrap_or(Ok(()))
}
