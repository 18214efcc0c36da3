//! Finds the files that root can read but the service cannot.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use node_config::{Config, MasterKeySource};
use node_server::lifecycle::AssembleError;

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
