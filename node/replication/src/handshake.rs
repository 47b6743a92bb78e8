//! The replica's side of the replication handshake.
//!
//! The replica sends PING, AUTH, REPLCONF (its address and capabilities) and PSYNC (its replication ID and offset),
//! and each gets a one-line reply. The reply to PSYNC decides whether the stream continues or a snapshot comes first.
//! Old masters may reject some of these requests, which does no harm. If a master rejects PSYNC, the replica sends
//! SYNC instead.
//!
//! Order of calls: send [`Handshake::output`], pass received data to [`Handshake::receive`] and log
//! [`Handshake::notes`], until there is a [`SyncReply`] or an error for the log.

use std::collections::VecDeque;

use base::probe::{self, Mark};

use crate::history::Id;
use crate::payload::{Framing, SnapshotReceiver};

/// The longest accepted reply line in bytes.
const LINE_MAX: usize = 64 * 1024;

/// The version that a replica announces: the newest one whose snapshots it can read.
const VERSION: &[u8] = b"9.0.0";

/// What a replica tells its master about itself.
#[derive(Debug, Clone, Default)]
pub struct ReplicaInfo {
    /// The user name for the master; empty for the default user.
    pub user: String,
    /// The password for the master; empty for none.
    pub password: String,
    /// The port on which this replica accepts clients.
    pub port: u16,
    /// The announced IP address; when empty, the master uses the address of the connection.
    pub ip: String,
    /// The replication ID and the offset of the data this replica has.
    pub resume: Option<(Id, u64)>,
    /// Further capabilities to announce. A master ignores those that it does not know.
    pub capabilities: Vec<String>,
    /// This node was the master, and asks its replica to take over (FAILOVER).
    pub fails_over: bool,
    /// Both are members of a group, so the master must not relay the connection.
    pub is_member: bool,
}

/// The result of the handshake.
#[derive(Debug)]
pub enum SyncReply {
    /// The stream continues where it stopped. The master may give it a new replication ID.
    Continue(Option<Id>),
    /// A snapshot comes first.
    Full {
        /// The replication ID, and the offset of the snapshot; `None` if the master only supports SYNC.
        place: Option<(Id, u64)>,
        /// What the master has said after the offset. Only Ringmaster says anything there.
        remark: String,
        /// The snapshot, of which nothing has been received yet.
        payload: SnapshotReceiver,
    },
}

/// A request whose reply is pending.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PendingRequest {
    RelayOff,
    Ping,
    Auth,
    /// A REPLCONF, which the master may reject; with the option's name for the log.
    Conf(&'static str),
    Psync,
    /// The header of the snapshot.
    SnapshotHeader,
}

/// A handshake in progress.
#[derive(Debug, Default)]
pub struct Handshake {
    greeting: ReplicaInfo,
    pending: VecDeque<PendingRequest>,
    line: Vec<u8>,
    output: Vec<u8>,
    notes: Vec<String>,
    place: Option<(Id, u64)>,
    remark: String,
}

impl Handshake {
    /// Starts a handshake. The first request is in [`Handshake::output`].
    pub fn new(greeting: ReplicaInfo) -> Handshake {
        let mut handshake = Handshake { greeting, ..Handshake::default() };
        if handshake.greeting.is_member {
            handshake.send_request(PendingRequest::RelayOff, &[b"RELAY", b"OFF"]);
        }
        handshake.send_request(PendingRequest::Ping, &[b"PING"]);
        handshake
    }

    /// Takes the bytes to send to the master.
    pub fn output(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.output)
    }

    /// Takes the lines to log.
    pub fn notes(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notes)
    }

    fn send_request(&mut self, asked: PendingRequest, words: &[&[u8]]) {
        self.pending.push_back(asked);
        resp::write_command(&mut self.output, words.iter());
    }

    /// Processes data from the master. When the handshake is complete, returns the result and how many bytes of `data`
    /// were used. The remaining bytes belong to the snapshot or the stream.
    ///
    /// # Errors
    /// The master rejected the request or sent an invalid reply.
    pub fn receive(&mut self, data: &[u8]) -> Result<Option<(SyncReply, usize)>, String> {
        let mut used = 0;
        while let Some(end) = memchr::memchr(b'\n', &data[used..]) {
            self.line.extend_from_slice(&data[used..used + end]);
            used += end + 1;
            let line = std::mem::take(&mut self.line);
            let line = line.strip_suffix(b"\r").unwrap_or(&line);
            // A busy master sends empty lines to show that it is alive.
            if let Some(answer) = (!line.is_empty()).then(|| self.handle_reply(line)).transpose()?.flatten() {
                return Ok(Some((answer, used)));
            }
        }
        self.line.extend_from_slice(&data[used..]);
        if self.line.len() > LINE_MAX {
            return Err("Protocol error reading from PRIMARY: the reply line is too long".into());
        }
        Ok(None)
    }

    /// Handles the reply to the oldest pending request.
    fn handle_reply(&mut self, line: &[u8]) -> Result<Option<SyncReply>, String> {
        let text = String::from_utf8_lossy(line);
        let refused = line.starts_with(b"-");
        match self.pending.pop_front() {
            Some(PendingRequest::Ping)
                if text.starts_with("-NOAUTH") && self.greeting.password.is_empty() =>
            {
                return Err(format!(
                    "PRIMARY requires a password: set masterauth, and masteruser for an ACL user. It replied: {text}"
                ));
            }
            Some(PendingRequest::Ping) => {
                // A master that cannot write its files can still replicate, and needs its replica all the more.
                let harmless = ["-NOAUTH", "-NOPERM", "-ERR operation not permitted", "-MISCONF"];
                if !line.starts_with(b"+") && !harmless.iter().any(|start| text.starts_with(start)) {
                    return Err(format!("Error reply to PING from primary: '{text}'"));
                }
                self.note("Primary replied to PING, replication can continue...");
                self.send_replica_info();
            }
            Some(PendingRequest::Auth) if refused => {
                return Err(format!("Unable to AUTH to PRIMARY: {text} (check masterauth and masteruser)"));
            }
            Some(PendingRequest::Conf(option)) if refused => {
                self.note(format!("(Non critical) Primary does not understand REPLCONF {option}: {text}"));
            }
            Some(PendingRequest::RelayOff | PendingRequest::Auth | PendingRequest::Conf(_)) => {}
            Some(PendingRequest::Psync) => return self.handle_psync_reply(line, &text),
            Some(PendingRequest::SnapshotHeader) if refused => {
                let reason = text.trim_start_matches('-');
                return Err(format!("PRIMARY aborted replication with an error: {reason}"));
            }
            Some(PendingRequest::SnapshotHeader) => {
                let framing = Framing::parse(line).ok_or_else(|| {
                    format!(
                        "Bad protocol from PRIMARY, the first byte is not '$' (we received '{text}'), are you sure \
                         the host and port are right?"
                    )
                })?;
                let payload = SnapshotReceiver::new(framing);
                let remark = std::mem::take(&mut self.remark);
                return Ok(Some(SyncReply::Full { place: self.place, remark, payload }));
            }
            None => return Err(format!("Unexpected line from PRIMARY: '{text}'")),
        }
        if self.pending.is_empty() {
            self.ask_psync();
        }
        Ok(None)
    }

    fn note(&mut self, text: impl Into<String>) {
        self.notes.push(text.into());
    }

    /// Sends AUTH and the REPLCONF requests.
    fn send_replica_info(&mut self) {
        let ReplicaInfo { user, password, port, ip, capabilities, .. } = self.greeting.clone();
        if !password.is_empty() {
            let words = [&b"AUTH"[..], user.as_bytes(), password.as_bytes()];
            let words: Vec<&[u8]> = words.into_iter().filter(|word| !word.is_empty()).collect();
            self.send_request(PendingRequest::Auth, &words);
        }
        let port = port.to_string();
        self.conf("listening-port", &[b"listening-port", port.as_bytes()]);
        if !ip.is_empty() {
            self.conf("ip-address", &[b"ip-address", ip.as_bytes()]);
        }
        let names = ["eof", "psync2"].into_iter().chain(capabilities.iter().map(String::as_str));
        let words = names.flat_map(|name| [b"capa", name.as_bytes()]);
        self.conf("capa", &Vec::from_iter(words));
        self.conf("VERSION", &[b"version", VERSION]);
    }

    fn conf(&mut self, name: &'static str, options: &[&[u8]]) {
        let words = [&[&b"REPLCONF"[..]], options].concat();
        self.send_request(PendingRequest::Conf(name), &words);
    }

    /// Whether the master has agreed to a full synchronization. It may take long to begin with the snapshot.
    pub fn is_accepted(&self) -> bool {
        self.place.is_some()
    }

    fn ask_psync(&mut self) {
        match self.greeting.resume {
            Some((id, offset)) => {
                let wanted = offset + 1;
                self.note(format!("Trying a partial resynchronization (request {id}:{wanted})."));
                let wanted = wanted.to_string();
                let words = [b"PSYNC", id.as_str().as_bytes(), wanted.as_bytes(), b"FAILOVER"];
                self.send_request(PendingRequest::Psync, &words[..3 + usize::from(self.greeting.fails_over)]);
            }
            None => {
                self.note("Partial resynchronization not possible (no cached primary)");
                self.send_request(PendingRequest::Psync, &[b"PSYNC", b"?", b"-1"]);
            }
        }
    }

    fn handle_psync_reply(&mut self, line: &[u8], text: &str) -> Result<Option<SyncReply>, String> {
        if let Some(rest) = line.strip_prefix(b"+CONTINUE") {
            if self.greeting.resume.is_none() {
                return Err("PRIMARY replied +CONTINUE, but this replica has no cached primary".into());
            }
            self.note("Successful partial resynchronization with primary.");
            return Ok(Some(SyncReply::Continue(Id::parse(rest.trim_ascii()))));
        }
        if text.starts_with("+FULLRESYNC") {
            self.place = full_place(text);
            self.remark = text.splitn(4, ' ').nth(3).unwrap_or_default().to_owned();
            match &self.place {
                Some((id, offset)) => self.note(format!("Full resync from primary: {id}:{offset}")),
                None => return Err("Primary replied with wrong +FULLRESYNC syntax.".into()),
            }
            self.pending.push_back(PendingRequest::SnapshotHeader);
            return Ok(None);
        }
        if self.greeting.fails_over {
            return Err(format!("Failover target rejected psync request: {text}"));
        }
        if ["-NOMASTERLINK", "-LOADING", "-BUSY"].iter().any(|code| text.starts_with(code)) {
            probe::mark(Mark::PsyncIsPutOff);
            return Err(format!("Primary is currently unable to PSYNC but should be in the future: {text}"));
        }
        self.note(if text.starts_with("-ERR") {
            format!("Primary does not support PSYNC or is in error state (reply: {text})")
        } else {
            format!("Unexpected reply to PSYNC from primary: {text}")
        });
        self.note("Retrying with SYNC...");
        self.output.extend_from_slice(b"SYNC\r\n");
        self.pending.push_back(PendingRequest::SnapshotHeader);
        Ok(None)
    }
}

/// Parses the replication ID and the offset from `+FULLRESYNC ID OFFSET`.
fn full_place(text: &str) -> Option<(Id, u64)> {
    let mut words = text.split(' ').skip(1);
    let id = Id::parse(words.next()?.as_bytes())?;
    Some((id, words.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn greeting(resume: Option<(Id, u64)>) -> ReplicaInfo {
        ReplicaInfo { port: 7000, resume, ..ReplicaInfo::default() }
    }

    /// The requests the replica sent, one per line, with the arguments separated by spaces.
    fn said(handshake: &mut Handshake) -> String {
        let output = String::from_utf8(handshake.output()).unwrap();
        let words = output.split("\r\n").filter(|word| !word.starts_with('$') && !word.is_empty());
        let joined: Vec<&str> = words.collect();
        joined.join(" ").replace("*1 ", "\n").replace("*2 ", "\n").replace("*3 ", "\n").replace("*5 ", "\n")
    }

    fn introduced(greeting: ReplicaInfo) -> (Handshake, String) {
        let mut handshake = Handshake::new(greeting);
        assert_eq!(said(&mut handshake), "\nPING");
        assert!(handshake.receive(b"+PONG\r\n").unwrap().is_none());
        let said = said(&mut handshake);
        (handshake, said)
    }

    #[test]
    fn the_stream_goes_on() {
        let id = Id::from_random([7; 20]);
        let (mut handshake, said_first) = introduced(greeting(Some((id, 99))));
        assert_eq!(
            said_first,
            "\nREPLCONF listening-port 7000 \nREPLCONF capa eof capa psync2 \nREPLCONF version 9.0.0"
        );
        // Old masters reject the version.
        assert!(handshake.receive(b"+OK\r\n+OK\r\n-ERR Unrecog").unwrap().is_none());
        assert!(handshake.receive(b"nized\r\n").unwrap().is_none());
        assert_eq!(said(&mut handshake), format!("\nPSYNC {id} 100"));
        let answer = format!("\n+CONTINUE {}\r\n*1\r\n", Id::from_random([8; 20]));
        let (answer, used) = handshake.receive(answer.as_bytes()).unwrap().unwrap();
        assert!(matches!(answer, SyncReply::Continue(Some(id)) if id == Id::from_random([8; 20])));
        assert_eq!(used, 1 + 10 + 40 + 2);
    }

    #[test]
    fn an_image_comes_first() {
        let with_user =
            ReplicaInfo { user: "u".into(), password: "p".into(), ip: "1.2.3.4".into(), ..greeting(None) };
        let (mut handshake, said_first) = introduced(with_user);
        assert!(
            said_first.starts_with("\nAUTH u p \nREPLCONF listening-port 7000 \nREPLCONF ip-address 1.2.3.4")
        );
        assert!(handshake.receive(b"+OK\r\n+OK\r\n+OK\r\n+OK\r\n+OK\r\n").unwrap().is_none());
        assert_eq!(said(&mut handshake), "\nPSYNC ? -1");
        let id = Id::from_random([9; 20]);
        assert!(handshake.receive(format!("+FULLRESYNC {id} 14\r\n\n\n").as_bytes()).unwrap().is_none());
        let (answer, used) = handshake.receive(b"$5\r\nREDIS").unwrap().unwrap();
        assert_eq!(used, 4);
        let SyncReply::Full { place, payload, .. } = answer else { panic!("{answer:?}") };
        assert_eq!((place, payload.length()), (Some((id, 14)), Some(5)));
    }

    #[test]
    fn refusals() {
        let mut shut = Handshake::new(greeting(None));
        assert!(shut.receive(b"-DENIED x\r\n").is_err());
        assert!(Handshake::new(greeting(None)).receive(b"-MISCONF x\r\n").is_ok());
        let secret = ReplicaInfo { password: "p".into(), ..greeting(None) };
        let forgotten = Handshake::new(greeting(None)).receive(b"-NOAUTH x\r\n").unwrap_err();
        assert!(forgotten.contains("set masterauth"));
        assert!(Handshake::new(secret.clone()).receive(b"-NOAUTH x\r\n").is_ok());
        let (mut handshake, _) = introduced(secret);
        assert!(handshake.receive(b"-WRONGPASS no\r\n").unwrap_err().contains("Unable to AUTH"));
        let ready = |answer: &[u8]| {
            let (mut handshake, _) = introduced(greeting(None));
            assert!(handshake.receive(b"+OK\r\n+OK\r\n+OK\r\n").unwrap().is_none());
            said(&mut handshake);
            let result = handshake.receive(answer);
            (result.map(|answer| answer.map(|(_, used)| used)), said(&mut handshake))
        };
        for passing in [&b"-LOADING x\r\n"[..], b"-BUSY x\r\n"] {
            assert!(ready(passing).0.unwrap_err().contains("in the future"));
        }
        assert!(ready(b"+FULLRESYNC x\r\n").0.is_err() && ready(b"+CONTINUE\r\n").0.is_err());
        assert_eq!(ready(b"-ERR unknown command\r\n"), (Ok(None), "SYNC".into()));
        assert!(ready(&[b'x'; LINE_MAX + 1]).0.is_err());
    }
}
