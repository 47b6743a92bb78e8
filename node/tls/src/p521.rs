//! ECDSA on P-521, which ring lacks: for this node's key, and for the signatures of peers and authorities.

use std::sync::{Arc, LazyLock};

use p521::SecretKey;
use p521::ecdsa::signature::Signer as _;
use p521::ecdsa::signature::hazmat::PrehashVerifier;
use p521::ecdsa::{self, Signature, VerifyingKey};
use p521::pkcs8::DecodePrivateKey;
use rustls::crypto::{WebPkiSupportedAlgorithms, ring};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{SignatureAlgorithm, SignatureScheme};
use sha2::{Digest, Sha256, Sha384, Sha512};

const SCHEME: SignatureScheme = SignatureScheme::ECDSA_NISTP521_SHA512;

/// The signature algorithms of ring, and those of P-521.
pub static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    #[expect(deprecated, reason = "ring has no post-quantum key exchange; see ARCHITECTURE.md")]
    let of_ring = ring::default_provider().signature_verification_algorithms;
    let mut mapping = of_ring.mapping.to_vec();
    // In TLS 1.2 a scheme names only the hash, so any curve may come with it. TLS 1.3 takes the first of each list.
    for (scheme, verifiers) in &mut mapping {
        if matches!(scheme, SignatureScheme::ECDSA_NISTP256_SHA256 | SignatureScheme::ECDSA_NISTP384_SHA384) {
            let same_hash =
                VERIFIERS.iter().filter(|ours| ours.signature_alg_id() == verifiers[0].signature_alg_id());
            *verifiers = verifiers.iter().chain(same_hash).copied().collect::<Vec<_>>().leak();
        }
    }
    mapping.push((SCHEME, &VERIFIERS[..1]));
    WebPkiSupportedAlgorithms { all: [of_ring.all, VERIFIERS].concat().leak(), mapping: mapping.leak() }
});

/// Handshakes use the first. OpenSSL signs certificates with SHA-256, whatever the curve.
static VERIFIERS: &[&dyn SignatureVerificationAlgorithm] = &[
    &Verifier(alg_id::ECDSA_SHA512, hash::<Sha512>),
    &Verifier(alg_id::ECDSA_SHA384, hash::<Sha384>),
    &Verifier(alg_id::ECDSA_SHA256, hash::<Sha256>),
];

/// The key in `der`, if it is on P-521.
pub fn signing_key(der: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
    let secret = match der {
        PrivateKeyDer::Sec1(_) => SecretKey::from_sec1_der(der.secret_der()).ok()?,
        _ => SecretKey::from_pkcs8_der(der.secret_der()).ok()?,
    };
    Some(Arc::new(Key(secret.into())))
}

#[derive(Debug, Clone)]
struct Key(ecdsa::SigningKey);

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&SCHEME).then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(public_key_to_spki(&alg_id::ECDSA_P521, self.0.verifying_key().to_sec1_point(false)))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let signature: Signature =
            self.0.try_sign(message).map_err(|e| rustls::Error::General(e.to_string()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SCHEME
    }
}

/// The name of a signature algorithm, and its hash function.
#[derive(Debug)]
struct Verifier(AlgorithmIdentifier, fn(&[u8]) -> [u8; 64]);

impl SignatureVerificationAlgorithm for Verifier {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let verify = || {
            VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(&self.1(message), &Signature::from_der(signature)?)
        };
        verify().map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P521
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0
    }
}

/// The hash of `message` as a number of 512 bits. ECDSA takes a hash as a number, so leading zeros change nothing.
fn hash<D: Digest>(message: &[u8]) -> [u8; 64] {
    let (hash, mut number) = (D::digest(message), [0; 64]);
    number[64 - hash.len()..].copy_from_slice(&hash);
    number
}
