//! The channel between `init` and `join`.
//!
//! `init` sends its CA certificate in the clear. `join` compares it with the hash in its token, and starts TLS with that
//! CA as the only root. Every message is JSON after its length in four bytes.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::{Error, Founding, Member, random};
use crate::tls::credentials::peer_server;

const LONGEST_MESSAGE: u32 = 64 << 10;
const TIMEOUT: Duration = Duration::from_secs(10);
/// Connections that have not shown a token yet.
const MAX_HANDSHAKES: usize = 64;
const PREFIX: &str = "hfinit-";

/// Admits one machine.
pub(super) struct Token {
    /// SHA-256 of the CA certificate.
    authority: [u8; 32],
    secret: [u8; 16],
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{PREFIX}{}",
            BASE64_URL_SAFE_NO_PAD.encode([&self.authority[..], &self.secret].concat())
        )
    }
}

impl FromStr for Token {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let bytes = text
            .strip_prefix(PREFIX)
            .and_then(|text| BASE64_URL_SAFE_NO_PAD.decode(text).ok())
            .unwrap_or_default();
        let parts = bytes
            .split_first_chunk()
            .and_then(|(authority, secret)| Some((*authority, secret.try_into().ok()?)));
        let (authority, secret) =
            parts.ok_or("the token is incomplete; copy the whole line that `holdfast init` has printed")?;
        Ok(Self { authority, secret })
    }
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), message: &impl Serialize) -> Result<(), Error> {
    let json = serde_json::to_vec(message)?;
    stream
        .write_all(&[&u32::try_from(json.len())?.to_be_bytes()[..], &json].concat())
        .await?;
    Ok(stream.flush().await?)
}

async fn receive<T: DeserializeOwned>(stream: &mut (impl AsyncRead + Unpin)) -> Result<T, Error> {
    let length = stream
        .read_u32()
        .await
        .map_err(|_| "the other side has closed the connection")?;
    let mut json = vec![0; length.min(LONGEST_MESSAGE) as usize];
    stream.read_exact(&mut json).await?;
    Ok(serde_json::from_slice(&json)
        .map_err(|_| "the other side is not `holdfast init` or `holdfast join`")?)
}

fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

/// The side of `init`.
pub(super) struct Enrollment {
    listener: TcpListener,
    acceptor: TlsAcceptor,
    authority: CertificateDer<'static>,
}

/// A machine that has shown its token and waits for the others.
pub(super) struct Joiner {
    pub(super) member: Member,
    stream: TlsStream<TcpStream>,
}

impl Enrollment {
    pub(super) async fn listen(address: SocketAddr, founding: &Founding, key: &str) -> Result<Self, Error> {
        let chain = vec![CertificateDer::from_pem_slice(founding.certificate.as_bytes())?];
        let tls = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])?;
        Ok(Self {
            listener: TcpListener::bind(address)
                .await
                .map_err(|error| format!("cannot listen on {address}: {error}"))?,
            acceptor: Arc::new(
                tls.with_no_client_auth()
                    .with_single_cert(chain, PrivateKeyDer::from_pem_slice(key.as_bytes())?)?,
            )
            .into(),
            authority: CertificateDer::from_pem_slice(founding.authority.as_bytes())?,
        })
    }

    pub(super) fn token(&self) -> Result<Token, Error> {
        Ok(Token {
            authority: Sha256::digest(&self.authority).into(),
            secret: random()?,
        })
    }

    /// Returns once every token is used. A machine that is refused does not use up its token.
    pub(super) async fn gather(
        self,
        mut tokens: Vec<Token>,
        own: &Member,
        certify: impl Fn(&Member) -> Result<String, Error>,
    ) -> Result<Vec<Joiner>, Error> {
        let (mut joined, mut handshakes) = (Vec::<Joiner>::new(), FuturesUnordered::new());
        while !tokens.is_empty() {
            let (secret, mut joiner) = tokio::select! {
                accepted = self.listener.accept(), if handshakes.len() < MAX_HANDSHAKES => {
                    handshakes.extend(accepted.ok().map(|(stream, _)| timeout(TIMEOUT, self.greet(stream))));
                    continue;
                }
                Some(greeted) = handshakes.next() => match greeted {
                    Ok(Ok(greeted)) => greeted,
                    _ => continue,
                },
            };
            let member = &joiner.member;
            let is_twin = joined
                .iter()
                .map(|other| &other.member)
                .chain([own])
                .any(|other| other.name == member.name || other.address == member.address);
            // Hashes are compared, so that the time reveals nothing about a token.
            let verdict = match tokens
                .iter()
                .position(|token| Sha256::digest(token.secret) == Sha256::digest(secret))
            {
                None => {
                    Err("the token is mistyped or has been used; each machine needs its own line".to_owned())
                }
                Some(_) if is_twin => {
                    Err("another machine has the same name or address; pass --name or --address".to_owned())
                }
                Some(position) => super::files::check_member(member)
                    .and_then(|()| certify(member))
                    .map(|_| position)
                    .map_err(|error| error.to_string()),
            };
            let answered = timeout(TIMEOUT, send(&mut joiner.stream, &verdict.as_ref().map(drop))).await;
            if let (Ok(position), Ok(Ok(()))) = (verdict, answered) {
                tokens.remove(position);
                eprintln!(
                    "holdfast: {} has joined from {}",
                    joiner.member.name, joiner.member.address
                );
                joined.push(joiner);
            }
        }
        Ok(joined)
    }

    async fn greet(&self, mut stream: TcpStream) -> Result<([u8; 16], Joiner), Error> {
        send(&mut stream, &self.authority.as_ref()).await?;
        let mut stream = self.acceptor.accept(stream).await?.into();
        let (secret, member) = receive(&mut stream).await?;
        Ok((secret, Joiner { member, stream }))
    }
}

impl Joiner {
    /// Sends the node its files, and waits until it has written them.
    pub(super) async fn finish(mut self, founding: &Founding) -> Result<(), Error> {
        send(&mut self.stream, founding).await?;
        timeout(6 * TIMEOUT, receive(&mut self.stream)).await?
    }
}

/// The side of `join`.
pub(super) struct Channel(TlsStream<TcpStream>);

/// Also returns the address that this machine connects from.
pub(super) async fn connect(address: &str, token: &Token) -> Result<(Channel, IpAddr), Error> {
    let connecting = async {
        let mut stream = TcpStream::connect(address).await?;
        let (local, authority) = (stream.local_addr()?.ip(), receive::<Vec<u8>>(&mut stream).await?);
        if Sha256::digest(&authority)[..] != token.authority {
            return Err("its CA is not the one in the token".into());
        }
        let mut roots = RootCertStore::empty();
        roots.add(authority.into())?;
        let tls = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])?;
        let connector = TlsConnector::from(Arc::new(tls.with_root_certificates(roots).with_no_client_auth()));
        Ok::<_, Error>((
            Channel(connector.connect(peer_server()?, stream).await?.into()),
            local,
        ))
    };
    let connected = timeout(TIMEOUT, connecting)
        .await
        .unwrap_or_else(|_| Err("no answer".into()));
    Ok(connected.map_err(|error| {
        format!(
            "cannot join {address}: {error}; the `holdfast init` that printed the token must still be waiting"
        )
    })?)
}

impl Channel {
    pub(super) async fn enroll(&mut self, token: &Token, own: &Member) -> Result<Founding, Error> {
        send(&mut self.0, &(token.secret, own)).await?;
        receive::<Result<(), String>>(&mut self.0).await??;
        eprintln!(
            "holdfast: joined as {} at {}; waiting for the other machines",
            own.name, own.address
        );
        Ok(receive(&mut self.0)
            .await
            .map_err(|error| format!("`holdfast init` has not finished: {error}; nothing was written"))?)
    }

    pub(super) async fn confirm(mut self) -> Result<(), Error> {
        send(&mut self.0, &()).await
    }
}
