//! Receives from clients. Each has one receive in the ring, unless receiving from it is paused.

use base::probe::{self, Mark};
use runtime::log::verbose;
use runtime::ring::{ClientRing, Completion, Op};

use crate::client::Clients;
use crate::client::connection::Client;
use crate::client::sockets::handshakes::{receive_encrypted, run_kept};
use crate::client::sockets::put_back;
use crate::core::Core;
use crate::tls::session::TlsSession;

/// Handles the completion of a receive.
#[inline]
pub fn received(core: &mut Core, ring: &mut ClientRing, completion: &Completion) {
    let token = completion.token;
    let Core { clients, telemetry, .. } = core;
    let Some(mut client) = clients.table.take(token.index, token.generation) else {
        return ring.release(completion);
    };
    client.endpoint.receiving = completion.more;
    if completion.result > 0 {
        telemetry.count_read();
        clients.ensure_reply_buffer(&mut client);
        match client.endpoint.secure.take() {
            None => core.receive(&mut client, ring.bytes(completion)),
            Some(secure) => receive_encrypted(core, &mut client, secure, ring.bytes(completion)),
        }
        ring.release(completion);
        if !client.endpoint.recv_paused && core.has_received_enough(&client) {
            client.endpoint.recv_paused = true;
            if completion.more {
                ring.cancel_recv(token, client.fd());
            }
        }
        if !completion.more && !client.is_closed() && !client.endpoint.recv_paused {
            client.start_receive(ring);
        }
    } else if matches!(-completion.result, libc::ENOBUFS | libc::ECANCELED) && !client.is_closed() {
        probe::mark(Mark::ReceiveIsInterrupted);
        // Either the receive was cancelled to pause the client, or all receive buffers were in use. They are free
        // again by now. The master, or a client in the middle of a long request, may have used them all and would do
        // so again, so it comes after the others.
        match client.endpoint.recv_paused {
            true => {}
            false if client.has_input() || client.is_master() => clients.start_receiving(client.index()),
            false => client.start_receive(ring),
        }
    } else if completion.result == 0 {
        // Its first requests may have come with the end of its handshake.
        run_kept(core, &mut client);
        client.peer_closed();
    } else {
        run_kept(core, &mut client);
        client.socket_failed(-completion.result);
    }
    put_back(core, client);
}

/// Decrypts received bytes and runs the requests in them.
pub(super) fn run_encrypted(core: &mut Core, client: &mut Client, mut secure: Box<TlsSession>, data: &[u8]) {
    let fed = secure.feed(data, &mut |plain| core.receive(client, plain));
    client.endpoint.secure = Some(secure);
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

impl Clients {
    /// Starts to receive from connections that the core opened itself, that were paused, or that were put behind others.
    #[inline]
    pub fn start_receives(&mut self, ring: &mut ClientRing) {
        while let Some(index) = self.recv_rearm.pop() {
            if let Some(client) = self.get_mut(index) {
                client.start_receive(ring);
            }
        }
    }
}

impl Client {
    pub(super) fn start_receive(&mut self, ring: &mut ClientRing) {
        self.endpoint.receiving = true;
        ring.recv(self.token(Op::Recv), self.fd());
    }
}
