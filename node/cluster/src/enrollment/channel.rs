//! The channel from `holdfast join` to `init` or to a running node.
//!
//! The server sends its CA certificates in the clear. `join` compares them with the hash in its token, and starts TLS
//! with them as the only roots. Every message is JSON after its length in four bytes.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use node_config::tls::credentials::peer_server;
use node_config::tls::shut_out::without_replaced;
use node_server::peers::INVITED;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::{Error, random};

/// For connecting and showing a token.
pub const TIMEOUT: Duration = Duration::from_secs(10);
/// Connections that have not shown a token yet.
pub const MAX_HANDSHAKES: usize = 64;
/// Several times the largest settings.
const LONGEST_MESSAGE: u32 = 4 << 20;
const FOUNDING_PREFIX: &str = "hfinit-";
const INVITATION_PREFIX: &str = "hfinvite-";

/// The random part of a token.
pub type Secret = [u8; 16];

/// Admits one machine.
pub struct Token {
    /// Whether `init` has issued it, as opposed to a running node.
    pub is_founding: bool,
    /// SHA-256 of the CA file.
    authority: [u8; 32],
    /// Proves that the machine was invited.
    pub secret: Secret,
}

impl Token {
    /// A random token for the cluster whose CA file is `authority`.
    pub fn new(authority: &str, is_founding: bool) -> Result<Self, Error> {
        Ok(Self {
            is_founding,
            authority: Sha256::digest(authority).into(),
            secret: random()?,
        })
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = if self.is_founding {
            FOUNDING_PREFIX
        } else {
            INVITATION_PREFIX
        };
        write!(
            f,
            "{prefix}{}",
            BASE64_URL_SAFE_NO_PAD.encode([&self.authority[..], &self.secret].concat())
        )
    }
}

impl FromStr for Token {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim().trim_start_matches('\u{feff}');
        if text.starts_with("hfjoin-") {
            return Err(
                "this token is for `cluster.join` in a config file; use `holdfast admin cluster nodes invite`",
            );
        }
        let founding = text.strip_prefix(FOUNDING_PREFIX);
        let encoded = founding
            .or(text.strip_prefix(INVITATION_PREFIX))
            .unwrap_or_default();
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(encoded).unwrap_or_default();
        let parts = bytes
            .split_first_chunk()
            .and_then(|(authority, secret)| Some((*authority, secret.try_into().ok()?)));
        let (authority, secret) =
            parts.ok_or("the token is incomplete; copy the whole `holdfast join` line")?;
        Ok(Self {
            is_founding: founding.is_some(),
            authority,
            secret,
        })
    }
}

/// Writes a message as JSON, after its length.
pub async fn send(stream: &mut (impl AsyncWrite + Unpin), message: &impl Serialize) -> Result<(), Error> {
    let json = serde_json::to_vec(message)?;
    stream
        .write_all(&[&u32::try_from(json.len())?.to_be_bytes()[..], &json].concat())
        .await?;
    Ok(stream.flush().await?)
}

/// Reads a message that [`send`] has written.
pub async fn receive<T: DeserializeOwned>(stream: &mut (impl AsyncRead + Unpin)) -> Result<T, Error> {
    const FOREIGN: &str = "the other side does not speak this release's join protocol";
    let length = stream
        .read_u32()
        .await
        .map_err(|_| "the other side has closed the connection")?;
    if length > LONGEST_MESSAGE {
        return Err(FOREIGN.into());
    }
    let mut json = Vec::new();
    stream.take(length.into()).read_to_end(&mut json).await?;
    Ok(serde_json::from_slice(&json).map_err(|_| FOREIGN)?)
}

/// Receives a result, and turns a refusal into an error.
pub async fn reply<T: DeserializeOwned>(stream: &mut TlsStream<TcpStream>) -> Result<T, Error> {
    Ok(receive::<Result<T, String>>(stream).await??)
}

fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

/// The server's side.
pub struct Acceptor {
    tls: TlsAcceptor,
    authority: String,
}

impl Acceptor {
    /// All arguments are PEM.
    pub fn new(authority: &str, certificate: &str, key: &str) -> Result<Self, Error> {
        let chain = CertificateDer::pem_slice_iter(certificate.as_bytes()).collect::<Result<_, _>>()?;
        let tls = ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?;
        let tls = tls
            .with_no_client_auth()
            .with_single_cert(chain, PrivateKeyDer::from_pem_slice(key.as_bytes())?)?;
        Ok(Self {
            tls: Arc::new(tls).into(),
            authority: authority.to_owned(),
        })
    }

    /// Returns the stream, and the secret of the token that the machine has shown.
    pub async fn accept(&self, mut stream: TcpStream) -> Result<(TlsStream<TcpStream>, Secret), Error> {
        stream.read_u8().await?;
        send(&mut stream, &self.authority).await?;
        let mut stream = self.tls.accept(stream).await?;
        let mut secret = Secret::default();
        stream.read_exact(&mut secret).await?;
        Ok((stream.into(), secret))
    }
}

/// The side of `join`, after it has shown its token.
pub struct Connection {
    /// The encrypted channel.
    pub stream: TlsStream<TcpStream>,
    /// The address that this machine connects from.
    pub local: IpAddr,
    /// The verified CA certificates, in PEM.
    pub authority: String,
}

/// Connects to `address`, verifies its CA against the token, and presents the token.
pub async fn connect(address: &str, token: &Token) -> Result<Connection, Error> {
    let connecting = async {
        let mut stream = TcpStream::connect(address).await?;
        let local = stream.local_addr()?.ip();
        stream.write_u8(INVITED).await?;
        let authority: String = receive(&mut stream).await?;
        if Sha256::digest(&authority)[..] != token.authority {
            return Err("its CA is not the one in the token".into());
        }
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(without_replaced(&authority).as_bytes()) {
            roots.add(certificate?)?;
        }
        let tls = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?;
        let connector = TlsConnector::from(Arc::new(tls.with_root_certificates(roots).with_no_client_auth()));
        let mut stream = connector.connect(peer_server()?, stream).await?;
        stream.write_all(&token.secret).await?;
        stream.flush().await?;
        Ok::<_, Error>(Connection {
            stream: stream.into(),
            local,
            authority,
        })
    };
    let connected = timeout(TIMEOUT, connecting)
        .await
        .unwrap_or_else(|_| Err("no response".into()));
    let issuer = if token.is_founding {
        "`holdfast init`"
    } else {
        "node"
    };
    Ok(connected.map_err(|error| {
        format!(
            "cannot join {address}: {error}; check that the {issuer} that printed this line is still running, and \
             that no firewall blocks this port"
        )
    })?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn silence_names_the_address_and_a_firewall() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = silent.local_addr().unwrap().to_string();
        let token = Token::new("", true).unwrap();
        let outcome = Box::pin(connect(&address, &token)).await;
        let error = outcome.map(drop).unwrap_err().to_string();
        assert!(error.contains(&address) && error.contains("firewall"), "{error}");
    }
}
