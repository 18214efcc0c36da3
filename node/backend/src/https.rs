//! Builds the HTTPS clients for providers, Vault, webhooks and trace collectors.

mod redirect;
mod trust;

use std::sync::Arc;

use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use rustls::ClientConfig;

pub use redirect::{MAX_REDIRECTS, redirect_target};
pub use trust::Trust;

/// Some firewalls reject a request without a `User-Agent`.
pub const USER_AGENT: &str = concat!("holdfast/", env!("CARGO_PKG_VERSION"));

/// Opens HTTP/1.1 connections to `http` and `https` URLs.
pub type Connector = HttpsConnector<HttpConnector>;

/// A connector with the default TCP settings.
pub fn connector(trust: Arc<Trust>) -> Result<Connector, rustls::Error> {
    Ok(HttpsConnectorBuilder::new()
        .with_tls_config(tls_config(trust)?)
        .https_or_http()
        .enable_http1()
        .build())
}

/// Names its crypto provider, because rustls is built with two and has no default.
pub fn tls_config(trust: Arc<Trust>) -> Result<ClientConfig, rustls::Error> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    Ok(ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(trust)
        .with_no_client_auth())
}
