//! An older state never replaces a newer one in any file.
