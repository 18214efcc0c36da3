//! Rebuild tests: one test cluster writes, and another is rebuilt from its backends.

mod branches;
mod declarations;
mod events;
mod faults;
mod history;
mod keyrings;
mod late_replicas;
mod named_keys;
mod removal;
mod replication;
mod revocations;
pub(crate) mod shards;
mod versions;
mod with_backup;
mod without_backup;

use std::collections::BTreeSet;
use std::io::Read;
use std::sync::Arc;

use api_s3::port::{StoredObject, WriteConditions};
use node_backend::KeyPrefix;
use node_backend::fault::Faulty;
use node_config::EncryptionMode;
use node_crypto::keys::{KeyringContents, MasterKey};
use node_storage::replicas::StoragePolicy;
use node_storage::testing::{Options, TestBody, World, bytes, open_store};
use raft::CopyAbout;
use raft_machine::invariants::violations;
use raft_machine::queries;
use raft_types::commands::{AcceptRebuild, EndQuarantine};
use raft_types::records::FindingKind;
use raft_types::{BackendName, Command, FeatureLevel, Outcome};
use tempfile::TempDir;

use super::draft::Draft;
use super::{Choices, Rebuild, RebuildError, Rebuilt, Remains, Source};
use crate::revocations::{AccessReport, Origin, OtherState, compare};

/// A cluster that is about to be lost, and what the operator has.
struct Site {
    old: World,
    options: Options,
    folder: TempDir,
    master: Option<[u8; 32]>,
    backup: Option<(CopyAbout, Vec<u8>)>,
    configured: BTreeSet<BackendName>,
    choices: Choices,
    /// The feature level of an empty state to start from.
    level: Option<FeatureLevel>,
    /// The state at the time of `--until`.
    earlier: std::sync::Mutex<Option<raft::View>>,
    warnings: std::sync::Mutex<Vec<String>>,
}

impl Site {
    async fn new(options: Options) -> Self {
        Self::of(World::with(options.clone()).await, options)
    }

    fn of(old: World, options: Options) -> Self {
        Self {
            master: old.master,
            configured: old.rows().backends.into_values().map(|row| row.name).collect(),
            old,
            options,
            folder: cluster_tests_kit::data::scratch_folder(),
            backup: None,
            choices: Choices::default(),
            level: None,
            earlier: None.into(),
            warnings: Vec::new().into(),
        }
    }

    async fn put(&self, key: &str, seed: u64) {
        self.old.put(key, &bytes(seed, LENGTH)).await.unwrap();
    }

    /// A PUT that has begun and ends when it is awaited.
    async fn slow_put(
        &self,
        key: &str,
        seed: u64,
        conditions: WriteConditions,
    ) -> impl Future<Output = Result<StoredObject, api_s3::port::Error>> + use<> {
        let (feeder, body) = TestBody::fed(LENGTH);
        let put = self.old.begin_put(key, body, conditions).await;
        async move {
            feeder.send(bytes(seed, LENGTH));
            drop(feeder);
            put.await.unwrap()
        }
    }

    /// The key of the first blob of an object on a backend.
    fn attempt(&self, key: &str, backend: usize) -> String {
        let blob = self.old.blobs_of(key)[0].to_string();
        self.old
            .attempts_on(backend)
            .into_iter()
            .find(|key| key.contains(&blob))
            .unwrap()
    }

    async fn back_up(&mut self) {
        let mut copy = self.old.handle().copy_state().await.unwrap();
        let mut content = Vec::new();
        copy.read_to_end(&mut content).unwrap();
        self.backup = Some((copy.about().clone(), content));
    }

    /// Stages a restore of the backup, with the running cluster as the later state.
    fn restore(&self) -> (Draft, AccessReport) {
        self.restore_over(self.old.metadata.local())
    }

    fn restore_over(&self, later: raft::View) -> (Draft, AccessReport) {
        let beginning = raft::Beginning {
            address: String::new(),
            above: self.old.identity.incarnation.counter,
        };
        let (about, copy) = self.backup.as_ref().unwrap();
        let origin = Origin {
            position: (about.incarnation.counter, about.index),
            is_split: false,
        };
        let (staging, _) = open_store(&self.folder)
            .stage_restore(&mut copy.as_slice(), &beginning)
            .unwrap();
        let mut draft = Draft::new(staging);
        let text = "backends: [{name: disk, path: /srv/holdfast}]";
        let config = node_config::Loader::new()
            .text("test", text)
            .load()
            .unwrap()
            .config;
        let (counter, _) = queries::incarnations(&later).unwrap().pop().unwrap();
        let later = OtherState {
            position: (counter, later.applied_index()),
            view: later,
            is_split: false,
        };
        let report = compare(&config, &mut draft, origin, [later], None, false).unwrap();
        assert_eq!(violations(&draft.view()).unwrap(), []);
        (draft, report)
    }

    async fn run(&self) -> Result<Rebuilt, RebuildError> {
        let mut sources = Vec::new();
        for backend in &self.old.backends {
            let faulty = Arc::new(Faulty::new(backend.memory.clone(), backend.script.clone()));
            sources.push(Source::identify(faulty, "memory", KeyPrefix::root()).await?);
        }
        let master = |_: &KeyringContents| {
            Ok(Vec::from_iter(
                self.master.map(|key| MasterKey::new(&key).unwrap()),
            ))
        };
        let earlier = self.earlier.lock().unwrap().take();
        let has_backup = self.backup.is_some() || earlier.is_some();
        let check_tables = |draft: &mut Draft| -> Result<(), RebuildError> {
            if !has_backup {
                declarations::assert_backup_only_tables_are_empty(&draft.view());
            }
            Ok(())
        };
        let rebuild = Rebuild {
            config: None,
            warn: &|line| self.warnings.lock().unwrap().push(line),
            amend: &check_tables,
            remains: &Remains::read(sources, self.choices.keyring_of, &master).await?,
            master: &master,
            encryption: if self.options.encrypted {
                EncryptionMode::On
            } else {
                EncryptionMode::Off
            },
            factor: self.options.copies as u32,
            policy: StoragePolicy::clone(&self.old.attached.policy()),
            open_settings: &|_| panic!("a world has no settings"),
            configured: self.configured.clone(),
            choices: &self.choices,
            earlier,
            forks: super::Forks::default(),
            last_change: None,
            address: String::new(),
            progress: &|_| {},
        };
        if let Some(level) = self.level {
            let mut begin = rebuild.remains.begin(None)?;
            begin.feature_level = level;
            return rebuild.run_from(open_store(&self.folder), None, begin).await;
        }
        let (about, mut copy) = self
            .backup
            .as_ref()
            .map(|(about, copy)| (about, copy.as_slice()))
            .unzip();
        let backup = about.zip(copy.as_mut().map(|copy| copy as &mut dyn Read));
        rebuild.run(open_store(&self.folder), backup).await
    }

    /// Rebuilds, which changes no backend, and starts the node.
    async fn rebuild(self) -> World {
        let before = stored(&self.old);
        self.run().await.unwrap();
        assert_eq!(stored(&self.old), before);
        let backends = self
            .old
            .backends
            .iter()
            .map(|backend| backend.memory.clone())
            .collect();
        self.old.shutdown().await;
        let scratch = self.folder.path().join("data/rebuild");
        assert!(scratch.exists());
        let world = Box::pin(World::on(self.options, self.folder, backends, self.master)).await;
        assert!(!scratch.exists());
        assert_eq!(violations(&world.metadata.local()).unwrap(), []);
        world
    }
}

/// Bytes of most objects: more than one chunk.
const LENGTH: usize = 5_000;

fn stored(world: &World) -> Vec<Vec<String>> {
    world
        .backends
        .iter()
        .map(|backend| backend.memory.keys())
        .collect()
}

/// The object keys of the report entries of a kind.
fn found(world: &World, kind: FindingKind) -> Vec<String> {
    let findings = queries::findings(&world.metadata.local(), kind, None, usize::MAX).unwrap();
    let mut keys: Vec<_> = findings
        .into_iter()
        .map(|(_, finding)| finding.key.unwrap_or_default())
        .collect();
    keys.sort();
    keys
}

async fn assert_holds(world: &World, key: &str, seed: u64) {
    assert!(
        world.get(key).await.unwrap() == bytes(seed, LENGTH),
        "{key} is not write {seed}"
    );
}

async fn assert_absent(world: &World, key: &str) {
    assert_eq!(
        world.get(key).await.err(),
        Some(api_s3::port::Error::NoSuchKey { marker: None }),
        "{key}"
    );
}

async fn accept(world: &World) {
    let accepted = world
        .metadata
        .execute(Command::AcceptRebuild(AcceptRebuild {}))
        .await;
    assert_eq!(accepted, Ok(Outcome::Done));
    let resumed = world.metadata.execute(raft_machine::RecoveryHold::end()).await;
    assert_eq!(resumed, Ok(Outcome::Done));
}

/// Accepts the rebuild and ends all quarantines. The backends must then match the rows exactly, checksums included.
async fn finish(world: World) {
    accept(&world).await;
    let incarnations = queries::incarnations(&world.metadata.local()).unwrap();
    for (incarnation, _) in incarnations.into_iter().rev().skip(1) {
        let ended = world
            .metadata
            .execute(Command::EndQuarantine(EndQuarantine { incarnation }))
            .await;
        assert_eq!(ended, Ok(Outcome::Done));
    }
    world.finish().await;
}
