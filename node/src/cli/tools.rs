//! `holdfast health`, `completions` and `man`.

use std::io;
use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use clap::{Command, CommandFactory};
use http::{StatusCode, Uri};
use http_body_util::Empty;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use node_common::chain;
use node_server::lifecycle::AssembleError as Error;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};

use super::Arguments;

const TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn health(url: Option<&Uri>) -> Result<(), Error> {
    match url {
        Some(url) => expect_ok(url, get(url)?),
        None => readiness("127.0.0.1:9000"),
    }
}

/// Tries TLS if the node gives no response to plain HTTP.
fn readiness(address: &str) -> Result<(), Error> {
    let plain: Uri = format!("http://{address}/health/ready").parse()?;
    let plain_error = match get(&plain) {
        Ok(status) => return expect_ok(&plain, status),
        Err(error) => error,
    };
    let secure: Uri = format!("https://{address}/health/ready").parse()?;
    let status = get(&secure).map_err(|error| format!("{plain_error}; {error}"))?;
    expect_ok(&secure, status)
}

fn expect_ok(url: &Uri, status: StatusCode) -> Result<(), Error> {
    if status == StatusCode::OK {
        return Ok(());
    }
    Err(format!("{url} answers {status}").into())
}

fn get(url: &Uri) -> Result<StatusCode, Error> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = Arc::new(AnyCertificate(
        provider.signature_verification_algorithms.supported_schemes(),
    ));
    let tls = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let tls = tls
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    let connector = hyper_rustls::HttpsConnectorBuilder::new()
        .with_tls_config(tls)
        .https_or_http()
        .enable_http1()
        .build();
    let client = Client::builder(TokioExecutor::new()).build::<_, Empty<bytes::Bytes>>(connector);
    let runtime =
        raft_time::host::Runtime::build(tokio::runtime::Builder::new_current_thread().enable_all())?;
    match runtime.block_on(async { tokio::time::timeout(TIMEOUT, client.get(url.clone())).await }) {
        Ok(Ok(response)) => Ok(response.status()),
        Ok(Err(error)) => Err(format!("{url}: {}", chain(&error)).into()),
        Err(_) => Err(format!("{url} does not answer within {TIMEOUT:?}").into()),
    }
}

/// A health check sends no secret, and reaches its node under a name that the certificate does not have.
#[derive(Debug)]
struct AnyCertificate(Vec<SignatureScheme>);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.clone()
    }
}

pub(super) fn completions(shell: clap_complete::Shell) -> io::Result<()> {
    // clap takes only static names.
    static PARSER: LazyLock<Command> = LazyLock::new(Arguments::command);
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut without_hidden(&PARSER), "holdfast", &mut script);
    node_cli::output::write_line(String::from_utf8_lossy(&script).trim_end())
}

/// Copies what completion needs, because its generators offer hidden commands too and clap cannot remove one. The `help`
/// subcommands are left out as well: each repeats the whole tree below it.
fn without_hidden(command: &'static Command) -> Command {
    let listed = command.get_subcommands().filter(|below| !below.is_hide_set());
    Command::new(command.get_name())
        .about(command.get_about().cloned().unwrap_or_default())
        .version(command.get_version())
        .args(command.get_arguments())
        .groups(command.get_groups())
        .subcommands(listed.map(without_hidden))
        .disable_help_subcommand(true)
}

pub(super) fn man(folder: &Path) -> Result<(), Error> {
    let written =
        std::fs::create_dir_all(folder).and_then(|()| clap_mangen::generate_to(Arguments::command(), folder));
    Ok(written.map_err(|error| format!("cannot write to {}: {error}", folder.display()))?)
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};

    use rustls::pki_types::PrivateKeyDer;
    use rustls::{ServerConfig, ServerConnection, StreamOwned};

    use super::*;

    #[test]
    fn completions_offer_only_listed_commands() {
        let (result, script) = node_cli::output::capture(|| completions(clap_complete::Shell::Bash));
        result.unwrap();
        let offered = |marker: &str| -> Vec<&str> {
            let mut lists = script
                .lines()
                .filter_map(|line| line.trim().strip_prefix("opts="));
            let list = lists.find(|list| list.contains(marker)).expect(marker);
            list.trim_matches('"').split(' ').collect()
        };
        let top = offered(" admin ");
        assert!(
            top.contains(&"--version") && !top.contains(&"demo-node"),
            "{top:?}"
        );
        let admin = offered(" undelete ");
        assert!(
            admin.contains(&"cluster") && !admin.contains(&"site"),
            "{admin:?}"
        );
        assert!(offered(" site ").contains(&"--json"));
    }

    #[test]
    fn readiness_falls_back_to_tls() {
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = rcgen::CertificateParams::default().self_signed(&key).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                vec![certificate.der().clone()],
                PrivateKeyDer::Pkcs8(key.serialize_der().into()),
            );
        let config = Arc::new(config.unwrap());
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = std::thread::spawn(move || {
            for socket in listener.incoming().take(2) {
                let session = ServerConnection::new(Arc::clone(&config)).unwrap();
                let mut stream = StreamOwned::new(session, socket.unwrap());
                let has_request = BufReader::new(&mut stream)
                    .lines()
                    .map_while(Result::ok)
                    .any(|line| line.is_empty());
                if has_request {
                    stream
                        .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")
                        .unwrap();
                }
            }
        });
        readiness(&address).unwrap();
        server.join().unwrap();
    }
}
