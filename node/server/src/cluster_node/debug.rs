//! The DEBUG subcommands of this subject.
