//! Validation of a node's own certificate files.

use node_config::tls::TlsFile;

use super::*;

/// What is wrong with the files of a node `node-2`.
fn wrong(issued: &Issued, trusted: &[&Ca]) -> (TlsFile, String) {
    let node = Node::new("node-2", issued, trusted);
    let error = PeerTls::load(node.files).unwrap_err();
    (error.file(), error.to_string())
}

#[test]
fn invalid_own_certificate_is_rejected_on_load() {
    let (ca, other) = (Ca::new(), Ca::new());
    let admin = Subject::Admin("ann".parse().unwrap());
    let cases: [(Issued, &str); 10] = [
        (
            ca.issue(&peer("node-2"), days(-9, -1)),
            "it has expired; replace it. In a cluster from `holdfast init`, run `holdfast admin cluster nodes invite \
             --replace node-2`",
        ),
        (ca.issue(&peer("node-2"), days(1, 9)), "it is not valid yet"),
        (other.peer("node-2"), "not issued by any CA in"),
        (
            ca.peer("node-3"),
            "issued for node node-3, but this node is node-2",
        ),
        (
            ca.issue(&admin, days(-1, 9)),
            "expected a peer certificate, but got the certificate of admin ann",
        ),
        (
            ca.odd(|params| params.subject_alt_names.truncate(1)),
            "has no holdfast:// URI",
        ),
        (
            ca.odd(|params| params.subject_alt_names.push(uri("holdfast://peer/node-3"))),
            "has more than one",
        ),
        (
            ca.odd(|params| drop(params.subject_alt_names.remove(0))),
            "must include the DNS name peer.holdfast.internal",
        ),
        (
            ca.odd(|params| params.extended_key_usages.truncate(1)),
            "must allow both server and client authentication",
        ),
        (
            ca.odd(|params| drop(params.extended_key_usages.remove(0))),
            "must allow both server and client authentication",
        ),
    ];
    for (issued, expected) in cases {
        let (file, told) = wrong(&issued, &[&ca]);
        assert_eq!(file, TlsFile::Certificate, "{told}");
        assert!(told.contains(expected), "{expected}: {told}");
    }
    // But for those, what `odd` makes is right.
    Node::new("node-2", &ca.odd(|_| {}), &[&ca]).load();
}

#[test]
fn a_key_of_another_certificate_and_one_that_others_may_read_are_refused() {
    let ca = Ca::new();
    let mut mixed = ca.peer("node-2");
    mixed.key = ca.peer("node-2").key;
    let (file, told) = wrong(&mixed, &[&ca]);
    assert_eq!(file, TlsFile::Key);
    assert!(told.contains("does not match"), "{told}");

    let node = Node::new("node-2", &ca.peer("node-2"), &[&ca]);
    let open = std::fs::Permissions::from_mode(0o644);
    std::fs::set_permissions(&node.files.key_file, open).unwrap();
    let error = PeerTls::load(node.files).unwrap_err();
    assert_eq!(error.file(), TlsFile::Key);
    assert!(error.to_string().contains("0644"), "{error}");
}

#[test]
fn only_authorities_are_trusted() {
    let ca = Ca::new();
    let own = ca.peer("node-2");
    let node = Node::new("node-2", &own, &[&ca]);
    for (contents, expected) in [
        (String::new(), "no PEM certificate"),
        ("-----BEGIN CERTIFICATE-----\n!\n".to_owned(), "not valid PEM"),
        // A node that trusts a node's certificate would let it issue others.
        (own.certificate.clone(), "not a CA certificate"),
        (
            format!("{}{}", ca.issued.certificate, own.certificate),
            "not a CA certificate",
        ),
    ] {
        std::fs::write(&node.files.ca_file, contents).unwrap();
        let error = PeerTls::load(node.files.clone()).unwrap_err();
        assert_eq!(error.file(), TlsFile::Authorities);
        assert!(error.to_string().contains(expected), "{expected}: {error}");
    }
    std::fs::remove_file(&node.files.ca_file).unwrap();
    let error = PeerTls::load(node.files).unwrap_err();
    assert_eq!(error.file(), TlsFile::Authorities);
}

#[test]
fn the_first_end_of_the_authorities_and_the_own_end_are_known() {
    let ca = Ca::new();
    let until = days(-1, 10);
    let node = Node::new("node-2", &ca.issue(&peer("node-2"), until), &[&ca]);
    let expiry = node.load().expiry();
    let seconds = |moment: OffsetDateTime| u64::try_from(moment.unix_timestamp()).unwrap();
    assert_eq!(expiry.own, seconds(until.until));
    let (sooner, issued) = Authority::create("test", days(-5, 5)).unwrap();
    let sooner = Ca {
        authority: sooner,
        issued,
    };
    node.trust(&[&ca, &sooner]);
    let earlier = node.load().expiry();
    assert!(earlier.authority < expiry.authority, "{earlier:?} {expiry:?}");
}

#[test]
fn when_they_end_is_shown_from_the_first_time_they_are_read() {
    let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
    let ca = Ca::new();
    let node = Node::new("node-2", &ca.peer("node-2"), &[&ca]);
    let expiry = metrics::with_local_recorder(&recorder, || node.load().expiry());
    let shown = recorder.handle().render();
    for (certificate, until) in [("own", expiry.own), ("ca", expiry.authority)] {
        let line = format!(
            "s3o_peer_certificate_expiry_timestamp_seconds{{certificate=\"{certificate}\"}} {until}\n"
        );
        assert!(shown.contains(&line), "{line}: {shown}");
    }
}
