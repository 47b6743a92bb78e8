//! Security directives.

use crate::row::{LONG_MAX, group, number, one_of, optional, text, yes_no};
use crate::value::{AclPubsubDefault, Allowed, SanitizeDumpPayload};

group! {
    /// Passwords, users and protected commands and directives.
    Security in config.security;

    /// Password of the default user, which clients send with AUTH or HELLO. If empty, no password is required.
    requirepass: String = optional("requirepass").secret();
    /// Whether clients may run DEBUG. `local` allows it only for local connections.
    enable_debug_command: Allowed = one_of("enable-debug-command", Allowed::WORDS, "no").fixed();
    /// Whether CONFIG SET may change `dir` and `dbfilename`. `local` allows it only for local connections.
    enable_protected_configs: Allowed = one_of("enable-protected-configs", Allowed::WORDS, "no").fixed();
    /// No effect: the log never contains keys or values.
    hide_user_data_from_log: bool = yes_no("hide-user-data-from-log", "yes");
    /// No effect: the basic structure of every RESTORE payload is always validated.
    sanitize_dump_payload: SanitizeDumpPayload =
        one_of("sanitize-dump-payload", SanitizeDumpPayload::WORDS, "no");
    /// Path of a file that defines the ACL users. If empty, there is none.
    aclfile: String = text("aclfile", "").fixed();
    /// Channel permissions of a new ACL user.
    acl_pubsub_default: AclPubsubDefault =
        one_of("acl-pubsub-default", AclPubsubDefault::WORDS, "resetchannels");
    /// Maximum number of entries in ACL LOG.
    acllog_max_len: u64 = number("acllog-max-len", 0, LONG_MAX, "128");
}
