//! Issuing certificates, and protection against overwriting files.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use node_config::tls::credentials::{PeerFiles, PeerTls};
use node_config::tls::identity::Identity;
use node_crypto::{ClusterSecret, Purpose};
use raft_types::NodeName;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use time::OffsetDateTime;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::*;

fn now() -> OffsetDateTime {
    OffsetDateTime::now_utc()
}

fn node(name: &str) -> Subject {
    Subject::Peer {
        name: NodeName::new(name).unwrap(),
        hosts: vec!["one.example.com".to_owned()],
        addresses: vec!["10.0.0.1".parse().unwrap(), "fd00::1".parse().unwrap()],
    }
}

fn order(subject: Subject, out: &Path) -> Order {
    Order {
        subject,
        days: 365,
        out: out.to_owned(),
        existing: Existing::Keep,
    }
}

fn der(path: &Path) -> CertificateDer<'static> {
    CertificateDer::from_pem_file(path).unwrap()
}

fn mode(path: &Path) -> u32 {
    std::fs::metadata(path).unwrap().permissions().mode() & 0o777
}

/// Name and contents of every file of a folder.
fn contents(folder: &Path) -> BTreeSet<(String, Vec<u8>)> {
    std::fs::read_dir(folder)
        .unwrap()
        .map(|entry| {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            (name, std::fs::read(path).unwrap())
        })
        .collect()
}

#[test]
fn an_authority_certifies_no_other_and_lives_ten_years() {
    let root = tempfile::tempdir().unwrap();
    let folder = root.path().join("a/b");
    let [certificate, key, secret] = Folder::at(&folder).init("blue", now()).unwrap();
    assert_eq!((mode(&folder), mode(&key), mode(&secret)), (0o700, 0o600, 0o600));
    let der = der(&certificate);
    let (_, parsed) = X509Certificate::from_der(&der).unwrap();
    let name = parsed.subject().to_string();
    assert!(name.starts_with("CN=Holdfast CA of blue "), "{name}");
    let constraints = parsed.basic_constraints().unwrap().unwrap();
    assert!(constraints.critical && constraints.value.ca);
    assert_eq!(constraints.value.path_len_constraint, Some(0));
    let usage = parsed.key_usage().unwrap().unwrap();
    assert!(usage.critical && usage.value.key_cert_sign());
    // keyCertSign is the sixth bit, and the only one.
    assert_eq!(usage.value.flags, 1 << 5);
    let validity = parsed.validity();
    let seconds = validity.not_after.timestamp() - validity.not_before.timestamp();
    assert_eq!(seconds, 3653 * 86_400 + 3600);
    let mac = |secret: &ClusterSecret| secret.mac(Purpose::Fingerprints, b"x");
    let read = ClusterSecret::from_file(&secret).unwrap();
    assert_eq!(mac(&read), mac(&ClusterSecret::from_file(&secret).unwrap()));
}

#[test]
fn peer_certificate_has_expected_sans_usages_and_lifetime() {
    let folder = tempfile::tempdir().unwrap();
    let at = Folder::at(folder.path());
    at.init("blue", now()).unwrap();
    let made = at
        .issue(
            &Order {
                days: 30,
                ..order(node("node-1"), folder.path())
            },
            now(),
        )
        .unwrap();
    assert_eq!((mode(&made.key), mode(&made.certificate)), (0o600, 0o644));
    let der = der(&made.certificate);
    let (_, parsed) = X509Certificate::from_der(&der).unwrap();
    let constraints = parsed.basic_constraints().unwrap().unwrap();
    assert!(!constraints.value.ca);
    assert_eq!(parsed.key_usage().unwrap().unwrap().value.flags, 1);
    let usages = parsed.extended_key_usage().unwrap().unwrap().value;
    assert!(usages.server_auth && usages.client_auth && !usages.any);
    let names = &parsed
        .subject_alternative_name()
        .unwrap()
        .unwrap()
        .value
        .general_names;
    let expected = [
        GeneralName::URI("holdfast://peer/node-1"),
        GeneralName::DNSName("peer.holdfast.internal"),
        GeneralName::DNSName("one.example.com"),
        GeneralName::IPAddress(&[10, 0, 0, 1]),
        GeneralName::IPAddress(&[0xfd, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]),
    ];
    assert_eq!(names.as_slice(), expected);
    let validity = parsed.validity();
    assert_eq!(
        validity.not_after.timestamp() - validity.not_before.timestamp(),
        30 * 86_400 + 3600
    );
    assert!(validity.not_before.timestamp() < now().unix_timestamp() - 3500);
    // And peers take it.
    let files = PeerFiles {
        name: NodeName::new("node-1").unwrap(),
        ca_file: folder.path().join("ca.crt"),
        cert_file: made.certificate,
        key_file: made.key,
    };
    PeerTls::load(files).unwrap();
}

#[test]
fn an_admin_is_nobodys_server_and_bears_no_name_of_a_peer() {
    let folder = tempfile::tempdir().unwrap();
    let at = Folder::at(folder.path());
    at.init("blue", now()).unwrap();
    let admin = Subject::Admin("ann".parse().unwrap());
    let made = at.issue(&order(admin, folder.path()), now()).unwrap();
    let der = der(&made.certificate);
    assert_eq!(Identity::of(&der), Ok(Identity::Admin("ann".parse().unwrap())));
    let (_, parsed) = X509Certificate::from_der(&der).unwrap();
    let usages = parsed.extended_key_usage().unwrap().unwrap().value;
    assert!(!usages.server_auth && usages.client_auth && !usages.any);
    let names = &parsed
        .subject_alternative_name()
        .unwrap()
        .unwrap()
        .value
        .general_names;
    assert_eq!(names.as_slice(), [GeneralName::URI("holdfast://admin/ann")]);
}

#[test]
fn serial_numbers_are_random_and_positive() {
    let (authority, _) = Authority::create("blue", Validity::days(now(), 100).unwrap()).unwrap();
    let serials: BTreeSet<_> = (0..64)
        .map(|_| {
            let issued = authority
                .issue(&node("node-1"), Validity::days(now(), 1).unwrap())
                .unwrap();
            let der = CertificateDer::from_pem_slice(issued.certificate.as_bytes()).unwrap();
            let (_, parsed) = X509Certificate::from_der(&der).unwrap();
            let raw = parsed.raw_serial().to_vec();
            assert!(raw[0] < 0x80 && raw.len() <= 17 && raw.len() >= 12, "{raw:?}");
            raw
        })
        .collect();
    assert_eq!(serials.len(), 64);
}

#[test]
fn nothing_that_is_there_is_replaced() {
    for there in ["ca.crt", "ca.key", "cluster.secret"] {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join(there), "precious").unwrap();
        let before = contents(folder.path());
        let error = Folder::at(folder.path()).init("blue", now()).unwrap_err();
        assert!(
            matches!(&error, PkiError::Exists(path) if path.ends_with(there)),
            "{error}"
        );
        assert_eq!(contents(folder.path()), before);
    }
    let folder = tempfile::tempdir().unwrap();
    let at = Folder::at(folder.path());
    at.init("blue", now()).unwrap();
    let before = contents(folder.path());
    assert!(at.init("blue", now()).is_err());
    assert_eq!(contents(folder.path()), before);

    let made = at.issue(&order(node("node-1"), folder.path()), now()).unwrap();
    for file in [&made.certificate, &made.key] {
        let kept = std::fs::read(file).unwrap();
        std::fs::remove_file(file).unwrap();
        let before = contents(folder.path());
        let error = at
            .issue(&order(node("node-1"), folder.path()), now())
            .unwrap_err();
        assert!(error.to_string().contains("--force"), "{error}");
        assert_eq!(contents(folder.path()), before);
        std::fs::write(file, kept).unwrap();
    }
    let force = Order {
        existing: Existing::Replace,
        ..order(node("node-1"), folder.path())
    };
    let before = contents(folder.path());
    at.issue(&force, now()).unwrap();
    let after = contents(folder.path());
    assert_eq!(after.len(), before.len());
    assert_eq!(after.difference(&before).count(), 2);
    assert_eq!(mode(&made.key), 0o600);
}

#[test]
fn the_files_of_the_authority_are_nobodys() {
    let folder = tempfile::tempdir().unwrap();
    let at = Folder::at(folder.path());
    at.init("blue", now()).unwrap();
    let before = contents(folder.path());
    let admin = Subject::Admin("ca".parse().unwrap());
    for subject in [node("ca"), node("CA"), admin] {
        let force = Order {
            existing: Existing::Replace,
            ..order(subject, folder.path())
        };
        let error = at.issue(&force, now()).unwrap_err();
        assert!(matches!(error, PkiError::Reserved(_)), "{error}");
    }
    assert_eq!(contents(folder.path()), before);
}

#[test]
fn nothing_is_issued_beyond_the_end_of_the_authority_or_outside_its_time() {
    let folder = tempfile::tempdir().unwrap();
    let at = Folder::at(folder.path());
    at.init("blue", now()).unwrap();
    let out = folder.path().join("out");
    let years = |n: i64| now() + time::Duration::days(n * 365);
    let error = at.issue(&order(node("node-1"), &out), years(9) + time::Duration::days(10));
    assert!(matches!(error, Err(PkiError::Outlives { .. })), "{error:?}");
    for wrong in [years(-1), years(11)] {
        let error = at.issue(&order(node("node-1"), &out), wrong);
        assert!(matches!(error, Err(PkiError::NotValidNow { .. })), "{error:?}");
    }
    assert!(!out.exists(), "something was made");
}

#[test]
fn a_key_counts_for_its_own_authority_among_several_and_for_no_other() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    for folder in [&one, &two] {
        Folder::at(folder.path()).init("blue", now()).unwrap();
    }
    let read = |folder: &tempfile::TempDir| std::fs::read_to_string(folder.path().join("ca.crt")).unwrap();
    let (first, second) = (read(&one), read(&two));
    let at = Folder::at(one.path());

    // Both, as while one replaces the other: what is issued is of the one whose key is there.
    std::fs::write(one.path().join("ca.crt"), format!("{second}{first}")).unwrap();
    let made = at.issue(&order(node("node-1"), one.path()), now()).unwrap();
    let ca_file = one.path().join("only.crt");
    std::fs::write(&ca_file, first).unwrap();
    let files = PeerFiles {
        name: NodeName::new("node-1").unwrap(),
        ca_file,
        cert_file: made.certificate,
        key_file: made.key,
    };
    PeerTls::load(files).unwrap();

    std::fs::write(one.path().join("ca.crt"), second).unwrap();
    let error = at.issue(&order(node("node-2"), one.path()), now()).unwrap_err();
    assert!(matches!(error, PkiError::Strangers { .. }), "{error}");
}

#[test]
fn a_folder_without_an_authority_says_how_to_make_one() {
    let folder = tempfile::tempdir().unwrap();
    let error = Folder::at(folder.path())
        .issue(&order(node("node-1"), folder.path()), now())
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("ca.crt") && error.contains("holdfast pki init"),
        "{error}"
    );
}

#[test]
fn write_keeps_existing_file_and_ignores_stale_temp_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node-1.key");
    std::fs::write(folder.path().join("node-1.key.tmp"), "half").unwrap();
    write::write(&path, "first", 0o600, Existing::Keep).unwrap();
    let error = write::write(&path, "second", 0o600, Existing::Keep).unwrap_err();
    assert!(
        matches!(&error, PkiError::Exists(kept) if *kept == path),
        "{error}"
    );
    let kept = ("node-1.key".to_owned(), b"first".to_vec());
    assert_eq!(contents(folder.path()), BTreeSet::from([kept]));
    write::write(&path, "third", 0o640, Existing::Replace).unwrap();
    let replaced = ("node-1.key".to_owned(), b"third".to_vec());
    assert_eq!(contents(folder.path()), BTreeSet::from([replaced]));
    assert_eq!(mode(&path), 0o640);
}

#[test]
fn a_renewal_keeps_the_start_date_and_must_gain_something() {
    let authority = || {
        Authority::create("test", Validity::days(now(), 3650).unwrap())
            .unwrap()
            .0
    };
    let own = authority();
    let validity = Validity::days(now(), 365).unwrap();
    let issued = own.issue(&node("one"), validity).unwrap();
    let current = CertificateDer::from_pem_slice(issued.certificate.as_bytes()).unwrap();
    let ahead = std::time::SystemTime::from(now() + time::Duration::days(300));
    for (issuer, days, supersedes) in [(&own, 365, true), (&own, 1, false), (&authority(), 1, true)] {
        let pem = issuer
            .renew_at(NodeName::new("one").unwrap(), &current, days, ahead)
            .unwrap();
        let renewed = CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        let (_, parsed) = X509Certificate::from_der(&renewed).unwrap();
        assert_eq!(
            parsed.validity().not_before.timestamp(),
            validity.from.unix_timestamp()
        );
        assert_eq!(Authority::supersedes(&renewed, &current).unwrap(), supersedes);
    }
}
