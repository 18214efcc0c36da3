//! Reads a state from the automatic backups on the backends, without a running node.

use std::collections::BTreeMap;

use std::io::{BufReader, Read, Seek, Write};

use std::sync::Arc;

use bytes::Bytes;
use node_backend::identity::{Found, read_identity};
use node_backend::{Backend, BodyMemory, KeyPrefix, Listing};
use node_crypto::ClusterSecret;
use prost::Message;
use raft::{LogSegment, RollForward, Store};
use raft_machine::queries;
use raft_types::records::BackendState;
use raft_types::{BackendName, IncarnationCounter, MillisUtc};
use tempfile::{NamedTempFile, TempDir};

use super::SealedReader;
use super::archive::{self, Kind, Name};
use super::seal::SealedPieces;
use crate::attachment::access::BackendAccess;
use crate::attachment::open::open;
use crate::config::{Config, NodeConfig};
use crate::lifecycle::{AssembleError as Error, chain};
use crate::secret;

/// A state in a temporary folder.
pub(crate) struct Fetched {
    pub(crate) state: RollForward,
    folder: TempDir,
    /// Whether a newer state may exist that could not be read.
    pub(crate) may_be_stale: bool,
}

impl Fetched {
    pub(crate) fn from_store(store: &Store) -> Result<Self, Error> {
        let folder = temporary_folder()?;
        Ok(Self {
            state: store.export(folder.path())?,
            folder,
            may_be_stale: false,
        })
    }

    /// Its incarnation and last log index.
    pub(crate) fn position(&self) -> (IncarnationCounter, u64) {
        (self.state.identity().1.counter, self.state.next() - 1)
    }

    /// Turns the state into a temporary backup file.
    pub(crate) fn into_file(self, local: &NodeConfig) -> Result<NamedTempFile, Error> {
        let mut id = [0; 16];
        getrandom::fill(&mut id).map_err(|error| error.to_string())?;
        let mut file = NamedTempFile::with_prefix("holdfast-backup")?;
        for piece in SealedPieces::new(self.state.finish()?, Arc::new(cluster_secret(local)?), id) {
            file.write_all(&piece?)?;
        }
        self.folder.close()?;
        Ok(file)
    }
}

pub(crate) fn temporary_folder() -> Result<TempDir, Error> {
    let folder = tempfile::Builder::new().prefix("holdfast-backup").tempdir();
    Ok(folder.map_err(|error| {
        format!("cannot create a temporary folder; set TMPDIR to a writable directory: {error}")
    })?)
}

fn cluster_secret(local: &NodeConfig) -> Result<ClusterSecret, String> {
    secret::of_earlier_incarnation(local).map_err(|error| {
        format!(
            "the backups need the cluster secret at {}: {error}",
            secret::place(local).display()
        )
    })
}

/// Where a replay has stopped.
#[derive(PartialEq, Eq)]
enum Reached {
    Time,
    End,
    Gap,
}

/// Each file with its copies.
type Files = BTreeMap<Name, Vec<(Arc<dyn Backend>, KeyPrefix, u64)>>;

/// The newest state up to `until`, `only` of one incarnation if given;
/// `None` if the backends hold no backup. Reports to `warn` what it could not use, and
/// blocks on the disk.
pub(crate) async fn fetch(
    config: &Config,
    until: MillisUtc,
    only: Option<IncarnationCounter>,
    warn: &dyn Fn(String),
) -> Result<Option<Fetched>, Error> {
    let access = BackendAccess::new(config)?;
    let mut files = Files::new();
    let mut unread = Vec::new();
    let mut newest_incarnation = 0;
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
            newest_incarnation = newest_incarnation.max(identity.incarnation.counter.0);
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
            unread.push((&settings.name, chain(&*error)));
        }
    }
    let report = |unread: &[(&BackendName, String)]| {
        for (name, why) in unread {
            warn(format!(
                "backend {name} may hold a newer backup, but cannot be read: {why}"
            ));
        }
    };
    files.retain(|name, _| only.is_none_or(|only| name.incarnation == only.0));
    if files.is_empty() {
        report(&unread);
        return Ok(None);
    }
    let secret = cluster_secret(&config.node)?;
    let oldest = archive::snapshots(&files).map(|snapshot| snapshot.end).min();
    let mut failure = match oldest {
        Some(time) => format!(
            "no complete snapshot is that old; choose a time after {}",
            crate::human::moment(time + 999)
        ),
        None => "the backends hold no complete snapshot".to_owned(),
    };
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
            let folder = temporary_folder()?;
            match load(&files, snapshot, copy, &secret, &folder).await {
                Ok(state) => {
                    let reached = replay(&files, snapshot, &state, until, &secret, warn).await;
                    let rows = queries::backends(&state.view())?;
                    unread.retain(|(name, _)| {
                        rows.iter()
                            .rfind(|(_, row)| row.name == **name)
                            .is_none_or(|(_, row)| row.state != BackendState::Removed)
                    });
                    for (_, row) in rows.iter().filter(|(_, row)| row.state == BackendState::Active) {
                        if config
                            .cluster
                            .backends
                            .iter()
                            .all(|settings| settings.name != row.name)
                        {
                            unread.push((&row.name, "it is not in this configuration".to_owned()));
                        }
                    }
                    if reached == Reached::Time {
                        unread.clear();
                    }
                    report(&unread);
                    let successor =
                        archive::snapshots(&files).find(|other| other.incarnation > snapshot.incarnation);
                    let has_later_incarnation = only.is_none()
                        && reached != Reached::Time
                        && newest_incarnation > snapshot.incarnation
                        && successor.is_none_or(|successor| successor.end <= until.0);
                    if has_later_incarnation {
                        warn(format!(
                            "the cluster went on as incarnation {newest_incarnation}, of which no backup can be read"
                        ));
                    }
                    let may_be_stale = reached == Reached::Gap || has_later_incarnation || !unread.is_empty();
                    return Ok(Some(Fetched {
                        state,
                        folder,
                        may_be_stale,
                    }));
                }
                Err(error) => {
                    warn(format!("cannot use snapshot {snapshot}: {}", chain(&*error)));
                    failure = "no snapshot can be used".into();
                }
            }
        }
    }
    report(&unread);
    Err(failure.into())
}

async fn read(files: &Files, name: &Name, copy: usize) -> Result<Bytes, Error> {
    let (backend, prefix, size) = &files[name][copy % files[name].len()];
    archive::read(&**backend, prefix, name, *size).await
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

///  Segments can overlap after a change of leader.
async fn replay(
    files: &Files,
    snapshot: Name,
    state: &RollForward,
    until: MillisUtc,
    secret: &ClusterSecret,
    warn: &dyn Fn(String),
) -> Reached {
    for (name, copies) in files
        .iter()
        .filter(|(name, _)| name.kind == Kind::Log && name.incarnation == snapshot.incarnation)
    {
        if name.index > state.next() {
            warn(format!(
                "log entries {} to {} are missing, so the later ones cannot be used",
                state.next(),
                name.index - 1
            ));
            return Reached::Gap;
        }
        for copy in (0..copies.len()).take_while(|_| name.end >= state.next()) {
            let applied = async {
                let mut plain = Vec::new();
                SealedReader::new(&read(files, name, copy).await?[..], secret)?.read_to_end(&mut plain)?;
                Ok::<_, Error>(state.apply(&LogSegment::decode(Bytes::from(plain))?, until)?)
            };
            match applied.await {
                Ok(true) => {}
                Ok(false) => return Reached::Time,
                Err(error) => warn(format!("cannot use a copy of {name}: {}", chain(&*error))),
            }
        }
    }
    let later = files
        .keys()
        .filter(|name| name.incarnation == snapshot.incarnation && name.kind != Kind::Part);
    if later.map(Name::last_index).any(|index| index >= state.next()) {
        warn(format!("the log cannot be read from entry {} on", state.next()));
        return Reached::Gap;
    }
    Reached::End
}
