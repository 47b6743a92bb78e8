//! Runs the pieces that are queued at the gate of this core.

use base::probe::{self, Mark};
use commands::Args;
use commands::table::CrossCore;
use resp::{Proto, Reply};

use crate::blocking::serve_local_waiters;
use crate::client::connection::Client;
use crate::eviction::make_room;
use crate::ingress::RunForwarded;
use crate::ingress::cross_core::slot_of;
use crate::ingress::forwarded::context_of;
use crate::ingress::queued::scan;
use crate::mesh::frame::{self, Words};
use crate::mesh::gates::{Admits, Piece};

/// Runs those of the first `count` pieces of this core that have not run. `client` is the one whose request is running.
pub fn run_pieces(host: &mut impl RunForwarded, count: u64, mut client: Option<&mut Client>) {
    if !host.mesh().gates().has_pieces_up_to(count) {
        return;
    }
    let mut reply = Reply::with_buffer(host.clients_mut().take_buffer(), Proto::default());
    let interrupted = host.telemetry_mut().begin_request(0);
    host.telemetry_mut().timer().stop();
    while let Some(piece) = host.mesh_mut().gates_mut().next_piece(count) {
        probe::require(|| host.gatekeeper().can_run() >= piece.needs, "a gate keeps its promise");
        let ((session, reply_seq), noted) = (piece.reply_to, host.telemetry().log_mark());
        run_piece(host, &piece, &mut reply);
        match client.as_deref_mut().filter(|client| client.session() == session) {
            Some(client) => client.store_part(reply_seq, &reply),
            None => {
                host.log_clients().set_log_client(session, noted);
                host.answerer().answer(session, reply_seq, &reply);
            }
        }
        reply.clear();
        if piece.needs == Admits::Everything {
            probe::mark(Mark::QueuedTransactionWrites);
            // A client that needs the lock stays due, for the event loop.
            serve_local_waiters(host);
        }
        host.mesh().gates().finish(piece);
    }
    host.telemetry_mut().timer().stop();
    host.telemetry_mut().resume_request(interrupted);
    host.clients_mut().give_buffer(reply.into_buffer());
}

/// Runs the commands of a piece as one batch, and writes its answer (`client::assembly`).
fn run_piece(host: &mut impl RunForwarded, piece: &Piece, reply: &mut Reply) {
    make_room(host);
    let now_ms = host.env().now_ms();
    // Keys that the transaction gives one time to live get one expiry.
    host.env().set_clock(piece.now_ms);
    host.begin_batch();
    let (mut frames, mut words) = (&piece.frames[..], Words::new());
    while !frames.is_empty() {
        let (before, header) = (frames.len(), frame::read_request_into(&mut frames, &mut words));
        let (command, args) = (header.command(), &Args::new(&words));
        reply.proto = header.proto;
        if command.cross_core == CrossCore::Scan {
            scan::run_page(host, piece, &header, args, reply);
            break;
        }
        if reply.is_empty() {
            reply.raw(&piece.core.to_le_bytes());
        }
        host.telemetry_mut().begin_request(before - frames.len());
        let mark = reply.mark();
        if let Err(error) =
            host.run_data(reply, command, args, slot_of(command, args), context_of(&header, false))
        {
            host.telemetry_mut().fail(reply, mark, &error);
        }
        let len = reply.len() - reply.len_at(mark);
        host.telemetry_mut().finish_request(len);
    }
    host.end_batch();
    host.env().set_clock(now_ms);
}
