//! Clients that present certificates of a [`Factory`].

use std::sync::Arc;

use banyan_net::tls::{self, ClientConfig, KeyFiles};
use banyan_testkit::certificates::Factory;

/// Returns the settings of a TLS client that presents this certificate of `factory` and trusts the CA of `server`.
///
/// # Panics
/// There is no such certificate.
pub fn tls_client(factory: &Factory, name: &str, server: &Factory) -> Arc<ClientConfig> {
    let [certificate, key] = factory.pair(name);
    tls::client(&server.path("ca.pem"), Some(&KeyFiles { certificate, key }))
        .expect("the certificate files are valid")
}

/// Returns the options with which `openssl s_client` presents this certificate.
pub fn openssl_options(factory: &Factory, name: &str) -> [String; 4] {
    let [certificate, key] = factory.pair(name).map(|file| file.display().to_string());
    ["-cert".to_owned(), certificate, "-key".to_owned(), key]
}
