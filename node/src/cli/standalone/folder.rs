//! The files of a `serve DIR` folder.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

use node_cluster::attachment::standalone_disk::{MARKER, METADATA, OBJECTS, folder_of};
use node_config::NodeConfig;
use node_identity::secret;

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

/// The defaults of a folder, as its marker records them. The configuration is generated at each start, so an upgrade
/// would otherwise change them. Each version includes the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FolderVersion {
    /// An empty marker, from releases up to 0.5.0.
    Original,
    /// `2`: the recommended protection.
    Protected,
    /// `3`: listens on loopback, serves no metrics on the S3 port, and keeps the cluster secret beside the metadata.
    Private,
}

impl FolderVersion {
    /// The marker of a new folder.
    const NEWEST: &[u8] = b"3";

    fn parse(marker: &[u8]) -> Self {
        match marker.trim_ascii() {
            b"2" => Self::Protected,
            Self::NEWEST => Self::Private,
            _ => Self::Original,
        }
    }
}

pub(super) struct Folder {
    /// Absolute.
    pub(super) path: PathBuf,
    pub(super) version: FolderVersion,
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
            fs::rename(write_beside(&marker, FolderVersion::NEWEST)?, &marker)?;
            for changed in path.ancestors().take(missing + 1) {
                File::open(changed)?.sync_all()?;
            }
        }
        let version = FolderVersion::parse(&fs::read(marker)?);
        // After the first start, a missing directory means lost objects, which the node must report.
        if !path.join(METADATA).try_exists()? {
            fs::create_dir_all(path.join(OBJECTS))?;
            if version >= FolderVersion::Private {
                fs::create_dir_all(path.join(secret::FOLDER))?;
            }
            File::open(&path)?.sync_all()?;
        }
        Ok(Self { path, version })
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
             --config. If it last ran as `serve DIR`, create {MARKER} there with the content `3`; or with `2` if \
             release 0.6.0 or 0.7.0 created the directory, and empty if an earlier one did"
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
    let source = secret::place(local);
    // A rebuild needs no secret.
    if folder_of(&local.data_dir, METADATA).is_none() || !source.try_exists()? {
        return Ok(());
    }
    let recovered = fs::read(source)?;
    let target = secret::own_place(&local.data_dir);
    if target.try_exists()? {
        if fs::read(&target)? == recovered {
            return Ok(());
        }
        // It may be the only key to the metadata that the recovery moves aside.
        let suffix = format!("replaced-{}", raft_time::timestamp().as_millisecond());
        fs::rename(&target, target.with_added_extension(suffix))?;
    }
    let temporary = write_beside(&target, &recovered)?;
    chown(&temporary, Some(fs::metadata(&local.data_dir)?.uid()), None)?;
    fs::rename(temporary, &target)?;
    File::open(target.parent().unwrap_or(&local.data_dir))?.sync_all()
}
