//! The files that `init` and `join` write.

use std::fmt::Write;
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf, absolute};
use std::{fs, io};

use raft_types::BackendName;

use super::{CONFIG_FILE, Error, Founding, Machine, Member};
use crate::config::{Loader, is_host_name};
use crate::pki::{Existing, write_file};

/// The configuration that the package installs. It is the only one that is overwritten.
const SAMPLE: &str = include_str!("../../../../deploy/package/config.yaml");

/// Checks what another machine says of itself, because that goes into every node's file.
pub(super) fn check_member(member: &Member) -> Result<(), Error> {
    BackendName::new(member.name.as_str())?;
    let named = member
        .address
        .rsplit_once(':')
        .is_some_and(|(host, port)| is_host_name(host) && port.parse::<u16>().is_ok());
    if !named && member.address.parse::<SocketAddr>().is_err() {
        return Err("the address is not HOST:PORT".into());
    }
    quoted(&member.disk).map(drop)
}

/// A path as a YAML string. `${` would be expanded.
fn quoted(path: &Path) -> Result<String, Error> {
    let text = path.to_str().filter(|text| {
        path.is_absolute() && text.len() <= 1024 && !text.contains("${") && !text.contains("..")
    });
    Ok(serde_json::to_string(text.ok_or(
        "a directory must be UTF-8 of at most 1,024 bytes, without `${` or `..`",
    )?)?)
}

impl Machine {
    pub(super) fn disk(&self) -> io::Result<PathBuf> {
        absolute(
            self.disk
                .clone()
                .unwrap_or_else(|| self.state_dir.join("objects")),
        )
    }

    /// Fails now for what would fail after the others have joined. Creates the directories.
    pub(super) fn check(&self) -> Result<(), Error> {
        let (config, disk) = (self.config_dir.join(CONFIG_FILE), self.disk()?);
        let in_use = [
            self.config_dir.join("keys"),
            self.state_dir.join("metadata"),
            disk.join(".holdfast"),
        ]
        .into_iter()
        .find(|path| fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some()));
        let is_edited = fs::read(&config).is_ok_and(|text| text != SAMPLE.as_bytes());
        if let Some(path) = in_use.or(is_edited.then_some(config)) {
            return Err(format!(
                "{} exists, so this machine may belong to a cluster; if not, move it away",
                path.display()
            )
            .into());
        }
        for folder in [&self.config_dir, &self.state_dir, &disk] {
            quoted(&absolute(folder)?)?;
            fs::create_dir_all(folder)
                .and_then(|()| tempfile::tempfile_in(folder))
                .map_err(|error| {
                    format!(
                        "cannot write to {}: {error}; run this as root, or choose another directory",
                        folder.display()
                    )
                })?;
        }
        Ok(())
    }

    pub(super) fn write(
        &self,
        name: &str,
        founding: &Founding,
        key: &str,
        extra: &[(&str, &String)],
    ) -> Result<(), Error> {
        let (keys, config) = (
            absolute(self.config_dir.join("keys"))?,
            self.config_dir.join(CONFIG_FILE),
        );
        let (metadata, owner) = (
            absolute(self.state_dir.join("metadata"))?,
            fs::metadata(&self.state_dir)?,
        );
        let give = |path: &Path| {
            chown(path, Some(owner.uid()), Some(owner.gid()))
                .map_err(|error| format!("cannot change the owner of {}: {error}", path.display()))
        };
        for folder in [&keys, &metadata, &self.disk()?] {
            fs::create_dir_all(folder)?;
            give(folder)?;
        }
        let own = [
            ("ca.crt", &*founding.authority),
            ("node.crt", &founding.certificate),
            ("node.key", key),
            ("cluster.secret", &founding.cluster_secret),
            ("master.key", &founding.master_key),
        ];
        for (file, contents) in own
            .into_iter()
            .chain(extra.iter().map(|(file, contents)| (*file, contents.as_str())))
        {
            write_file(&keys.join(file), contents, 0o600, Existing::Keep)?;
            give(&keys.join(file))?;
        }
        write_file(
            &config,
            &self.configuration(name, founding, &keys, &metadata)?,
            0o640,
            Existing::Replace,
        )?;
        chown(&config, None, Some(owner.gid()))?;
        if fs::metadata(&self.config_dir)?.mode() & 0o011 == 0 {
            chown(&self.config_dir, None, Some(owner.gid()))?;
            fs::set_permissions(&self.config_dir, fs::Permissions::from_mode(0o750))?;
        }
        Loader::new().file(&config).load()?;
        if owner.uid() == 0 {
            eprintln!(
                "holdfast: {} belongs to root, so only root can run this node; the package creates it for the user holdfast",
                self.state_dir.display()
            );
        }
        if let Some(disk) = &self.disk {
            eprintln!(
                "holdfast: let the service write to its disk: `systemctl edit holdfast`, and add ReadWritePaths={}",
                absolute(disk)?.display()
            );
        }
        Ok(())
    }

    fn configuration(
        &self,
        name: &str,
        founding: &Founding,
        keys: &Path,
        metadata: &Path,
    ) -> Result<String, Error> {
        let (mut peers, mut backends) = (String::new(), String::new());
        for Member {
            name, address, disk, ..
        } in &founding.members
        {
            writeln!(peers, "    - {{name: \"{name}\", addr: \"{address}\"}}")?;
            writeln!(
                backends,
                "  - {{name: \"{name}\", type: node, node: \"{name}\", path: {}}}",
                quoted(disk)?
            )?;
        }
        let [s3, peer, admin] =
            [self.s3_port, self.peer_port, self.admin_port].map(|port| SocketAddr::new(self.listen, port));
        let key = |file| quoted(&keys.join(file));
        Ok(format!(
            include_str!("config.yaml.in"),
            name = name,
            metadata = quoted(metadata)?,
            s3 = s3,
            peer = peer,
            admin = admin,
            peers = peers,
            backends = backends,
            factor = founding.members.len().min(2),
            secret = key("cluster.secret")?,
            ca = key("ca.crt")?,
            ca_key = key("ca.key")?,
            certificate = key("node.crt")?,
            key = key("node.key")?,
            master = key("master.key")?,
            access_key = founding.access_key,
            secret_key = founding.secret_key,
        ))
    }
}
