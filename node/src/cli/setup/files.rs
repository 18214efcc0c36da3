//! The files that `init` and `join` write.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf, absolute};

use node_cluster::enrollment::bundle::{
    Bundle, CA_CERTIFICATE, CA_KEY, CLUSTER_SECRET, FILES, OLD_CERTIFICATE,
};
use node_cluster::enrollment::{Member, check_path};
use node_cluster::renewal::DAYS;
use node_common::human::printable;
use node_config::tls::shut_out::FENCE;
use node_config::{Loader, SavedCluster, merge};
use node_crypto::ClusterSecret;
use node_crypto::keys::held;
use node_server::pki::{Authority, Existing, Subject, write_file};
use rustix::process::geteuid;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{Error, Machine, variables};

/// The configuration that the package installs. It is overwritten without a copy.
const SAMPLE: &str = include_str!("../../../../deploy/package/config.yaml");
/// The SHA-256 of the sample of release 0.7.0, which an upgrade leaves in place.
const EARLIER_SAMPLE: &str = "b3bfbc5cce8db8fbd0c916a42a7f8e40e881f152114055a4944a1f378f85fbf9";
const HEADER: &str = "\
# The keys of this node. Check a change with `holdfast config check FILE`, and apply it with
# `systemctl reload holdfast`. For backends, users and the other cluster settings, run `holdfast admin cluster settings edit`.
";
const CERTIFICATE: &str = "node.crt";
const KEY: &str = "node.key";
const SETTINGS: &str = "cluster.settings";
/// Further listeners, which another machine may have bound to its own address.
const LISTENERS: [&str; 4] = [
    "/ui/listen_addr",
    "/admin_api/listen_addr",
    "/metrics/address",
    "/telemetry/metrics/listen",
];

/// Names what is kept of a machine's earlier membership.
pub(super) fn replaced_suffix() -> String {
    format!("replaced-{}", raft_time::timestamp().strftime("%Y%m%dT%H%M%S"))
}

fn host_of(member: &Member) -> &str {
    member.address.rsplit_once(':').map_or("", |(host, _)| host)
}

/// The certificate names the machine's address, so that it can serve S3 too.
pub(super) fn subject(member: &Member) -> Result<Subject, Error> {
    let host = host_of(member);
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    Ok(Subject::Peer {
        name: member.name.parse()?,
        hosts: Vec::from_iter(address.is_none().then(|| host.to_owned())),
        addresses: Vec::from_iter(address),
    })
}

fn check_empty(folder: &Path) -> Result<(), Error> {
    let mut entries = fs::read_dir(folder).into_iter().flatten().flatten();
    if entries.any(|entry| entry.file_name() != "lost+found") {
        return Err(in_use(folder));
    }
    Ok(())
}

fn is_sample(config: &[u8]) -> bool {
    config == SAMPLE.as_bytes() || hex::encode(Sha256::digest(config)) == EARLIER_SAMPLE
}

fn in_use(path: &Path) -> Error {
    format!(
        "{} exists, so this machine may belong to a cluster; if not, move it away",
        path.display()
    )
    .into()
}

/// Sets the key with a dotted path.
fn set(config: &mut Value, key: &str, value: impl serde::Serialize) {
    merge(
        config,
        &key.rsplit('.')
            .fold(json!(value), |inner, name| json!({name: inner})),
    );
}

fn remove(config: &mut Value, section: &str, keys: &[&str]) {
    if let Some(section) = config.get_mut(section).and_then(Value::as_object_mut) {
        section.retain(|key, _| !keys.contains(&key.as_str()));
    }
}

/// The path of the S3 certificate, unless that is the node certificate.
fn separate_s3_certificate(config: &Value) -> Option<&str> {
    let file = config.pointer("/server/tls/cert_file")?;
    let is_separate = config.pointer("/cluster/tls/cert_file") != Some(file);
    file.as_str().filter(|_| is_separate)
}

impl Machine {
    pub(super) fn key_path(&self, name: &str) -> std::io::Result<PathBuf> {
        absolute(self.config_dir.join("keys").join(name))
    }

    pub(super) fn check_unconfigured(&self) -> Result<(), Error> {
        check_empty(&self.config_dir.join("keys"))?;
        if fs::read(self.config_file()).is_ok_and(|text| !is_sample(&text)) {
            return Err(in_use(&self.config_file()));
        }
        Ok(())
    }

    /// Refuses a machine with a configuration, with metadata, or with a backend on one of `disks`.
    pub(super) fn check_unused<'a>(&self, disks: impl IntoIterator<Item = &'a PathBuf>) -> Result<(), Error> {
        self.check_unconfigured()?;
        check_empty(&self.state_dir.join("metadata"))?;
        disks
            .into_iter()
            .try_for_each(|disk| check_empty(&disk.join(".holdfast")))
    }

    /// Creates the directories, and so fails before the machine is admitted.
    pub(super) fn prepare(&self, member: &Member) -> Result<(), Error> {
        if self.s3_port == self.peer_port
            || self.admin_port == self.peer_port
            || self.s3_port == self.admin_port
        {
            return Err("--s3-port, --peer-port and --admin-port must differ".into());
        }
        self.metrics_listener()?;
        let metadata = absolute(self.state_dir.join("metadata"))?;
        member.check()?;
        if member
            .disks()
            .any(|disk| metadata.starts_with(disk) || disk.starts_with(&metadata))
        {
            return Err(format!(
                "--disk overlaps with {}; use a separate directory",
                metadata.display()
            )
            .into());
        }
        for folder in [&self.config_dir, &self.state_dir]
            .into_iter()
            .chain(member.disks())
        {
            check_path(&absolute(folder)?)?;
            fs::create_dir_all(folder)
                .and_then(|()| tempfile::tempfile_in(folder))
                .map_err(|error| {
                    format!(
                        "cannot write to {}: {error}; run this as root, or choose another directory",
                        folder.display()
                    )
                })?;
        }
        let mut devices = std::collections::BTreeSet::new();
        for disk in &self.disk {
            if !devices.insert(node_backend::file_system::device(disk)?) && !self.same_filesystem {
                return Err(format!("{} is on the file system of another --disk, whose free space would count twice; mount it first, or pass --same-filesystem", disk.display()).into());
            }
        }
        Ok(())
    }

    /// Writes the keys, a new certificate and the configuration. `earlier` is that of a machine that rejoins.
    pub(super) fn install(
        &self,
        member: &Member,
        bundle: &Bundle,
        earlier: Option<Value>,
    ) -> Result<(), Error> {
        for folder in [&self.config_dir.join("keys"), &self.state_dir.join("metadata")]
            .into_iter()
            .chain(member.disks())
        {
            fs::create_dir_all(folder)?;
            self.hand_over(folder)?;
        }
        // Both belong to the node key that is replaced below.
        for path in [self.key_path(FENCE)?, self.key_path(OLD_CERTIFICATE)?] {
            if path.try_exists()? {
                fs::remove_file(path)?;
            }
        }
        if bundle.held().next().is_some() {
            let folder = self.key_path(held::FOLDER)?;
            fs::create_dir_all(&folder)?;
            self.hand_over(&folder)?;
        }
        let shared = FILES
            .iter()
            .filter_map(|(name, _)| bundle.files.get_key_value(*name));
        for (name, contents) in bundle
            .held()
            .chain(shared)
            .chain(bundle.previous_keys().map(|(_, name, key)| (name, key)))
        {
            keep_if_different(&self.key_path(name)?, contents)?;
            self.write_key(name, contents)?;
        }
        let authority = Authority::read(&self.key_path(CA_CERTIFICATE)?, &self.key_path(CA_KEY)?)?;
        let issued = authority.issue(&subject(member)?, authority.validity_for(DAYS)?)?;
        self.write_key(KEY, &issued.key)?;
        self.write_key(CERTIFICATE, &issued.certificate)?;
        // Cluster keys that are left in an earlier file must not count as a new edit.
        let saved = SavedCluster {
            file_keys: earlier.is_none().then(|| json!({})),
            ..bundle.cluster.clone()
        };
        self.write_key(
            SETTINGS,
            &saved.seal(&ClusterSecret::from_file(&self.key_path(CLUSTER_SECRET)?)?)?,
        )?;

        let mut config = earlier
            .clone()
            .map_or_else(|| self.inherited(member, bundle), Ok)?;
        self.configure(&mut config, member, bundle)?;
        self.apply_metrics_option(&mut config);
        if earlier.as_ref() != Some(&config) {
            self.write_config(&config)?;
        }
        // An earlier file may use variables that only the service has.
        if earlier.is_none() {
            Loader::new().file(&self.config_file()).load()?;
        }
        self.advise(member)
    }

    /// The other machine's node keys, with this machine's listeners and data directory.
    fn inherited(&self, member: &Member, bundle: &Bundle) -> Result<Value, Error> {
        let mut config = bundle.node_keys.clone();
        self.inherit_metrics_listener(&mut config)?;
        set(
            &mut config,
            "data_dir",
            absolute(self.state_dir.join("metadata"))?,
        );
        for (key, port) in [
            ("server.listen_addr", self.s3_port),
            ("cluster.peer_addr", self.peer_port),
            ("cluster.admin_addr", self.admin_port),
        ] {
            set(&mut config, key, SocketAddr::new(self.listen, port));
        }
        for pointer in LISTENERS {
            if let Some(value) = config.pointer_mut(pointer)
                && let Some(address) = value.as_str().and_then(|text| text.parse::<SocketAddr>().ok())
                && !(address.ip().is_loopback() || address.ip().is_unspecified())
            {
                *value = json!(format!("{}:{}", host_of(member), address.port()));
            }
        }
        if let Some(file) = separate_s3_certificate(&config) {
            eprintln!(
                "holdfast: the S3 certificate {} is not copied, so this machine serves its node certificate; install \
                 yours, and set server.tls.cert_file and server.tls.key_file in {}",
                printable(file),
                self.config_file().display()
            );
        }
        if config.pointer("/server/tls").is_some() {
            set(&mut config, "server.tls.cert_file", self.key_path(CERTIFICATE)?);
            set(&mut config, "server.tls.key_file", self.key_path(KEY)?);
        }
        remove(&mut config, "cache", &["dir", "disk_size"]);
        Ok(config)
    }

    /// Sets the keys that make the machine a member.
    fn configure(&self, config: &mut Value, member: &Member, bundle: &Bundle) -> Result<(), Error> {
        remove(config, "cluster", &["peers", "join", "discovery"]);
        let own_encryption = config["encryption"].clone();
        // The master key may have been rotated while the machine was away.
        remove(
            config,
            "encryption",
            &[
                "master_key",
                "master_key_file",
                "master_key_seed",
                "previous_key_files",
                "previous_keys",
                "vault",
            ],
        );
        if let Some(encryption) = bundle.node_keys.get("encryption") {
            let mut encryption = encryption.clone();
            let mut kept = variables::keep(&own_encryption, &mut encryption, "encryption");
            // These get the paths of the received files below.
            kept.retain(|path| FILES.iter().all(|(_, key)| path != key));
            for path in kept {
                eprintln!(
                    "holdfast: {path} keeps its variable; check that the service has the current value"
                );
            }
            set(config, "encryption", encryption);
        }
        for (index, name, _) in bundle.previous_keys() {
            config["encryption"]["previous_keys"][index] =
                json!(format!("file:{}", self.key_path(name)?.display()));
        }
        set(config, "node_name", &member.name);
        set(config, "cluster.advertise_addr", &member.address);
        set(config, "cluster.tls.renew", true);
        let shared = FILES
            .into_iter()
            .filter(|(name, _)| bundle.files.contains_key(*name));
        let own = [
            (CERTIFICATE, "cluster.tls.cert_file"),
            (KEY, "cluster.tls.key_file"),
            (SETTINGS, "cluster.settings_file"),
        ];
        for (name, key) in shared.chain(own) {
            set(config, key, self.key_path(name)?);
        }
        if !bundle.cluster.is_founded {
            let founders = bundle
                .cluster
                .founders
                .iter()
                .map(|(name, addr)| json!({"name": name, "addr": addr}));
            set(config, "cluster.peers", Vec::from_iter(founders));
        }
        Ok(())
    }

    fn write_config(&self, config: &Value) -> Result<(), Error> {
        let file = self.config_file();
        keep_if_different(&file, SAMPLE)?;
        write_file(
            &file,
            &format!("{HEADER}{}", yaml_serde::to_string(config)?),
            0o640,
            Existing::Replace,
        )?;
        let owner = fs::metadata(&self.state_dir)?;
        let group = Some(owner.gid());
        let changed = chown(&file, None, group);
        if changed.is_err() && may_keep_files(geteuid().as_raw(), owner.uid()) {
            // The file's group is not the intended one.
            fs::set_permissions(&file, fs::Permissions::from_mode(0o600))?;
            return Ok(());
        }
        changed?;
        if fs::metadata(&self.config_dir)?.mode() & 0o011 == 0 {
            chown(&self.config_dir, None, group)?;
            fs::set_permissions(&self.config_dir, fs::Permissions::from_mode(0o750))?;
        }
        Ok(())
    }

    pub(super) fn write_key(&self, name: &str, contents: &str) -> Result<(), Error> {
        let path = self.key_path(name)?;
        write_file(&path, contents, 0o600, Existing::Replace)?;
        self.hand_over(&path)
    }

    /// Gives a file to the owner of the state directory, who runs the node.
    fn hand_over(&self, path: &Path) -> Result<(), Error> {
        let owner = fs::metadata(&self.state_dir)?;
        let changed = chown(path, Some(owner.uid()), Some(owner.gid()));
        if may_keep_files(geteuid().as_raw(), owner.uid()) {
            return Ok(());
        }
        Ok(changed.map_err(|error| format!("cannot change the owner of {}: {error}", path.display()))?)
    }

    fn advise(&self, member: &Member) -> Result<(), Error> {
        if fs::metadata(&self.state_dir)?.uid() == 0 && geteuid().is_root() {
            eprintln!(
                "holdfast: {} belongs to root, so only root can run this node; the package creates it for the user holdfast",
                self.state_dir.display()
            );
        }
        let state_dir = absolute(&self.state_dir)?;
        for disk in member.disks().filter(|disk| !disk.starts_with(&state_dir)) {
            eprintln!(
                "holdfast: let the service write to its disk: `systemctl edit holdfast`, and add ReadWritePaths={}",
                disk.display()
            );
        }
        Ok(())
    }
}

/// Keeps a file that is about to be replaced under another name. An old master key may be all that opens a backup.
fn keep_if_different(path: &Path, contents: &str) -> Result<(), Error> {
    if fs::read(path).is_ok_and(|old| old != contents.as_bytes()) {
        let kept = path.with_added_extension(replaced_suffix());
        fs::hard_link(path, &kept)?;
        eprintln!("holdfast: kept the old file as {}", kept.display());
    }
    Ok(())
}

/// Whether the state directory's `owner` can read the files of `user` even if handing them over fails. It fails on a
/// container's volume whose owner or group is root.
fn may_keep_files(user: u32, owner: u32) -> bool {
    owner == user || owner == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_separate_s3_certificate_is_named() {
        let tls = |file: &str| json!({"tls": {"cert_file": file}});
        for (server, cluster, expected) in [
            (tls("/s3.crt"), tls("/node.crt"), Some("/s3.crt")),
            (tls("/s3.crt"), Value::Null, Some("/s3.crt")),
            (tls("/node.crt"), tls("/node.crt"), None),
            (json!({"tls": {}}), Value::Null, None),
        ] {
            let config = json!({"server": server, "cluster": cluster});
            assert_eq!(separate_s3_certificate(&config), expected, "{config}");
        }
    }

    #[test]
    fn only_another_unprivileged_owner_needs_the_handover() {
        assert!(may_keep_files(1000, 1000));
        assert!(may_keep_files(1000, 0));
        assert!(!may_keep_files(1000, 999));
        assert!(!may_keep_files(0, 999));
    }
}
