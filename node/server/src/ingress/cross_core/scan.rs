//! SCAN over all cores, for transactions and for the times at which `ingress::queued::scan` cannot run.
//!
//! The cursor is that of a single core: a slot, and a position in it. So it stays valid when slots move, which a cursor
//! that names a core would not. Every core scans from there. The reply goes as far as all of them have got.

use base::{SLOT_COUNT, key_slot};
use resp::{ParsedReply, Reply};

use crate::client::assembly::read_page;
use crate::core::Core;
use crate::ingress::cross_core::all_cores::run_on_each_core;
use crate::ingress::cross_core::keys::{Outcome, Request, run_at};
use crate::migration;

/// How far a cursor has got: twice its slot, and one more if it is inside that slot.
fn progress(cursor: u64) -> usize {
    let slots = SLOT_COUNT as u64;
    if cursor == 0 { usize::MAX } else { 2 * (cursor % slots) as usize + usize::from(cursor >= slots) }
}

/// Runs SCAN. All cores are held.
pub(super) fn scan_cores(core: &mut Core, request: Request<'_>) -> Outcome {
    migration::collect_moving_slots(core, &core.all_cores());
    let (cores, mut pages) = run_on_each_core(core, request);
    let cursors: Option<Vec<u64>> = pages.iter().map(|page| Some(read_page(&page.resp)?.0)).collect();
    let Some(mut cursors) = cursors else { return pages.swap_remove(0) };
    let next = loop {
        let least = cursors.iter().copied().min_by_key(|cursor| progress(*cursor)).unwrap_or(0);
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
                cursors[core_index] = read_page(&page.resp).map_or(0, |(cursor, _)| cursor);
                pages.push(page);
            }
        }
    };
    let is_reached = |key: &&[u8]| 2 * key_slot(key).index() < progress(next);
    let page_keys = pages
        .iter()
        .filter_map(|page| Some(read_page(&page.resp)?.1.elements().filter_map(ParsedReply::string)));
    let keys: Vec<&[u8]> = page_keys.flat_map(|keys| keys.take_while(is_reached)).collect();
    let mut reply = Reply::new(request.proto);
    reply.array(2);
    reply.bulk(next.to_string().as_bytes());
    reply.array(keys.len());
    keys.into_iter().for_each(|key| reply.bulk(key));
    reply.into()
}
