//! A server's address, and the TLS settings of a client that connects to it.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

/// `None` stands for plain HTTP.
pub(crate) type Tls = Option<Arc<ClientConfig>>;

pub(crate) trait BlockingStream: Read + Write {}
impl<T: Read + Write> BlockingStream for T {}

pub(crate) trait AsyncStream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> AsyncStream for T {}

/// With TLS, the server's certificate must name the IP address.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub(crate) address: SocketAddr,
    pub(crate) tls: Tls,
}

impl From<SocketAddr> for Endpoint {
    fn from(address: SocketAddr) -> Self {
        Self { address, tls: None }
    }
}

impl Endpoint {
    pub(crate) async fn connect(&self) -> io::Result<Box<dyn AsyncStream>> {
        let stream = tokio::net::TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        let Some(config) = &self.tls else {
            return Ok(Box::new(stream));
        };
        let connector = TlsConnector::from(Arc::clone(config));
        Ok(Box::new(connector.connect(self.server_name(), stream).await?))
    }

    /// `timeout` limits the connect and each read.
    pub(crate) fn connect_blocking(&self, timeout: Duration) -> io::Result<Box<dyn BlockingStream>> {
        let stream = TcpStream::connect_timeout(&self.address, timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        let Some(config) = &self.tls else {
            return Ok(Box::new(stream));
        };
        let session = ClientConnection::new(Arc::clone(config), self.server_name());
        Ok(Box::new(StreamOwned::new(
            session.map_err(io::Error::other)?,
            stream,
        )))
    }

    fn server_name(&self) -> ServerName<'static> {
        ServerName::IpAddress(self.address.ip().into())
    }
}

/// Client settings that trust only the certificates in a PEM file.
pub(crate) fn trusting(file: &Path) -> io::Result<Arc<ClientConfig>> {
    let pem = std::fs::read(file)?;
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(&pem) {
        let certificate = certificate.map_err(io::Error::other)?;
        roots.add(certificate).map_err(io::Error::other)?;
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(Arc::new(config))
}
