//! The `cluster` section.

use node_crypto::ClusterSecret;
use raft_types::NodeName;

use super::{Diagnostics, invalid_name};
use crate::schema::cluster::{ClusterKeys, PeerKeys, PeerTlsKeys};
use crate::schema::field::Entry;
use crate::schema::tree::{Value, read};
use crate::schema::{Form, RootKeys};
use crate::tls::credentials::{Credentials, PeerFiles};
use crate::tls::{FromFiles, TlsFile};
use crate::values::forms::{ListenAddr, ListenHost};
use crate::{
    BackendKind, BackendSettings, ClusterConfig, DiscoveryConfig, JoinConfig, PeerConfig, Sharing,
    TokenSource,
};

/// What this node says of itself outside the section.
pub(super) struct LocalNode<'a> {
    /// Its name, if it is one.
    pub(super) name: Option<&'a NodeName>,
    /// Its other listeners, by their keys.
    pub(super) listeners: Vec<(&'a str, &'a ListenAddr)>,
}

/// Builds the section, where there is one.
pub(super) fn build(
    root: &RootKeys,
    itself: &LocalNode<'_>,
    findings: &mut Diagnostics,
) -> Option<ClusterConfig> {
    let section = root.cluster.checked()?;
    if !root.node_name.is_given() {
        findings.problem(
            root.node_name.path(),
            "is required when `cluster` is set: peers identify this node by its name",
        );
    }
    let peers = peers(section, findings);
    if let Some(name) = itself.name
        && section.peers.is_given()
        && !section.peers.is_wrong()
        && !names(section, name)
    {
        findings.problem(
            section.peers.path(),
            format!("does not include this node, {name}; list every founding node, including this one"),
        );
    }
    listeners(section, itself, findings);
    if section
        .voters
        .checked()
        .is_some_and(|voters| voters.is_multiple_of(2))
    {
        findings.problem(
            section.voters.path(),
            "must be odd: an even number tolerates no more failures than the odd number below it",
        );
    }
    let join = join(section, findings);
    let discovery = discovery(section, findings);
    check_secret_file(section, findings);
    let tls = tls(&section.tls, itself.name, findings);
    let advertise_addr = advertise_addr(section, itself.name, &peers, findings);
    check_name(section, findings);
    if section.peer_addr.is_wrong() || section.admin_addr.is_wrong() || section.leader_wait.is_wrong() {
        return None;
    }
    Some(ClusterConfig::from_keys(
        section,
        advertise_addr?,
        peers,
        tls?,
        join,
        *section.tls.renew,
        section.tls.ca_key_file.value(),
        discovery,
        section
            .digest_interval
            .is_given()
            .then_some(*section.digest_interval),
    ))
}

/// Whether the file speaks of more nodes than this one.
pub(super) fn has_others(section: &ClusterKeys) -> bool {
    section.peers.len() > 1 || section.join.is_given() || section.discovery.is_given()
}

fn discovery(section: &ClusterKeys, findings: &mut Diagnostics) -> Option<DiscoveryConfig> {
    let keys = section.discovery.checked()?;
    if section.peers.is_given() || section.join.is_given() {
        findings.problem(
            section.discovery.path(),
            "conflicts with peers and join; set only one of the three",
        );
    }
    let founder = NodeName::new(keys.founder.as_deref()?)
        .map_err(|invalid| findings.problem(keys.founder.path(), invalid_name(&invalid)));
    Some(DiscoveryConfig {
        founder: founder.ok()?,
        addresses_file: keys.addresses_file.value()?,
    })
}

/// How the node joins a cluster, where the section says so.
fn join(section: &ClusterKeys, findings: &mut Diagnostics) -> Option<JoinConfig> {
    let join = section.join.checked()?;
    if section.peers.is_given() {
        findings.problem(
            section.join.path(),
            "conflicts with peers; set peers to create a cluster or join to enter an existing one, not both",
        );
    }
    if join.addresses.as_ref().is_some_and(Vec::is_empty) {
        findings.problem(join.addresses.path(), "must list at least one node");
    }
    let mut addresses = Vec::new();
    for (place, text) in join.addresses.iter().flatten().enumerate() {
        match read(Form::Endpoint, text) {
            Ok(Value::Address(address)) => addresses.push(address.to_string()),
            Ok(_) => {}
            Err(why) => findings.problem(
                format!("{}[{place}]", join.addresses.path()),
                format!("{text:?} is invalid: {why}"),
            ),
        }
    }
    let token = match (join.token.is_given(), join.token_file.is_given()) {
        (true, false) => join.token.value().map(TokenSource::Text),
        (false, true) => join.token_file.value().map(TokenSource::File),
        (true, true) => {
            findings.problem(
                join.token_file.path(),
                "conflicts with token; set only one of them",
            );
            None
        }
        (false, false) => {
            findings.problem(
                join.token.path(),
                "is required unless token_file is set; create one with `holdfast admin cluster nodes token`",
            );
            None
        }
    };
    Some(JoinConfig {
        token: token?,
        addresses,
    })
}

/// What other nodes would not see of the backends.
pub(super) fn sharing(root: &RootKeys, backends: &[BackendSettings], findings: &mut Diagnostics) {
    for BackendSettings { name, kind, .. } in backends {
        let why = match kind {
            BackendKind::Fs {
                sharing: Sharing::Shared,
                ..
            }
            | BackendKind::S3(_)
            | BackendKind::Node { .. } => continue,
            BackendKind::Fs { .. } => format!(
                "backend {name} is a node-local directory; in a multi-node cluster, mount it at this path \
                 on every node and set shared: true"
            ),
            BackendKind::Memory => format!(
                "backend {name} is an in-memory backend, which cannot be used in a multi-node cluster"
            ),
        };
        let section = root
            .backends
            .iter()
            .find(|section| section.name.as_deref() == Some(name.as_str()));
        let path = section.map_or(root.backends.path(), |section| section.shared.path());
        findings.problem(path, why);
    }
}

/// The same rules hold for names of nodes, so that both can stand wherever one can.
fn check_name(section: &ClusterKeys, findings: &mut Diagnostics) {
    if let Some(name) = section.name.checked()
        && let Err(invalid) = NodeName::new(name.as_str())
    {
        findings.problem(
            section.name.path(),
            format!("is not a valid cluster name: {}", invalid.rule),
        );
    }
}

fn peers(section: &ClusterKeys, findings: &mut Diagnostics) -> Vec<PeerConfig> {
    let mut built: Vec<(&Entry<PeerKeys>, PeerConfig)> = Vec::new();
    for peer in section.peers.iter() {
        let name = peer.name.as_deref().and_then(|name| match NodeName::new(name) {
            Ok(name) => Some(name),
            Err(invalid) => {
                findings.problem(peer.name.path(), invalid_name(&invalid));
                None
            }
        });
        let addr = peer.addr.as_ref().map(ListenAddr::to_string);
        let alike = |one: &str, other: &str| one.eq_ignore_ascii_case(other);
        for (other, before) in &built {
            // Files are named after nodes, and not every file system tells case apart.
            if name
                .as_ref()
                .is_some_and(|name| alike(name.as_str(), before.name.as_str()))
            {
                findings.problem(
                    peer.name.path(),
                    format!("duplicates the node name at {}", other.name.path()),
                );
            }
            if addr.as_ref().is_some_and(|addr| alike(addr, &before.addr)) {
                findings.problem(
                    peer.addr.path(),
                    format!("duplicates the node address at {}", other.addr.path()),
                );
            }
        }
        if let (Some(name), Some(addr)) = (name, addr) {
            built.push((peer, PeerConfig { name, addr }));
        }
    }
    built.into_iter().map(|(_, peer)| peer).collect()
}

fn names(section: &ClusterKeys, name: &NodeName) -> bool {
    section
        .peers
        .iter()
        .any(|peer| peer.name.as_deref() == Some(name.as_str()))
}

/// Two listeners of one process on one port.
fn listeners(section: &ClusterKeys, itself: &LocalNode<'_>, findings: &mut Diagnostics) {
    let mut taken = itself.listeners.clone();
    for key in [&section.peer_addr, &section.admin_addr] {
        let Some(address) = key.checked() else {
            continue;
        };
        if let Some((other, _)) = taken.iter().find(|(_, other)| other.collides_with(address)) {
            findings.problem(key.path(), format!("uses the same port as {other}, {address}"));
        }
        taken.push((key.path(), address));
    }
}

fn advertise_addr(
    section: &ClusterKeys,
    name: Option<&NodeName>,
    peers: &[PeerConfig],
    findings: &mut Diagnostics,
) -> Option<String> {
    if section.advertise_addr.is_given() {
        return section.advertise_addr.as_ref().map(ListenAddr::to_string);
    }
    let own = peers.iter().find(|peer| Some(&peer.name) == name);
    if let Some(own) = own {
        return Some(own.addr.clone());
    }
    // That the peers do not name this node is a problem of its own.
    if section.peers.is_given() {
        return None;
    }
    let listening = section.peer_addr.checked()?;
    if is_reachable(listening) {
        return Some(listening.to_string());
    }
    findings.problem(
        section.advertise_addr.path(),
        "is required: neither peers nor peer_addr gives an address at which other nodes can reach this one",
    );
    None
}

fn is_reachable(address: &ListenAddr) -> bool {
    let somewhere = match &address.host {
        ListenHost::Any => false,
        ListenHost::Ip(ip) => !ip.is_unspecified(),
        ListenHost::Name(_) => true,
    };
    somewhere && address.port != 0
}

fn check_secret_file(section: &ClusterKeys, findings: &mut Diagnostics) {
    let path = section.secret_file.path();
    if has_others(section) && !section.secret_file.is_given() {
        findings.problem(
            path,
            "is required in a multi-node cluster; create it with `holdfast pki init`",
        );
    }
    if section.settings_file.is_given() && !section.secret_file.is_given() {
        findings.problem(
            section.settings_file.path(),
            "requires secret_file, which encrypts it",
        );
    }
    if let Some(file) = section.secret_file.as_deref()
        && let Err(error) = ClusterSecret::from_file(file)
    {
        findings.problem(path, error.to_string());
    }
}

fn tls(
    section: &Entry<PeerTlsKeys>,
    name: Option<&NodeName>,
    findings: &mut Diagnostics,
) -> Option<PeerFiles> {
    let files = PeerFiles {
        ca_file: section.ca_file.value()?,
        cert_file: section.cert_file.value()?,
        key_file: section.key_file.value()?,
        name: name?.clone(),
    };
    match Credentials::read(&files) {
        Ok(credentials) => {
            for warning in credentials.warnings() {
                findings.warning(section.path(), warning);
            }
        }
        Err(error) => {
            let key = match error.file() {
                TlsFile::Authorities => section.ca_file.path(),
                TlsFile::Certificate => section.cert_file.path(),
                TlsFile::Key => section.key_file.path(),
            };
            findings.problem(key, error.to_string());
        }
    }
    Some(files)
}
