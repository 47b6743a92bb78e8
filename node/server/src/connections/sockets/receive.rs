//! Receives from clients. Each has one receive in the ring, unless receiving from it is paused.

use base::probe::{self, Mark};
use runtime::log::verbose;
use runtime::ring::{ClientRing, Completion};
use tls::session::TlsSession;

use crate::client::connection::Client;
use crate::connections::sockets::handshakes::{receive_encrypted, run_last};
use crate::connections::sockets::put_back;
use crate::core::Core;

/// Handles the completion of a receive.
#[inline]
pub fn received(core: &mut Core, ring: &mut ClientRing, completion: &Completion) {
    let token = completion.token;
    let Core { clients, telemetry, .. } = core;
    let Some(mut client) = clients.take_by_token(token) else {
        return ring.release(completion);
    };
    client.note_received(completion);
    if completion.result > 0 {
        telemetry.count_read();
        clients.ensure_reply_buffer(&mut client);
        match client.take_tls() {
            None => core.receive(&mut client, ring.bytes(completion)),
            Some(secure) => receive_encrypted(core, &mut client, secure, ring.bytes(completion)),
        }
        ring.release(completion);
        if !client.is_receiving_paused() && core.has_received_enough(&client) {
            client.pause_receiving(ring, completion);
        }
        if !completion.more && !client.is_closed() && !client.is_receiving_paused() {
            client.start_receive(ring);
        }
    } else if matches!(-completion.result, libc::ENOBUFS | libc::ECANCELED) && !client.is_closed() {
        probe::mark(Mark::ReceiveIsInterrupted);
        // Either the receive was cancelled to pause the client, or all receive buffers were in use. They are free
        // again by now. The master, or a client in the middle of a long request, may have used them all and would do
        // so again, so it comes after the others.
        match client.is_receiving_paused() {
            true => {}
            false if client.has_input() || client.is_master() => clients.start_receiving(client.index()),
            false => client.start_receive(ring),
        }
    } else if completion.result == 0 {
        run_last(core, &mut client);
        client.peer_closed();
    } else {
        run_last(core, &mut client);
        client.socket_failed(-completion.result, core.is_paused());
    }
    put_back(core, client);
}

/// Decrypts received bytes and runs the requests in them.
pub(super) fn run_encrypted(core: &mut Core, client: &mut Client, mut secure: Box<TlsSession>, data: &[u8]) {
    let fed = secure.feed(data, &mut |plain| core.receive(client, plain));
    client.put_tls(secure);
    match fed {
        Ok(true) => {}
        Ok(false) => client.peer_closed(),
        Err(error) => {
            verbose!("Error accepting a client connection: {error} (addr={})", client.peer());
            // The TLS alert that reports the error is still to be sent.
            client.close_after_reply();
        }
    }
}
