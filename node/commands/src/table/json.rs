//! Rows of the JSON commands.

use crate::json::{array, get, scalar, set};
use crate::table::keys::*;
use crate::table::*;

const JSON_ROW: Command = Command { acl: JSON, group: Group::Json, since: "8.0.0", ..ROW };

pub(super) const ROWS: &[Command] = &[
    Command {
        name: "json.arrappend",
        arity: -4,
        syntax: "@key path value...",
        flags: WRITE | DENYOOM,
        keys: &[one(1, RW | ACCESS | UPDATE)],
        summary: "Appends values to arrays in a document.",
        run: Run::Data(array::append),
        ..JSON_ROW
    },
    Command {
        name: "json.arrindex",
        arity: -4,
        syntax: "@key path value [#start [#stop]]",
        flags: READONLY,
        keys: &[one(1, RO | ACCESS)],
        summary: "Finds a value in arrays of a document.",
        run: Run::Data(array::index),
        ..JSON_ROW
    },
    Command {
        name: "json.arrinsert",
        arity: -5,
        syntax: "@key path #index value...",
        flags: WRITE | DENYOOM,
        keys: &[one(1, RW | ACCESS | UPDATE)],
        summary: "Inserts values into arrays in a document.",
        run: Run::Data(array::insert),
        ..JSON_ROW
    },
    Command {
        name: "json.arrlen",
        arity: -2,
        syntax: "@key [path]",
        flags: READONLY,
        keys: &[one(1, RO | ACCESS)],
        summary: "Returns the lengths of arrays in a document.",
        run: Run::Data(array::len),
        ..JSON_ROW
    },
    Command {
        name: "json.arrpop",
        arity: -2,
        syntax: "@key [path [#index]]",
        flags: WRITE,
        keys: &[one(1, RW | ACCESS | UPDATE)],
        summary: "Removes and returns an element of arrays in a document.",
        run: Run::Data(array::pop),
        ..JSON_ROW
    },
    Command {
        name: "json.arrtrim",
        arity: 5,
        syntax: "@key path #start #stop",
        flags: WRITE,
        keys: &[one(1, RW | ACCESS | UPDATE)],
        summary: "Keeps only a range of arrays in a document.",
        run: Run::Data(array::trim),
        ..JSON_ROW
    },
    Command {
        name: "json.clear",
        arity: -2,
        syntax: "@key [path]",
        flags: WRITE,
        keys: &[one(1, RW | ACCESS | UPDATE)],
        summary: "Empties arrays and objects in a document, and sets numbers to 0.",
        run: Run::Data(set::clear),
        ..JSON_ROW
    },
    Command {
        name: "json.debug",
        arity: -2,
        acl: 0,
        summary: "A container for commands that inspect documents.",
        subcommands: &[
            Command {
                name: "help",
                arity: 2,
                flags: LOADING | STALE,
                summary: "Describes the subcommands.",
                cross_core: CrossCore::Local,
                run: Run::Server(ServerCommand::Help),
                ..JSON_ROW
            },
            Command {
                name: "memory",
                arity: -3,
                syntax: "@key [path]",
                flags: READONLY,
                keys: &[one(2, RO)],
                summary: "Estimates the memory of values in a document.",
                run: Run::Data(get::memory),
                ..JSON_ROW
            },
        ],
        ..JSON_ROW
    },
    Command {
        name: "json.del",
        arity: -2,
        syntax: "@key [path]",
        flags: WRITE,
        keys: &[one(1, RW | ACCESS | UPDATE)],
        summary: "Deletes a document, or values in it.",
        run: Run::Data(set::del),
        ..JSON_ROW
    },
    Command {
        name: "json.forget",
        arity: -2,
        syntax: "@key [path]",
        flags: WRITE,
        keys: &[one(1, RW | ACCESS | UPDATE)],
        summary: "Another name of JSON.DEL.",
        run: Run::Data(set::del),
        ..JSON_ROW
    },
    Command {
        name: "json.get",
        arity: -2,
        syntax: "@key [INDENT indent] [NEWLINE newline] [SPACE space] [path...]",
        flags: READONLY,
        keys: &[one(1, RO | ACCESS)],
        summary: "Returns values of a document as text.",
        run: Run::Data(get::get),
        ..JSON_ROW
    },
    Command {
        name: "json.merge",
        arity: -4,
        syntax: "@key path value",
        flags: WRITE | DENYOOM,
        keys: &[one(1, RW | ACCESS | UPDATE)],
        summary: "Applies a merge patch to values of a document.",
        run: Run::Data(set::merge),
        ..JSON_ROW
    },
    Command {
        name: "json.mget",
        arity: -3,
        syntax: "@key... path",
        flags: READONLY,
        keys: &[range(1, -2, 1, RO | ACCESS)],
        summary: "Returns the values at a path in several documents.",
        cross_core: CrossCore::Lend(Lend::Destination),
        run: Run::Data(get::mget),
        ..JSON_ROW
    },
    Command {
        name: "json.mset",
        arity: -4,
        syntax: "(@key path value)...",
        flags: WRITE | DENYOOM,
        keys: &[range(1, -1, 3, RW | ACCESS | UPDATE)],
        summary: "Stores values in several documents.",
        cross_core: CrossCore::Split(Split { width: 3, condition: Condition::Assignable, ..Split::PAIRS }),
        run: Run::Data(set::mset),
        ..JSON_ROW
    },
    Command {
        name: "json.numincrby",
        arity: 4,
        syntax: "@key path %value",
        flags: WRITE,
        keys: &[one(1, RW | ACCESS | UPDATE)],
        summary: "Adds to numbers in a document.",
        run: Run::Data(scalar::increment),
        ..JSON_ROW
    },
    Command {
        name: "json.nummultby",
        arity: 4,
        syntax: "@key path %value",
        flags: WRITE,
        keys: &[one(1, RW | ACCESS | UPDATE)],
        summary: "Multiplies numbers in a document.",
        run: Run::Data(scalar::multiply),
        ..JSON_ROW
    },
    Command {
        name: "json.numpowby",
        arity: 4,
        syntax: "@key path %value",
        flags: WRITE,
        keys: &[one(1, RW | ACCESS | UPDATE)],
        summary: "Raises numbers in a document to a power.",
        run: Run::Data(scalar::power),
        ..JSON_ROW
    },
    Command {
        name: "json.objkeys",
        arity: -2,
        syntax: "@key [path]",
        flags: READONLY,
        keys: &[one(1, RO | ACCESS)],
        summary: "Returns the names in objects of a document.",
        run: Run::Data(get::objkeys),
        ..JSON_ROW
    },
    Command {
        name: "json.objlen",
        arity: -2,
        syntax: "@key [path]",
        flags: READONLY,
        keys: &[one(1, RO | ACCESS)],
        summary: "Returns the number of names in objects of a document.",
        run: Run::Data(get::objlen),
        ..JSON_ROW
    },
    Command {
        name: "json.resp",
        arity: -2,
        syntax: "@key [path]",
        flags: READONLY,
        keys: &[one(1, RO | ACCESS)],
        summary: "Returns values of a document as nested arrays.",
        run: Run::Data(get::resp),
        ..JSON_ROW
    },
    Command {
        name: "json.set",
        arity: -4,
        syntax: "@key path value [NX|XX]",
        flags: WRITE | DENYOOM,
        keys: &[one(1, RW | ACCESS | UPDATE)],
        summary: "Stores a document, or values in it.",
        run: Run::Data(set::set),
        ..JSON_ROW
    },
    Command {
        name: "json.strappend",
        arity: -3,
        syntax: "@key [path] value",
        flags: WRITE | DENYOOM,
        keys: &[one(1, RW | ACCESS | UPDATE)],
        summary: "Appends to strings in a document.",
        run: Run::Data(scalar::append),
        ..JSON_ROW
    },
    Command {
        name: "json.strlen",
        arity: -2,
        syntax: "@key [path]",
        flags: READONLY,
        keys: &[one(1, RO | ACCESS)],
        summary: "Returns the lengths of strings in a document.",
        run: Run::Data(scalar::len),
        ..JSON_ROW
    },
    Command {
        name: "json.toggle",
        arity: 3,
        syntax: "@key path",
        flags: WRITE,
        keys: &[one(1, RW | ACCESS | UPDATE)],
        summary: "Inverts booleans in a document.",
        run: Run::Data(scalar::toggle),
        ..JSON_ROW
    },
    Command {
        name: "json.type",
        arity: -2,
        syntax: "@key [path]",
        flags: READONLY,
        keys: &[one(1, RO | ACCESS)],
        summary: "Returns the types of values in a document.",
        run: Run::Data(get::kind),
        ..JSON_ROW
    },
];
