//! Parsing the identity URI of a certificate.

use super::*;

fn of(names: Vec<SanType>) -> Result<Identity, IdentityError> {
    let mut params = CertificateParams::default();
    params.subject_alt_names = names;
    let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
    Identity::of(certificate.der())
}

fn dns(name: &str) -> SanType {
    SanType::DnsName(Ia5String::try_from(name).unwrap())
}

#[test]
fn a_peer_and_an_admin_are_told_by_their_uri_whatever_else_stands_there() {
    let node = Identity::Peer(name("Node_1.a"));
    assert_eq!(node.to_string(), "holdfast://peer/Node_1.a");
    assert_eq!(of(vec![uri("holdfast://peer/Node_1.a")]), Ok(node.clone()));
    let beside = vec![
        dns("holdfast://admin/x"),
        uri("spiffe://elsewhere/peer/node-9"),
        uri("holdfast://peer/Node_1.a"),
    ];
    assert_eq!(of(beside), Ok(node));
    let admin = Identity::Admin("ann".parse().unwrap());
    assert_eq!(admin.to_string(), "holdfast://admin/ann");
    assert_eq!(of(vec![uri("holdfast://admin/ann")]), Ok(admin));
}

#[test]
fn a_certificate_with_no_uri_of_ours_or_with_two_stands_for_nobody() {
    assert_eq!(of(Vec::new()), Err(IdentityError::None));
    assert_eq!(of(vec![dns(PEER_HOST)]), Err(IdentityError::None));
    assert_eq!(of(vec![uri("spiffe://peer/node-1")]), Err(IdentityError::None));
    for second in [
        "holdfast://peer/node-1",
        "holdfast://peer/node-2",
        "holdfast://admin/node-1",
        "HOLDFAST://peer/node-1",
        "holdfast:",
    ] {
        let both = vec![uri("holdfast://peer/node-1"), uri(second)];
        assert_eq!(of(both), Err(IdentityError::Several), "{second}");
    }
}

#[test]
fn a_uri_that_is_written_otherwise_stands_for_nobody() {
    for wrong in [
        "holdfast:",
        "holdfast://",
        "holdfast://peer",
        "holdfast://peer/",
        "holdfast:///node-1",
        "holdfast://node/node-1",
        "holdfast://peers/node-1",
        "Holdfast://peer/node-1",
        "holdfast://Peer/node-1",
        "holdfast://peer//node-1",
        "holdfast://peer/node-1/",
        "holdfast://peer/node-1/x",
        "holdfast://peer/node-1?x",
        "holdfast://peer/node-1#x",
        "holdfast://peer/node%2D1",
        "holdfast://peer/node 1",
        "holdfast://peer/.node",
        "holdfast://peer:9100/node-1",
        "holdfast://a@peer/node-1",
        "holdfast://admin/",
        "holdfast://admin/a/b",
    ] {
        let expected = IdentityError::Malformed(wrong.to_owned());
        assert_eq!(of(vec![uri(wrong)]), Err(expected), "{wrong}");
    }
}

#[test]
fn what_is_no_certificate_or_has_something_behind_it_is_not_read() {
    let unreadable = Err(IdentityError::Unreadable);
    assert_eq!(Identity::of(&CertificateDer::from(&b""[..])), unreadable);
    let mut longer = der(&Ca::new().peer("node-1")).to_vec();
    longer.push(0);
    assert_eq!(Identity::of(&longer.into()), unreadable);
    assert_eq!(Identity::of_peer(None), Err(IdentityError::Missing));
    assert_eq!(Identity::of_peer(Some(&[])), Err(IdentityError::Missing));
}
