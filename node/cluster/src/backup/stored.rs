//! Lists, verifies and replays the automatic backups on the backends, without a running node.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufReader, Read, Seek, Write};
use std::sync::Arc;

use bytes::Bytes;
use node_backend::identity::{Found, read_identity};
use node_backend::{BodyMemory, Listing};
use node_common::chain;
use node_config::Config;
use node_crypto::ClusterSecret;
use node_server::lifecycle::AssembleError as Error;
use prost::Message;
use raft::{LogSegment, RollForward};
use raft_types::BackendName;
use tempfile::TempDir;

use super::SealedReader;
use super::archive::{self, FileCopy, Kind, Name};
use super::head::Head;
use super::open::Continuation;
use crate::attachment::access::BackendAccess;
use crate::attachment::open::open;

/// The backup files on the configured backends.
#[derive(Default)]
pub(super) struct Stored {
    pub(super) files: BTreeMap<Name, Vec<FileCopy>>,
    /// The backends that cannot be listed, with the reason.
    pub(super) unread: Vec<(BackendName, String)>,
    pub(super) newest_incarnation: u32,
    heads: Vec<(BackendName, Head)>,
}

/// Where a replay has stopped.
#[derive(PartialEq, Eq)]
pub(super) enum Reached {
    Time,
    End,
    Gap,
}

impl Stored {
    pub(super) async fn list(config: &Config, access: &BackendAccess) -> Self {
        let mut stored = Self::default();
        let mut opened = Vec::new();
        // All heads are read before any listing, because a running cluster adds files meanwhile.
        for settings in &config.cluster.backends {
            let opening = async {
                let backend = open(
                    settings,
                    config.cluster.backend_timeout,
                    &BodyMemory::unbounded(),
                    access,
                    None,
                )
                .await?;
                let Found::Identity(identity) = read_identity(&*backend, &settings.prefix()).await? else {
                    return Err("it has no identity".into());
                };
                stored.newest_incarnation = stored.newest_incarnation.max(identity.incarnation.counter.0);
                let folder = archive::folder(&settings.prefix(), identity.cluster)?;
                let head = Head::read(&*backend, &folder).await;
                stored
                    .heads
                    .extend(head.map(|head| (settings.name.clone(), head)));
                opened.push((&settings.name, backend, folder));
                Ok::<_, Error>(())
            };
            if let Err(error) = opening.await {
                stored.unread.push((settings.name.clone(), chain(&*error)));
            }
        }
        for (holder, backend, folder) in opened {
            let listed = archive::list(&*backend, &folder, Listing::Objects)
                .await
                .unwrap_or_else(|error| {
                    stored.unread.push((holder.clone(), chain(&*error)));
                    Vec::new()
                });
            for (name, size, _) in listed {
                let copy = FileCopy {
                    backend: Arc::clone(&backend),
                    folder: folder.clone(),
                    size,
                };
                stored.files.entry(name).or_default().push(copy);
            }
        }
        stored.files.remove(&Name::HEAD);
        stored
    }

    /// Without the files of `incarnation` that are on other backends than these.
    pub(super) fn restricted_to(&self, incarnation: u32, backends: &BTreeSet<BackendName>) -> Self {
        let mut files = self.files.clone();
        files.retain(|name, copies| {
            copies.retain(|copy| name.incarnation != incarnation || backends.contains(copy.backend.name()));
            !copies.is_empty()
        });
        let mut heads = self.heads.clone();
        heads.retain(|(backend, head)| head.incarnation != incarnation || backends.contains(backend));
        Self {
            files,
            heads,
            unread: self.unread.clone(),
            newest_incarnation: self.newest_incarnation,
        }
    }
}

/// Reads stored files, and reports what it cannot use.
pub(super) struct Reader<'a> {
    pub(super) stored: &'a Stored,
    pub(super) secret: ClusterSecret,
    pub(super) warn: &'a dyn Fn(String),
    /// The incarnation and index of the first snapshot since the last shut-out.
    switch: Option<(u32, u64)>,
    /// Whether a replay has passed over a segment of another history.
    pub(super) has_met_fork: Cell<bool>,
}

impl<'a> Reader<'a> {
    pub(super) async fn new(stored: &'a Stored, secret: ClusterSecret, warn: &'a dyn Fn(String)) -> Self {
        // While a secret is pending, other nodes may use it already.
        let has_switched = secret.generation() > 0 && secret.generation() + 1 == secret.generations();
        let mut reader = Self {
            stored,
            secret,
            warn,
            switch: None,
            has_met_fork: Cell::new(false),
        };
        for snapshot in archive::snapshots(&stored.files).filter(|_| has_switched) {
            if let Some(first) = snapshot.pieces().next()
                && let Ok((bytes, _)) = reader.read(&first, None).await
                && SealedReader::new(&bytes[..], &reader.secret).is_ok_and(|file| !file.has_replaced_secret())
            {
                reader.switch = Some((snapshot.incarnation, snapshot.index));
                break;
            }
        }
        reader
    }

    async fn read(
        &self,
        name: &Name,
        after: Option<Continuation>,
    ) -> Result<(Bytes, Option<Continuation>), Error> {
        Ok(archive::read_any(&self.stored.files[name], name, after, &self.secret).await?)
    }

    fn unseal<R: Read>(&self, name: &Name, sealed: R) -> Result<SealedReader<'_, R>, Error> {
        let reader = SealedReader::new(sealed, &self.secret)?;
        if reader.has_replaced_secret() {
            if self
                .switch
                .is_some_and(|switch| (name.incarnation, name.last_index()) > switch)
            {
                return Err(
                    "it follows a shut-out but has the old cluster secret, so it may be forged".into(),
                );
            }
            (self.warn)(format!(
                "{name} is sealed with a replaced cluster secret; distrust it if it dates from after the shut-out"
            ));
        }
        Ok(reader)
    }

    /// Takes each piece of the snapshot from any intact copy.
    pub(super) async fn load(&self, snapshot: Name, folder: &TempDir) -> Result<RollForward, Error> {
        let mut sealed = tempfile::tempfile_in(folder)?;
        let mut after = None;
        for piece in snapshot.pieces() {
            let (bytes, next) = self.read(&piece, after).await?;
            sealed.write_all(&bytes)?;
            after = next;
        }
        sealed.rewind()?;
        Ok(RollForward::new(
            &mut self.unseal(&snapshot, BufReader::new(sealed))?,
            folder.path(),
        )?)
    }

    /// Passes the segments that follow `state` to `apply`, until that returns `false`. Segments can overlap after a
    /// change of leader, and interim ones overlap the log. Those of another history are passed over.
    pub(super) async fn replay(
        &self,
        state: &RollForward,
        mut apply: impl FnMut(&LogSegment) -> Result<bool, Error>,
    ) -> Reached {
        let incarnation = state.identity().1.counter.0;
        let names = || {
            self.stored
                .files
                .keys()
                .filter(|name| name.incarnation == incarnation)
        };
        for name in names().filter(|name| name.kind.is_segment() && name.end >= state.next()) {
            if name.index > state.next() {
                (self.warn)(format!(
                    "log entries {} to {} are missing, so the later ones cannot be used",
                    state.next(),
                    name.index - 1
                ));
                return Reached::Gap;
            }
            let apply_own = |segment| {
                if state.conflicts_with(&segment)? {
                    self.has_met_fork.set(true);
                    return Err("it belongs to another history".into());
                }
                apply(&segment)
            };
            match self
                .segment(name, &self.stored.files[name])
                .await
                .and_then(apply_own)
            {
                Ok(true) => {}
                Ok(false) => return Reached::Time,
                Err(error) => (self.warn)(format!("cannot use {name}: {}", chain(&*error))),
            }
        }
        let has_later_file = names().any(|name| name.kind != Kind::Part && name.last_index() >= state.next());
        let mut heads = self.stored.heads.iter();
        if has_later_file
            || heads.any(|(_, head)| head.incarnation == incarnation && head.next > state.next())
        {
            (self.warn)(format!("the log cannot be read from entry {} on", state.next()));
            return Reached::Gap;
        }
        Reached::End
    }

    /// Reads a log segment from the first intact one of `copies`.
    pub(super) async fn segment(&self, name: &Name, copies: &[FileCopy]) -> Result<LogSegment, Error> {
        let (sealed, _) = archive::read_any(copies, name, None, &self.secret).await?;
        let mut plain = Vec::new();
        self.unseal(name, &sealed[..])?.read_to_end(&mut plain)?;
        Ok(LogSegment::decode(Bytes::from(plain))?)
    }

    /// Reads every copy of every file, and looks for gaps in the whole log. Returns the number of copies, and of those
    /// that cannot be used.
    pub(super) async fn verify_all(&self) -> (usize, usize) {
        let files = &self.stored.files;

        let mut total = 0;
        let mut intact = 0;
        let mut reached: Option<(u32, u64)> = None;
        for last in archive::backups(files) {
            let needed = last.index.saturating_sub(u64::from(last.kind == Kind::Log));
            if let Some((incarnation, index)) = reached
                && incarnation == last.incarnation
                && index < needed
            {
                (self.warn)(format!(
                    "log entries {} to {needed} of incarnation {incarnation} are missing, so their time cannot be restored",
                    index + 1
                ));
            }
            reached = reached.max(Some((last.incarnation, last.last_index())));
            let mut next = None;
            for name in last.pieces() {
                let after = next.take();
                for copy in &files[&name] {
                    total += 1;
                    let backend = copy.backend.name();
                    match copy.read(&name, after, &self.secret).await {
                        Ok((_, continuation)) => {
                            intact += 1;
                            next = continuation;
                        }
                        Err(fault) => (self.warn)(format!(
                            "cannot use the copy of {name} on backend {backend}: {fault}"
                        )),
                    }
                }
            }
        }
        (total, total - intact)
    }
}
