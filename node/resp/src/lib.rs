//! RESP, the client protocol: parsing and writing requests and replies.
//!
//! This crate works on byte buffers only; the server owns sockets and buffers. Requests are parsed in place:
//! arguments are ranges of the receive buffer, so a command needs no copy and no allocation (`request`).
//! Replies are appended to one buffer; only large values are sent without a copy (`reply`). The replies of
//! other servers and cores are parsed in place as well (`reply_parser`).
//!
//! Source: the protocol specification (RESP2, RESP3) and the behaviour of Redis and Valkey.

mod command;
mod inline;
mod reply;
mod reply_parser;
mod reply_reader;
mod request;
mod short;

pub use base::number::{IntegerText, format_digits, format_double, parse_double, parse_integer};
pub use command::{write_command, write_header, write_words};
pub use inline::{quote, split_line, word};
pub use reply::{BLOB_MIN, Deferred, Mark, Proto, Reply, Segment};
pub use reply_parser::{NotResp, ParsedReply, ReplyHeader, parse_header, parse_reply};
pub use reply_reader::ReplyReader;
pub use request::{Limits, Parsed, Parser, ProtocolError, parse_complete, peek_key};
pub use short::append_short;
