//! SCAN on the ingress.
//!
//! The cursor is that of a single core: a slot, and a position in it. So it stays valid when slots move, which a cursor
//! that names a core would not. A call holds the owners of the next slots, as many as it takes to find COUNT keys, which is
//! usually one. Each scans from the cursor, and the reply goes as far as all of them have got.

use base::probe::{self, Mark};
use base::{SLOT_COUNT, Slot, key_slot};
use commands::glob::pattern_slot;
use resp::{ParsedReply, Reply, parse_integer};
use store::DbIndex;

use crate::command::Obstacle;
use crate::coordinator::Cores;
use crate::core::Core;
use crate::ingress::cross_core::all_cores::run_on_each_core;
use crate::ingress::cross_core::keys::{Outcome, Request, run_at};
use crate::ingress::cross_core::locate::{may_roam, owner_of};
use crate::mesh::sized_message::Parcel;
use crate::migration;

/// The most ranges of slots in one call. The slots of two cores may alternate.
const RANGES_MAX: usize = 64;

/// The COUNT of a call that names none.
const DEFAULT_COUNT: i64 = 10;

fn option<'a>(words: &[&'a [u8]], name: &[u8]) -> Option<&'a [u8]> {
    words[2..]
        .as_chunks::<2>()
        .0
        .iter()
        .rfind(|option| option[0].eq_ignore_ascii_case(name))
        .map(|option| option[1])
}

/// The only slot whose keys can match, if the pattern has a hash tag.
fn only_slot(words: &[&[u8]]) -> Option<Slot> {
    pattern_slot(option(words, b"match")?)
}

/// The slot at which a call begins.
pub(super) fn first_slot(words: &[&[u8]]) -> Option<Slot> {
    // Any core can refuse an invalid cursor.
    let cursor = commands::parse_cursor(words[1]).unwrap_or(0);
    only_slot(words).or(Slot::new((cursor % SLOT_COUNT as u64) as u16))
}

/// Holds the cores of a call, and has each `admit` it.
pub(super) fn hold_owners(
    core: &mut Core,
    words: &[&[u8]],
    db: DbIndex,
    admit: impl Fn(&mut Core) -> Parcel<Result<(), Obstacle>> + Sync,
) -> Result<(), Obstacle> {
    let mut missing =
        option(words, b"count").and_then(parse_integer).unwrap_or(DEFAULT_COUNT).max(1) as usize;
    let (mut cores, mut next) = (Cores::new(), first_slot(words));
    for _ in 0..RANGES_MAX {
        let Some(slot) = next.filter(|_| missing > 0) else { break };
        let Some(owner) = owner_of(core, slot) else { break };
        let answers = core.reach(&[owner], |core| (admit(core), own_range(core, db, slot, missing)));
        let (admitted, range) = answers.ok_or(Obstacle::Later)?.remove(0);
        admitted.open()?;
        let Some((end, keys)) = range else { break };
        cores.extend((!cores.contains(&owner)).then_some(owner));
        (next, missing) = (Slot::new(end as u16).filter(|_| only_slot(words).is_none()), missing - keys);
    }
    if cores.is_empty() {
        // Any core may have keys of a slot that is moving, or that no core serves.
        core.coordinator.require_all();
        return Err(Obstacle::Later);
    }
    core.ingress.scan = (cores, next.map_or(0, |slot| slot.number().into()));
    Ok(())
}

/// The end of the slots from `first` on whose keys are all on this core, and the number of these keys up to `max`.
fn own_range(core: &Core, db: DbIndex, first: Slot, max: usize) -> Option<(usize, usize)> {
    let open = core.cluster.open_slots().map(Slot::index).filter(|slot| *slot >= first.index());
    let end = open.fold(core.cluster.shard_slots().first_missing(first), usize::min);
    let (mut from, mut count) = (first.index(), 0);
    while let Some(keys) = core.data.keys().of(db).filter(|_| count < max)
        && let Some(slot) = keys.next_filled_slot(from).filter(|slot| slot.index() < end)
    {
        (from, count) = (slot.index() + 1, count + keys.slot(slot).len());
    }
    (core.cluster.serves(first) && end > first.index()).then_some((end, count.min(max)))
}

/// The cursor and the array of keys of a reply; `None` if it is an error.
fn read_page(page: &[u8]) -> Option<(u64, ParsedReply<'_>)> {
    let mut parts = ParsedReply::of(page)?.elements();
    Some((parse_integer(parts.next()?.string()?)? as u64, parts.next()?))
}

/// How far a cursor has got: twice its slot, and one more if it is inside that slot.
fn progress(cursor: u64) -> usize {
    let slots = SLOT_COUNT as u64;
    if cursor == 0 { usize::MAX } else { 2 * (cursor % slots) as usize + usize::from(cursor >= slots) }
}

/// Runs a call that was admitted.
pub(super) fn scan_cores(core: &mut Core, request: Request<'_>) -> Outcome {
    if may_roam(core) {
        migration::collect_moving_slots(core, &core.all_cores());
        core.ingress.scan = (core.all_cores(), 0);
    }
    let (cores, end) = std::mem::take(&mut core.ingress.scan);
    if cores.len() > 1 {
        probe::mark(Mark::ScanGoesToNextCore);
    }
    let (cores, mut pages) = match cores[..] {
        [owner] => (cores, vec![run_at(core, owner, request)]),
        _ => run_on_each_core(core, request, cores),
    };
    let cursors: Option<Vec<u64>> = pages.iter().map(|page| Some(read_page(page.resp())?.0)).collect();
    let Some(mut cursors) = cursors else { return pages.swap_remove(0) };
    let next = loop {
        let least = cursors.iter().copied().chain([end]).min_by_key(|cursor| progress(*cursor)).unwrap_or(0);
        let is_last = |core: &usize| progress(cursors[*core]) == progress(least);
        let last: Vec<usize> = (0..cursors.len()).filter(is_last).collect();
        if last.len() == 1 || least < SLOT_COUNT as u64 {
            break least;
        }
        // MIGRATE has split this slot between cores. One position cannot stand for two tables, so it is finished.
        for core_index in last {
            while progress(cursors[core_index]) == progress(least) {
                let text = cursors[core_index].to_string();
                let words = [&[request.words[0], text.as_bytes()], &request.words[2..]].concat();
                let page = run_at(core, cores[core_index], request.step(request.command, &words));
                cursors[core_index] = read_page(page.resp()).map_or(0, |(cursor, _)| cursor);
                pages.push(page);
            }
        }
    };
    if pages.len() == 1 && cursors[0] == next {
        return pages.swap_remove(0);
    }
    let is_reached = |key: &&[u8]| 2 * key_slot(key).index() < progress(next);
    let page_keys = pages
        .iter()
        .filter_map(|page| Some(read_page(page.resp())?.1.elements().filter_map(ParsedReply::string)));
    let keys: Vec<&[u8]> = page_keys.flat_map(|keys| keys.take_while(is_reached)).collect();
    let mut reply = Reply::new(request.proto);
    reply.array(2);
    reply.bulk(next.to_string().as_bytes());
    reply.array(keys.len());
    keys.into_iter().for_each(|key| reply.bulk(key));
    reply.into()
}
