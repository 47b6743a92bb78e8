//! A bounded queue from one core to another, which is long only while it is busy.
//!
//! There is one for each pair of cores, and most hold a message or two at a time. To change the length, the sender makes
//! a new ring buffer, and puts its receiving end into a place that is kept free in the old one. Either core may be the
//! one that frees a ring buffer, so their memory is counted as shared.

use rtrb::{Consumer, Producer, RingBuffer};
use runtime::allocator;

/// The capacity of a queue that is not busy, and the factor by which it grows.
const SHORT: usize = 2;
const GROWTH: usize = 4;

enum Item<T> {
    Value(T),
    /// The last item of a ring buffer.
    ContinueIn(Consumer<Item<T>>),
}

/// The sending end.
pub struct Sender<T> {
    ring: Producer<Item<T>>,
    /// How many values `ring` may hold, and the limit of that.
    capacity: usize,
    capacity_max: usize,
}

/// The receiving end.
pub struct Receiver<T>(Consumer<Item<T>>);

/// A queue whose ring buffer grows to `capacity_max` values.
pub fn new<T>(capacity_max: usize) -> (Sender<T>, Receiver<T>) {
    let capacity = SHORT.min(capacity_max / 2);
    let (ring, consumer) = RingBuffer::new(capacity + 1);
    (Sender { ring, capacity, capacity_max }, Receiver(consumer))
}

impl<T> Sender<T> {
    /// Appends a value.
    ///
    /// # Errors
    /// The value, if the queue is full.
    #[inline]
    pub fn push(&mut self, value: T) -> Result<(), T> {
        // Unlike `slots`, this reads the receiver's position only if it has to.
        if self.ring.write_chunk_uninit(2).is_err() {
            if self.capacity == self.capacity_max {
                return Err(value);
            }
            self.resize((self.capacity * GROWTH).min(self.capacity_max));
        }
        assert!(self.ring.push(Item::Value(value)).is_ok(), "there is room");
        Ok(())
    }

    /// Whether the receiver has taken all values.
    pub fn is_empty(&self) -> bool {
        self.ring.slots() > self.capacity
    }

    /// Makes a long queue short if it is empty. Returns whether it did: the memory is freed when the receiver next looks.
    pub fn shrink(&mut self) -> bool {
        let shrinks = self.capacity > SHORT && self.is_empty();
        if shrinks {
            self.resize(SHORT);
        }
        shrinks
    }

    #[cold]
    fn resize(&mut self, capacity: usize) {
        allocator::shared(|| {
            let (ring, consumer) = RingBuffer::new(capacity + 1);
            assert!(self.ring.push(Item::ContinueIn(consumer)).is_ok(), "a place is kept free");
            (self.ring, self.capacity) = (ring, capacity);
        });
    }
}

impl<T> Receiver<T> {
    /// Takes the oldest value.
    #[inline]
    pub fn pop(&mut self) -> Option<T> {
        loop {
            match self.0.pop().ok()? {
                Item::Value(value) => return Some(value),
                Item::ContinueIn(next) => allocator::shared(|| self.0 = next),
            }
        }
    }

    /// Whether [`Receiver::pop`] has nothing to do.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_grows_to_its_limit_and_shrinks_only_when_it_is_empty() {
        let (mut sender, mut receiver) = new(32);
        for _ in 0..3 {
            let count = (0..).take_while(|number| sender.push(*number).is_ok()).count();
            assert!((32..64).contains(&count) && !sender.shrink());
            assert!(std::iter::from_fn(|| receiver.pop()).eq(0..count));
            assert!(sender.shrink() && !sender.shrink());
            assert_eq!((receiver.pop(), receiver.0.buffer().capacity()), (None, SHORT + 1));
        }
    }
}
