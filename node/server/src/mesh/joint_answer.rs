//! Joins the answers of the pieces of one request, so that the core of its client wakes up once and not for each.
//!
//! Each core *hands in* its answer, or reports that it has sent it by itself. The last one sends what was handed in.

use std::sync::{Arc, Mutex, PoisonError};

use runtime::allocator;

struct Collected {
    missing: usize,
    frames: Vec<u8>,
}

/// The part of one core in a joint answer. Any core may be the last, so its memory is counted on none.
pub struct JointAnswer(Arc<Mutex<Collected>>);

impl JointAnswer {
    /// The parts of so many `cores`.
    pub(super) fn among(cores: usize) -> impl Iterator<Item = JointAnswer> {
        let all =
            allocator::uncounted(|| Arc::new(Mutex::new(Collected { missing: cores, frames: Vec::new() })));
        std::iter::repeat_n(all, cores).map(JointAnswer)
    }

    /// Adds reply `frames`, which may be none. The last core must `send` all of them.
    pub fn hand_in(self, frames: &[u8], mut send: impl FnMut(&[u8])) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.missing -= 1;
        if all.missing == 0 {
            send(&all.frames);
            send(frames);
        } else {
            allocator::uncounted(|| all.frames.extend_from_slice(frames));
        }
        drop(all);
        allocator::uncounted(|| drop(self));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_core_sends_even_if_it_has_nothing_of_its_own() {
        let hand_in = |(part, frames): (JointAnswer, &str)| {
            let mut sent = Vec::new();
            part.hand_in(frames.as_bytes(), |frames| sent.extend(frames));
            String::from_utf8(sent).unwrap()
        };
        assert!(JointAnswer::among(3).zip(["a", "b", ""]).map(hand_in).eq(["", "", "ab"]));
    }
}
