use node_config::MasterKeySource;
use node_config::tls::credentials::{PeerFiles, PeerTls};
use node_config::tls::shut_out::{
    digest, is_replaced, issuer_name, roots, served_certificate, without_replaced,
};
use node_crypto::keys::held::{MASTER, list};
use node_crypto::{ClusterSecret, DomainId, Purpose};
use node_server::pki::Subject;
use raft_types::Digest;
use raft_types::secrets::{Credential, Participant, Phase, Plan, Replacement, ReplacementKind};
use tempfile::TempDir;

use super::exchange::keys_for;
use super::held::Held;
use crate::enrollment::bundle::new_authority;
use crate::enrollment::random;

fn machine() -> (TempDir, Held) {
    let folder = tempfile::tempdir().unwrap();
    let held = Held {
        secret_file: folder.path().join("cluster.secret"),
        master: Some(MasterKeySource::File(folder.path().join("master.key"))),
        serves_tls: true,
    };
    let (authority, root) = new_authority().unwrap();
    let subject = Subject::Peer {
        name: "a".parse().unwrap(),
        hosts: Vec::new(),
        addresses: Vec::new(),
    };
    let own = authority
        .issue(&subject, authority.validity_for(9).unwrap())
        .unwrap();
    for (name, issued) in [("ca", root), ("node", own)] {
        held.write(&format!("{name}.crt"), &issued.certificate).unwrap();
        held.write(&format!("{name}.key"), &issued.key).unwrap();
    }
    for name in ["cluster.secret", "master.key"] {
        held.write(name, &hex::encode(random::<32>().unwrap())).unwrap();
    }
    (folder, held)
}

fn trusts(held: &Held, certificate: &str) -> bool {
    let files = PeerFiles {
        name: "a".parse().unwrap(),
        ca_file: held.path("ca.crt"),
        cert_file: held.path(certificate),
        key_file: held.path("node.key"),
    };
    PeerTls::load(files).is_ok()
}

/// Performs every step twice, as after a crash.
fn replace(held: &Held, kind: ReplacementKind) -> Digest {
    let id = held.generate(kind, &[]).unwrap();
    let set = held.set(id).unwrap();
    for _ in 0..2 {
        held.distribute(&set).unwrap();
        assert!(trusts(held, "node.crt"));
        held.certify(id, &set).unwrap();
        assert!(trusts(held, "node.crt"));
        held.switch(id, &set).unwrap();
        assert!(trusts(held, "node.crt"));
    }
    for (name, contents) in held.files_after(id).unwrap() {
        assert_eq!(held.read(&name).unwrap(), contents);
    }
    id
}

#[test]
fn only_s3_keeps_the_old_authority() {
    let (_folder, held) = machine();
    let certificate = held.read("node.crt").unwrap();
    let first = roots(&held.read("ca.crt").unwrap()).next().unwrap();
    replace(&held, ReplacementKind::ShutOut);
    assert_eq!(held.old_authority(), Some(first));
    replace(&held, ReplacementKind::ShutOut);
    assert!(!trusts(&held, "held/node.crt"));
    let served = served_certificate(&held.path("node.crt"));
    assert_eq!(std::fs::read_to_string(served).unwrap(), certificate);

    held.drop_old_authorities().unwrap();
    let left = held.read("ca.crt").unwrap();
    assert_eq!(held.old_authority(), None);
    assert_eq!(without_replaced(&left), left);
    assert!(is_replaced(&left, first));
    assert!(trusts(&held, "node.crt"));
}

#[test]
fn a_new_secret_ends_sessions_and_keeps_stored_data() {
    let (_folder, held) = machine();
    let read = || ClusterSecret::from_file(&held.secret_file).unwrap();
    let lost = read();
    let running = read();
    assert!(!held.was_shut_out());
    replace(&held, ReplacementKind::ShutOut);
    assert!(held.was_shut_out());
    assert!(running.advance_to(&read()));
    assert!(!running.advance_to(&lost));
    assert_eq!(running.generations(), 2);
    for purpose in Purpose::ALL {
        let old = lost.seal(purpose, b"", b"text").unwrap();
        let ends = matches!(purpose, Purpose::SessionTokens | Purpose::JoinTokens);
        assert_eq!(running.open(purpose, b"", &old).is_err(), ends);
        let new = running.seal(purpose, b"", b"text").unwrap();
        let is_stable = matches!(purpose, Purpose::Fingerprints | Purpose::ListTokens);
        assert_eq!(lost.open(purpose, b"", &new).is_ok(), is_stable);
    }
}

#[test]
fn master_keys_stay_until_dropped() {
    let (_folder, held) = machine();
    let domain = DomainId([1; 16]);
    let earlier = replace(&held, ReplacementKind::MasterKey);
    let current = replace(&held, ReplacementKind::MasterKey);
    assert_eq!(list(&held.secret_file, MASTER).unwrap().len(), 3);
    let unwanted = held.master_of(earlier, domain).unwrap().unwrap();
    held.drop_masters(domain, |id| id == unwanted).unwrap();
    assert_eq!(list(&held.secret_file, MASTER).unwrap().len(), 2);
    assert!(held.set(earlier).is_err());
    assert!(held.set(current).is_ok());
}

#[test]
fn only_confirmed_nodes_get_the_keys() {
    let (_folder, held) = machine();
    let with_key = |key: &str| Participant {
        name: "b".parse().unwrap(),
        public_key: digest(key.as_bytes()),
    };
    let kind = ReplacementKind::ShutOut;
    let members = vec![with_key("own")];
    let id = held.generate(kind, &members).unwrap();
    let mut row = Replacement {
        plan: Plan {
            id,
            kind,
            members,
            lost: Vec::new(),
        },
        phase: Phase::Fence,
        completed: Vec::new(),
        phase_index: 1,
    };
    assert!(keys_for(&held, &row, &with_key("own")).is_err());
    row.phase = Phase::Distribute;
    assert!(keys_for(&held, &row, &with_key("own")).is_ok());
    assert!(keys_for(&held, &row, &with_key("other")).is_err());
    row.plan.members.push(with_key("other"));
    assert!(keys_for(&held, &row, &with_key("other")).is_err());
}

#[test]
fn only_certificates_of_a_replaced_authority_are_marked() {
    let (_folder, held) = machine();
    held.write("balancer.crt", &held.read("node.crt").unwrap())
        .unwrap();
    let is_marked = |file: &str| {
        let mark = Credential::Secret(issuer_name(&held.path(file)).unwrap()).id();
        held.exposure_marks().unwrap().contains(&mark)
    };
    assert!(!is_marked("balancer.crt"));
    replace(&held, ReplacementKind::ShutOut);
    assert!(is_marked("balancer.crt"));
    assert!(!is_marked("node.crt"));
}

#[test]
fn a_supplied_master_key_names_its_setting() {
    let (_folder, mut held) = machine();
    held.master = Some(MasterKeySource::File(held.path("master-2.key")));
    let refusal = held.volunteer().unwrap_err().to_string();
    assert!(refusal.contains("encryption.master_key_file"), "{refusal}");
}
