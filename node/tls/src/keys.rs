//! Reads private keys from files: plain, or encrypted with a password (PKCS #8, RFC 5958 and 8018).

use std::fs;
use std::sync::Arc;

use pkcs8::{EncryptedPrivateKeyInfoRef, SecretDocument};
use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::SigningKey;

use crate::p521;

/// The first line of an encrypted key.
const ENCRYPTED: &str = "-----BEGIN ENCRYPTED PRIVATE KEY-----";

/// A line of a key in the old encrypted format, which OpenSSL used before PKCS #8.
const OLD_ENCRYPTED: &str = "Proc-Type: 4,ENCRYPTED";

/// Reads the key in `file`, and decrypts it with `password` if it is encrypted.
///
/// # Errors
/// The reason, as the end of an error message.
pub fn read(file: &str, password: &str) -> Result<PrivateKeyDer<'static>, String> {
    let text = fs::read_to_string(file).map_err(|e| e.to_string())?;
    if let Some(from) = text.find(ENCRYPTED) {
        return decrypt(&text[from..], password).map_err(|e| format!("it cannot be decrypted: {e}"));
    }
    if text.contains(OLD_ENCRYPTED) {
        return Err("its encryption is OpenSSL's old one: convert it with 'openssl pkcs8 -topk8'".to_owned());
    }
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|e| e.to_string())
}

/// Makes `key` ready for signing handshakes.
///
/// # Errors
/// The reason, as the end of an error message.
pub fn signing_key(key: &PrivateKeyDer<'_>) -> Result<Arc<dyn SigningKey>, String> {
    let found = ring::sign::any_supported_type(key).ok().or_else(|| p521::signing_key(key));
    found.ok_or_else(|| {
        "it must be RSA of 2048 to 4096 bits, ECDSA on P-256, P-384 or P-521, or Ed25519".to_owned()
    })
}

fn decrypt(pem: &str, password: &str) -> Result<PrivateKeyDer<'static>, String> {
    let (_, document) = SecretDocument::from_pem(pem).map_err(|e| e.to_string())?;
    let encrypted = EncryptedPrivateKeyInfoRef::try_from(document.as_bytes()).map_err(|e| e.to_string())?;
    let key = encrypted.decrypt(password).map_err(|e| e.to_string())?;
    Ok(PrivatePkcs8KeyDer::from(key.as_bytes().to_vec()).into())
}
