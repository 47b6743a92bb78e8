//! The files that the `tls-*` directives name: this node's certificates and keys, and the trusted authorities.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use config::Tls;
use runtime::clock;
use rustls::RootCertStore;
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use crate::certificate::{Certificate, VERSION_1, complete_chain};
use crate::keys;

/// A certificate with its chain and its key.
#[derive(Clone)]
pub struct Identity {
    /// The certificate, then the intermediate ones.
    pub(crate) chain: Vec<Certificate>,
    /// The same with the key, for rustls.
    pub(crate) resolver: Arc<SingleCertAndKey>,
}

impl Identity {
    /// Reads the certificate for connections that others open.
    ///
    /// # Errors
    /// A message for the log.
    pub fn of_server(tls: &Tls, authorities: &Authorities) -> Result<Identity, String> {
        Identity::read("tls", [&tls.cert_file, &tls.key_file, &tls.key_file_pass], authorities)
    }

    /// Reads the certificate for connections that this node opens.
    ///
    /// # Errors
    /// A message for the log.
    pub fn of_client(tls: &Tls, authorities: &Authorities) -> Result<Identity, String> {
        if tls.client_cert_file.is_empty() {
            return Identity::of_server(tls, authorities);
        }
        Identity::read(
            "tls-client",
            [&tls.client_cert_file, &tls.client_key_file, &tls.client_key_file_pass],
            authorities,
        )
    }

    fn read(
        prefix: &str,
        [file, key_file, password]: [&str; 3],
        authorities: &Authorities,
    ) -> Result<Identity, String> {
        if file.is_empty() || key_file.is_empty() {
            return Err(format!("No {prefix}-cert-file or {prefix}-key-file configured!"));
        }
        let failed = |why: &str| format!("Failed to load certificate: {file}: {why}");
        let mut chain = Certificate::read_all(Path::new(file)).map_err(|e| failed(&e))?;
        if chain[0].is_version_1 {
            return Err(failed(VERSION_1));
        }
        complete_chain(&mut chain, &authorities.certificates, clock::unix_ms());
        let key = keys::read(key_file, password).and_then(|key| keys::signing_key(&key));
        let key = key.map_err(|e| format!("Failed to load private key: {key_file}: {e}"))?;
        let both = CertifiedKey::new(chain.iter().map(|certificate| certificate.der.clone()).collect(), key);
        both.keys_match()
            .map_err(|e| format!("Failed to load private key '{key_file}' for '{file}': {e}"))?;
        Ok(Identity { chain, resolver: Arc::new(both.into()) })
    }
}

/// The certificates of `tls-ca-cert-file` and `tls-ca-cert-dir`.
#[derive(Default)]
pub struct Authorities {
    /// All that could be read.
    pub(crate) certificates: Vec<Certificate>,
    /// What was passed over.
    pub(crate) warnings: Vec<String>,
    /// Why the file or the folder cannot be read. A server that checks no certificates runs without them.
    error: Option<String>,
}

impl Authorities {
    /// Reads the file and the folder.
    pub fn read(tls: &Tls) -> Authorities {
        let mut found = Authorities::default();
        found.error = found.add(tls).err();
        found.warnings.extend(found.error.clone());
        found
    }

    fn add(&mut self, tls: &Tls) -> Result<(), String> {
        let failed = |path: &str, why: &str| {
            format!("Failed to configure CA certificate(s) file/directory: {path}: {why}")
        };
        let (file, folder) = (&tls.ca_cert_file, &tls.ca_cert_dir);
        if !file.is_empty() {
            self.certificates = Certificate::read_all(Path::new(file)).map_err(|e| failed(file, &e))?;
        }
        if folder.is_empty() {
            return Ok(());
        }
        for path in files_in(folder).map_err(|e| format!("Failed to read tls-ca-cert-dir {folder}: {e}"))? {
            // A mounted secret has the key beside the certificates.
            match Certificate::read_all(&path) {
                Ok(more) => self.certificates.extend(more),
                Err(e) => self.warnings.push(format!("{path:?} in tls-ca-cert-dir is skipped: {e}")),
            }
        }
        if self.certificates.is_empty() { Err(failed(folder, "no certificate in it")) } else { Ok(()) }
    }

    /// The authorities for checking the certificates of others.
    ///
    /// # Errors
    /// A message for the log.
    pub fn roots(&self) -> Result<RootCertStore, String> {
        if let Some(error) = &self.error {
            return Err(error.clone());
        }
        if self.certificates.is_empty() {
            return Err("Either tls-ca-cert-file or tls-ca-cert-dir must be specified when tls-cluster, tls-replication \
                        or tls-auth-clients are enabled!".to_owned());
        }
        let mut roots = RootCertStore::empty();
        for Certificate { der, serial, .. } in &self.certificates {
            roots
                .add(der.clone())
                .map_err(|e| format!("Failed to configure CA certificate {serial}: {e}"))?;
        }
        Ok(roots)
    }
}

/// A hash of the contents of all files. Times and sizes would not do: a mounted secret is exchanged by a link.
pub fn fingerprint(tls: &Tls) -> u64 {
    let named =
        [&tls.cert_file, &tls.key_file, &tls.client_cert_file, &tls.client_key_file, &tls.ca_cert_file];
    let mut hasher = DefaultHasher::new();
    for path in named.into_iter().map(PathBuf::from).chain(files_in(&tls.ca_cert_dir).unwrap_or_default()) {
        fs::read(path).ok().hash(&mut hasher);
    }
    hasher.finish()
}

fn files_in(folder: &str) -> io::Result<Vec<PathBuf>> {
    let mut files: Vec<PathBuf> = fs::read_dir(folder)?.flatten().map(|entry| entry.path()).collect();
    files.retain(|path| path.is_file());
    files.sort();
    Ok(files)
}
