//! Builds a backup file from the automatic backups on the backends, on a stopped node.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, Read, Seek, Write};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use node_backend::identity::{Found, read_identity};
use node_backend::{Backend, BodyMemory, ByteRange, GetOptions, KeyPrefix, Listing};
use node_crypto::ClusterSecret;
use prost::Message;
use raft::{LogSegment, RollForward};
use raft_types::MillisUtc;
use tempfile::TempDir;

use super::SealedReader;
use super::archive::{self, Kind, Name};
use super::seal::SealedPieces;
use crate::attachment::access::BackendAccess;
use crate::attachment::open::open;
use crate::config::Config;
use crate::lifecycle::{AssembleError as Error, chain};
use crate::secret;

/// No file is larger, so a forged size cannot exhaust the memory.
const LARGEST_FILE: u64 = 256 << 20;

/// A backup file, which is deleted when this is dropped.
pub(crate) struct Fetched {
    _folder: TempDir,
    pub(crate) file: PathBuf,
    /// The cluster time of its last entry.
    pub(crate) time: MillisUtc,
    /// Whether a newer state may exist that could not be read.
    pub(crate) may_be_stale: bool,
}

/// Each file with its copies.
type Files = BTreeMap<Name, Vec<(Arc<dyn Backend>, KeyPrefix, u64)>>;

/// The newest state up to `until`; `None` if the backends hold no backup. Reports to `warn` what it could not use, and
/// blocks on the disk.
pub(crate) async fn fetch(
    config: &Config,
    until: MillisUtc,
    warn: &dyn Fn(String),
) -> Result<Option<Fetched>, Error> {
    let (access, mut files) = (BackendAccess::new(config)?, Files::new());
    let mut may_be_stale = false;
    for settings in &config.cluster.backends {
        let listed = async {
            let backend = open(
                settings,
                config.cluster.backend_timeout,
                &BodyMemory::unbounded(),
                &access,
                None,
            )
            .await?;
            let Found::Identity(identity) = read_identity(&*backend, &settings.prefix()).await? else {
                return Err("it has no identity".into());
            };
            let folder = archive::folder(&settings.prefix(), identity.cluster)?;
            for (name, size, _) in archive::list(&*backend, &folder, Listing::Objects).await? {
                files
                    .entry(name)
                    .or_default()
                    .push((Arc::clone(&backend), folder.clone(), size));
            }
            Ok::<_, Error>(())
        };
        if let Err(error) = listed.await {
            may_be_stale = true;
            warn(format!(
                "backend {} may hold a newer backup, but cannot be read: {}",
                settings.name,
                chain(&*error)
            ));
        }
    }
    if files.is_empty() {
        return Ok(None);
    }
    let path = secret::place(&config.node);
    let secret = secret::of_earlier_incarnation(&config.node).map_err(|error| {
        format!(
            "the backups need the cluster secret at {}: {error}",
            path.display()
        )
    })?;
    let (secret, mut failure) = (
        Arc::new(secret),
        Error::from("no complete snapshot is that old; choose a later time"),
    );
    for snapshot in archive::snapshots(&files)
        .rev()
        .filter(|snapshot| snapshot.end <= until.0)
    {
        // One more try for each further copy, in case the first is damaged.
        for copy in 0..snapshot
            .pieces()
            .map(|piece| files[&piece].len())
            .max()
            .unwrap_or(0)
        {
            let folder = tempfile::Builder::new().prefix("holdfast-backup").tempdir()?;
            match load(&files, snapshot, copy, &secret, &folder).await {
                Ok(state) => {
                    let is_whole = replay(&files, snapshot, &state, until, &secret, warn).await;
                    return write(state, secret, folder, may_be_stale || !is_whole).map(Some);
                }
                Err(error) => {
                    warn(format!("cannot use snapshot {snapshot}: {}", chain(&*error)));
                    failure = "no snapshot can be used".into();
                }
            }
        }
        may_be_stale = true;
    }
    Err(failure)
}

async fn read(files: &Files, name: &Name, copy: usize) -> Result<Bytes, Error> {
    let (backend, prefix, size) = &files[name][copy % files[name].len()];
    let options = GetOptions {
        range: ByteRange::new(0, LARGEST_FILE.min(*size).max(1)),
    };
    Ok(backend
        .get(&name.key(prefix)?, options)
        .await?
        .body
        .collect()
        .await?)
}

async fn load(
    files: &Files,
    snapshot: Name,
    copy: usize,
    secret: &ClusterSecret,
    folder: &TempDir,
) -> Result<RollForward, Error> {
    let mut sealed = tempfile::tempfile_in(folder)?;
    for piece in snapshot.pieces() {
        sealed.write_all(&read(files, &piece, copy).await?)?;
    }
    sealed.rewind()?;
    Ok(RollForward::new(
        &mut SealedReader::new(BufReader::new(sealed), secret)?,
        folder.path(),
    )?)
}

/// Returns whether it has reached `until` or the end of the log. Segments can overlap after a change of leader.
async fn replay(
    files: &Files,
    snapshot: Name,
    state: &RollForward,
    until: MillisUtc,
    secret: &ClusterSecret,
    warn: &dyn Fn(String),
) -> bool {
    let mut end = 0;
    for (name, copies) in files
        .iter()
        .filter(|(name, _)| name.kind == Kind::Log && name.incarnation == snapshot.incarnation)
    {
        end = name.end.max(end);
        if name.index > state.next() {
            warn(format!(
                "log entries {} to {} are missing, so the later ones cannot be used",
                state.next(),
                name.index - 1
            ));
            break;
        }
        for copy in (0..copies.len()).take_while(|_| name.end >= state.next()) {
            let applied = async {
                let mut plain = Vec::new();
                SealedReader::new(&read(files, name, copy).await?[..], secret)?.read_to_end(&mut plain)?;
                Ok::<_, Error>(state.apply(&LogSegment::decode(Bytes::from(plain))?, until)?)
            };
            match applied.await {
                Ok(true) => {}
                Ok(false) => return true,
                Err(error) => warn(format!("cannot use a copy of {name}: {}", chain(&*error))),
            }
        }
    }
    state.next() > end
}

fn write(
    state: RollForward,
    secret: Arc<ClusterSecret>,
    folder: TempDir,
    may_be_stale: bool,
) -> Result<Fetched, Error> {
    let (time, path, mut id) = (state.time()?, folder.path().join("backup"), [0; 16]);
    getrandom::fill(&mut id).map_err(|error| error.to_string())?;
    let mut file = File::create(&path)?;
    for piece in SealedPieces::new(state.finish()?, secret, id) {
        file.write_all(&piece?)?;
    }
    Ok(Fetched {
        _folder: folder,
        file: path,
        time,
        may_be_stale,
    })
}
