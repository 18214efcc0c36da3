//! Tests of TLS certificate verification.

use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use super::*;

/// A server with a certificate for `localhost`, and the roots that trust it.
pub(super) fn localhost() -> (TlsAcceptor, Trust) {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let private = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
    let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], private)
        .unwrap();
    let trusted = Trust::new(vec![made.cert.der().clone()]);
    (TlsAcceptor::from(Arc::new(config)), trusted)
}

#[tokio::test]
async fn an_https_endpoint_is_used_only_with_a_trusted_certificate_of_its_name() {
    let rig = Rig::new().await;
    let (acceptor, trusted) = localhost();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (port, plain) = (listener.local_addr().unwrap().port(), rig.provider.address());
    tokio::spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((stream, _)) = listener.accept().await {
            let handshake = acceptor.accept(stream);
            connections.spawn(async move {
                tokio::io::copy_bidirectional(&mut handshake.await?, &mut TcpStream::connect(plain).await?)
                    .await
            });
        }
    });

    for (place, roots, expected) in [
        (format!("localhost:{port}"), &trusted, "ok"),
        (format!("localhost:{port}"), &Trust::empty(), "unavailable"),
        (format!("127.0.0.1:{port}"), &trusted, "unavailable"),
        (plain.to_string(), &trusted, "unavailable"),
    ] {
        let (roots, options) = (Arc::new(roots.clone()), options(&format!("https://{place}")));
        let backend = S3Backend::trusting(roots, Arc::new(backend_name()), options, keys(), PATIENCE)
            .await
            .unwrap();
        assert_eq!(
            label(backend.put(&key("a"), streamed(), PutOptions::default()).await),
            expected,
            "{place}"
        );
        assert_eq!(rig.seen().is_empty(), expected != "ok", "{place}");
    }
}
