//! The keys of a slot that changes cores are always in the files of one of them.
