//! What a command reaches besides the keys and channels in its arguments. The rules of a user apply to that too.

/// The databases and indexes of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// The selected database if it has keys or is in `@keyspace`, and otherwise none.
    Implied,
    /// The selected database.
    Selected,
    /// The databases that its arguments name.
    Named,
    /// The selected database, and the one in the argument at this index.
    AlsoAt(usize),
    /// The selected database, and the one after this option, which follows two keys.
    AlsoAfter(&'static str),
    /// All databases.
    All,
    /// Search indexes. They are in database 0, whichever is selected.
    Index(IndexUse),
}

/// What a command does with an index, and so which keys with the prefixes of that index the user needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IndexUse {
    /// None: the reply leaves out what the user may not read.
    Filters,
    /// It shows the index in its first argument. The user may read some of the keys.
    Describes,
    /// It changes the indexes or aliases in this many of its first arguments. The user may write all of the keys.
    Changes(usize),
    /// The same for the index that it defines, and for whatever has that name now.
    Creates,
}
