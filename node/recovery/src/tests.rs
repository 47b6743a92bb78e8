//! The table of plans.

use std::path::Path;

use aof::{End, Item, Mark};
use base::Slot;
use config::{Config, MismatchedFiles};

use crate::dumps::{Dump, Holding};
use crate::manifest::Entry;
use crate::{DataFiles, Directory, Home, Operation, Role, Step, plan};

/// Each row has the settings, the files of each core, and the plan or a part of the refusal.
///
/// `dump=1` is an RDB file of the first save, and `dump=0` one of Redis. `run=1` begins an AOF. In it, `set` is a write, `tx` a
/// share of a transaction, and `next` the end of a file. An offset counts the words before it. An AOF is newer than
/// all saves unless it is `old`.
const TABLE: &str = "
    # Snapshots
    saved=1       | dump=1        | dump=1         | Dump, Dump
    saved=1       | dump=1 temp=2 | dump=1 temp=2  | Remove Dump, Remove Dump
    saved=2       | dump=1 temp=2 | temp=2         | CompleteSave Dump, CompleteSave Dump
                  | dump=2        | dump=1 temp=2  | Note Dump, CompleteSave Dump
    saved=2       | dump=1        | dump=1         | Note Dump, Dump
    saved=1       | dump=2        | dump=2         | ! is older than the RDB files
    saved=0       | dump=1        | dump=1         | ! is damaged
    saved=2       | dump=2        | dump=1         | ! is older than the others
    saved=1       | dump=1        |                | ! Core 1: 1/dump.rdb is missing
    saved=1 as-is | dump=1        |                | Dump, Nothing
    saved=1       | dump=1 spare  | spare          | Dump, Nothing
    saved=1       | dump=1        | dump=0         | Dump, Warn Dump
    saved=1       |               |                | Nothing, Nothing
    # One core
                  | dump=1                         | Warn Dump
    aof           | run=1 set torn                 | cut=2 Aof
    aof strict    | run=1 set torn                 | ! set aof-load-truncated to yes
    aof           | run=1 torn set                 | ! is not the last file
    aof           | run=1 bad                      | ! Bad file format
    aof           | run=1 dump=0                   | KeepDump Aof
    aof           | run=1 dump=1 replaceable       | Aof
    aof           | run=1 torn dump=1 replaceable  | cut=1 Aof
    aof corrupt   | run=1 bad dump=1 replaceable   | kept cut=1 Aof
    aof           | base unlisted                  | SetPartsAside Aof
    aof           | parts dump=1                   | Warn KeepDump SetPartsAside Dump
                  | run=1                          | Warn KeepAof Nothing
    # Logs that end at different points, also during a rewrite
    aof           | run=1 tx set             | run=1 tx   | Aof, Aof
    aof           | run=1 tx set             | run=1 torn | cut=1 Aof, cut=1 Aof
    aof           | run=1 tx next set temp=0 | run=1 tx   | Remove Aof, Aof
    aof           | run=1 tx next set temp=0 | run=1      | cut=0 cut=1 Remove Aof, Aof
    aof strict    | run=1 tx                 | run=1      | ! depends on commands
    aof           | run=1 tx                 | run=1 bad  | ! Core 1: Bad file format
    aof corrupt   | run=1 tx                 | run=1 bad  | cut=1 Aof, cut=1 Aof
    aof           | run=1 tx #SAFE:1:1       | run=1      | ! truncated or older
    aof rewind    | run=1 tx #SAFE:1:1       | run=1      | cut=1 Aof, Aof
    aof rewind    | run=1 tx #FIXED:1:1      | run=1      | ! cannot go back
    aof           | run=1 base-of=0   | run=1 base-of=0   | ! Core 1: base is the base file of another core
    aof           | run=2 set                | run=1 set  | ! is older than that of core 0
    aof           | run=1 tx                 |            | ! is missing
    aof as-is     | run=1 tx                 |            | Aof, Nothing
    aof           | run=1 tx                 | spare      | Aof, Nothing
    aof           | run=1 tx                 | dump=0     | Aof, KeepDump Dump
    aof           | run=1 tx          | run=1 outdated    | Aof, Aof
    aof           | run=1 tx outdated | run=1 outdated    | cut=1 Aof, Aof
    aof           | run=1 tx          | run=1 off         | cut=1 MarkOutdated Aof, MarkOutdated Aof
    aof           | run=1 tx           | run=1 disk-error  | cut=1 Aof, Aof
    aof           | run=1 tx #SAFE:1:1 | run=1 disk-error  | ! truncated or older
    aof           | run=1 tx #SAFE:1:1 disk-error | run=1 disk-error | cut=1 Aof, Aof
    # Unfinished operations
    aof import      | run=1 set         |        | Aof, Nothing
    import          | run=1 set         |        | SetAofAside Nothing, Nothing
    aof saved=1     | run=1             | dump=1 | ! Core 0: 0/dump.rdb is missing
    aof saved=1     | run=1 dump=1      | dump=1 | KeepDump Aof, KeepDump Dump
    aof             | run=2 previous    | run=2  | RemovePreviousAof Aof, Aof
    aof new saved=1 | previous dump=1   | dump=1 | RestorePreviousAof EndGoingBack KeepDump Dump, KeepDump Dump
    aof new         | run=1 tx previous | run=1  | cut=1 RestorePreviousAof MarkOutdated EndGoingBack Aof, MarkOutdated Aof
    aof new         | base              | base   | MarkOutdated EndGoingBack Aof, MarkOutdated Aof
    aof             | previous dump=1   | dump=1 | ! unfinished is missing
    aof new         | run=1 bad         | run=1  | ! Bad file format
    new             | previous          |        | RestorePreviousAof EndGoingBack Nothing, Nothing
    aof new         | run=1 tx #SAFE:1:1 previous | run=1       | ! truncated or older
    aof new saved=1 | run=1 tx dump=1             | base dump=1 | ! was emptied
    # Cores that were added or are removed after the AOF was off
    aof new saved=1 | base old dump=1 | dump=1 | MarkOutdated SetAofAside EndGoingBack KeepDump Dump, KeepDump Dump
    aof new saved=1 | base dump=1     | dump=1 | ! has no AOF
    aof saved=1     | dump=1          | base old outdated dump=1 leaving | KeepDump Dump, SetAofAside KeepDump Dump
    aof saved=1     | base old dump=1 | base old dump=1         | MarkOutdated KeepDump Aof, MarkOutdated KeepDump Aof
    aof saved=1 beside-aof | base old dump=1 | base old dump=1  | KeepDump Aof, KeepDump Aof
    aof saved=1 beside-aof | base old dump=2 | base old dump=2  | MarkOutdated KeepDump Aof, MarkOutdated KeepDump Aof
    saved=1         | base old dump=1 | base old dump=1 leaving | SetAofAside Dump, SetAofAside Dump
    aof saved=1     | base old dump=1 | base old dump=1 leaving | ! Start once with cores 2
    aof new         | run=1           | run=1 set leaving       | ! Start once with cores 2
    aof             | run=1           | run=1 set leaving       | Aof, Aof
";

fn words(text: &str) -> impl Iterator<Item = (&str, u64)> {
    text.split_whitespace()
        .map(|word| word.split_once('=').map_or((word, 0), |(name, n)| (name, n.parse().unwrap())))
}

fn holding(save: u64, core: u64) -> Holding {
    let own =
        Holding { stamp: save * 10 + core, commit: vec![save * 10, save * 10 + 1], ..Holding::default() };
    if save == 0 { Holding::default() } else { own }
}

fn home(config: &Config, core: u64, text: &str) -> Home {
    let files = DataFiles::of(config, Path::new(&core.to_string()));
    let mut home = Home { files, node: "node".to_owned(), ..Home::default() };
    let end_file = |home: &mut Home, valid, is_corrupt| {
        home.log.end_file(Path::new("incr"), End { valid, is_corrupt, ..End::default() }, 100);
    };
    for (offset, (word, number)) in (0..).zip(words(text)) {
        let mut add = |item| home.log.add(home.log.files.len(), item, Default::default());
        let mark = |mark| Item::Annotation { offset, line: b"", mark };
        match word {
            "dump" => home.dump = Some(holding(number, core)),
            "temp" => home.temporary.push(Dump { path: "temp".into(), holding: holding(number, core) }),
            "replaceable" => home.is_dump_replaceable = true,
            "spare" => home.role = Role::Spare,
            "previous" => home.has_previous_aof = true,
            "outdated" => home.log.is_outdated = true,
            "disk-error" => (home.log.is_outdated, home.log.has_disk_error) = (true, true),
            "off" => (home.log.is_outdated, home.log.was_turned_off) = (true, true),
            "parts" => home.parts.push("incr".to_owned()),
            "base" => home.has_manifest = true,
            "base-of" => (home.log.base, home.log.base_core) = (Some("base".into()), Some(number as u16)),
            "unlisted" => home.unlisted.push("incr".to_owned()),
            "leaving" => (home.is_leaving, home.role) = (true, Role::Spare),
            "old" => {}
            "next" => end_file(&mut home, 100, false),
            "torn" | "bad" => end_file(&mut home, offset, word == "bad"),
            "set" => add(Item::Commands(5)),
            "tx" => add(mark(Mark::Share { number: 1, len: 0, cores: vec![0, 1] })),
            "run" => add(mark(Mark::parse(format!("#RUN:{number} {core} 2 0 b node").as_bytes()).unwrap())),
            _ => add(mark(Mark::parse(word.as_bytes()).filter(|mark| *mark != Mark::Other).expect(word))),
        }
    }
    home.has_manifest |= home.log.anchor.is_some();
    home.aof_written_us = if home.has_manifest && !text.contains("old") { u64::MAX } else { 0 };
    if home.log.anchor.is_some() && home.log.tail.is_none() {
        end_file(&mut home, 100, false);
    }
    home
}

fn outcome(settings: &str, homes: &[&str]) -> Result<String, String> {
    let mut config = Config::default();
    let homes = (0..).zip(homes).map(|(core, text)| home(&config, core, text)).collect();
    let mut directory = Directory {
        homes,
        unfinished: None,
        was_promoted: false,
        imported: None,
        last_save: Ok(Vec::new()),
        boot: 0,
    };
    for (word, save) in words(settings) {
        let has_aof = words(settings).any(|(word, _)| word == "beside-aof");
        let entry =
            |core| Entry { stamp: holding(save, core).stamp, slots: Slot::all().take(1).collect(), has_aof };
        match word {
            "aof" => config.persistence.appendonly = true,
            "strict" => config.persistence.aof_load_truncated = false,
            "corrupt" => config.persistence.aof_load_corrupt_tail_max_size = 100,
            "as-is" => config.ringmaster.load_mismatched_files = MismatchedFiles::AsIs,
            "rewind" => config.ringmaster.load_mismatched_files = MismatchedFiles::Rewind,
            "import" => directory.unfinished = Some(Operation::Import),
            "new" => directory.unfinished = Some(Operation::NewAofs),
            "beside-aof" => {}
            "saved" if save == 0 => directory.last_save = Err("is damaged".to_owned()),
            "saved" => directory.last_save = Ok(vec![entry(0), entry(1)]),
            _ => panic!("{word}"),
        }
    }
    let plan = plan(&directory, &config).map_err(|refusal| refusal.message)?;
    let name = |(_, step): &(usize, Step)| format!("{step:?}").split('(').take(1).chain([" "]).collect();
    let cores = plan.sources.iter().enumerate().map(|(core, source)| {
        let cuts =
            plan.cuts.get(core).into_iter().flat_map(|cut| &cut.files).map(|it| format!("cut={} ", it.1));
        let steps = plan.steps.iter().filter(|step| step.0 == core).map(name);
        let kept = if plan.kept_dumps.contains(&directory.homes[core].files.dump) { "kept " } else { "" };
        format!("{kept}{}{source:?}", String::from_iter(cuts.chain(steps)))
    });
    Ok(Vec::from_iter(cores).join(", "))
}

#[test]
fn each_directory_gets_its_plan() {
    for row in TABLE.lines() {
        let [settings, homes @ .., expected] = &Vec::from_iter(row.split('|').map(str::trim))[..] else {
            continue;
        };
        match (outcome(settings, homes), expected.strip_prefix("! ")) {
            (Err(message), Some(part)) => assert!(message.contains(part), "{row}: {message}"),
            (outcome, _) => assert_eq!(outcome.as_deref(), Ok(*expected), "{row}"),
        }
    }
}
