//! Lists, verifies and replays the automatic backups on the backends, without a running node.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufReader, Read, Seek, Write};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryFutureExt;
use futures_util::future::join_all;
use node_backend::identity::{Found, read_identity};
use node_backend::{Backend, BodyMemory, KeyPrefix, Listing};
use node_common::chain;
use node_config::{BackendSettings, Config};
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

/// A backend whose identity and head have been read.
struct OpenedBackend {
    backend: Arc<dyn Backend>,
    incarnation: u32,
    folder: KeyPrefix,
    head: Option<Head>,
}

impl OpenedBackend {
    async fn open(
        config: &Config,
        settings: &BackendSettings,
        access: &BackendAccess,
    ) -> Result<Self, Error> {
        let memory = BodyMemory::unbounded();
        let backend = open(settings, config.cluster.backend_timeout, &memory, access, None).await?;
        let Found::Identity(identity) = read_identity(&*backend, &settings.prefix()).await? else {
            return Err("it has no identity".into());
        };
        let folder = archive::folder(&settings.prefix(), identity.cluster)?;
        let head = Head::read(&*backend, &folder).await;
        Ok(Self {
            backend,
            incarnation: identity.incarnation.counter.0,
            folder,
            head,
        })
    }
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
        // All heads are read before any listing, because a running cluster adds files meanwhile.
        let backends = &config.cluster.backends;
        let openings = backends
            .iter()
            .map(|settings| OpenedBackend::open(config, settings, access));
        let openings = join_all(openings).await;
        let mut opened = Vec::new();
        for (settings, opening) in backends.iter().zip(openings) {
            match opening {
                Ok(holder) => opened.push(holder),
                Err(error) => stored.unread.push((settings.name.clone(), chain(&*error))),
            }
        }
        let listings = opened
            .iter()
            .map(|holder| archive::list(&*holder.backend, &holder.folder, Listing::Objects));
        let listings = join_all(listings).await;
        for (holder, listing) in opened.into_iter().zip(listings) {
            let holder_name = BackendName::clone(holder.backend.name());
            stored.newest_incarnation = stored.newest_incarnation.max(holder.incarnation);
            stored
                .heads
                .extend(holder.head.map(|head| (holder_name.clone(), head)));
            let listed = listing.unwrap_or_else(|error| {
                stored.unread.push((holder_name, chain(&*error)));
                Vec::new()
            });
            for (name, size, _) in listed {
                let copy = FileCopy {
                    backend: Arc::clone(&holder.backend),
                    folder: holder.folder.clone(),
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
                let copies = &files[&name];
                let reads = copies.iter().map(|copy| {
                    copy.read(&name, after, &self.secret)
                        .map_ok(|(_, continuation)| continuation)
                });
                let reads = join_all(reads).await;
                for (copy, read) in copies.iter().zip(reads) {
                    total += 1;
                    let backend = copy.backend.name();
                    match read {
                        Ok(continuation) => {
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use node_config::Loader;
    use tokio::net::TcpListener;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn silent_backends_are_awaited_together() {
        const SILENT: usize = 3;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut yaml = "server: {backend_timeout: 5m}\nbackends:\n".to_owned();
        for number in 0..SILENT {
            yaml += &format!(
                "- {{name: b{number}, endpoint: 'http://{address}', bucket: bucket{number}, access_key_id: c, secret_access_key: c}}\n"
            );
        }
        let config = Loader::new().text("test.yaml", &yaml).load().unwrap().config;
        let access = BackendAccess::new(&config).unwrap();
        let all_connected = async {
            let mut connections = Vec::new();
            for _ in 0..SILENT {
                connections.push(listener.accept().await.unwrap());
            }
        };
        tokio::select! {
            stored = Box::pin(Stored::list(&config, &access)) => panic!("{:?}", stored.unread),
            connected = timeout(Duration::from_secs(30), all_connected) => connected.unwrap(),
        }
    }
}
