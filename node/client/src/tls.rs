//! The TLS settings of a client: whom it trusts, and its own certificate.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, ClientConnection, DigitallySignedStruct, RootCertStore, SignatureScheme};

/// The TLS settings of all connections.
#[derive(Debug, Clone)]
pub struct Tls {
    config: Arc<ClientConfig>,
    /// The expected server name. `None` uses the address.
    name: Option<ServerName<'static>>,
}

/// The TLS options of the command line.
#[derive(Debug, Clone, Copy)]
pub struct TlsOptions<'a> {
    /// Trusted certificate authorities.
    pub authorities: Option<&'a Path>,
    /// The client certificate.
    pub certificate: Option<&'a Path>,
    /// Its private key.
    pub key: Option<&'a Path>,
    /// The name that the server's certificate must have.
    pub name: Option<&'a str>,
    /// Accept any server certificate.
    pub insecure: bool,
}

impl Tls {
    /// Reads the files. The error is one line for the user.
    pub fn read(papers: TlsOptions<'_>) -> Result<Tls, String> {
        #[expect(deprecated, reason = "ring has no post-quantum key exchange; see ARCHITECTURE.md")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(|e| e.to_string())?;
        let verifier: Arc<dyn ServerCertVerifier> = match papers.authorities {
            Some(path) => {
                let verifier = WebPkiServerVerifier::builder_with_provider(authorities(path)?, provider);
                verifier.build().map_err(|e| format!("{}: {e}", path.display()))?
            }
            None if papers.insecure => Arc::new(TrustAnyone(provider)),
            None => return Err("--tls requires --cacert or --insecure".into()),
        };
        let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
        let config = match (papers.certificate, papers.key) {
            (Some(certificate), Some(key)) => {
                let chain = certificates(certificate)?;
                let key = PrivateKeyDer::from_pem_file(key).map_err(|e| format!("{}: {e}", key.display()))?;
                builder.with_client_auth_cert(chain, key).map_err(|e| format!("--cert and --key: {e}"))?
            }
            _ => builder.with_no_client_auth(),
        };
        let name = |name: &str| {
            ServerName::try_from(name.to_owned()).map_err(|_| format!("'{name}' is not a valid server name"))
        };
        Ok(Tls { config: Arc::new(config), name: papers.name.map(name).transpose()? })
    }

    /// Starts a client session with the server at `address`.
    pub fn connect(&self, address: SocketAddr) -> Result<ClientConnection, rustls::Error> {
        let name = self.name.clone().unwrap_or_else(|| ServerName::IpAddress(address.ip().into()));
        ClientConnection::new(self.config.clone(), name)
    }

    /// These settings for a server that was found by this name, unless they have a name already.
    pub fn for_host(&self, host: &str) -> Tls {
        let name = self.name.clone().or_else(|| ServerName::try_from(host.to_owned()).ok());
        Tls { config: self.config.clone(), name }
    }
}

fn authorities(path: &Path) -> Result<Arc<RootCertStore>, String> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path)? {
        roots.add(certificate).map_err(|e| format!("{}: {e}", path.display()))?;
    }
    Ok(Arc::new(roots))
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let failed = |e| format!("{}: {e}", path.display());
    let found: Vec<_> = CertificateDer::pem_file_iter(path).and_then(Iterator::collect).map_err(failed)?;
    if found.is_empty() {
        Err(format!("{}: the file contains no certificate", path.display()))
    } else {
        Ok(found)
    }
}

/// `--insecure`: accepts any certificate, but still checks the signatures made with it.
#[derive(Debug)]
struct TrustAnyone(Arc<rustls::crypto::CryptoProvider>);

impl ServerCertVerifier for TrustAnyone {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let known = &self.0.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, certificate, signature, known)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let known = &self.0.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, certificate, signature, known)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
