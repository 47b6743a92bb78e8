//! SCAN, one core at a time.
//!
//! A cursor names a slot, and the owner of that slot scans from there up to the first slot that is not its own. If it gets
//! there with fewer keys than COUNT, it queues a further page at the next owner, so that a small database takes one call.

use base::probe::{self, Mark};
use base::{SLOT_COUNT, Slot};
use commands::Args;
use commands::table::CommandRef;
use resp::{IntegerText, Reply, parse_integer};

use crate::client::assembly::{LAST_PAGE, read_page};
use crate::client::connection::Client;
use crate::client::reply_queue::to_bytes;
use crate::core::Core;
use crate::ingress::forward::{header_of, owner_of};
use crate::ingress::forwarded::context_of;
use crate::ingress::queued::plan::Plan;
use crate::mesh::frame::{Header, Kind, Words};
use crate::mesh::gates::{Admits, Piece, SlotUse};

/// The most pages of one call. The slots of two cores may alternate.
const PAGES_MAX: u8 = 64;

/// The COUNT of a call that names none.
const DEFAULT_COUNT: i64 = 10;

/// The plan of a call; `None` if no core of the process is known to have the slot of its cursor.
pub(super) fn plan(core: &Core, client: &Client, command: CommandRef, args: &Args<'_>) -> Option<Plan> {
    let header = header_of(&core.tracking, client, Kind::Queued, command, Slot::ZERO, 0);
    plan_page(core, client.session().core, header, args)
}

/// The plan of the page whose number is `header.hops`.
fn plan_page(core: &Core, own: u16, header: Header, args: &Args<'_>) -> Option<Plan> {
    let slot = Slot::new((u64::try_from(parse_integer(args[1])?).ok()? % SLOT_COUNT as u64) as u16)?;
    let (core_index, mut plan) = (owner_of(&core.cluster, own, slot)?, Plan::new(None));
    plan.all.slots.push(SlotUse { core: core_index, slot, may_fill: false });
    plan.write(core_index, &Header { slot, ..header }, args, Admits::Reads);
    Some(plan)
}

/// Writes one page, and queues the next one if the call goes on.
pub(super) fn run_page(core: &mut Core, piece: &Piece, header: &Header, args: &Args<'_>, reply: &mut Reply) {
    let (end, mut page) = (core.mesh.gates().end_of_range(header.slot), Reply::new(header.proto));
    core.data.set_scan_end(end);
    let outcome = core.run_data(&mut page, header.command(), args, None, context_of(header, false));
    core.data.set_scan_end(SLOT_COUNT);
    if let Err(error) = outcome {
        core.telemetry.fail(&mut page, (0, 0), &error);
    }
    let page = to_bytes(&page);
    let goes_on = read_page(&page).is_some_and(|(cursor, keys)| {
        let missing = count_of(args) - keys.header().value_count() as i64;
        cursor == end as u64
            && missing > 0
            && header.hops + 1 < PAGES_MAX
            && queue_next_page(core, piece, header, args, (end, missing))
    });
    reply.raw(&(u16::from(header.hops) | if goes_on { 0 } else { LAST_PAGE }).to_le_bytes());
    reply.raw(&page);
}

/// The COUNT of a valid call.
fn count_of(args: &Args<'_>) -> i64 {
    let option = args[2..].chunks_exact(2).rfind(|option| option[0].eq_ignore_ascii_case(b"count"));
    option.and_then(|option| parse_integer(option[1])).unwrap_or(DEFAULT_COUNT)
}

/// Returns false if the next owner does not take the page. The client then gets the cursor of that page.
fn queue_next_page(
    core: &mut Core,
    piece: &Piece,
    header: &Header,
    args: &Args<'_>,
    (cursor, count): (usize, i64),
) -> bool {
    let (cursor, count) = (IntegerText::new(cursor as i64), IntegerText::new(count));
    let mut words = Words::from_slice(&[args[0], cursor.as_bytes(), b"COUNT", count.as_bytes()]);
    let others = args[2..].chunks_exact(2).filter(|option| !option[0].eq_ignore_ascii_case(b"count"));
    others.for_each(|option| words.extend_from_slice(option));
    let header = Header { hops: header.hops + 1, counts: false, ..*header };
    let Some(mut plan) = plan_page(core, piece.core, header, &Args::new(&words)) else { return false };
    probe::mark(Mark::ScanGoesToNextCore);
    plan.all.pieces[0].now_ms = piece.now_ms;
    core.mesh.queue_pieces(&mut plan.all, || Some(piece.reply_to?.1)).is_ok()
}
