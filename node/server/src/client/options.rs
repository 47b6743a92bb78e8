//! What a client has set for its own connection: its name, its database and how its commands are treated.

use acl::Password;
use bytes::Bytes;
use resp::Proto;
use store::DbIndex;

use crate::client::connection::Client;
use crate::client::permissions::AccessControl;

/// Whether commands get replies (CLIENT REPLY).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum ReplyMode {
    /// All commands do.
    #[default]
    On,
    /// No command does.
    Off,
    /// The next command gets no reply. CLIENT REPLY SKIP sets this.
    SkipNext,
    /// The running command gets no reply.
    Skip,
}

/// The options of a connection. The default is that of a new one.
#[derive(Default, Clone, PartialEq)]
pub(super) struct Options {
    /// CLIENT SETNAME.
    pub(super) name: Bytes,
    /// CLIENT SETINFO.
    pub(super) lib_name: Bytes,
    /// CLIENT SETINFO.
    pub(super) lib_version: Bytes,
    /// The selected database.
    pub(super) db: DbIndex,
    /// READONLY was sent.
    pub(super) readonly: bool,
    /// ASKING was sent: it applies to the next command.
    pub(super) asking: bool,
    /// CLIENT NO-EVICT.
    pub(super) no_evict: bool,
    /// CLIENT NO-TOUCH.
    pub(super) no_touch: bool,
    /// CLIENT CAPA redirect. Only the filters of CLIENT LIST and CLIENT KILL read it: a cluster node always redirects.
    pub(super) redirects: bool,
    /// CLIENT REPLY.
    pub(super) reply_mode: ReplyMode,
    /// It has subscriptions.
    pub(super) subscriber: bool,
    /// The keys that it reads are remembered (CLIENT TRACKING).
    pub(super) tracks_reads: bool,
    /// MONITOR was sent.
    pub(super) monitor: bool,
    /// RELAY OFF.
    pub(super) is_direct: bool,
    /// The password of its login, which each process that serves it checks again.
    pub(super) password: Option<Password>,
    /// The epoch of the first master of the group on which it has written.
    pub(super) written_in: Option<u64>,
    /// The same for its first command about scripts.
    pub(super) scripted_in: Option<u64>,
}

impl Client {
    /// See [`Client::name`].
    pub fn set_name(&mut self, name: Bytes) {
        self.options.name = name;
    }

    /// The name from CLIENT SETNAME; empty if it has none.
    #[inline]
    pub fn name(&self) -> &Bytes {
        &self.options.name
    }

    /// The selected database.
    #[inline]
    pub fn db(&self) -> DbIndex {
        self.options.db
    }

    /// Selects a database.
    #[inline]
    pub fn select(&mut self, db: DbIndex) {
        self.options.db = db;
    }

    /// Whether it has sent READONLY.
    #[inline]
    pub fn is_readonly(&self) -> bool {
        self.options.readonly
    }

    /// Whether ASKING applies to its next command.
    #[inline]
    pub fn is_asking(&self) -> bool {
        self.options.asking
    }

    /// Sets whether ASKING applies to its next command.
    #[inline]
    pub fn set_asking(&mut self, asking: bool) {
        self.options.asking = asking;
    }

    /// Whether its commands leave the access times of keys unchanged (CLIENT NO-TOUCH).
    #[inline]
    pub fn is_no_touch(&self) -> bool {
        self.options.no_touch
    }

    /// Whether `maxmemory-clients` may close it.
    pub fn is_evictable(&self) -> bool {
        !self.options.no_evict
    }

    /// Whether CLIENT REPLY suppresses neither this reply nor the next.
    #[inline]
    pub fn has_replies_on(&self) -> bool {
        self.options.reply_mode == ReplyMode::On
    }

    /// Whether the running command gets no reply (CLIENT REPLY).
    pub fn is_muted(&self) -> bool {
        matches!(self.options.reply_mode, ReplyMode::Off | ReplyMode::Skip)
    }

    /// Ends a request for CLIENT REPLY SKIP. A blocked command ends with its wait.
    #[inline]
    pub fn advance_reply_mode(&mut self) {
        self.was_muted |= self.is_muted();
        self.options.reply_mode = match self.options.reply_mode {
            ReplyMode::SkipNext => ReplyMode::Skip,
            ReplyMode::Skip if !self.is_blocked() => ReplyMode::On,
            mode => mode,
        };
    }

    /// Whether it has subscriptions.
    #[inline]
    pub fn is_subscriber(&self) -> bool {
        self.options.subscriber
    }

    /// Sets whether it has subscriptions.
    pub fn set_subscriber(&mut self, is_subscriber: bool) {
        self.options.subscriber = is_subscriber;
    }

    /// Whether it has sent MONITOR.
    #[inline]
    pub fn is_monitor(&self) -> bool {
        self.options.monitor
    }

    /// Sets whether it receives the commands of other clients.
    pub fn set_monitor(&mut self, is_monitor: bool) {
        self.options.monitor = is_monitor;
    }

    /// Whether the keys that it reads are remembered (CLIENT TRACKING).
    #[inline]
    pub fn tracks_reads(&self) -> bool {
        self.options.tracks_reads
    }

    /// Sets whether the keys that it reads are remembered.
    pub fn set_tracks_reads(&mut self, tracks_reads: bool) {
        self.options.tracks_reads = tracks_reads;
    }

    /// RESET: its protocol, name, options and user become those of a new connection.
    pub fn reset(&mut self, access: &AccessControl) {
        self.reply.proto = Proto::Resp2;
        self.options.name = Bytes::new();
        (self.options.readonly, self.options.asking, self.options.no_evict, self.options.no_touch) =
            (false, false, false, false);
        self.options.db = 0;
        (self.options.is_direct, self.options.password) = (false, None);
        self.options.reply_mode = ReplyMode::On;
        self.activity.was_logged_in |= self.is_logged_in();
        self.login = access.default_login();
    }

    /// From CLIENT SETINFO.
    pub fn lib_name(&self) -> &[u8] {
        &self.options.lib_name
    }

    /// From CLIENT SETINFO.
    pub fn lib_version(&self) -> &[u8] {
        &self.options.lib_version
    }

    /// Whether it has sent CLIENT CAPA redirect.
    pub fn takes_redirects(&self) -> bool {
        self.options.redirects
    }
}
