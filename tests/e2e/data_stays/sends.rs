//! Replies arrive whole, however many are sent at once.
