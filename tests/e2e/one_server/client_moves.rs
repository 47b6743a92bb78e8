//! A connection moves to the core of its keys, and neither its client nor an operator notices.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use kit::{Client, Value, wait_until};

use super::health::forwarded;
use super::{Server, expect, next, send};

/// Of two cores, the first owns `b` and the second `a`.
fn server() -> Server {
    Server::start(2, &["--ingress-move-clients", "yes"])
}

fn moves(client: &mut Client) -> u64 {
    client.info_number("ringmaster_ingress_clients_moved")
}

#[test]
fn a_connection_keeps_its_state_and_needs_no_hop_after_its_move() {
    let server = server();
    expect(&mut server.client(), "ACL SETUSER worker on nopass ~a +@all", "+OK");
    let mut client = server.client_on(0);
    expect(
        &mut client,
        "HELLO 3 AUTH worker any SETNAME mine;SELECT 3;CLIENT SETINFO LIB-NAME own;SET a 0",
        "+OK",
    );
    let describe = |client: &mut Client| -> Vec<String> {
        let lasts = |field: &&str| {
            ["id=", "addr=", "name=", "db=", "user=", "resp=", "lib-name="]
                .iter()
                .any(|name| field.starts_with(name))
        };
        client
            .line("CLIENT INFO")
            .text()
            .trim_start_matches("txt:")
            .split(' ')
            .filter(lasts)
            .map(str::to_owned)
            .collect()
    };
    let (before, mut count) = (describe(&mut client), 0);
    // Each send ends within a request.
    client.send(b"*2\r\n$4\r\nIN");
    let mut observer = server.client();
    wait_until("it has moved", || {
        for _ in 0..20 {
            client.send(b"CR\r\n$1\r\na\r\n*2\r\n$4\r\nIN");
            count += 1;
            assert_eq!(next(&mut client), format!(":{count}"));
        }
        moves(&mut observer) == 1
    });
    client.send(b"CR\r\n$1\r\na\r\n");
    assert_eq!(next(&mut client), format!(":{}", count + 1));
    let forwarded = observer.info("ringmaster_ingress_requests_forwarded");
    expect(&mut client, "INCR a;GET b", "-NOPERM");
    assert_eq!(observer.info("ringmaster_ingress_requests_forwarded"), forwarded);
    assert_eq!((before.len(), describe(&mut client)), (7, before));
}

#[test]
fn connections_whose_scripts_take_turns_gather_on_one_core() {
    let server = server();
    let (mut clients, mut observer) = ([0, 1].map(|core| server.client_on(core)), server.client());
    wait_until("one has moved", || {
        for client in &mut clients {
            (0..20).for_each(|_| {
                expect(client, r#"EVAL "return redis.call('INCR', ARGV[1]:sub(1))" 2 a b c"#, ":")
            });
        }
        moves(&mut observer) == 1
    });
}

#[test]
fn a_worker_that_pops_from_several_cores_moves_to_its_first_list() {
    let server = server();
    let (mut worker, mut producer) = (server.client_on(0), server.client_on(1));
    let mut run_job = |producer: &mut Client| {
        expect(producer, "LPUSH a job", ":1");
        expect(&mut worker, "BRPOP a b 0", "*[a, job]");
    };
    wait_until("it has moved", || {
        (0..20).for_each(|_| run_job(&mut producer));
        moves(&mut producer) == 1
    });
    run_job(&mut producer);
}

#[test]
fn a_connection_that_others_know_by_its_place_stays() {
    let server = server();
    let [mut tracker, mut target, mut watcher] = [(); 3].map(|()| server.client_on(0));
    let id = target.line("CLIENT ID").to_string();
    expect(&mut tracker, &format!("CLIENT TRACKING ON REDIRECT {}", id.trim_start_matches(':')), "+OK");
    expect(&mut watcher, "WATCH a", "+OK");
    let mut free = server.client_on(0);
    wait_until("another has moved", || {
        for client in [&mut tracker, &mut target, &mut watcher, &mut free] {
            (0..20).for_each(|_| expect(client, "EXISTS a", ":0"));
        }
        moves(&mut free) > 0
    });
    (0..20).for_each(|_| {
        [&mut tracker, &mut target, &mut watcher]
            .into_iter()
            .for_each(|client| expect(client, "EXISTS a", ":0"))
    });
    assert_eq!(moves(&mut free), 1);
    expect(&mut target, "SUBSCRIBE __redis__:invalidate", "*[subscribe");
    expect(&mut free, "SET a 1", "+OK");
    assert_eq!(next(&mut target), "*[message, __redis__:invalidate, *[a]]");
    send(&mut watcher, "MULTI;EXEC");
    assert_eq!([next(&mut watcher), next(&mut watcher)], ["+OK", "null"]);
}

#[test]
fn client_list_shows_each_connection_once_while_they_move() {
    const CLIENTS: usize = 8;
    let (server, is_over) = (server(), AtomicBool::new(false));
    let mut operator = server.client();
    thread::scope(|scope| {
        for mut client in [(); CLIENTS].map(|()| server.client()) {
            expect(&mut client, "CLIENT SETNAME worker", "+OK");
            let is_over = &is_over;
            scope.spawn(move || {
                for key in ["a", "b"].iter().cycle().take_while(|_| !is_over.load(Ordering::Relaxed)) {
                    (0..300).for_each(|_| expect(&mut client, &format!("INCR {key}"), ":"));
                }
                client
            });
        }
        let mut counts = Vec::new();
        for _ in 0..3 {
            let before = moves(&mut operator);
            wait_until("connections move", || moves(&mut operator) > before);
            counts.push(operator.line("CLIENT LIST").text().matches("name=worker").count());
        }
        is_over.store(true, Ordering::Relaxed);
        assert_eq!(counts, [CLIENTS; 3]);
    });
}

#[test]
fn a_core_with_many_clients_passes_new_connections_on() {
    let server = Server::start(4, &["--ingress-move-clients", "yes"]);
    let mut own = [(); 20].map(|()| server.core(0));
    own.iter_mut().for_each(|client| expect(client, "PING", "+PONG"));
    let is_on_first =
        |_: &usize| matches!(server.client().line("CLIENT ID"), Value::Integer(id) if id % 4 == 1);
    // The kernel gives it about 100, of which it keeps every fourth.
    let kept = (0..400).filter(is_on_first).count();
    assert!((1..70).contains(&kept), "{kept}");
}

#[test]
fn a_connection_does_not_move_to_a_stalled_core() {
    let server = server();
    let (mut client, mut checker) = (server.client_on(0), server.client_on(0));
    // The votes of one read have no effect before the next.
    expect(&mut client, &["GET a"; 20].join(";"), "null");
    let (before, _stalled) = (forwarded(&server), server.stall(1, "1000"));
    wait_until("a health check asks the stalled core", || {
        send(&mut checker, "PING");
        forwarded(&server) > before
    });
    expect(&mut client, "GET b", "null");
}

#[test]
fn a_connection_does_not_move_away_from_a_kill_that_waits_for_a_script() {
    let server = Server::start(2, &["--ingress-move-clients", "yes", "--busy-reply-threshold", "10"]);
    let (mut victim, mut admin, mut caller) = (server.client_on(1), server.client_on(0), server.core(1));
    let (id, mut owner) = (victim.line("CLIENT ID").to_string(), server.core(1));
    expect(&mut victim, &["GET b"; 20].join(";"), "null");
    send(&mut caller, r#"EVAL "while true do end" 1 a"#);
    wait_until("the script is slow", || owner.line("GET a").text().starts_with("BUSY"));
    send(&mut admin, &format!("CLIENT KILL ID {}", id.trim_start_matches(':')));
    // Any command that looks for clients stops the moves for a short time.
    let start = Instant::now();
    wait_until("it could have moved", || {
        if start.elapsed() > Duration::from_millis(200) {
            expect(&mut victim, "GET b", "");
        }
        start.elapsed() > Duration::from_millis(400)
    });
    expect(&mut owner, "SCRIPT KILL", "+OK");
    assert_eq!(next(&mut admin), ":1");
}
