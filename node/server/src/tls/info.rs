//! The certificates in INFO and in the metrics.

use runtime::clock;

use crate::process::env::Env;
use crate::telemetry::{Fields, Sample, Samples};
use crate::tls::Settings;
use crate::tls::certificate::Certificate;

view! {
    /// Reads the certificates.
    pub struct TlsInfo<'a> {
        env: &'a Env,
        tls: &'a Settings,
    }
    pub fn tls_info(&self);
}

impl TlsInfo<'_> {
    /// Section TLS, with the names of Valkey 9.1. A certificate that is not in use has no fields.
    pub fn add_tls(&self, fields: &mut Fields) {
        let serial = |certificate: Option<&Certificate>| certificate.map(|it| it.serial.clone());
        let seconds_left = |certificate: Option<&Certificate>| {
            certificate.map(|it| it.seconds_left(clock::unix_ms()).max(0))
        };
        fields.first("tls_server_cert_serial", serial(self.tls.server_certificate()));
        fields.min("tls_server_cert_expires_in_seconds", seconds_left(self.tls.server_certificate()));
        fields.first("tls_client_cert_serial", serial(self.tls.client_certificate()));
        fields.min("tls_client_cert_expires_in_seconds", seconds_left(self.tls.client_certificate()));
        fields.first("tls_ca_cert_serial", serial(self.tls.ca_certificate()));
        fields.min("tls_ca_cert_expires_in_seconds", seconds_left(self.tls.ca_certificate()));
    }

    /// The days until each certificate expires.
    pub fn expiry_samples(&self) -> Samples {
        let tls = self.tls;
        let all = [
            ("server", tls.server_certificate()),
            ("client", tls.client_certificate()),
            ("ca", tls.ca_certificate()),
        ];
        let left =
            all.into_iter().filter_map(|(name, one)| Some((name, one?.seconds_left(self.env.now_ms()))));
        left.map(|(name, seconds)| Sample::labelled("certificate", name, seconds as f64 / 86_400.0)).collect()
    }
}
