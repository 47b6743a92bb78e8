//! Describes a connection in one line, as in CLIENT LIST and CLIENT INFO.

use acl::User;
use config::REPLY_BUFFER;
use resp::{IntegerText, Proto, append_short};

use crate::client::connection::{Client, Closing, Role};
use crate::client::transaction::Transaction;
use crate::core::Core;
use crate::pubsub::Kind;

/// The approximate memory of a connection in bytes, with its watched keys, its subscriptions and its prefixes for
/// tracking.
pub fn memory_of(core: &Core, client: &Client) -> usize {
    client.memory()
        + core.watch.bytes_of(client.session())
        + core.pubsub.bytes_of(client.index())
        + core.tracking.bytes_of(client.index())
}

/// Whether `user` may read all channels to which the client has subscribed.
pub fn allows_subscriptions(core: &Core, client: &Client, user: &User) -> bool {
    let Some(subscriptions) = core.pubsub.of(client.index()) else { return true };
    [Kind::Channel, Kind::Pattern, Kind::Shard].into_iter().all(|kind| {
        subscriptions.names(kind).iter().all(|name| user.allows_channel(name, kind == Kind::Pattern))
    })
}

/// The line for `client`: all fields of the command page of CLIENT LIST, without a line end.
pub fn describe(core: &Core, client: &Client) -> String {
    let session = client.session();
    let seconds_since = |ms: u64| core.env.steady_ms().saturating_sub(ms) / 1000;
    let queue = client.transaction().filter(|transaction| transaction.is_queueing()).map(Transaction::queue);
    let queue_bytes: usize =
        queue.map_or(0, |queue| queue.iter().flat_map(|q| &q.args).map(|arg| arg.len()).sum());
    let argument_bytes: usize =
        core.blocked.get(session).map_or(0, |blocked| blocked.words().iter().map(|arg| arg.len()).sum());
    let (input, input_memory) = (client.input_len(), client.input_memory());
    let sending = client.sending_len();
    let stream =
        if client.is_replica() { core.replication.unsent_to_replica(client.index()) as usize } else { 0 };
    let unsent = client.unsent() + stream;
    let overflow = unsent.saturating_sub(REPLY_BUFFER);
    let subscriptions = |kind| core.pubsub.number(client.index(), kind);
    let (bytes_in, bytes_out, commands) = client.totals();
    let last = client.last_command();
    let mut line = Line(Vec::with_capacity(400));
    line.number("id", client.id());
    line.text("addr", client.peer());
    line.text("laddr", client.local());
    line.number("fd", client.fd());
    line.text("name", client.name());
    line.number("age", seconds_since(client.created_ms()));
    line.number("idle", seconds_since(client.idle_since_ms()));
    line.text("flags", flags(core, client));
    line.number("db", client.db());
    line.number("sub", subscriptions(Kind::Channel));
    line.number("psub", subscriptions(Kind::Pattern));
    line.number("ssub", subscriptions(Kind::Shard));
    line.number("multi", queue.map_or(-1, |queue| queue.len() as i64));
    line.number(
        "watch",
        core.watch.count_of(session) + client.transaction().map_or(0, Transaction::count_keys_at_siblings),
    );
    line.number("qbuf", input);
    line.number("qbuf-free", input_memory.saturating_sub(input));
    line.number("argv-mem", argument_bytes);
    line.number("multi-mem", queue_bytes);
    // A reply buffer is used for one batch of replies only, so its peak is its present content.
    line.number("rbs", client.ready().capacity());
    line.number("rbp", client.ready().len());
    line.number("obl", unsent - overflow);
    line.number("oll", overflow.div_ceil(REPLY_BUFFER));
    line.number("omem", overflow);
    line.number("tot-mem", memory_of(core, client) + stream);
    line.text("events", if sending + stream > 0 { "rw" } else { "r" });
    line.text("cmd", last.map_or_else(|| "NULL".to_owned(), |command| command.full_name()));
    line.text("user", client.user().name());
    line.number("redir", core.tracking.redirection(client.index()));
    line.number("resp", if client.proto() == Proto::Resp3 { 3 } else { 2 });
    line.text("lib-name", client.lib_name());
    line.text("lib-ver", client.lib_version());
    line.number("tot-net-in", bytes_in);
    line.number("tot-net-out", bytes_out);
    line.number("tot-cmds", commands);
    String::from_utf8(line.0).unwrap_or_else(|other| String::from_utf8_lossy(other.as_bytes()).into_owned())
}

/// The flags of a connection, one letter each; `N` for none.
pub fn flags(core: &Core, client: &Client) -> String {
    let watch_broken = core.watch.is_dirty(client.session());
    let tracking = core.tracking.of(client.index());
    let letters = [
        (client.role() == Role::Replica, 'S'),
        (client.role() == Role::Master, 'M'),
        (client.is_monitor(), 'O'),
        (client.is_subscriber(), 'P'),
        (client.in_multi(), 'x'),
        (client.is_waiting(), 'b'),
        (tracking.is_some(), 't'),
        (tracking.is_some_and(|tracking| tracking.has_broken_redirect()), 'R'),
        (tracking.is_some_and(|tracking| tracking.is_broadcasting()), 'B'),
        (watch_broken, 'd'),
        (client.closing() == Closing::AfterReply, 'c'),
        (client.closing() == Closing::Now, 'A'),
        (client.listener().is_unix(), 'U'),
        (client.is_readonly(), 'r'),
        (!client.is_evictable(), 'e'),
        (client.is_no_touch(), 'T'),
    ];
    let set: String = letters.iter().filter(|(holds, _)| *holds).map(|(_, letter)| *letter).collect();
    if set.is_empty() { "N".to_owned() } else { set }
}

/// Fields as `name=value`. `format!` would take most of the time of a CLIENT LIST, for which all clients wait.
struct Line(Vec<u8>);

impl Line {
    fn text(&mut self, name: &str, value: impl AsRef<[u8]>) {
        if !self.0.is_empty() {
            self.0.push(b' ');
        }
        append_short(&mut self.0, name.as_bytes());
        self.0.push(b'=');
        append_short(&mut self.0, value.as_ref());
    }

    fn number(&mut self, name: &str, value: impl TryInto<i64>) {
        self.text(name, IntegerText::new(value.try_into().unwrap_or(i64::MAX)).as_bytes());
    }
}
