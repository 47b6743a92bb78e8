//! Rows of the geo commands.

use crate::geo;
use crate::table::keys::*;
use crate::table::*;

/// Where GEORADIUS and GEORADIUSBYMEMBER store the result. The last of STORE and STOREDIST counts.
const fn store(word: &'static str, from: usize) -> KeySpec {
    let values = &[("count", 1), ("store", 1), ("storedist", 1)];
    let keyword = Keyword { word, from, values, shown_from: Some(from as i32) };
    value(keyword, &["store", "storedist"], OW | UPDATE)
}

pub(super) const ROWS: &[Command] = &[
    Command {
        name: "geoadd",
        arity: -5,
        syntax: "@key [NX|XX] [CH] (%longitude %latitude member)...",
        flags: WRITE | DENYOOM,
        keys: &[one(1, RW | UPDATE)],
        acl: GEO,
        group: Group::Geo,
        since: "3.2.0",
        summary: "Adds places to a geo index or moves them.",
        run: Run::Data(geo::geoadd),
        ..ROW
    },
    Command {
        name: "geodist",
        arity: -4,
        syntax: "@key member1 member2 [M|KM|FT|MI]",
        flags: READONLY,
        keys: &[one(1, RO | ACCESS)],
        acl: GEO,
        group: Group::Geo,
        since: "3.2.0",
        summary: "Gives the distance between two places.",
        run: Run::Data(geo::geodist),
        ..ROW
    },
    Command {
        name: "geohash",
        arity: -2,
        syntax: "@key [member...]",
        flags: READONLY,
        keys: &[one(1, RO | ACCESS)],
        acl: GEO,
        group: Group::Geo,
        since: "3.2.0",
        summary: "Gives the geohash texts of places.",
        run: Run::Data(geo::geohash),
        ..ROW
    },
    Command {
        name: "geopos",
        arity: -2,
        syntax: "@key [member...]",
        flags: READONLY,
        keys: &[one(1, RO | ACCESS)],
        acl: GEO,
        group: Group::Geo,
        since: "3.2.0",
        summary: "Gives the coordinates of places.",
        run: Run::Data(geo::geopos),
        ..ROW
    },
    Command {
        name: "georadius",
        arity: -6,
        syntax: "@key %longitude %latitude %radius (M|KM|FT|MI) [WITHCOORD] [WITHDIST] [WITHHASH] \
                 [COUNT #count [ANY]] [ASC|DESC] [STORE @key|STOREDIST @key]",
        flags: WRITE | DENYOOM | MOVABLE_KEYS,
        keys: &[one(1, RO | ACCESS), store("STORE", 6), store("STOREDIST", 6)],
        acl: GEO,
        group: Group::Geo,
        since: "3.2.0",
        summary: "Finds or stores the places within a distance of a point.",
        cross_core: CrossCore::Lend(Lend::Destination),
        run: Run::Data(geo::georadius),
        ..ROW
    },
    Command {
        name: "georadius_ro",
        arity: -6,
        syntax: "@key %longitude %latitude %radius (M|KM|FT|MI) [WITHCOORD] [WITHDIST] [WITHHASH] \
                 [COUNT #count [ANY]] [ASC|DESC]",
        flags: READONLY,
        keys: &[one(1, RO | ACCESS)],
        acl: GEO,
        group: Group::Geo,
        since: "3.2.10",
        summary: "Finds the places within a distance of a point.",
        run: Run::Data(geo::georadius_ro),
        ..ROW
    },
    Command {
        name: "georadiusbymember",
        arity: -5,
        syntax: "@key member %radius (M|KM|FT|MI) [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT #count [ANY]] [ASC|\
                 DESC] [STORE @key|STOREDIST @key]",
        flags: WRITE | DENYOOM | MOVABLE_KEYS,
        keys: &[one(1, RO | ACCESS), store("STORE", 5), store("STOREDIST", 5)],
        acl: GEO,
        group: Group::Geo,
        since: "3.2.0",
        summary: "Finds or stores the places within a distance of a place.",
        cross_core: CrossCore::Lend(Lend::Destination),
        run: Run::Data(geo::georadiusbymember),
        ..ROW
    },
    Command {
        name: "georadiusbymember_ro",
        arity: -5,
        syntax: "@key member %radius (M|KM|FT|MI) [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT #count [ANY]] [ASC|DESC]",
        flags: READONLY,
        keys: &[one(1, RO | ACCESS)],
        acl: GEO,
        group: Group::Geo,
        since: "3.2.10",
        summary: "Finds the places within a distance of a place.",
        run: Run::Data(geo::georadiusbymember_ro),
        ..ROW
    },
    Command {
        name: "geosearch",
        arity: -7,
        syntax: "@key ((FROMMEMBER member|FROMLONLAT %longitude %latitude) \
                 (BYRADIUS %radius (M|KM|FT|MI)|BYBOX %width %height (M|KM|FT|MI))|\
                 BYPOLYGON #count %longitude %latitude %longitude %latitude (%longitude %latitude)...) \
                 [ASC|DESC] \
                 [COUNT #count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]",
        flags: READONLY,
        keys: &[one(1, RO | ACCESS)],
        acl: GEO,
        group: Group::Geo,
        since: "6.2.0",
        summary: "Finds the places within a circle or a box.",
        run: Run::Data(geo::geosearch),
        ..ROW
    },
    Command {
        name: "geosearchstore",
        arity: -8,
        syntax: "@destination @source ((FROMMEMBER member|FROMLONLAT %longitude %latitude) \
                 (BYRADIUS %radius (M|KM|FT|MI)|BYBOX %width %height (M|KM|FT|MI))|\
                 BYPOLYGON #count %longitude %latitude %longitude %latitude (%longitude %latitude)...) \
                 [ASC|DESC] \
                 [COUNT #count [ANY]] [STOREDIST]",
        flags: WRITE | DENYOOM,
        keys: &[one(1, OW | UPDATE), one(2, RO | ACCESS)],
        acl: GEO,
        group: Group::Geo,
        since: "6.2.0",
        summary: "Stores the places within a circle or a box.",
        cross_core: CrossCore::Lend(Lend::Destination),
        run: Run::Data(geo::geosearchstore),
        ..ROW
    },
];
