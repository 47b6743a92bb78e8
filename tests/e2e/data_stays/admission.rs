//! Each reason to refuse a command holds on each path that a command can take.
