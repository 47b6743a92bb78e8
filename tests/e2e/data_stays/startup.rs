//! A start uses the files that it finds, or says why not.
