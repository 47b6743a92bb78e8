//! The INFO fields of this subject.
