//! The `cluster` section.

use std::path::{Path, PathBuf};

use node_crypto::ClusterSecret;
use raft_types::NodeName;

use super::{Diagnostics, invalid_name};
use crate::config::cluster::{BackendKind, BackendSettings, Sharing};
use crate::config::forms::{ListenAddr, ListenHost};
use crate::config::peers::{ClusterConfig, JoinConfig, PeerConfig, TokenSource};
use crate::config::schema::Form;
use crate::config::tree::{Section, Value, read};
use crate::peers::{Credentials, PeerFiles};
use crate::tls::{FromFiles, TlsFile};

/// What this node says of itself outside the section.
pub(super) struct LocalNode<'a> {
    /// Its name, if it is one.
    pub(super) name: Option<&'a NodeName>,
    /// Its other listeners, by their keys.
    pub(super) listeners: Vec<(String, &'a ListenAddr)>,
}

/// Builds the section, where there is one.
pub(super) fn build(
    root: &Section,
    itself: &LocalNode<'_>,
    findings: &mut Diagnostics,
) -> Option<ClusterConfig> {
    if !root.gives("cluster") || root.is_wrong("cluster") {
        return None;
    }
    let section = root.section("cluster");
    if !root.gives("node_name") {
        findings.problem(
            "node_name",
            "is required when `cluster` is set: peers identify this node by its name",
        );
    }
    let peers = peers(&section, findings);
    if let Some(name) = itself.name
        && section.gives("peers")
        && !section.is_wrong("peers")
        && !names(&section, name)
    {
        findings.problem(
            section.path_of("peers"),
            format!("does not include this node, {name}; list every founding node, including this one"),
        );
    }
    listeners(&section, itself, findings);
    let voters = section.count("voters").unwrap_or(1);
    if voters.is_multiple_of(2) {
        findings.problem(
            section.path_of("voters"),
            "must be odd: an even number tolerates no more failures than the odd number below it",
        );
    }
    let join = join(&section, findings);
    let secret_file = secret_file(&section, findings);
    let tls = tls(&section.section("tls"), itself.name, findings);
    let advertise_addr = advertise_addr(&section, itself.name, &peers, findings);
    Some(ClusterConfig {
        name: cluster_name(&section, findings),
        peer_addr: section.address("peer_addr").cloned()?,
        advertise_addr: advertise_addr?,
        admin_addr: section.address("admin_addr").cloned()?,
        peers,
        tls: tls?,
        secret_file,
        leader_wait: section.time("leader_wait")?,
        voters: usize::try_from(voters).ok()?,
        join,
    })
}

/// Whether the file speaks of more nodes than this one.
pub(super) fn has_others(root: &Section) -> bool {
    let section = root.section("cluster");
    section.sections("peers").len() > 1 || section.gives("join")
}

/// How the node joins a cluster, where the section says so.
fn join(section: &Section, findings: &mut Diagnostics) -> Option<JoinConfig> {
    if !section.gives("join") || section.is_wrong("join") {
        return None;
    }
    let join = section.section("join");
    if section.gives("peers") {
        findings.problem(
            &join.path,
            "conflicts with peers; set peers to create a cluster or join to enter an existing one, not both",
        );
    }
    if join.texts("addresses").is_some_and(<[_]>::is_empty) {
        findings.problem(join.path_of("addresses"), "must list at least one node");
    }
    let mut addresses = Vec::new();
    for (place, text) in join.texts("addresses").into_iter().flatten().enumerate() {
        match read(Form::Endpoint, text) {
            Ok(Value::Address(address)) => addresses.push(address.to_string()),
            Ok(_) => {}
            Err(why) => findings.problem(
                format!("{}[{place}]", join.path_of("addresses")),
                format!("{text:?} is invalid: {why}"),
            ),
        }
    }
    let token = match (join.gives("token"), join.gives("token_file")) {
        (true, false) => join.secret("token").cloned().map(TokenSource::Text),
        (false, true) => join
            .text("token_file")
            .map(|path| TokenSource::File(PathBuf::from(path))),
        (true, true) => {
            findings.problem(
                join.path_of("token_file"),
                "conflicts with token; set only one of them",
            );
            None
        }
        (false, false) => {
            findings.problem(
                join.path_of("token"),
                "is required unless token_file is set; create one with `holdfast admin nodes token`",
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
pub(super) fn sharing(root: &Section, backends: &[BackendSettings], findings: &mut Diagnostics) {
    for BackendSettings { name, kind, .. } in backends {
        let why = match kind {
            BackendKind::Fs {
                sharing: Sharing::Shared,
                ..
            }
            | BackendKind::S3(_) => continue,
            BackendKind::Fs { .. } => format!(
                "backend {name} is a node-local directory; in a multi-node cluster, mount it at this path \
                 on every node and set shared: true"
            ),
            BackendKind::Memory => format!(
                "backend {name} is an in-memory backend, which cannot be used in a multi-node cluster"
            ),
        };
        let section = root
            .sections("backends")
            .iter()
            .find(|section| section.text("name") == Some(name.as_str()));
        let path = section.map_or_else(|| "backends".to_owned(), |section| section.path_of("shared"));
        findings.problem(path, why);
    }
}

/// The same rules hold for names of nodes, so that both can stand wherever one can.
fn cluster_name(section: &Section, findings: &mut Diagnostics) -> String {
    let name = section.text("name").unwrap_or_default();
    if let Err(invalid) = NodeName::new(name)
        && !section.is_wrong("name")
    {
        findings.problem(
            section.path_of("name"),
            format!("is not a valid cluster name: {}", invalid.rule),
        );
    }
    name.to_owned()
}

fn peers(section: &Section, findings: &mut Diagnostics) -> Vec<PeerConfig> {
    let mut built: Vec<(&Section, PeerConfig)> = Vec::new();
    for peer in section.sections("peers") {
        let name = peer.text("name").and_then(|name| match NodeName::new(name) {
            Ok(name) => Some(name),
            Err(invalid) => {
                findings.problem(peer.path_of("name"), invalid_name(&invalid));
                None
            }
        });
        let addr = peer.address("addr").map(ListenAddr::to_string);
        let alike = |one: &str, other: &str| one.eq_ignore_ascii_case(other);
        for (other, before) in &built {
            // Files are named after nodes, and not every file system tells case apart.
            if name
                .as_ref()
                .is_some_and(|name| alike(name.as_str(), before.name.as_str()))
            {
                findings.problem(
                    peer.path_of("name"),
                    format!("duplicates the node name at {}", other.path_of("name")),
                );
            }
            if addr.as_ref().is_some_and(|addr| alike(addr, &before.addr)) {
                findings.problem(
                    peer.path_of("addr"),
                    format!("duplicates the node address at {}", other.path_of("addr")),
                );
            }
        }
        if let (Some(name), Some(addr)) = (name, addr) {
            built.push((peer, PeerConfig { name, addr }));
        }
    }
    built.into_iter().map(|(_, peer)| peer).collect()
}

fn names(section: &Section, name: &NodeName) -> bool {
    let peers = section.sections("peers");
    peers.iter().any(|peer| peer.text("name") == Some(name.as_str()))
}

/// Two listeners of one process on one port.
fn listeners(section: &Section, itself: &LocalNode<'_>, findings: &mut Diagnostics) {
    let mut taken: Vec<_> = itself
        .listeners
        .iter()
        .map(|(key, address)| (key.clone(), *address))
        .collect();
    for key in ["peer_addr", "admin_addr"] {
        let Some(address) = section.address(key) else {
            continue;
        };
        if let Some((other, _)) = taken.iter().find(|(_, other)| other.collides_with(address)) {
            findings.problem(
                section.path_of(key),
                format!("uses the same port as {other}, {address}"),
            );
        }
        taken.push((section.path_of(key), address));
    }
}

fn advertise_addr(
    section: &Section,
    name: Option<&NodeName>,
    peers: &[PeerConfig],
    findings: &mut Diagnostics,
) -> Option<String> {
    if section.gives("advertise_addr") {
        return section.address("advertise_addr").map(ListenAddr::to_string);
    }
    let own = peers.iter().find(|peer| Some(&peer.name) == name);
    if let Some(own) = own {
        return Some(own.addr.clone());
    }
    // That the peers do not name this node is a problem of its own.
    if section.gives("peers") {
        return None;
    }
    let listening = section.address("peer_addr")?;
    if is_reachable(listening) {
        return Some(listening.to_string());
    }
    findings.problem(
        section.path_of("advertise_addr"),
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

fn secret_file(section: &Section, findings: &mut Diagnostics) -> Option<PathBuf> {
    let path = section.path_of("secret_file");
    let Some(file) = section.text("secret_file") else {
        let has_others = section.sections("peers").len() > 1 || section.gives("join");
        if has_others && !section.gives("secret_file") {
            findings.problem(
                path,
                "is required in a multi-node cluster; create it with `holdfast pki init`",
            );
        }
        return None;
    };
    if let Err(error) = ClusterSecret::from_file(Path::new(file)) {
        findings.problem(path, error.to_string());
    }
    Some(PathBuf::from(file))
}

fn tls(section: &Section, name: Option<&NodeName>, findings: &mut Diagnostics) -> Option<PeerFiles> {
    let path = |key: &str| section.text(key).map(PathBuf::from);
    let files = PeerFiles {
        ca_file: path("ca_file")?,
        cert_file: path("cert_file")?,
        key_file: path("key_file")?,
        name: name?.clone(),
    };
    match Credentials::read(&files) {
        Ok(credentials) => {
            for warning in credentials.warnings() {
                findings.warning(&section.path, warning);
            }
        }
        Err(error) => {
            let key = match error.file() {
                TlsFile::Authorities => "ca_file",
                TlsFile::Certificate => "cert_file",
                TlsFile::Key => "key_file",
            };
            findings.problem(section.path_of(key), error.to_string());
        }
    }
    Some(files)
}
