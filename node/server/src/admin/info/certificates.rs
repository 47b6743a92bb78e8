//! The certificates in INFO and in the metrics.

use runtime::clock;
use tls::{Certificate, Settings};

use crate::process::env::Env;
use crate::telemetry::{Fields, Sample, Samples};

/// Section TLS, with the names of Valkey 9.1. A certificate that is not in use has no fields.
pub fn add_tls(tls: &Settings, fields: &mut Fields) {
    let serial = |certificate: Option<&Certificate>| certificate.map(|it| it.serial().to_owned());
    let seconds_left =
        |certificate: Option<&Certificate>| certificate.map(|it| it.seconds_left(clock::unix_ms()).max(0));
    fields.first("tls_server_cert_serial", serial(tls.server_certificate()));
    fields.min("tls_server_cert_expires_in_seconds", seconds_left(tls.server_certificate()));
    fields.first("tls_client_cert_serial", serial(tls.client_certificate()));
    fields.min("tls_client_cert_expires_in_seconds", seconds_left(tls.client_certificate()));
    fields.first("tls_ca_cert_serial", serial(tls.ca_certificate()));
    fields.min("tls_ca_cert_expires_in_seconds", seconds_left(tls.ca_certificate()));
}

/// The days until each certificate expires.
pub fn expiry_samples(tls: &Settings, env: &Env) -> Samples {
    let all = [
        ("server", tls.server_certificate()),
        ("client", tls.client_certificate()),
        ("ca", tls.ca_certificate()),
    ];
    let left = all.into_iter().filter_map(|(name, one)| Some((name, one?.seconds_left(env.now_ms()))));
    left.map(|(name, seconds)| Sample::labelled("certificate", name, seconds as f64 / 86_400.0)).collect()
}
