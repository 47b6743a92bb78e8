//! Two switches that talk to each other, and one that dials in vain.

use std::iter::from_fn;

use super::*;
use crate::wire::Body;
use crate::{Cluster, Config, Random};

const NOW: u64 = 1_700_000_000_000;
const IP: &str = "10.0.0.1";
const CORES: u16 = 8;
/// Both ends number their connections alike.
const CONTROL: TrunkId = TrunkId(1);
const MESSAGES: TrunkId = TrunkId(2);

fn core(process: u8, core: u16) -> Cluster {
    Cluster::new(Config::default(), Random::from_number(u64::from(process) << 16 | u64::from(core)), NOW)
}

fn settings(secrets: &[&str], needs_proof: bool) -> Settings {
    let secrets = secrets.iter().map(|secret| Key::of(secret)).collect();
    Settings { secrets, needs_proof, ..core(0, 0).switch_settings() }
}

fn actions(switch: &mut Switch) -> Vec<Action> {
    from_fn(|| switch.poll_action()).collect()
}

fn vote() -> Vec<u8> {
    core(1, 0).packet(0, Body::AuthAck).into()
}

struct Pair {
    dialer: Switch,
    acceptor: Switch,
}

impl Pair {
    fn with(of_dialer: Settings, of_acceptor: Settings) -> Pair {
        let new = |n, settings| {
            Switch::new(ProcessId([n; 16]), (0..CORES).map(|i| core(n, i).my_id()).collect(), settings)
        };
        let mut pair = Pair { dialer: new(1, of_dialer), acceptor: new(2, of_acceptor) };
        pair.wish(NOW);
        pair.talk(NOW);
        pair
    }

    fn open() -> Pair {
        Pair::with(settings(&[], false), settings(&[], false))
    }

    /// Each core of the dialer wants each core of the acceptor.
    fn wish(&mut self, now: u64) {
        let targets = self.acceptor.members.iter().zip(17000..).map(|(id, port)| Target {
            ip: IP.into(),
            id: *id,
            port,
        });
        (0..CORES)
            .for_each(|core| self.dialer.handle_order(core, Order::Dial(targets.clone().collect()), now));
    }

    /// Returns the actions of both.
    fn talk(&mut self, now: u64) -> Vec<Action> {
        let (mut all, mut from, mut to) = (Vec::new(), &mut self.dialer, &mut self.acceptor);
        for _ in 0..20 {
            from.tick(now);
            for action in actions(from) {
                match action {
                    Action::Connect(id, _) => {
                        from.connected(id, IP);
                        assert_eq!(
                            (from.take_output(id), to.accepted(IP, IP, now)),
                            (Some(frame::knock()), id)
                        );
                    }
                    Action::Close(id) => to.closed(id, now),
                    other => all.push(other),
                }
            }
            for id in from.senders() {
                while let Some(bytes) = from.take_output(id) {
                    bytes.chunks(61).for_each(|piece| to.handle_data(id, piece, now));
                }
            }
            (from, to) = (to, from);
        }
        all
    }

    fn passes_a_vote(&mut self) -> bool {
        let links = [5, 2].map(|core| LinkId::of_seat(CONTROL, core));
        self.dialer.handle_order(0, Order::Send(links.into(), vote()), NOW);
        let notice = Notice::Packet { link: LinkId::of_seat(CONTROL, 0), first: 2, bytes: vote() };
        self.talk(NOW).contains(&Action::Tell(vec![2, 5], notice))
    }
}

#[test]
fn a_bad_frame_closes_the_trunk_with_one_line_and_reaches_no_core() {
    let good = frame::packet(0, &[1], &frame::compress(&vote()));
    let after_good = |item: &[u8]| [&frame::begin(good.len() + item.len()), &good, item].concat();
    let mut newer = after_good(&[]);
    newer[9] = 2;
    let cases = [
        (newer, "a frame of version 2, but this server supports version 1"),
        (frame::begin(1 << 20), "an oversized frame of 1048592 bytes"),
        (after_good(&[3, 0x7F, 0, 0, 0]), "an oversized frame"),
        (after_good(&frame::packet(0, &[1], &[0, 9, 0, 0, 0x7F])), "an oversized frame"),
        (after_good(&[9, 0, 0, 0, 0]), "the unknown type 9"),
        (after_good(&[3, 0, 0, 0, 1, 0]), "an item is too short"),
        (after_good(&frame::packet(0, &[CORES], &frame::compress(&vote()))), "the wrong cores"),
        (after_good(&frame::packet(1, &[1], &frame::compress(&vote()))), "the wrong cores"),
        (after_good(&frame::packet(0, &[1], &frame::compress(&vote()[..99]))), "has length 2256"),
        (after_good(&Message::new(0, None, b"a", b"b").0), "out of place"),
        (vote(), "a packet of the standard bus"),
        (b"GET / HTTP/1.1\r\n".to_vec(), "bad signature"),
    ];
    for (bytes, reason) in cases {
        let mut switch = Pair::open().acceptor;
        switch.handle_data(CONTROL, &bytes, NOW);
        match &actions(&mut switch)[..] {
            [
                Action::Log(Level::Warning, line),
                Action::Close(CONTROL),
                Action::Tell(_, Notice::Closed(_)),
            ] => {
                assert!(line.contains(IP) && line.contains(reason), "{line}");
            }
            other => panic!("{reason}: {other:?}"),
        }
    }
}

#[test]
fn a_trunk_needs_the_secret_and_follows_its_changes() {
    let (none, old, new) = (settings(&[], false), settings(&["old"], true), settings(&["new"], true));
    let (offered, both) = (settings(&["old"], false), settings(&["old", "new"], true));
    for (one, other, admits) in [(&old, &none, false), (&old, &new, false), (&old, &offered, true)] {
        assert_eq!(Pair::with(one.clone(), other.clone()).passes_a_vote(), admits);
        assert_eq!(Pair::with(other.clone(), one.clone()).passes_a_vote(), admits);
    }
    let mut pair = Pair::open();
    for step in [&offered, &old, &both, &new] {
        pair.acceptor.configure(step.clone(), NOW);
        assert!(pair.passes_a_vote());
        pair.dialer.configure(step.clone(), NOW);
        assert!(pair.passes_a_vote());
    }
    pair.acceptor.configure(old, NOW);
    assert!(!pair.passes_a_vote());
}

#[test]
fn a_vote_does_not_wait_for_messages() {
    let (mut pair, long) = (Pair::open(), Message::new(3, None, b"news", &[7; 200_000]));
    (0..3).for_each(|_| pair.dialer.handle_order(3, Order::Publish(vec![CONTROL], long.clone()), NOW));
    let begun = pair.dialer.take_output(MESSAGES).unwrap();
    pair.acceptor.handle_data(MESSAGES, &begun, NOW);
    pair.dialer.handle_order(0, Order::Send(vec![LinkId::of_seat(CONTROL, 1)], vote()), NOW);
    assert!(pair.dialer.take_output(CONTROL).is_some_and(|frame| frame.len() < 200));
    // The limit drops whole messages, and leaves the trunk open.
    pair.dialer.configure(Settings { sendbuf_limit: 1000, ..settings(&[], false) }, NOW);
    let (done, delivery) = (pair.talk(NOW + 1000), Action::Deliver(core(1, 3).my_id(), long));
    assert_eq!(done.iter().filter(|action| **action == delivery).count(), 1);
    assert!(done.contains(&Action::Tell(vec![0], Notice::Overflow)) && pair.passes_a_vote());
}

#[test]
fn a_lost_process_is_dialed_by_one_loop_that_slows_down() {
    let (mut pair, mut attempts) = (Pair::open(), Vec::new());
    pair.dialer.closed(CONTROL, NOW);
    for ms in (0..30_000).step_by(10) {
        if ms % 1000 == 0 && ms < 20_000 {
            pair.wish(NOW + ms);
        }
        pair.dialer.tick(NOW + ms);
        while let Some(action) = pair.dialer.poll_action() {
            match action {
                Action::Connect(id, target) => {
                    attempts.push((ms, target.port));
                    pair.dialer.failed(id, ConnectFailure::Refused, NOW + ms);
                }
                Action::Tell(_, Notice::Missed(nodes, _)) => assert_eq!(nodes.len(), usize::from(CORES)),
                _ => {}
            }
        }
    }
    let within = |times: std::ops::Range<u64>| attempts.iter().filter(|(ms, _)| times.contains(ms)).count();
    assert_eq!([within(0..200), within(10_000..20_000), within(23_000..30_000)], [3, 10, 0]);
    assert!(attempts.windows(2).all(|pair| pair[0].1 != pair[1].1), "a stuck core must not block the way");
}

impl Pair {
    fn ask(&mut self, number: u64, body: Bytes) {
        self.dialer.ask(number, Target { ip: IP.into(), id: core(2, 5).my_id(), port: 17005 }, body, NOW);
    }

    /// Makes a call that the other end answers with its request.
    fn echo(&mut self, body: &[u8]) -> Result<Bytes, Failure> {
        self.ask(1, Bytes::copy_from_slice(body));
        for _ in 0..2 {
            for action in self.talk(NOW) {
                match action {
                    Action::Serve(5, caller, body) => self.acceptor.reply(caller, Ok(body)),
                    Action::Answer(1, outcome) => return outcome,
                    _ => {}
                }
            }
        }
        panic!("no answer")
    }
}

#[test]
fn a_call_needs_a_common_password_although_the_bus_is_open() {
    let with = |passwords: &[&str]| Settings {
        call_keys: passwords.iter().map(|password| Key::of(password)).collect(),
        calls_need_proof: !passwords.is_empty(),
        ..settings(&[], false)
    };
    let (none, old, new, both) = (with(&[]), with(&["old"]), with(&["new"]), with(&["old", "new"]));
    for (one, other, admits) in
        [(&none, &none, true), (&none, &old, false), (&old, &new, false), (&new, &both, true)]
    {
        for mut pair in [Pair::with(one.clone(), other.clone()), Pair::with(other.clone(), one.clone())] {
            for body in [&[7; 70_000][..], &[]] {
                assert_eq!(pair.echo(body), if admits { Ok(body.into()) } else { Err(Failure::Refused) });
            }
            pair.acceptor.configure(with(&["other"]), NOW);
            assert!(pair.echo(b"").is_err() && pair.passes_a_vote());
        }
    }
}

#[test]
fn calls_are_bounded_and_end_without_the_trunk() {
    let (mut pair, lane) = (Pair::open(), TrunkId(3));
    assert!(pair.echo(b"").is_ok());
    pair.ask(2, vec![0; calls::FULL_BYTES].into());
    pair.ask(3, Bytes::new());
    assert_eq!(pair.dialer.senders(), [lane]);
    pair.dialer.closed(lane, NOW);
    let ends = [
        Action::Answer(3, Err(Failure::Overloaded)),
        Action::Answer(2, Err(Failure::Lost)),
        Action::Close(lane),
    ];
    assert_eq!(actions(&mut pair.dialer), ends);
    assert!(pair.passes_a_vote());
    pair.ask(4, Bytes::new());
    pair.dialer.connected(TrunkId(4), IP);
    pair.dialer.handle_data(TrunkId(4), b"RMtk\0\x01", NOW);
    assert!(actions(&mut pair.dialer).contains(&Action::Answer(4, Err(Failure::Unsupported))));
}
