//! Certificate and CA rotation on running nodes.

use rustls::HandshakeKind;

use super::*;

#[tokio::test]
async fn a_reload_changes_what_new_streams_get_and_keeps_the_old_ones() {
    let ca = Ca::new();
    let one = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let two = Node::new("node-2", &ca.peer("node-2"), &[&ca]);
    let mut listening = Listening::start(&one, PATIENT);
    let (mut here, mut there) = listening.admits_next(&two).await;
    let shown = |issued: Issued| {
        one.show(&issued);
        listening.tls.reload().unwrap();
        der(&issued)
    };
    let renewed = shown(ca.peer("node-1"));
    let client = Arc::new(client(Some(&ca.peer("node-2")), &[&ca]));
    let stream = shake(listening.listener.address(), &client).await.unwrap();
    assert_eq!(stream.get_ref().1.peer_certificates().unwrap()[0], renewed);
    flows(&mut here, &mut there).await;
    flows(&mut there, &mut here).await;
}

#[tokio::test]
async fn a_refresh_takes_a_whole_pair_but_no_new_ca() {
    let ca = Ca::new();
    let other = Ca::new();
    let one = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let listening = Listening::start(&one, PATIENT);
    let first = listening.tls.current();
    one.trust(&[&ca, &other]);
    listening.tls.refresh().unwrap();
    one.show(&other.peer("node-1"));
    assert!(listening.tls.refresh().is_err(), "its CA is not trusted yet");
    let renewed = ca.peer("node-1");
    std::fs::write(&one.files.cert_file, &renewed.certificate).unwrap();
    assert!(listening.tls.refresh().is_err(), "its key is missing");
    assert!(Arc::ptr_eq(&first, &listening.tls.current()));

    one.show(&renewed);
    listening.tls.refresh().unwrap();
    let member = Arc::new(client(Some(&ca.peer("node-2")), &[&ca]));
    let stream = shake(listening.address(), &member).await.unwrap();
    assert_eq!(stream.get_ref().1.peer_certificates().unwrap()[0], der(&renewed));
    let stranger = client(Some(&other.peer("node-2")), &[&ca]);
    let refused = refusal(listening.address(), stranger).await;
    assert!(refused.contains("alert"), "{refused}");
    // Connections from before the refresh must still meet a later fence.
    assert!(Arc::ptr_eq(&first.fence(), &listening.tls.current().fence()));
}

#[tokio::test]
async fn a_broken_file_leaves_what_there_was_in_use() {
    let (ca, other) = (Ca::new(), Ca::new());
    let own = ca.peer("node-1");
    let one = Node::new("node-1", &own, &[&ca]);
    let two = Node::new("node-2", &ca.peer("node-2"), &[&ca]);
    let mut listening = Listening::start(&one, PATIENT);
    let before = listening.tls.expiry();
    let broken: [&dyn Fn(); 5] = [
        &|| std::fs::write(&one.files.cert_file, "half").unwrap(),
        &|| std::fs::write(&one.files.key_file, "half").unwrap(),
        &|| std::fs::remove_file(&one.files.ca_file).unwrap(),
        &|| one.show(&ca.peer("node-9")),
        &|| one.trust(&[&other]),
    ];
    for (number, break_it) in broken.iter().enumerate() {
        one.show(&own);
        one.trust(&[&ca]);
        break_it();
        assert!(listening.tls.reload().is_err(), "{number}");
        let (mut here, mut there) = listening.admits_next(&two).await;
        flows(&mut here, &mut there).await;
        assert_eq!(listening.tls.expiry(), before);
    }
    one.trust(&[&ca]);
    one.show(&ca.issue(&peer("node-1"), days(-1, 20)));
    listening.tls.reload().unwrap();
    assert!(listening.tls.expiry().own > before.own);
    listening.admits_next(&two).await;
}

#[tokio::test]
async fn an_authority_is_replaced_by_another_without_a_moment_of_strangers() {
    let (old, new) = (Ca::new(), Ca::new());
    let one = Node::new("node-1", &old.peer("node-1"), &[&old]);
    let two = Node::new("node-2", &old.peer("node-2"), &[&old]);
    let mut listening = Listening::start(&one, PATIENT);
    listening.admits_next(&two).await;

    // First everybody trusts both, one after the other.
    one.trust(&[&old, &new]);
    listening.tls.reload().unwrap();
    listening.admits_next(&two).await;
    two.trust(&[&new, &old]);
    listening.admits_next(&two).await;

    // Then everybody gets a new certificate, one after the other.
    one.show(&new.peer("node-1"));
    listening.tls.reload().unwrap();
    listening.admits_next(&two).await;
    let last_of_old = old.peer("node-3");
    two.show(&new.peer("node-2"));
    listening.admits_next(&two).await;

    // Then the old one goes.
    one.trust(&[&new]);
    listening.tls.reload().unwrap();
    let told = refusal(listening.address(), client(Some(&last_of_old), &[&new])).await;
    assert!(told.contains("UnknownCA"), "{told}");
    two.trust(&[&new]);
    listening.admits_next(&two).await;
}

#[tokio::test]
async fn no_session_is_resumed_so_that_every_handshake_is_judged_anew() {
    let (old, new) = (Ca::new(), Ca::new());
    let one = Node::new("node-1", &new.peer("node-1"), &[&old, &new]);
    let mut listening = Listening::start(&one, PATIENT);
    // This client would resume if it were let.
    let willing = Arc::new(client(Some(&old.peer("node-3")), &[&new]));
    for _ in 0..3 {
        let mut stream = shake(listening.address(), &willing).await.unwrap();
        assert_eq!(stream.get_ref().1.handshake_kind(), Some(HandshakeKind::Full));
        let mut here = listening.next().await;
        // A ticket would have come before these.
        soon(here.io.write_all(b"word")).await.unwrap();
        soon(here.io.flush()).await.unwrap();
        soon(stream.read_exact(&mut [0; 4])).await.unwrap();
    }
    one.trust(&[&new]);
    listening.tls.reload().unwrap();
    let mut stream = shake(listening.address(), &willing).await.unwrap();
    let told = soon(stream.read(&mut [0; 1])).await.unwrap_err().to_string();
    assert!(told.contains("UnknownCA"), "{told}");
}

#[tokio::test]
async fn a_node_resumes_no_session_even_where_it_is_offered() {
    use rustls::ServerConfig;
    use tokio_rustls::TlsAcceptor;

    let ca = Ca::new();
    let two = Node::new("node-2", &ca.peer("node-2"), &[&ca]);
    let own = ca.peer("node-1");
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    // A server that hands out tickets.
    let config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![der(&own)], key(&own))
        .unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await
        .unwrap();
    let address = listener.local_addr().unwrap();
    let dialer = Dialer::new(two.load());
    for _ in 0..3 {
        let dialling = dial(&dialer, address);
        let accepting = async {
            let (stream, _) = soon(listener.accept()).await.unwrap();
            let mut stream = soon(acceptor.accept(stream)).await.unwrap();
            soon(stream.write_all(b"word")).await.unwrap();
            soon(stream.flush()).await.unwrap();
            stream
        };
        let (dialled, accepted) = tokio::join!(dialling, accepting);
        assert_eq!(accepted.get_ref().1.handshake_kind(), Some(HandshakeKind::Full));
        soon(dialled.unwrap().io.read_exact(&mut [0; 4])).await.unwrap();
    }
}

#[tokio::test]
async fn a_fence_ends_the_streams_of_other_keys_for_good() {
    use node_config::tls::shut_out::{FENCE, participant, pin};

    let ca = Ca::new();
    let pinned = ca.peer("node-2");
    let one = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let survivor = Node::new("node-2", &pinned, &[&ca]);
    let namesake = Node::new("node-2", &ca.peer("node-2"), &[&ca]);
    let mut listening = Listening::start(&one, PATIENT);
    let (mut here, mut there) = listening.admits_next(&survivor).await;
    let (mut accepted, _other_end) = listening.admits_next(&namesake).await;
    let elsewhere = Listening::start(&namesake, PATIENT);
    let dialer = Dialer::new(Arc::clone(&listening.tls));
    let mut dialed = dial(&dialer, elsewhere.address()).await.unwrap();

    let fence = one.files.ca_file.with_file_name(FENCE);
    std::fs::create_dir(fence.parent().unwrap()).unwrap();
    std::fs::write(&fence, pin(&participant(&der(&pinned)).unwrap())).unwrap();
    listening.tls.reload().unwrap();
    assert!(dial(&dialer, elsewhere.address()).await.is_err());
    std::fs::remove_file(fence).unwrap();
    listening.tls.reload().unwrap();

    assert!(soon(accepted.io.read_u8()).await.is_err());
    assert!(soon(dialed.io.read_u8()).await.is_err());
    flows(&mut here, &mut there).await;
}
