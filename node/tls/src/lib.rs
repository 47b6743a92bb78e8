//! TLS: turns the `tls-*` directives into settings for rustls.
//!
//! rustls does the TLS itself. `files` reads the files, and a missing or unsuitable file gives a clear error message.
//! Settings are made at startup, by CONFIG SET and when the files change; all later connections share them. `session`
//! drives the TLS session of a connection, and `channel` is a connection to another node, with or without TLS.
//!
//! Between nodes both ends present a certificate, whatever `tls-auth-clients` says, and each end checks only who signed
//! it. The names in certificates are ignored, because nodes know each other by address, and addresses change.

mod certificate;
pub mod channel;
mod files;
mod keys;
mod p521;
pub mod session;
mod session_cache;
mod suites;
mod trust;

use std::collections::BTreeSet;
use std::sync::Arc;

use config::{Config, Tls, TlsAuthClients};
use runtime::{clock, warning};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion};

pub use crate::certificate::Certificate;
pub use crate::files::fingerprint;
use crate::files::{Authorities, Identity};
use crate::session_cache::SessionCache;

/// Session tickets sent to a TLS 1.3 client if sessions may be resumed.
const TICKETS: usize = 2;

/// The settings of new connections, by purpose. Those that are not needed are absent.
#[derive(Default, Clone)]
pub struct Settings {
    /// For connections from clients and replicas; set if a port uses TLS.
    clients: Option<Arc<ServerConfig>>,
    /// What checks their certificates.
    client_verifier: Option<Arc<dyn ClientCertVerifier>>,
    /// For bus links that other nodes open; set if `tls-cluster` is on.
    links: Option<Arc<ServerConfig>>,
    /// For bus links that this node opens; set if `tls-cluster` is on.
    to_nodes: Option<Arc<ClientConfig>>,
    /// For the connection to a master; set if `tls-replication` is on.
    to_master: Option<Arc<ClientConfig>>,
    /// The certificate for connections that others open.
    server_certificate: Option<Certificate>,
    /// The certificate for connections that this node opens.
    client_certificate: Option<Certificate>,
    /// Of the authorities and the intermediate certificates, the one that expires first.
    ca_certificate: Option<Certificate>,
    /// What is wrong with the files, although they can be used.
    warnings: BTreeSet<String>,
    /// [`files::fingerprint`] before the files were last read; absent without TLS.
    fingerprint: Option<u64>,
    /// When the fingerprint was last compared, in milliseconds since the start.
    compared_ms: u64,
}

impl Settings {
    /// For connections from clients and replicas; set if a port uses TLS.
    pub fn for_clients(&self) -> Option<Arc<ServerConfig>> {
        self.clients.clone()
    }

    /// Checks the certificates that a client has presented to another server, as a handshake here would.
    ///
    /// # Errors
    /// Why they are refused.
    pub fn check_client(&self, chain: &[&[u8]]) -> Result<(), rustls::Error> {
        let Some(verifier) = self.client_verifier.as_ref().filter(|it| it.offer_client_auth()) else {
            return Ok(());
        };
        match &Vec::from_iter(chain.iter().copied().map(CertificateDer::from))[..] {
            [own, issuers @ ..] => verifier.verify_client_cert(own, issuers, UnixTime::now()).map(drop),
            [] if verifier.client_auth_mandatory() => Err(rustls::Error::NoCertificatesPresented),
            [] => Ok(()),
        }
    }

    /// For bus links that other nodes open; set if `tls-cluster` is on.
    pub fn for_links(&self) -> Option<Arc<ServerConfig>> {
        self.links.clone()
    }

    /// For connections that this node opens to other nodes; set if `tls-cluster` is on.
    pub fn to_nodes(&self) -> Option<Arc<ClientConfig>> {
        self.to_nodes.clone()
    }

    /// For the connection to a master; set if `tls-replication` is on.
    pub fn to_master(&self) -> Option<Arc<ClientConfig>> {
        self.to_master.clone()
    }

    /// The certificate for connections that others open.
    pub fn server_certificate(&self) -> Option<&Certificate> {
        self.server_certificate.as_ref()
    }

    /// The certificate for connections that this node opens.
    pub fn client_certificate(&self) -> Option<&Certificate> {
        self.client_certificate.as_ref()
    }

    /// Of the authorities and the intermediate certificates, the one that expires first.
    pub fn ca_certificate(&self) -> Option<&Certificate> {
        self.ca_certificate.as_ref()
    }

    /// Uses `settings` for new connections. Files that do not fit, such as a new certificate beside the old key, change
    /// nothing.
    pub fn adopt(&mut self, settings: Result<Settings, String>, logs: bool) {
        match settings {
            Ok(settings) => {
                if logs {
                    let new = settings.warnings.difference(&self.warnings);
                    new.for_each(|text| warning!("{text}"));
                }
                *self = settings;
            }
            Err(e) if logs => warning!("Keeping the previous TLS configuration: {e}"),
            Err(_) => {}
        }
    }

    /// The [`fingerprint`] of the files before they were last read; absent without TLS.
    pub fn known_files(&self) -> Option<u64> {
        self.fingerprint
    }

    /// Notes that the files with this [`fingerprint`] were read, even if they do not fit.
    pub fn note_files(&mut self, fingerprint: Option<u64>) {
        self.fingerprint = fingerprint;
    }

    /// Whether it is time to look for changed files. If so, the next interval begins. An interval of 0 never ends.
    pub fn begin_comparison(&mut self, now_ms: u64, interval_ms: u64) -> bool {
        let is_due =
            interval_ms != 0 && self.fingerprint.is_some() && now_ms >= self.compared_ms + interval_ms;
        if is_due {
            self.compared_ms = now_ms;
        }
        is_due
    }
}

/// Creates the settings that `config` needs.
///
/// # Errors
/// A message for the log.
pub fn settings(config: &Config) -> Result<Settings, String> {
    let tls = &config.tls;
    let has_port = tls.port != 0 || config.ringmaster.ingress_tls_port != 0 || config.requires_tls();
    let mut settings = Settings::default();
    if !(has_port || tls.cluster || tls.replication) {
        return Ok(settings);
    }
    settings.fingerprint = Some(files::fingerprint(tls));
    let authorities = Authorities::read(tls);
    let mut issuers = authorities.certificates.clone();
    if tls.cluster || tls.replication {
        let mut identity = Identity::of_client(tls, &authorities)?;
        let outgoing = client_config(tls, &identity, &authorities)?;
        settings.to_nodes = tls.cluster.then(|| outgoing.clone());
        settings.to_master = tls.replication.then_some(outgoing);
        settings.client_certificate = Some(identity.chain.remove(0));
        issuers.extend(identity.chain);
    }
    if has_port || tls.cluster {
        let mut identity = Identity::of_server(tls, &authorities)?;
        let verifier = |auth| client_verifier(tls, auth, &authorities);
        let incoming = |verifier| server_config(tls, verifier, &identity);
        settings.client_verifier = has_port.then(|| verifier(tls.auth_clients)).transpose()?;
        settings.clients = settings.client_verifier.clone().map(incoming).transpose()?;
        settings.links = tls.cluster.then(|| incoming(verifier(TlsAuthClients::Yes)?)).transpose()?;
        settings.server_certificate = Some(identity.chain.remove(0));
        issuers.extend(identity.chain);
    }
    let now_ms = clock::unix_ms();
    let all = issuers.iter().chain(&settings.server_certificate).chain(&settings.client_certificate);
    settings.warnings =
        all.filter_map(|one| one.validity_warning(now_ms)).chain(authorities.warnings).collect();
    settings.ca_certificate = issuers.into_iter().min_by_key(|issuer| issuer.seconds_left(now_ms));
    Ok(settings)
}

/// The settings for connections that this node opens.
fn client_config(
    tls: &Tls,
    identity: &Identity,
    authorities: &Authorities,
) -> Result<Arc<ClientConfig>, String> {
    let provider = Arc::new(provider(tls)?);
    let builder = ClientConfig::builder_with_provider(provider.clone());
    let builder = builder.with_protocol_versions(&versions(&tls.protocols)?).map_err(|e| e.to_string())?;
    let verifier = trust::SignerVerifier::new(authorities.roots()?, provider)?;
    let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
    Ok(Arc::new(builder.with_client_cert_resolver(identity.resolver.clone())))
}

fn client_verifier(
    tls: &Tls,
    auth: TlsAuthClients,
    authorities: &Authorities,
) -> Result<Arc<dyn ClientCertVerifier>, String> {
    if auth == TlsAuthClients::No {
        return Ok(WebPkiClientVerifier::no_client_auth());
    }
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::new(authorities.roots()?), Arc::new(provider(tls)?));
    let verifier = if auth == TlsAuthClients::Optional { verifier.allow_unauthenticated() } else { verifier };
    verifier.build().map_err(|e| e.to_string())
}

/// The settings for connections that clients or other nodes open.
fn server_config(
    tls: &Tls,
    verifier: Arc<dyn ClientCertVerifier>,
    identity: &Identity,
) -> Result<Arc<ServerConfig>, String> {
    let builder = ServerConfig::builder_with_provider(Arc::new(provider(tls)?));
    let builder = builder.with_protocol_versions(&versions(&tls.protocols)?).map_err(|e| e.to_string())?;
    let mut config =
        builder.with_client_cert_verifier(verifier).with_cert_resolver(identity.resolver.clone());
    config.ignore_client_order = tls.prefer_server_ciphers;
    if tls.session_caching {
        config.session_storage = Arc::new(SessionCache::new(tls));
        config.send_tls13_tickets = TICKETS;
    } else {
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Ok(Arc::new(config))
}

/// The cryptography of rustls, restricted to the configured cipher suites.
fn provider(tls: &Tls) -> Result<CryptoProvider, String> {
    #[expect(deprecated, reason = "ring has no post-quantum key exchange; see ARCHITECTURE.md")]
    let mut provider = ring::default_provider();
    provider.signature_verification_algorithms = *p521::ALGORITHMS;
    suites::select_suites(&mut provider.cipher_suites, &tls.ciphers, &tls.ciphersuites)?;
    Ok(provider)
}

/// Parses `tls-protocols`: version names as in OpenSSL, in any case.
fn versions(names: &str) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
    if names.trim().is_empty() {
        return Ok(vec![&rustls::version::TLS13, &rustls::version::TLS12]);
    }
    let named = names.split_whitespace().map(|name| match name.to_ascii_lowercase().as_str() {
        "tlsv1.2" => Ok(&rustls::version::TLS12),
        "tlsv1.3" => Ok(&rustls::version::TLS13),
        _ => Err(format!("Invalid tls-protocols specified: '{name}' is not TLSv1.2 or TLSv1.3")),
    });
    named.collect()
}
