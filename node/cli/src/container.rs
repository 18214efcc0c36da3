//! Finds the node that the container image's entry point has started.

use std::path::{Path, PathBuf};

use node_cluster::admin_socket;

/// The data directory of the running node, among those that the entry point chooses from. `root` is `/`.
///
/// Outside the image, these paths may belong to different clusters, so none is guessed there.
pub(crate) fn data_dir(root: &Path) -> Option<PathBuf> {
    if !root.join("usr/local/bin/holdfast-entrypoint").exists() {
        return None;
    }
    let configured = |file: &str| node_config::data_dir(&root.join(file)).ok();
    let candidates = [
        configured("etc/holdfast/holdfast.yaml"),
        Some(root.join("var/lib/holdfast/metadata")),
        configured("etc/holdfast/config.yaml"),
        Some(root.join("data/metadata")),
    ];
    candidates
        .into_iter()
        .flatten()
        .find(|folder| folder.join(admin_socket::NAME).exists())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_node_is_found_only_in_the_image() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        for (file, expected) in [
            ("data/metadata/admin.sock", None),
            (
                "usr/local/bin/holdfast-entrypoint",
                Some(root.join("data/metadata")),
            ),
        ] {
            let path = root.join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
            assert_eq!(data_dir(root), expected);
        }
    }
}
