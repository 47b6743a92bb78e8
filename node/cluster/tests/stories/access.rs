//! Who gets onto the bus.

use std::sync::atomic::{AtomicU64, Ordering};

use cluster::access::{Key, Policy, Restriction};
use cluster::{Cluster, Effect, LinkId, Random};

use crate::kit::{Net, config};

const NOW: u64 = 1_700_000_000_000;

fn secrets(secret: &str, secondary: &str) -> Policy {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let key = |text: &str| (!text.is_empty()).then(|| Key::of(text));
    let random = || NEXT.fetch_add(1, Ordering::Relaxed);
    Policy { secret: key(secret), secondary_secret: key(secondary), random, ..Policy::default() }
}

fn standalone(password: &str) -> Policy {
    Policy { passwords: vec![Key::of(password)], is_standalone: true, ..secrets("", "") }
}

fn set(net: &mut Net, i: usize, policy: Policy) {
    net.with(i, |node, now| node.set_policy(policy, now));
}

fn meet(net: &mut Net, from: usize, to: usize) {
    net.ok(from, &format!("MEET 127.0.0.1 {}", config(to).port));
}

fn known(net: &Net) -> Vec<usize> {
    net.nodes.iter().map(|node| node.nodes().filter(|node| !node.in_handshake()).count()).collect()
}

/// A node with one link, whose bytes the test carries.
struct End {
    node: Cluster,
    link: LinkId,
    is_closed: bool,
    log: Vec<String>,
}

impl End {
    fn new(i: usize, policy: Policy) -> End {
        let mut node = Cluster::new(config(i), Random::from_number(i as u64), NOW);
        node.set_policy(policy, NOW);
        while node.poll_effect().is_some() {}
        End { node, link: LinkId(1), is_closed: false, log: Vec::new() }
    }

    fn dialer(policy: Policy) -> End {
        let mut end = End::new(0, policy);
        end.node.meet("127.0.0.1", 1, 2, NOW).unwrap();
        end.node.link_connected(end.link, "127.0.0.1", NOW);
        end
    }

    fn accept(&mut self) -> &mut End {
        (self.link, self.is_closed) =
            (self.node.link_accepted("127.0.0.1", "127.0.0.1", NOW).unwrap(), false);
        self
    }

    /// Receives `bytes` in small pieces, and returns what it sends.
    fn take(&mut self, bytes: &[u8]) -> Vec<u8> {
        bytes.chunks(7).for_each(|piece| self.node.handle_data(self.link, piece, NOW));
        let mut sent = Vec::new();
        while let Some(effect) = self.node.poll_effect() {
            match effect {
                Effect::Send { link, bytes } if link == self.link => sent.extend_from_slice(&bytes),
                Effect::Close { link } => self.is_closed |= link == self.link,
                Effect::Log { text, .. } => self.log.push(text),
                _ => {}
            }
        }
        sent
    }
}

/// Carries two round trips on a new link. Returns the three things that the dialer sends, of which the last has not
/// arrived yet, and the length of the answers.
fn shake_hands(policy: Policy, acceptor: &mut End) -> ([Vec<u8>; 3], usize) {
    let mut dialer = End::dialer(policy);
    let first = dialer.take(&[]);
    let challenge = acceptor.accept().take(&first);
    let second = dialer.take(&challenge);
    let proof = acceptor.take(&second);
    ([first, second, dialer.take(&proof)], challenge.len() + proof.len())
}

#[test]
fn a_wrong_missing_or_replayed_proof_changes_nothing_and_is_logged_once() {
    let mut server = End::new(1, Policy { passwords: vec![Key::of("password")], ..secrets("right", "") });
    let before = server.node.nodes_conf();
    let (recorded, _) = shake_hands(secrets("right", ""), &mut server);
    for policy in [secrets("wrong", ""), secrets("", "wrong"), secrets("", ""), standalone("password")] {
        assert_eq!(
            shake_hands(policy, &mut server).1,
            recorded[0].len(),
            "a stranger gets only the challenge"
        );
        assert!(server.is_closed);
    }
    let plain = End::dialer(Policy::default()).take(&[]);
    let endless = [&b"RCmb\x10\0\0\0\0\x01\0\0\0\x04"[..], &[0; 8]].concat();
    for bytes in [recorded.concat(), recorded[2].clone(), endless, b"PING\r\n".to_vec()] {
        server.accept().take(&bytes);
        assert!(server.is_closed);
    }
    // Somebody relays a right handshake, and then sends a packet of their own, a proof again, or a changed packet.
    for case in 0..3 {
        let ([_, proof, mut meet], _) = shake_hands(secrets("right", ""), &mut server);
        assert!(!server.is_closed);
        meet[500] ^= 1;
        server.take([&plain, &proof, &meet][case]);
        assert!(server.is_closed);
    }
    assert_eq!((server.node.nodes_conf(), server.node.nodes().count()), (before, 1));
    assert_eq!((server.node.refused_links(), server.log.len()), (11, 1), "{:?}", server.log);
    let ([.., meet], _) = shake_hands(secrets("right", ""), &mut server);
    server.take(&meet);
    assert_eq!(server.node.nodes().count(), 2);
}

#[test]
fn a_dialer_is_not_fooled_by_the_proof_of_another_dialer() {
    let [mut one, mut other] = [(); 2].map(|()| End::dialer(secrets("right", "")));
    let reflected = other.take(&one.take(&[]));
    one.take(&reflected);
    assert!(one.is_closed);
}

#[test]
fn a_silent_link_is_closed() {
    let mut server = End::new(1, secrets("right", ""));
    server.accept().node.tick(NOW + config(1).node_timeout + 1001);
    assert!(server.take(&[]).is_empty() && server.is_closed);
}

#[test]
fn secrets_change_without_closing_a_link_and_a_removed_one_ends_its_links() {
    let mut net = Net::cluster(3, 0);
    let links = |net: &Net| Vec::from_iter(net.nodes.iter().map(|node| node.links_view().len()));
    for (secret, secondary) in [("", "a"), ("a", ""), ("a", "b"), ("b", ""), ("", "b"), ("", "")] {
        for i in 0..3 {
            set(&mut net, i, secrets(secret, secondary));
            net.advance(3000);
            assert!(net.nodes.iter().all(|node| node.is_ok() && node.refused_links() == 0));
            assert_eq!(links(&net), [4; 3]);
        }
    }
    for secret in ["c", "d"] {
        let refused = net.nodes[0].refused_links();
        net.with(0, |node, now| {
            node.set_policy(secrets(secret, ""), now);
            assert_eq!((node.links_view().len(), node.refused_links()), (0, refused + 4));
        });
        for i in 1..3 {
            net.advance(200);
            set(&mut net, i, secrets(secret, ""));
        }
        for _ in 0..3 * config(0).node_timeout / 100 {
            net.advance(100);
            assert!(net.nodes.iter().flat_map(Cluster::nodes).all(|node| !node.is_unreachable()));
        }
    }
}

#[test]
fn servers_with_different_passwords_join_when_both_are_told_to() {
    let mut net = Net::new(3);
    (0..3).for_each(|i| set(&mut net, i, standalone(&i.to_string())));
    meet(&mut net, 0, 1);
    meet(&mut net, 2, 0);
    net.advance(2 * config(0).node_timeout);
    assert_eq!(known(&net), [1, 1, 1]);
    meet(&mut net, 0, 1);
    meet(&mut net, 1, 0);
    net.advance(1000);
    assert_eq!(known(&net), [2, 2, 1]);
}

#[test]
fn a_stranger_whose_handshake_began_before_the_password_is_dropped() {
    let mut server = End::new(1, Policy::default());
    server.accept().take(&End::dialer(Policy::default()).take(&[]));
    assert_eq!(server.node.nodes().count(), 2);
    server.node.set_policy(standalone("password"), NOW);
    assert_eq!((server.node.nodes().count(), server.node.restriction()), (1, Restriction::Strangers));
}

#[test]
fn a_replica_does_not_copy_the_empty_closed_server_at_its_masters_address() {
    let mut net = Net::cluster(1, 1);
    set(&mut net, 0, standalone("password"));
    net.ok(0, "RESET HARD");
    net.advance(2 * config(0).node_timeout);
    assert!(!net.nodes[1].trusts_master_address(u64::MAX));
}

/// Its driver drops packets while it cannot write `nodes.conf`.
#[test]
fn packets_that_a_node_has_dropped_do_not_make_its_next_proof_wrong() {
    let mut net = Net::cluster(3, 0);
    (0..3).for_each(|i| set(&mut net, i, secrets("word", "")));
    net.advance(5000);
    net.seen.clear();
    let refused = |net: &Net| Vec::from_iter(net.nodes.iter().map(Cluster::refused_links));
    let before = refused(&net);
    net.mute.insert(0);
    net.advance(1000);
    net.mute.clear();
    net.with(0, |node, now| node.resume_after_loss(now));
    net.advance(5000);
    assert_eq!(refused(&net), before);
    assert!((0..3).all(|i| !net.logged(i, "Cluster state changed: fail")));
}
