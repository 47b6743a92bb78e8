//! The guard of one link: every byte passes it, and it decides which packets count.
//!
//! Between the packets, Ringmaster nodes send two more kinds of frames:
//!
//! ```text
//! challenge   "RMch"  nonce (32)  invitation (32, zeros: none)
//! proof       "RMpr"  length u32  SHA-256 (32)  number of tags u8  tags (32 each)
//!
//! tag = HMAC-SHA-256(key, role of the sender | its nonce | the receiver's nonce | number of the proof | length | SHA-256)
//! ```
//!
//! Each side sends one challenge. From then on a node with keys puts a proof before each packet, with a tag for each key,
//! and one right tag is enough. A proof of length 0 has no packet: it follows the challenges and each change of keys. The
//! acceptor proves nothing until the dialer has.
//!
//! Other servers close a link at these frames. So a node challenges only a peer that has shown [`revision::PROOFS`], or
//! one that it dials and would not admit without a proof.

use std::fmt;

use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};

use crate::wire::{self, WireError, revision};

const CHALLENGE: &[u8] = b"RMch";
const PROOF: &[u8] = b"RMpr";
/// The most tags in a proof.
pub(super) const MAX_TAGS: usize = 64;
/// How many bytes of packets a dialer may send before it has seen the challenge. They are skipped, not stored.
const MAX_EARLY_BYTES: usize = 2 * 1024 * 1024;

type Block = [u8; 32];

/// What a node can prove to know.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Key(Block);

impl Key {
    /// The key for a secret of any length.
    pub fn of(secret: &str) -> Key {
        Key(Sha256::digest(secret).into())
    }

    pub(super) fn draw(random: fn() -> u64) -> Key {
        let mut bytes = Block::default();
        bytes.chunks_mut(8).for_each(|chunk| chunk.copy_from_slice(&random().to_le_bytes()));
        Key(bytes)
    }

    fn mac(&self, statement: &[u8]) -> Hmac<Sha256> {
        Hmac::<Sha256>::new_from_slice(&self.0).expect("any length will do").chain_update(statement)
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(redacted)")
    }
}

/// What holds for a link at this moment.
#[derive(Debug, Clone, Copy)]
pub struct Terms<'a> {
    /// Whether this node has opened the link.
    pub is_dialer: bool,
    /// Whether only packets with a right proof count.
    pub needs_proof: bool,
    /// Whether to exchange proofs with every peer that can, even if none is needed.
    pub wants_proof: bool,
    /// The keys that the peer may prove.
    pub accepted: &'a [Key],
    /// The keys that this node proves.
    pub offered: &'a [Key],
    /// A key for the peer to prove when it dials this node.
    pub invitation: Option<Key>,
    /// The source of nonces.
    pub random: fn() -> u64,
}

/// What was at the start of the input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Frame {
    /// A packet that counts.
    Packet,
    /// The peer's challenge, with its invitation.
    Challenge(Option<Key>),
    /// Bytes that concern only the guard.
    Other,
}

/// Why a link must be closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The peer has not proved anything.
    NoProof,
    /// The proof is for another key, link, direction, position or packet.
    WrongProof,
    /// The next packet of an admitted peer cannot be found.
    Malformed(WireError),
}

/// One end of a link.
#[derive(Debug, Default)]
pub struct Guard {
    /// Whether the peer has shown that it understands challenges.
    can_prove: bool,
    /// Whether a packet has counted.
    has_passed: bool,
    /// Absent on the links of an open bus.
    exchange: Option<Box<Exchange>>,
}

#[derive(Debug, Default)]
struct Exchange {
    own_nonce: Option<Block>,
    peer_nonce: Option<Block>,
    /// The numbers of proofs.
    sent: u64,
    received: u64,
    /// Whether the peer has a proof of the present keys.
    has_told_keys: bool,
    /// The statement and the tags of the peer's last proof, to be judged again when the keys change.
    last: Option<(Vec<u8>, Vec<u8>)>,
    is_proven: bool,
    /// The length and the hash of the packet that must follow.
    announced: Option<(usize, Block)>,
    early_bytes: usize,
    to_skip: usize,
}

/// A frame and its length, or `None` if it is not complete.
type Read = Result<Option<(Frame, usize)>, Refusal>;

impl Guard {
    /// The guard of a trunk, whose ends both understand challenges.
    pub(crate) fn of_trunk() -> Guard {
        Guard { can_prove: true, ..Guard::default() }
    }

    pub(crate) fn is_challenged(&self) -> bool {
        self.exchange.as_ref().is_some_and(|exchange| exchange.peer_nonce.is_some())
    }

    /// Reads the frame at the start of `input`, and returns it with its length. Call [`Guard::due`] after each.
    ///
    /// # Errors
    /// The link must be closed.
    pub fn read(&mut self, input: &[u8], terms: &Terms) -> Read {
        if let Some(exchange) = &mut self.exchange {
            if exchange.to_skip > 0 {
                return Ok(exchange.skip(input));
            }
            if let Some((len, hash)) = exchange.announced {
                let Some(packet) = input.get(..len) else { return Ok(None) };
                if wire::frame_len(packet) != Ok(Some(len)) || Block::from(Sha256::digest(packet)) != hash {
                    return Err(Refusal::WrongProof);
                }
                (exchange.announced, self.has_passed) = (None, true);
                return Ok(Some((Frame::Packet, len)));
            }
        }
        match input.split_at_checked(PROOF.len()) {
            None => Ok(None),
            Some((CHALLENGE, body)) => self.exchange.get_or_insert_default().read_challenge(body),
            Some((PROOF, body)) => self.exchange.get_or_insert_default().read_proof(body, terms),
            Some(_) if terms.needs_proof => self.skip_early_packet(input, terms),
            Some(_) => self.read_plain_packet(input),
        }
    }

    fn read_plain_packet(&mut self, input: &[u8]) -> Read {
        let len = wire::frame_len(input).map_err(Refusal::Malformed)?;
        let Some(packet) = len.and_then(|len| input.get(..len)) else { return Ok(None) };
        self.can_prove |= can_prove(packet) == Some(true);
        self.has_passed = true;
        if let Some(exchange) = &mut self.exchange {
            (exchange.last, exchange.is_proven) = (None, false);
        }
        Ok(Some((Frame::Packet, packet.len())))
    }

    /// A dialer that needs no proof itself cannot know that this node does, and begins with its packets.
    fn skip_early_packet(&mut self, input: &[u8], terms: &Terms) -> Read {
        let exchange = self.exchange.get_or_insert_default();
        if terms.is_dialer || exchange.peer_nonce.is_some() {
            return Err(Refusal::NoProof);
        }
        let Some(len) = wire::frame_len(input).map_err(|_| Refusal::NoProof)? else { return Ok(None) };
        if exchange.early_bytes + len > MAX_EARLY_BYTES {
            return Err(Refusal::NoProof);
        }
        let Some(header) = input.get(..len.min(wire::HEADER_LEN)) else { return Ok(None) };
        match can_prove(header) {
            Some(false) => return Err(Refusal::NoProof),
            Some(true) => self.can_prove = true,
            None => {}
        }
        exchange.early_bytes += len;
        exchange.to_skip = len;
        Ok(exchange.skip(input))
    }

    /// The frames that the guard has to send now.
    pub fn due(&mut self, terms: &Terms) -> Vec<u8> {
        let begins = if self.can_prove {
            terms.needs_proof || terms.wants_proof
        } else {
            terms.needs_proof && terms.is_dialer
        };
        if !begins && self.exchange.as_ref().is_none_or(|exchange| exchange.peer_nonce.is_none()) {
            return Vec::new();
        }
        let (exchange, mut frames) = (self.exchange.get_or_insert_default(), Vec::new());
        if exchange.own_nonce.is_none() {
            let nonce = *exchange.own_nonce.insert(Key::draw(terms.random).0);
            frames = [CHALLENGE, &nonce, &terms.invitation.map(|key| key.0).unwrap_or_default()].concat();
        }
        if !exchange.has_told_keys {
            frames.extend(self.prove(&[], terms).unwrap_or_default());
        }
        frames
    }

    /// The proof to send before `packet`, if any.
    pub fn prove(&mut self, packet: &[u8], terms: &Terms) -> Option<Vec<u8>> {
        let exchange = self.exchange.as_mut()?;
        let nonces = [exchange.own_nonce?, exchange.peer_nonce?];
        exchange.has_told_keys = !terms.offered.is_empty() && (terms.is_dialer || exchange.is_proven);
        if !exchange.has_told_keys {
            return None;
        }
        let (len, hash) = ((packet.len() as u32).to_be_bytes(), Sha256::digest(packet).into());
        let statement = statement(terms.is_dialer, nonces, exchange.sent, &len, &hash);
        exchange.sent += 1;
        let mut proof = [PROOF, &len, &hash, &[terms.offered.len() as u8]].concat();
        terms
            .offered
            .iter()
            .for_each(|key| proof.extend_from_slice(&key.mac(&statement).finalize().into_bytes()));
        Some(proof)
    }

    /// Judges the link again after its terms have changed. Call [`Guard::due`] next.
    ///
    /// # Errors
    /// It is no longer admitted.
    pub fn review(&mut self, terms: &Terms) -> Result<(), Refusal> {
        if let Some(exchange) = &mut self.exchange {
            exchange.has_told_keys = false;
            exchange.judge(terms)?;
        }
        if self.has_passed && !self.admits(terms) { Err(Refusal::NoProof) } else { Ok(()) }
    }

    /// Whether packets may be exchanged with the peer.
    pub fn admits(&self, terms: &Terms) -> bool {
        !terms.needs_proof || self.is_proven()
    }

    pub(crate) fn is_proven(&self) -> bool {
        self.exchange.as_ref().is_some_and(|exchange| exchange.is_proven)
    }

    pub(super) fn has_exchange(&self) -> bool {
        self.exchange.is_some()
    }

    /// Whether the link began with a challenge, and no packet has counted yet.
    pub(super) fn is_negotiating(&self) -> bool {
        self.has_exchange() && !self.has_passed
    }
}

impl Exchange {
    fn skip(&mut self, input: &[u8]) -> Option<(Frame, usize)> {
        let len = self.to_skip.min(input.len());
        self.to_skip -= len;
        (len > 0).then_some((Frame::Other, len))
    }

    fn read_challenge(&mut self, body: &[u8]) -> Read {
        let ([nonce, invitation, ..], _) = body.as_chunks() else { return Ok(None) };
        if self.peer_nonce.replace(*nonce).is_some() {
            return Err(Refusal::WrongProof);
        }
        let invitation = (*invitation != Block::default()).then_some(Key(*invitation));
        Ok(Some((Frame::Challenge(invitation), CHALLENGE.len() + 2 * nonce.len())))
    }

    fn read_proof(&mut self, body: &[u8], terms: &Terms) -> Read {
        let (Some(peer), Some(own)) = (self.peer_nonce, self.own_nonce) else {
            return Err(Refusal::WrongProof);
        };
        let Some((len, rest)) = body.split_first_chunk() else { return Ok(None) };
        let Some((hash, [count, rest @ ..])) = rest.split_first_chunk() else { return Ok(None) };
        let (count, packet_len) = (usize::from(*count), u32::from_be_bytes(*len) as usize);
        if count > MAX_TAGS || packet_len > wire::MAX_PACKET_LEN {
            return Err(Refusal::WrongProof);
        }
        let Some((tags, rest)) = rest.split_at_checked(count * size_of::<Block>()) else { return Ok(None) };
        self.last = Some((statement(!terms.is_dialer, [peer, own], self.received, len, hash), tags.to_vec()));
        self.received += 1;
        self.judge(terms)?;
        self.announced = (packet_len > 0).then_some((packet_len, *hash));
        Ok(Some((Frame::Other, PROOF.len() + body.len() - rest.len())))
    }

    fn judge(&mut self, terms: &Terms) -> Result<(), Refusal> {
        let Some((statement, tags)) = &self.last else { return Ok(()) };
        self.is_proven = terms.accepted.iter().any(|key| {
            let mac = key.mac(statement);
            // This compares in constant time.
            tags.chunks(size_of::<Block>()).any(|tag| mac.clone().verify_slice(tag).is_ok())
        });
        if terms.needs_proof && !self.is_proven { Err(Refusal::WrongProof) } else { Ok(()) }
    }
}

/// What a tag covers. The sender's nonce comes first.
fn statement(by_dialer: bool, nonces: [Block; 2], number: u64, len: &[u8; 4], hash: &Block) -> Vec<u8> {
    let role: &[u8] = if by_dialer { b"dial" } else { b"acpt" };
    [role, nonces.as_flattened(), &number.to_be_bytes(), len, hash].concat()
}

/// Whether the sender of a packet understands challenges. A light header does not tell.
fn can_prove(header: &[u8]) -> Option<bool> {
    let is_full = u16::from_be_bytes([header[12], header[13]]) & wire::LIGHT == 0;
    is_full.then(|| header[wire::REVISION_AT] >= revision::PROOFS)
}
