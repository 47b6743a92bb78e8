//! TLS handshakes take turns with the requests of connected clients.
//!
//! One step of a handshake costs as much as hundreds of requests, and after a failover all clients connect at once. So
//! what arrives during a handshake is kept, and each iteration of the event loop handles only a part of it.

use runtime::clock::TscInstant;
use tls::session::TlsSession;

use crate::client::connection::Client;
use crate::connections::sockets::put_back;
use crate::connections::sockets::receive::run_encrypted;
use crate::core::Core;

/// No further handshake is continued in an iteration after this time, in nanoseconds.
const TURN_NS: u64 = 500_000;

/// A client that has sent more bytes than this is served at once.
const KEPT_MAX: usize = 64 * 1024;

/// Handles received bytes of a TLS client, or keeps them for the turn of its handshake.
pub(super) fn receive_encrypted(
    core: &mut Core,
    client: &mut Client,
    mut secure: Box<TlsSession>,
    data: &[u8],
) {
    if !secure.is_handshaking() {
        return run_encrypted(core, client, secure, data);
    }
    if secure.kept_len() == 0 {
        core.clients.queue_handshake(client.session());
    }
    secure.keep(data);
    let is_too_much = secure.kept_len() > KEPT_MAX;
    client.put_tls(secure);
    if is_too_much {
        run_kept(core, client);
    }
}

/// Handles the kept bytes of a client that sends no more, because requests may have come with the end of its handshake.
/// The start of one is dropped: to sign for each client that has timed out would make the others time out, too.
pub(super) fn run_last(core: &mut Core, client: &mut Client) {
    let Some(mut secure) = client.take_tls_with_kept_bytes() else { return };
    if !secure.has_begun() {
        secure.take_kept();
    }
    client.put_tls(secure);
    run_kept(core, client);
}

/// Handles the bytes that were kept for a client, if there are any.
fn run_kept(core: &mut Core, client: &mut Client) {
    if let Some(mut secure) = client.take_tls_with_kept_bytes() {
        core.clients.ensure_reply_buffer(client);
        let kept = secure.take_kept();
        run_encrypted(core, client, secure, &kept);
    }
}

/// Continues the handshakes that have waited longest.
#[inline]
pub fn continue_handshakes(core: &mut Core) {
    let mut start = None;
    while let Some(session) = core.clients.next_handshake() {
        let start = *start.get_or_insert_with(TscInstant::now);
        let Some(mut client) = core.clients.take(session) else { continue };
        if !client.is_closed() {
            run_kept(core, &mut client);
        }
        put_back(core, client);
        if start.elapsed_ns() >= TURN_NS {
            break;
        }
    }
}
