//! TLS directives.

use crate::row::{INT_MAX, PORT_MAX, group, number, one_of, optional, yes_no};
use crate::value::TlsAuthClients;

group! {
    /// TLS for clients, replication and the bus.
    Tls in config.tls;

    /// TLS port of the first core. The other cores use the ports that follow. 0 disables it.
    port: u16 = number("tls-port", 0, PORT_MAX, "0");
    /// Use TLS on the cluster bus.
    cluster: bool = yes_no("tls-cluster", "no");
    /// Use TLS for connections from a replica to its master.
    replication: bool = yes_no("tls-replication", "no");
    /// Whether clients must present a certificate. With `optional`, a certificate is verified if there is one.
    auth_clients: TlsAuthClients = one_of("tls-auth-clients", TlsAuthClients::WORDS, "yes");
    /// Path of the server certificate, in PEM format.
    cert_file: String = optional("tls-cert-file");
    /// Path of the private key for `tls-cert-file`, in PEM format.
    key_file: String = optional("tls-key-file");
    /// Passphrase of `tls-key-file`.
    key_file_pass: String = optional("tls-key-file-pass").secret();
    /// Path of the certificate for outgoing connections. If empty, `tls-cert-file` is used.
    client_cert_file: String = optional("tls-client-cert-file");
    /// Path of the private key for outgoing connections. If empty, `tls-key-file` is used.
    client_key_file: String = optional("tls-client-key-file");
    /// Passphrase of `tls-client-key-file`.
    client_key_file_pass: String = optional("tls-client-key-file-pass").secret();
    /// Path of a file with trusted CA certificates.
    ca_cert_file: String = optional("tls-ca-cert-file");
    /// Path of a directory with trusted CA certificates.
    ca_cert_dir: String = optional("tls-ca-cert-dir");
    /// Allowed TLS versions. If empty, TLS 1.2 and 1.3 are allowed.
    protocols: String = optional("tls-protocols");
    /// Allowed cipher suites for TLS 1.2. If empty, the defaults of the TLS library apply.
    ciphers: String = optional("tls-ciphers");
    /// Allowed cipher suites for TLS 1.3. If empty, the defaults of the TLS library apply.
    ciphersuites: String = optional("tls-ciphersuites");
    /// Choose the cipher suite by the server's preference instead of the client's.
    prefer_server_ciphers: bool = yes_no("tls-prefer-server-ciphers", "no");
    /// Allow clients to resume TLS sessions. Each core has its own cache, so on the ingress that seldom succeeds.
    session_caching: bool = yes_no("tls-session-caching", "yes");
    /// Maximum number of cached TLS sessions. 0 means no limit.
    session_cache_size: u32 = number("tls-session-cache-size", 0, INT_MAX, "20480");
    /// Seconds until a cached TLS session expires.
    session_cache_timeout: u32 = number("tls-session-cache-timeout", 0, INT_MAX, "300");
    /// Seconds between checks for changed certificate and key files. 0 disables automatic reloading.
    auto_reload_interval: u32 = number("tls-auto-reload-interval", 0, INT_MAX, "0");
}
