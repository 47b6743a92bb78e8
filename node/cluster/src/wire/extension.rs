//! Ping extensions: information about the sender that has no field in the header.
//!
//! ```text
//! 0 length u32, these 8 bytes included, a multiple of 8    4 type u16    6 unused u16    8 data
//! ```
//!
//! Text ends with a zero byte and is padded with zeros. Unknown types are skipped, for compatibility with newer
//! servers. So is a known type with unexpected data. Valkey uses type 4 for an address, and Redis 8 for a secret of 40 hex
//! digits without a zero byte.

use base::{NODE_ID_LEN, NodeId};

use super::WireError;
use crate::announced::accepted_text;
use crate::position::Position;

const HOSTNAME: u16 = 0;
const HUMAN_NAME: u16 = 1;
const FORGOTTEN: u16 = 2;
const SHARD_ID: u16 = 3;
const CLIENT_IPV4: u16 = 4;
const CLIENT_IPV6: u16 = 5;
const CLIENT_PORT: u16 = 6;
const CLIENT_TLS_PORT: u16 = 7;
const ZONE: u16 = 8;
/// Far from the numbers that Redis and Valkey may take next.
const POSITION: u16 = 0x7000;
const OVERRULED: u16 = 0x7001;
const HEADER: usize = 8;

/// A ping extension.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Extension<'a> {
    /// Announced host name (Redis 7.0).
    Hostname(&'a str),
    /// Announced human name (Redis 7.2).
    HumanName(&'a str),
    /// A forgotten node and the remaining seconds of its ban (Redis 7.2).
    Forgotten(NodeId, u64),
    /// Shard ID of the sender (Redis 7.2).
    ShardId(NodeId),
    /// Address for IPv4 clients (Valkey 8).
    ClientIpv4(&'a str),
    /// Address for IPv6 clients (Valkey 8).
    ClientIpv6(&'a str),
    /// Plain port for clients (Valkey 9).
    ClientPort(u16),
    /// TLS port for clients (Valkey 9).
    ClientTlsPort(u16),
    /// Availability zone (Valkey 9).
    Zone(&'a str),
    /// The password with which Redis nodes log in to each other (Redis 8). It has the form of a node ID.
    Secret(NodeId),
    /// The position of the snapshot with which a master has restarted, or of the data of a replica in a group. Only to Ringmaster.
    Position(Position),
    /// A node of the sender's shard, and the position from which the shard has gone on without it. Only to Ringmaster.
    Overruled(NodeId, Position),
    /// An unknown type and its data.
    Unknown(u16, &'a [u8]),
}

impl<'a> Extension<'a> {
    /// Decodes the extension at the start of `input` and returns it with its length.
    pub(super) fn decode(input: &'a [u8]) -> Result<(Extension<'a>, usize), WireError> {
        let cut = WireError::Extension { kind: u16::MAX, announced: input.len() };
        let header = input.get(..HEADER).ok_or(cut)?;
        let len = u32::from_be_bytes([header[0], header[1], header[2], header[3]]) as usize;
        let kind = u16::from_be_bytes([header[4], header[5]]);
        let wrong = WireError::Extension { kind, announced: len };
        if len < HEADER || !len.is_multiple_of(8) {
            return Err(wrong);
        }
        let data = input.get(HEADER..len).ok_or(wrong)?;
        Ok((Extension::known(kind, data).unwrap_or(Extension::Unknown(kind, data)), len))
    }

    /// The extension of a known type, if `data` is what this type has.
    fn known(kind: u16, data: &'a [u8]) -> Option<Extension<'a>> {
        let string = || Some(accepted_text(&data[..data.iter().position(|b| *b == 0)?]));
        let port = || Some(u16::from_be_bytes(data.get(..2)?.try_into().ok()?));
        let number = |at: usize| Some(u64::from_be_bytes(*data.get(at..)?.first_chunk()?));
        let id = || NodeId::from_bytes(data.get(..NODE_ID_LEN)?).ok();
        let position = |at: usize| Some(Position { generation: number(at)?, offset: number(at + 8)? });
        Some(match kind {
            HOSTNAME => Extension::Hostname(string()?),
            HUMAN_NAME => Extension::HumanName(string()?),
            CLIENT_IPV4 if data.len() == NODE_ID_LEN && !data.contains(&0) => Extension::Secret(id()?),
            CLIENT_IPV4 => Extension::ClientIpv4(string()?),
            CLIENT_IPV6 => Extension::ClientIpv6(string()?),
            ZONE => Extension::Zone(string()?),
            CLIENT_PORT => Extension::ClientPort(port()?),
            CLIENT_TLS_PORT => Extension::ClientTlsPort(port()?),
            SHARD_ID if data.len() == NODE_ID_LEN => Extension::ShardId(id()?),
            FORGOTTEN => {
                let remaining_s: [u8; 8] = data.get(NODE_ID_LEN..)?.try_into().ok()?;
                Extension::Forgotten(id()?, u64::from_be_bytes(remaining_s))
            }
            POSITION => Extension::Position(position(0)?),
            OVERRULED => Extension::Overruled(id()?, position(NODE_ID_LEN)?),
            _ => return None,
        })
    }

    /// Appends the encoded extension to `out`.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&[0; HEADER]);
        let kind = match self {
            Extension::Hostname(s) => put_text(out, s, HOSTNAME),
            Extension::HumanName(s) => put_text(out, s, HUMAN_NAME),
            Extension::ClientIpv4(s) => put_text(out, s, CLIENT_IPV4),
            Extension::ClientIpv6(s) => put_text(out, s, CLIENT_IPV6),
            Extension::Zone(s) => put_text(out, s, ZONE),
            Extension::ClientPort(port) => {
                out.extend_from_slice(&port.to_be_bytes());
                CLIENT_PORT
            }
            Extension::ClientTlsPort(port) => {
                out.extend_from_slice(&port.to_be_bytes());
                CLIENT_TLS_PORT
            }
            Extension::Forgotten(id, ttl_s) => {
                out.extend_from_slice(id.as_bytes());
                out.extend_from_slice(&ttl_s.to_be_bytes());
                FORGOTTEN
            }
            Extension::ShardId(id) => {
                out.extend_from_slice(id.as_bytes());
                SHARD_ID
            }
            Extension::Secret(secret) => {
                out.extend_from_slice(secret.as_bytes());
                CLIENT_IPV4
            }
            Extension::Position(position) => put_position(out, position, POSITION),
            Extension::Overruled(id, position) => {
                out.extend_from_slice(id.as_bytes());
                put_position(out, position, OVERRULED)
            }
            Extension::Unknown(kind, data) => {
                out.extend_from_slice(data);
                *kind
            }
        };
        let padded = (out.len() - start).next_multiple_of(8);
        out.resize(start + padded, 0);
        out[start..start + 4].copy_from_slice(&(padded as u32).to_be_bytes());
        out[start + 4..start + 6].copy_from_slice(&kind.to_be_bytes());
    }
}

fn put_text(out: &mut Vec<u8>, text: &str, kind: u16) -> u16 {
    out.extend_from_slice(text.as_bytes());
    out.push(0);
    kind
}

fn put_position(out: &mut Vec<u8>, position: &Position, kind: u16) -> u16 {
    out.extend_from_slice([position.generation, position.offset].map(u64::to_be_bytes).as_flattened());
    kind
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_known_type_with_other_data_is_skipped() {
        let secret = [b's'; 40];
        let ids = [
            (CLIENT_IPV4, &secret[..]),
            (SHARD_ID, &secret[..8]),
            (SHARD_ID, &secret),
            (FORGOTTEN, &secret[..24]),
            (POSITION, &secret[..8]),
            (OVERRULED, &secret),
        ];
        for (kind, data) in ids {
            let mut bytes = Vec::new();
            Extension::Unknown(kind, data).encode(&mut bytes);
            assert_eq!(Extension::decode(&bytes), Ok((Extension::Unknown(kind, data), bytes.len())));
        }
    }
}
