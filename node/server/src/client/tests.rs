//! The rules of connections, on a core without sockets.

use resp::Reply;

use crate::client::connection::Client;
use crate::client::held_replies::Source;
use crate::connections::limits::close_idle_clients;
use crate::core::Core;

fn client(core: &mut Core, index: u32) -> &mut Client {
    core.clients.get_mut(index).unwrap()
}

#[test]
fn a_session_does_not_name_the_next_client_of_its_index() {
    let mut core = Core::for_test();
    let index = core.connect();
    let (session, mut first) = (core.clients.session_at(index), core.clients.take_at(index).unwrap());
    assert!(core.clients.is_current(session) && core.clients.of(session).is_none(), "it is taken out");
    core.clients.remove(&mut first);
    assert_eq!(core.connect(), index);
    assert!(!core.clients.is_current(session) && core.clients.of(session).is_none());
    core.clients.push_to_client(&core.env, &mut core.telemetry, session, Reply::ok);
    assert_eq!(core.output(index), "");
}

#[test]
fn client_reply_skip_covers_one_command() {
    let mut core = Core::for_test();
    let index = core.connect();
    let replies = ["CLIENT REPLY SKIP", "PING", "PING"].map(|request| core.request(index, request));
    assert_eq!(replies, ["", "", "+PONG"]);
    let twice = ["CLIENT REPLY SKIP", "CLIENT REPLY SKIP", "PING", "PING"];
    assert_eq!(twice.map(|request| core.request(index, request)), ["", "", "", "+PONG"]);
}

#[test]
fn a_postponed_request_runs_after_the_pause_and_keeps_its_place() {
    let mut core = Core::for_test();
    let (writer, admin) = (core.connect(), core.connect());
    core.request(admin, "CLIENT PAUSE 100000 WRITE");
    assert_eq!([core.request(writer, "SET a 1"), core.request(writer, "GET a")], ["", ""]);
    assert!(client(&mut core, writer).is_postponed());
    core.request(admin, "CLIENT UNPAUSE");
    assert_eq!(core.output(writer), "+OK $1 1");
}

#[test]
fn a_denial_is_logged_and_a_deleted_user_is_disconnected() {
    let mut core = Core::for_test();
    let (admin, guest) = (core.connect(), core.connect());
    core.request(admin, "ACL SETUSER guest on nopass +get ~open:*");
    assert_eq!(core.request(guest, "AUTH guest any"), "+OK");
    assert_eq!(core.request(guest, "GET open:1"), "$-1");
    assert!(core.request(guest, "GET secret").starts_with("-NOPERM"));
    assert!(core.request(admin, "ACL LOG").contains("secret"));
    core.request(admin, "ACL DELUSER guest");
    assert!(client(&mut core, guest).is_closed() && client(&mut core, admin).is_open());
}

#[test]
fn a_subscriber_is_disconnected_only_if_it_loses_one_of_its_channels() {
    let mut core = Core::for_test();
    let (admin, reader) = (core.connect(), core.connect());
    core.request(admin, "ACL SETUSER reader on nopass +@all &a &b");
    core.request(reader, "AUTH reader any");
    core.request(reader, "SUBSCRIBE a");
    core.request(admin, "ACL SETUSER reader resetchannels &a");
    assert!(client(&mut core, reader).is_open());
    core.request(admin, "ACL SETUSER reader resetchannels &b");
    assert!(client(&mut core, reader).is_closed());
}

#[test]
fn the_timeout_spares_a_blocked_client() {
    let mut core = Core::for_test_with(|config| config.network.timeout = 1);
    let (idle, blocked) = (core.connect(), core.connect());
    core.request(blocked, "BLPOP list 0");
    core.env.skip(60_000);
    close_idle_clients(&mut core);
    assert!(client(&mut core, idle).is_closed() && client(&mut core, blocked).is_open());
}

#[test]
fn maxmemory_clients_closes_the_largest_client_first() {
    let mut core = Core::for_test_with(|config| config.limits.maxmemory_clients = 100_000);
    let (small, large) = (core.connect(), core.connect());
    client(&mut core, large).reply_mut().bulk(&[0; 200_000]);
    client(&mut core, small).reply_mut().ok();
    // A closed client may be measured again before it is freed.
    for _ in 0..2 {
        crate::connections::limits::count_clients(&mut core);
        core.clients.evict_clients(&core.env, &mut core.telemetry);
        assert!(client(&mut core, large).is_closed() && client(&mut core, small).is_open());
    }
}

#[test]
fn held_replies_count_as_unsent_and_are_freed_with_their_client() {
    let mut core = Core::for_test();
    let (index, replica) = (core.connect(), core.connect());
    client(&mut core, replica).become_replica();
    core.held_replies.require(Source::Aof, 1);
    for index in [index, replica] {
        let client = core.clients.get_mut(index).unwrap();
        client.reply_mut().ok();
        client.hold_replies(&mut core.held_replies);
    }
    assert!(client(&mut core, replica).has_to_send(), "the replication stream does not wait");
    let client = core.clients.get_mut(index).unwrap();
    assert!(!client.has_to_send() && !client.is_answered());
    assert_eq!(client.unsent(), b"+OK\r\n".len());
    client.shut();
    assert!(!client.free_some_replies(&mut core.held_replies));
    assert_eq!(core.held_replies.cancel(index).count(), 0);
}

#[test]
fn a_reset_drops_a_postponed_request_only_during_a_pause() {
    for is_paused in [false, true] {
        let mut core = Core::for_test();
        let (writer, admin) = (core.connect(), core.connect());
        core.request(admin, "CLIENT PAUSE 100000 WRITE");
        core.request(writer, "SET a 1");
        client(&mut core, writer).socket_failed(libc::ECONNRESET, is_paused);
        core.request(admin, "CLIENT UNPAUSE");
        assert_eq!(core.request(admin, "EXISTS a"), if is_paused { ":0" } else { ":1" });
    }
}
