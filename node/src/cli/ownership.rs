//! Finds the files that root can use but the service cannot, and keeps root from creating more of them.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use node_config::{Config, MasterKeySource, NodeConfig, Problem};
use node_server::lifecycle::AssembleError;

/// The only directory for data that the packaged systemd unit can write to.
const STATE_DIRECTORY: &str = "/var/lib/holdfast";

/// Warns before the first start if `data_dir` defaults to a place beside s3-orchestrator's database.
pub(super) fn default_directory_note(Config { node, cluster }: &Config) -> Option<String> {
    let is_chosen = cluster.file.node_keys.get("data_dir").is_some();
    let is_settled = is_chosen || node.data_dir.starts_with(STATE_DIRECTORY) || node.data_dir.exists();
    (!is_settled).then(|| {
        format!(
            "data_dir defaults to {}, beside database.path. The packaged systemd unit cannot write there: for it, set \
             `data_dir: {STATE_DIRECTORY}`",
            node.data_dir.display()
        )
    })
}

/// Refuses root on a node that another user has run, because that user could not read the new files.
///
/// A first start passes: containers often run as root on a volume of another user.
pub(super) fn refuse_root(node: &NodeConfig) -> Option<Problem> {
    if !rustix::process::geteuid().is_root() || node.pass_through.is_some() {
        return None;
    }
    let owner = node.data_dir.join("LOCK").metadata().ok()?.uid();
    // Some file systems give root's files to another user, such as NFS with `root_squash`.
    let probe = || tempfile::tempfile_in(&node.data_dir)?.metadata();
    if owner == 0 || probe().is_ok_and(|file| file.uid() == owner) {
        return None;
    }
    let message = format!(
        "uid {owner} runs the node in {}, and could not read files that root writes. Start it as that user. To change \
         to root for good, run `chown -R 0` on that directory and on the node's disks",
        node.data_dir.display()
    );
    Some(Problem::new("data_dir", message))
}

/// The service user is taken to be the owner of the data directory. A file that a group may read passes, because that
/// user's groups are not known.
pub(super) fn check(file: &Path, Config { node, cluster }: &Config) -> Result<(), AssembleError> {
    let service = node
        .data_dir
        .ancestors()
        .find_map(|folder| folder.metadata().ok())
        .map_or(0, |folder| folder.uid());
    if service == 0 {
        return Ok(());
    }
    let is_closed = |path: &Path| {
        path.metadata()
            .is_ok_and(|file| file.uid() != service && file.mode() & 0o044 == 0)
    };
    // It may be a draft that is installed later.
    if is_closed(file) {
        eprintln!(
            "holdfast: warning: uid {service}, which owns data_dir, cannot read {}",
            file.display()
        );
    }
    let mut paths = Vec::from_iter(&cluster.file.settings_file);
    if let Some(section) = &node.cluster {
        paths.extend([
            &section.tls.ca_file,
            &section.tls.cert_file,
            &section.tls.key_file,
        ]);
        paths.extend(section.secret_file.iter().chain(&section.ca_key_file));
    }
    paths.extend(
        node.server
            .tls
            .iter()
            .flat_map(|tls| [&tls.cert_file, &tls.key_file]),
    );
    for source in node.master_key.iter().chain(&node.previous_keys) {
        if let MasterKeySource::File(path) = source {
            paths.push(path);
        }
    }
    let closed = paths.into_iter().filter(|path| is_closed(path));
    let lines: Vec<_> = closed
        .map(|path| {
            format!(
                "uid {service}, which owns data_dir, cannot read {0}; run `chown {service} {0}`",
                path.display()
            )
        })
        .collect();
    if lines.is_empty() {
        Ok(())
    } else {
        Err(lines.join("\n").into())
    }
}
