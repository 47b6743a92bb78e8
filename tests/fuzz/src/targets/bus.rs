//! Packets of the cluster bus: each is decoded or refused, and a decoded packet can be encoded and decoded again.
//! No input passes the guard of a link without the key.

use std::fs;
use std::path::Path;

use cluster::access::{Frame, Guard, Key, Terms};
use cluster::wire::{Packet, WireError, decode, encode, frame_len};

use super::Target;
use crate::answer;

pub(super) const TARGET: Target = Target {
    name: "bus",
    about: "packets and proofs of the cluster bus",
    words: &["RCmb", "RMch", "RMpr", "\0\0\0\0", "127.0.0.1", "::1"],
    seeds,
    run,
    brief_runs: 20_000,
};

/// Packets of moderate size recorded from Redis and Valkey for the tests of the crate `cluster`.
fn seeds() -> Vec<Vec<u8>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../node/cluster/tests/golden");
    let entries = fs::read_dir(folder).expect("the recorded packets are in the repository");
    let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    paths.retain(|path| path.extension().is_some_and(|ending| ending == "bin"));
    paths.sort();
    let packets: Vec<_> =
        paths.iter().filter_map(|path| fs::read(path).ok()).filter(|bytes| bytes.len() < 16 * 1024).collect();
    [packets.iter().step_by(3).map(|packet| with_handshake(packet)).collect(), packets].concat()
}

fn terms(keys: &[Key], is_dialer: bool, needs_proof: bool) -> Terms<'_> {
    Terms {
        is_dialer,
        needs_proof,
        wants_proof: true,
        accepted: keys,
        offered: keys,
        invitation: None,
        random: || 7,
    }
}

/// All that a dialer sends to get `packet` through. The nonces are constant, so that it stays valid.
fn with_handshake(packet: &[u8]) -> Vec<u8> {
    let keys = [Key::of("known")];
    let (mut guard, terms) = (Guard::default(), terms(&keys, true, true));
    let challenge = guard.due(&terms);
    guard.read(&challenge, &terms).expect("the acceptor's challenge is the same");
    [challenge, guard.due(&terms), guard.prove(packet, &terms).expect("it has a key"), packet.to_vec()]
        .concat()
}

/// The numbers of frames and of packets that an acceptor reads.
fn pass_guard(mut input: &[u8], secret: &str, needs_proof: bool) -> (u8, u8) {
    let keys = [Key::of(secret)];
    let (mut guard, terms, mut frames, mut packets) =
        (Guard::default(), terms(&keys, false, needs_proof), 0, 0);
    while let Ok(Some((frame, len))) = guard.read(input, &terms) {
        assert!(len > 0 && (frame != Frame::Packet || frame_len(input) == Ok(Some(len))));
        (frames, packets) = (5.min(frames + 1), 2.min(packets + u8::from(frame == Frame::Packet)));
        input = &input[len..];
        guard.due(&terms);
    }
    (frames, packets)
}

fn run(input: &[u8]) -> u64 {
    let framed = frame_len(input);
    let as_it_is = check(input);
    // Also test the packet with a correct signature, length and version, so that the decoder reads the rest.
    let mut fitting = input.to_vec();
    if fitting.len() >= 10 {
        let len = fitting.len() as u32;
        fitting[..4].copy_from_slice(b"RCmb");
        fitting[4..8].copy_from_slice(&len.to_be_bytes());
        fitting[8..10].copy_from_slice(&1u16.to_be_bytes());
    }
    assert_eq!(pass_guard(input, "unknown", true).1, 0);
    let passed = [true, false].map(|needs_proof| pass_guard(input, "known", needs_proof));
    answer((framed.is_ok(), passed, as_it_is, check(&fitting)))
}

/// Decodes a packet. Returns its type, or a number for the error.
fn check(bytes: &[u8]) -> (u16, u8) {
    let packet = match decode(bytes) {
        Ok(packet) => packet,
        Err(error) => return (0, error_number(&error)),
    };
    let written = encode(&packet);
    let again = decode(&written).unwrap_or_else(|error| panic!("{error}: {packet:?}"));
    assert_eq!(again, packet);
    let (Packet::Full(_, body) | Packet::Light(body)) = &packet;
    (body.kind().min(11), u8::MAX)
}

fn error_number(error: &WireError) -> u8 {
    match error {
        WireError::Signature => 0,
        WireError::Version(_) => 1,
        WireError::Length { .. } => 2,
        WireError::NotLight(_) => 3,
        WireError::NodeId => 4,
        WireError::Text => 5,
        WireError::Extension { .. } => 6,
    }
}
