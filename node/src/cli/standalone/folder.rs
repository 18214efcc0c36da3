//! The files of a `serve DIR` folder.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

use node_cluster::attachment::standalone_disk::{MARKER, METADATA, OBJECTS, folder_of};
use node_cluster::enrollment::bundle::CLUSTER_SECRET;
use node_config::NodeConfig;

/// The marker's content in a folder that gets the recommended protection. Releases up to 0.5.0 leave it empty.
const PROTECTED: &[u8] = b"2";
/// The extension of a file that is being written.
const UNFINISHED: &str = "new";
/// What file systems and NAS devices put on a new volume.
const OF_THE_VOLUME: [&str; 9] = [
    "lost+found",
    ".snapshot",
    ".snapshots",
    ".zfs",
    "#recycle",
    "#snapshot",
    "@eaDir",
    "@Recently-Snapshot",
    "@Recycle",
];

pub(super) struct Folder {
    /// Absolute.
    pub(super) path: PathBuf,
    pub(super) is_protected: bool,
}

impl Folder {
    /// Opens a folder, or creates the layout in a new or empty directory.
    pub(super) fn open(dir: &Path) -> Result<Self, String> {
        Self::set_up(dir).map_err(|error| {
            let problem = format!("cannot use {}: {error}", dir.display());
            match error.kind() {
                io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
                    let user = rustix::process::geteuid().as_raw();
                    format!(
                        "{problem}; it must be mounted read-write, and writable by uid {user}. If the node has run as \
                         another user, run `chown -R {user}` on it"
                    )
                }
                _ => problem,
            }
        })
    }

    fn set_up(dir: &Path) -> io::Result<Self> {
        if dir.is_file() {
            return Err(io::Error::other(
                "it is a file; pass a configuration with --config",
            ));
        }
        let absolute = std::path::absolute(dir)?;
        let missing = absolute.ancestors().take_while(|path| !path.exists()).count();
        fs::create_dir_all(dir)?;
        let path = dir.canonicalize()?;
        let marker = path.join(MARKER);
        if !marker.try_exists()? {
            require_empty(&path)?;
            // An empty marker after a crash would pass for that of an earlier release.
            fs::rename(write_beside(&marker, PROTECTED)?, &marker)?;
            for changed in path.ancestors().take(missing + 1) {
                File::open(changed)?.sync_all()?;
            }
        }
        // After the first start, a missing directory means lost objects, which the node must report.
        if !path.join(METADATA).try_exists()? {
            fs::create_dir_all(path.join(OBJECTS))?;
            File::open(&path)?.sync_all()?;
        }
        let is_protected = fs::read(marker)?.trim_ascii() == PROTECTED;
        Ok(Self { path, is_protected })
    }
}

/// Writes a temporary file, for the caller to rename to `path`.
fn write_beside(path: &Path, contents: &[u8]) -> io::Result<PathBuf> {
    let temporary = path.with_added_extension(UNFINISHED);
    match fs::remove_file(&temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file = File::create_new(&temporary)?;
    file.write_all(contents)?;
    file.sync_all()?;
    Ok(temporary)
}

fn require_empty(dir: &Path) -> io::Result<()> {
    if dir.join(".minio.sys").try_exists()? {
        return Err(io::Error::other(
            "it holds MinIO's files (.minio.sys), which Holdfast cannot read and has not changed. Keep them, start \
             Holdfast on another volume, and copy the objects from MinIO as docs/guides/switching.md describes",
        ));
    }
    if dir.join(OBJECTS).join(".holdfast").exists() {
        return Err(io::Error::other(format!(
            "it holds a node's objects, but no file {MARKER}. If that node has a configuration file, start it with \
             --config. If it last ran as `serve DIR`, create {MARKER} there with the content `2`, or empty if release \
             0.5.0 or earlier created the directory"
        )));
    }
    let unfinished_marker = format!("{MARKER}.{UNFINISHED}");
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        if name != unfinished_marker.as_str() && !OF_THE_VOLUME.iter().any(|known| name == *known) {
            return Err(io::Error::other(format!(
                "it holds files that `serve DIR` did not create, such as {:?}. Choose an empty directory, or use \
                 --config for a node that has a configuration. Name buckets in HOLDFAST_BUCKETS instead of creating \
                 directories, and copy the data of another program through S3",
                name.to_string_lossy()
            )));
        }
    }
    Ok(())
}

/// Copies the cluster secret of a recovery into a `serve DIR` folder. A kit unpacks it elsewhere, and the next start
/// would generate one that cannot open the recovered settings. Does nothing for any other data directory.
pub(crate) fn restore_secret(local: &NodeConfig) -> io::Result<()> {
    let source = node_identity::secret::place(local);
    // A rebuild needs no secret.
    if folder_of(&local.data_dir, METADATA).is_none() || !source.try_exists()? {
        return Ok(());
    }
    let secret = fs::read(source)?;
    let target = local.data_dir.join(CLUSTER_SECRET);
    if target.try_exists()? {
        if fs::read(&target)? == secret {
            return Ok(());
        }
        // It may be the only key to the metadata that the recovery moves aside.
        let suffix = format!("replaced-{}", raft_time::timestamp().as_millisecond());
        fs::rename(&target, target.with_added_extension(suffix))?;
    }
    let temporary = write_beside(&target, &secret)?;
    chown(&temporary, Some(fs::metadata(&local.data_dir)?.uid()), None)?;
    fs::rename(temporary, target)?;
    File::open(&local.data_dir)?.sync_all()
}
