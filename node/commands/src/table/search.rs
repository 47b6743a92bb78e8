//! Rows of the search commands. An index has keys on all cores, so they use all cores, on whichever port they arrive.

use crate::table::*;

const SEARCH_ROW: Command =
    Command { acl: SEARCH, group: Group::Search, since: "8.0.0", cross_core: CrossCore::Exclusive, ..ROW };

/// The usual name of a command that the search module of Redis writes to its replicas and its AOF. None changes a key.
pub fn replicated_search(name: &[u8]) -> Option<&'static str> {
    const NAMES: [(&str, &str); 14] = [
        ("FT._CREATEIFNX", "FT.CREATE"),
        ("FT._ALTERIFNX", "FT.ALTER"),
        ("FT._DROPINDEXIFX", "FT.DROPINDEX"),
        ("FT._DROPIFX", "FT.DROPINDEX"),
        ("FT._ALIASADDIFNX", "FT.ALIASADD"),
        ("FT._ALIASDELIFX", "FT.ALIASDEL"),
        ("FT.ALIASUPDATE", "FT.ALIASUPDATE"),
        ("FT._RESTOREIFNX", "FT._RESTOREIFNX"),
        ("FT.SYNADD", "FT.SYNADD"),
        ("FT.SYNUPDATE", "FT.SYNUPDATE"),
        ("FT.SYNFORCEUPDATE", "FT.SYNUPDATE"),
        ("FT.DICTADD", "FT.DICTADD"),
        ("FT.DICTDEL", "FT.DICTDEL"),
        ("FT.CONFIG", "FT.CONFIG"),
    ];
    // The shards of Redis 8 have a prefix.
    let name = name.strip_prefix(b"_").unwrap_or(name);
    NAMES.iter().find(|(written, _)| name.eq_ignore_ascii_case(written.as_bytes())).map(|(_, usual)| *usual)
}

pub(super) const ROWS: &[Command] = &[
    Command {
        name: "ft._list",
        arity: -1,
        syntax: "[DEFINITIONS]",
        flags: READONLY,
        reach: Reach::Index(IndexUse::Filters),
        summary: "Lists the indexes, or the commands that define them.",
        run: Run::Server(ServerCommand::FtList),
        ..SEARCH_ROW
    },
    Command {
        name: "ft.aggregate",
        arity: -3,
        syntax: "index query [option...]",
        flags: READONLY,
        reach: Reach::Index(IndexUse::Filters),
        summary: "Groups, sorts and transforms the results of a query.",
        cross_core: CrossCore::Search,
        run: Run::Server(ServerCommand::FtAggregate),
        ..SEARCH_ROW
    },
    Command {
        name: "ft.aliasadd",
        arity: 3,
        syntax: "alias index",
        flags: WRITE | DENYOOM,
        reach: Reach::Index(IndexUse::Changes(2)),
        summary: "Gives an index another name.",
        run: Run::Server(ServerCommand::FtDefine),
        ..SEARCH_ROW
    },
    Command {
        name: "ft.aliasdel",
        arity: 2,
        syntax: "alias",
        flags: WRITE,
        reach: Reach::Index(IndexUse::Changes(1)),
        summary: "Removes another name of an index.",
        run: Run::Server(ServerCommand::FtDefine),
        ..SEARCH_ROW
    },
    Command {
        name: "ft.aliasupdate",
        arity: 3,
        syntax: "alias index",
        flags: WRITE | DENYOOM,
        reach: Reach::Index(IndexUse::Changes(2)),
        summary: "Gives an index another name, which may have been that of another index.",
        run: Run::Server(ServerCommand::FtDefine),
        ..SEARCH_ROW
    },
    Command {
        name: "ft.alter",
        arity: -6,
        syntax: "index SCHEMA ADD (field type)...",
        flags: WRITE | DENYOOM,
        reach: Reach::Index(IndexUse::Changes(1)),
        summary: "Adds fields to an index.",
        run: Run::Server(ServerCommand::FtDefine),
        ..SEARCH_ROW
    },
    Command {
        name: "ft.create",
        arity: -5,
        syntax: "index [option...] SCHEMA (field type)...",
        flags: WRITE | DENYOOM,
        reach: Reach::Index(IndexUse::Creates),
        summary: "Creates an index of hashes or JSON documents.",
        run: Run::Server(ServerCommand::FtDefine),
        ..SEARCH_ROW
    },
    Command {
        name: "ft.cursor",
        arity: -4,
        syntax: "(READ|DEL) index #cursor [COUNT #count]",
        flags: READONLY,
        reach: Reach::Index(IndexUse::Filters),
        summary: "Reads the next rows of an aggregation, or deletes its cursor.",
        cross_core: CrossCore::Search,
        run: Run::Server(ServerCommand::FtCursor),
        ..SEARCH_ROW
    },
    Command {
        name: "ft.dropindex",
        arity: -2,
        syntax: "index [DD]",
        flags: WRITE,
        acl: SEARCH | DANGEROUS,
        reach: Reach::Index(IndexUse::Changes(1)),
        summary: "Deletes an index, and with DD its documents.",
        run: Run::Server(ServerCommand::FtDropindex),
        ..SEARCH_ROW
    },
    Command {
        name: "ft.hybrid",
        arity: -7,
        syntax: "index SEARCH query [option...] VSIM field vector [option...]",
        flags: READONLY,
        reach: Reach::Index(IndexUse::Filters),
        since: "8.4.0",
        summary: "Combines a search for text with one for a vector.",
        cross_core: CrossCore::Search,
        run: Run::Server(ServerCommand::FtHybrid),
        ..SEARCH_ROW
    },
    Command {
        name: "ft.info",
        arity: 2,
        syntax: "index",
        flags: READONLY,
        reach: Reach::Index(IndexUse::Describes),
        summary: "Describes an index and its progress.",
        cross_core: CrossCore::Search,
        run: Run::Server(ServerCommand::FtInfo),
        ..SEARCH_ROW
    },
    Command {
        name: "ft.search",
        arity: -3,
        syntax: "index query [option...]",
        flags: READONLY,
        reach: Reach::Index(IndexUse::Filters),
        summary: "Finds documents by text, tags, numbers, places or vectors.",
        cross_core: CrossCore::Search,
        run: Run::Server(ServerCommand::FtSearch),
        ..SEARCH_ROW
    },
    Command {
        name: "ft.tagvals",
        arity: 3,
        syntax: "index field",
        flags: READONLY,
        acl: SEARCH | DANGEROUS,
        reach: Reach::Index(IndexUse::Filters),
        summary: "Lists the tags in a field of an index.",
        cross_core: CrossCore::Search,
        run: Run::Server(ServerCommand::FtTagvals),
        ..SEARCH_ROW
    },
];
