//! Certificates in files, and what rustls does not tell of them: version, serial number, names and validity (RFC 5280,
//! section 4.1). Trust is not decided here.

use std::path::{Path, PathBuf};

use pkcs8::der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use pkcs8::der::{self, DateTime, Decode, SliceReader, Tag, Tagged};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

/// What to do about a certificate of X.509 version 1, which OpenSSL before 3.2 makes unless it is given extensions.
pub const VERSION_1: &str = "it is an X.509 version 1 certificate, and version 3 is needed. Sign the request again with \
    an extension: echo subjectAltName=DNS:<host> | openssl x509 -req -in <request> -CA ca.crt -CAkey ca.key \
    -CAcreateserial -days 365 -extfile /dev/stdin -out <certificate>";

/// A certificate that was read from a file.
#[derive(Clone)]
pub struct Certificate {
    /// The whole certificate.
    pub(crate) der: CertificateDer<'static>,
    /// Whether it lacks the version field, which version 2 introduced.
    pub(crate) is_version_1: bool,
    /// The serial number in hex digits, as OpenSSL prints it.
    pub(crate) serial: String,
    file: PathBuf,
    issuer: Vec<u8>,
    subject: Vec<u8>,
    /// Absent if it is before 1970.
    not_before: Option<DateTime>,
    not_after: DateTime,
}

impl Certificate {
    /// Reads all certificates of a PEM file; at least one.
    ///
    /// # Errors
    /// The reason, as the end of an error message.
    pub fn read_all(file: &Path) -> Result<Vec<Certificate>, String> {
        let mut found = Vec::new();
        for der in CertificateDer::pem_file_iter(file).map_err(|e| e.to_string())? {
            let parsed = Certificate::parse(&der.map_err(|e| e.to_string())?, file);
            found.push(parsed.map_err(|e| format!("a certificate in it is damaged: {e}"))?);
        }
        if found.is_empty() { Err("no certificate in it".to_owned()) } else { Ok(found) }
    }

    fn parse(der: &CertificateDer<'static>, file: &Path) -> der::Result<Certificate> {
        let mut signed = fields(fields(AnyRef::from_der(der)?)?()?)?;
        let first = signed()?;
        let is_version_1 = first.tag() == Tag::Integer;
        let serial = match if is_version_1 { first } else { signed()? }.value() {
            [0, rest @ ..] if !rest.is_empty() => rest, // The zero only keeps the number positive.
            serial => serial,
        };
        let (_algorithm, issuer, validity, subject) = (signed()?, signed()?, signed()?, signed()?);
        let mut validity = fields(validity)?;
        Ok(Certificate {
            der: der.clone(),
            is_version_1,
            serial: serial.iter().map(|byte| format!("{byte:02X}")).collect(),
            file: file.to_owned(),
            issuer: issuer.value().to_vec(),
            subject: subject.value().to_vec(),
            not_before: time(validity()?).ok(),
            not_after: time(validity()?)?,
        })
    }

    /// The seconds until it expires; negative afterwards.
    pub fn seconds_left(&self, now_ms: u64) -> i64 {
        self.not_after.unix_duration().as_secs() as i64 - (now_ms / 1000) as i64
    }

    /// A warning, if it is not valid at this time.
    pub fn validity_warning(&self, now_ms: u64) -> Option<String> {
        let fault = match self.not_before {
            _ if self.seconds_left(now_ms) < 0 => format!("expired on {}", self.not_after),
            Some(from) if from.unix_duration().as_secs() > now_ms / 1000 => {
                format!("is not valid before {from}")
            }
            _ => return None,
        };
        Some(format!("The certificate {} in {} {fault}", self.serial, self.file.display()))
    }

    /// The serial number, in hex digits.
    pub fn serial(&self) -> &str {
        &self.serial
    }
}

/// Appends the intermediate certificates that `chain` lacks and `authorities` has, as OpenSSL does: a peer may know only
/// the root.
pub fn complete_chain(chain: &mut Vec<Certificate>, authorities: &[Certificate], now_ms: u64) {
    let mut next = chain.len() - 1;
    while let Some(issuer) = chain.get(next).map(|certificate| certificate.issuer.clone()) {
        // While an authority changes its key, two certificates have its name. The peer picks the right one.
        for found in authorities.iter().filter(|found| found.subject == issuer && found.issuer != issuer) {
            if found.seconds_left(now_ms) >= 0 && chain.iter().all(|known| known.der != found.der) {
                chain.push(found.clone());
            }
        }
        next += 1;
    }
}

/// A function that returns the fields of `sequence`, one for each call.
fn fields<'a>(sequence: AnyRef<'a>) -> der::Result<impl FnMut() -> der::Result<AnyRef<'a>>> {
    let mut reader = SliceReader::new(sequence.value())?;
    Ok(move || AnyRef::decode(&mut reader))
}

fn time(field: AnyRef<'_>) -> der::Result<DateTime> {
    match field.tag() {
        Tag::UtcTime => Ok(field.decode_as::<UtcTime>()?.to_date_time()),
        _ => Ok(field.decode_as::<GeneralizedTime>()?.to_date_time()),
    }
}
