//! A single-node cluster with its backends, use cases and jobs.

use std::io::Read;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use api_s3::port::{Caller, Credential, SecretKey};
use api_s3::s3::body::{BodyConfig, BodyResources};
use node_backend::fault::{Faulty, Script};
use node_backend::memory::MemoryBackend;
use node_backend::meter::Metered;
use node_backend::{Backend, BodyMemory};
use node_crypto::EncryptionDisabled;
use node_crypto::frame::ChunkSize;
use node_crypto::keys::MasterKey;
use raft::{
    Beginning, Condition, Fatal, MetadataHandle, Node, NodeOptions, OpenOptions, Session, SessionOptions,
    Store, View,
};
use raft_machine::queries;
use raft_time::FakeClock;
use raft_types::commands::SealSession;
use raft_types::records::Identity;
use raft_types::{BackendId, BackendName, Command, Incarnation, IncarnationCounter, NodeName, Outcome};
use tempfile::TempDir;

use super::{Wire, until};
use crate::jobs::{JobParts, JobTimes, RemoteWorkers, Steps};
use crate::jobs::{LocalNodeStatus, SharedSettingsStatus};
use crate::keys::{BucketKeys, Master, Sealing};
use crate::metadata::Reads;
use crate::metadata::{Metadata, RequestView};
use crate::objects::{
    Access, AccessPolicy, BodyBudget, CreateBuckets, Gateway, GatewayParts, Granted, ObjectLimits,
    ReadGranted,
};
use crate::replicas::{Attachment, MemoryChunks};
use crate::replicas::{Backends, BlobReader, BlobWriter, DiscardQueue, EpochLimits, Epochs, ListedBackend};

/// Name of the user who asks, and of its access key.
pub(super) const USER: &str = "tester";

/// Bytes that are sealed together.
pub(crate) const CHUNK: u64 = 4096;

/// What a world is made of.
#[derive(Debug, Clone)]
pub struct Options {
    /// How many backends.
    pub backends: u32,
    /// Copies of every blob.
    pub copies: usize,
    /// Those that a write waits for; all of them when absent.
    pub write_copies: Option<u32>,
    /// Whether the backends keep versions.
    pub versioned: bool,
    /// Whether bodies are encrypted.
    pub encrypted: bool,
    /// When epochs end.
    pub epochs: EpochLimits,
    /// When jobs act.
    pub times: JobTimes,
    /// Bytes of one blob at most.
    pub blob_bytes: u64,
    /// How far the clock that stamps entries is behind.
    pub clock_behind: Duration,
    /// Whether jobs use agreed time and the expiry clock, as in production, instead of the system time.
    pub bounded_expiry: bool,
    /// The memory of bodies under way.
    pub budget: BodyBudget,
    /// Users and their rights; without it, every caller may do everything.
    pub access: Option<Arc<dyn AccessPolicy>>,
    /// Whether reads are cached.
    pub cached: bool,
    /// Whether slow reads are hedged.
    pub hedged: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            backends: 1,
            copies: 1,
            write_copies: None,
            versioned: false,
            encrypted: true,
            epochs: EpochLimits::default(),
            times: JobTimes {
                tick: Duration::from_millis(1),
                repair_tick: Duration::from_millis(1),
                min_age: Duration::ZERO,
                max_age: Duration::from_secs(60 * 60),
                backup_hold: Duration::from_secs(60 * 60),
                second_sweep_after: Duration::ZERO,
                ..JobTimes::default()
            },
            blob_bytes: raft_types::limits::BLOB_SIZE,
            clock_behind: Duration::ZERO,
            bounded_expiry: false,
            budget: BodyBudget::new(BodyMemory::unbounded()),
            access: None,
            cached: false,
            hedged: false,
        }
    }
}

impl Options {
    fn empty_backends(&self) -> Vec<MemoryBackend> {
        let names = (1..=self.backends).map(|number| BackendName::new(format!("memory-{number}")).unwrap());
        let empty = if self.versioned {
            MemoryBackend::versioned
        } else {
            MemoryBackend::new
        };
        names.map(empty).collect()
    }

    /// Every blob on two backends.
    pub fn two_copies() -> Self {
        Self {
            backends: 2,
            copies: 2,
            ..Self::default()
        }
    }
}

/// A backend of a world.
#[derive(Debug)]
pub struct TestBackend {
    /// Its number in the state.
    pub id: BackendId,
    /// What it holds.
    pub memory: MemoryBackend,
    /// What goes wrong on the way to it.
    pub script: Script,
}

/// See [`crate::testing`].
#[derive(Debug)]
pub struct World {
    pub metadata: Metadata,
    pub identity: Identity,
    /// The first session. Another one takes its place after [`seal_session`](Self::seal_session).
    pub wire: Wire,
    pub backends: Vec<TestBackend>,
    pub attached: Arc<Backends>,
    /// The chunk store of its reader, which is off until a test gives it a capacity.
    pub chunks: Arc<MemoryChunks>,
    pub epochs: Arc<Epochs>,
    pub keys: Arc<BucketKeys>,
    pub gateway: Gateway,
    pub local_status: Arc<LocalNodeStatus>,
    pub jobs: Steps,
    /// Stamps entries.
    pub clock: Arc<FakeClock>,
    pub(super) node: Node,
    pub master: Option<[u8; 32]>,
    _folder: TempDir,
}

/// Grants everything to everybody.
#[derive(Debug)]
struct Everything(Arc<Credential>);

impl AccessPolicy for Everything {
    fn credential(&self, _access_key: &str) -> Option<Arc<Credential>> {
        Some(Arc::clone(&self.0))
    }

    fn grants(&self, _access_key: &str, _bucket: &str) -> bool {
        true
    }

    fn create_buckets(&self, _access_key: &str) -> CreateBuckets {
        CreateBuckets::Allowed
    }

    fn is_configured(&self, _bucket: &str) -> bool {
        false
    }
}

/// What everybody is granted is newer than any settings.
#[derive(Debug)]
struct WithoutSettings;

impl ReadGranted for WithoutSettings {
    fn read(&self, _tables: &View) -> Result<Granted, Box<dyn std::error::Error + Send + Sync>> {
        Err("a world goes by no settings".into())
    }
}

impl World {
    /// A world with a bucket and nothing in it.
    pub async fn new() -> Self {
        Self::with(Options::default()).await
    }

    /// A world of these options, with a bucket and nothing in it.
    pub async fn with(options: Options) -> Self {
        let world = Self::empty(options).await;
        world.create_bucket().await;
        world
    }

    /// A world at an earlier feature level, with a bucket. Of the options, only the backends and replicas apply.
    pub async fn with_level(level: u32, options: Options) -> Self {
        let mut world = Box::pin(Self::at_level(level)).await;
        let memories = options.empty_backends();
        world.attached.set_policy(options.policy(listed(&memories)));
        world.backends = attach(memories, &world.metadata, &world.identity, &world.attached).await;
        world.create_bucket().await;
        world
    }

    /// A world without a bucket.
    pub async fn empty(options: Options) -> Self {
        let master = options
            .encrypted
            .then(|| *MasterKey::generate().unwrap().expose());
        let backends = options.empty_backends();
        Self::on(
            options,
            cluster_tests_kit::data::scratch_folder(),
            backends,
            master,
        )
        .await
    }

    /// A backup of the metadata, which [`Self::next_life`] restores.
    pub async fn back_up(&self) -> Vec<u8> {
        let mut state = self.metadata.copy_state().await.unwrap();
        let mut backup = Vec::new();
        state.read_to_end(&mut backup).unwrap();
        backup
    }

    /// Another node that goes on from a copy of this one's state, with the same backends and keys, in a life above
    /// this one.
    pub async fn next_life(&self, copy: &mut dyn Read, above: u32, options: Options) -> Self {
        let folder = cluster_tests_kit::data::scratch_folder();
        let beginning = Beginning {
            above: IncarnationCounter(above),
            ..Beginning::default()
        };
        open(&folder).restore(copy, &beginning).unwrap();
        let backends = self.backends.iter().map(|backend| backend.memory.clone());
        Self::on(options, folder, backends.collect(), self.master).await
    }

    /// A node in a folder, which founds a cluster where there is none.
    pub async fn on(
        options: Options,
        folder: TempDir,
        backends: Vec<MemoryBackend>,
        master: Option<[u8; 32]>,
    ) -> Self {
        let store = open(&folder);
        let clock = Arc::new(FakeClock::default());
        clock.set_behind(options.clock_behind);
        let node = NodeOptions {
            clock: Arc::<FakeClock>::clone(&clock),
            ..NodeOptions::default()
        };
        let node = match store.condition() {
            Condition::Member(_) => store.start(node).await.unwrap(),
            _ => store.bootstrap(node).await.unwrap(),
        };
        node.wait_until_recovered(Duration::from_secs(30)).await.unwrap();
        let session = Session::open(&node.handle(), SessionOptions::default())
            .await
            .unwrap();
        let wire = Wire::new(session);
        let mut metadata = Metadata::new(node.handle(), wire.clone(), Reads::default());
        metadata.follows_system_clock = !options.bounded_expiry;
        let identity = queries::identity(&metadata.local()).unwrap().unwrap();
        let attached = Arc::new(Backends::default());
        attached.usage().connect(&metadata);
        attached.set_policy(options.policy(listed(&backends)));
        let backends = attach(backends, &metadata, &identity, &attached).await;
        let keys = BucketKeys::open(
            metadata.clone(),
            Arc::clone(&attached),
            identity.clone(),
            sealing(master.as_ref()),
        );
        let keys = Arc::new(keys.unwrap());
        let mut discards = DiscardQueue::new();
        let discarded = discards.take_receiver().unwrap();
        let epochs = Arc::new(Epochs::new(
            metadata.clone(),
            identity.cluster,
            identity.incarnation,
            options.epochs,
            attached.quotas().clone(),
            discards.sender(),
        ));
        let lives = (1..=identity.incarnation.counter.0).filter_map(|counter| {
            let counter = IncarnationCounter(counter);
            let life = queries::incarnation(&metadata.local(), counter).unwrap()?;
            Some(Incarnation {
                counter,
                tag: life.tag,
            })
        });
        let lives = lives.collect();
        let (reader, suspicions) = BlobReader::new(identity.cluster, lives, Arc::clone(&attached));
        let cache = options
            .cached
            .then(|| crate::replicas::ReadCache::new(1 << 20, 100_000));
        let chunks = Arc::new(MemoryChunks::new(0));
        let reader = reader.with_chunks(Arc::clone(&chunks) as _);
        let reader = Arc::new(reader.with_cache(cache).with_hedging(options.hedged));
        let granted = || Granted {
            revision: u64::MAX,
            policy: options
                .access
                .clone()
                .unwrap_or_else(|| Arc::new(Everything(credential(USER)))),
        };
        // The jobs get their own, so that a test can change the other.
        let gateway = || {
            Gateway::new(GatewayParts {
                metadata: metadata.clone(),
                access: Arc::new(Access::new(Arc::new(WithoutSettings), granted())),
                backends: Arc::clone(&attached),
                writer: BlobWriter::new(Arc::clone(&epochs), ChunkSize::from_bytes(CHUNK).unwrap())
                    .with_blobs_of(options.blob_bytes),
                reader: Arc::clone(&reader),
                keys: Arc::clone(&keys),
                stores: Arc::new(WithoutSettings),
                budget: options.budget.clone(),
                bodies: bodies(),
                cluster: identity.cluster,
                incarnation: identity.incarnation.counter,
                is_writable: false.into(),
                limits: ObjectLimits {
                    max_object_size: 1 << 30,
                    completed_retention: Duration::from_secs(24 * 3600),
                    reserved_buckets: Vec::new(),
                    pass_through_buckets: Vec::new(),
                    max_staleness: None,
                },
            })
        };
        let mut of_jobs = gateway();
        let gateway = gateway();
        of_jobs.targets = Arc::clone(&gateway.targets);
        let local_status = Arc::new(LocalNodeStatus::new(
            folder.path().to_owned(),
            "127.0.0.1:9000".to_owned(),
            raft_time::monotonic(),
            SharedSettingsStatus::default(),
        ));
        let jobs = Steps::new(JobParts {
            gateway: of_jobs,
            metadata: metadata.clone(),
            backends: Arc::clone(&attached),
            epochs: Arc::clone(&epochs),
            keys: Arc::clone(&keys),
            local_status: Arc::clone(&local_status),
            cluster: identity.cluster,
            incarnation: identity.incarnation,
            reader,
            workers: Arc::new(RemoteWorkers::new(Box::new(|_| {
                Box::pin(async { Err(std::io::Error::other("the test node has no peers")) })
            }))),
            discards: discarded,
            suspicions,
            times: options.times,
        });
        Self {
            metadata,
            identity,
            wire,
            backends,
            attached,
            chunks,
            epochs,
            keys,
            gateway,
            local_status,
            jobs,
            clock,
            node,
            master,
            _folder: folder,
        }
    }

    /// The same backends as another node sees them: with separate fault scripts and circuit breakers.
    pub(crate) async fn attach_again(&self) -> (Arc<Backends>, Vec<TestBackend>) {
        let attached = Arc::new(Backends::default());
        attached.usage().connect(&self.metadata);
        attached.set_policy(self.attached.policy().as_ref().clone());
        let memories = Vec::from_iter(self.backends.iter().map(|backend| backend.memory.clone()));
        let backends = attach(memories, &self.metadata, &self.identity, &attached).await;
        (attached, backends)
    }

    /// What is applied, after a barrier.
    pub async fn view(&self) -> RequestView {
        self.metadata.view(self.metadata.barrier()).await.unwrap()
    }

    /// Who asks.
    pub fn caller(&self) -> Caller {
        caller_named(USER)
    }

    /// Seals the session in use, as a leader does that did not hear of it.
    pub async fn seal_session(&self) {
        let session = self.metadata.session();
        let seal = SealSession {
            session: session.id(),
            term: self.node.handle().leadership().borrow().term,
        };
        let sealed = session.submit(Command::SealSession(seal)).await.unwrap();
        assert_eq!(sealed, Outcome::Done);
    }

    /// Lets the session in use find that it is sealed: by the answer to its next command.
    pub async fn find_sealed(&self) {
        let session = self.metadata.session();
        let refused = session
            .submit(Command::SealSession(SealSession {
                session: session.id(),
                term: 0,
            }))
            .await;
        assert_eq!(refused, Err(raft::ExecuteError::SessionSealed));
    }

    /// How bodies are written.
    pub fn sealing(&self) -> Sealing {
        sealing(self.master.as_ref())
    }

    /// The state's handle, for what no session may do.
    pub fn handle(&self) -> MetadataHandle {
        self.node.handle()
    }

    /// The jobs, to be run as in production. The steps are taken by them from now on.
    pub fn take_jobs(&mut self) -> JobParts {
        self.jobs.take_parts()
    }

    /// Ends the test where the node cannot go on: there is nobody who could clean up.
    pub async fn shutdown(self) {
        self.node.shutdown().await.unwrap();
    }

    /// Waits until so many attempts are under way.
    pub async fn until_under_way(&self, attempts: u64) {
        until("the beginning of attempts", || async {
            match self.epochs.in_flight() {
                found if found == attempts => Ok(()),
                found => Err(format!("{found} are under way")),
            }
        })
        .await;
    }

    /// Hands over what requests dropped, until no attempt is under way any more.
    pub async fn quiet(&mut self) {
        let Self { jobs, epochs, .. } = self;
        let jobs = tokio::sync::Mutex::new(jobs);
        until("the end of all attempts", || async {
            jobs.lock().await.discard().await;
            match epochs.in_flight() {
                0 => Ok(()),
                left => Err(format!("{left} are under way")),
            }
        })
        .await;
    }
}

/// The hashing threads, shared by all tests of the process.
pub fn bodies() -> BodyResources {
    static BODIES: LazyLock<BodyResources> =
        LazyLock::new(|| BodyResources::new(&BodyConfig::default()).unwrap());
    BODIES.clone()
}

/// The data directory in a folder.
pub fn open(folder: &TempDir) -> Store {
    let store = Store::open(OpenOptions {
        path: folder.path().join("data"),
        node_name: NodeName::new("node-1").unwrap(),
        fatal: Fatal::with(|cause| panic!("{cause}")),
    });
    store.unwrap()
}

async fn attach(
    memories: Vec<MemoryBackend>,
    metadata: &Metadata,
    identity: &Identity,
    attached: &Backends,
) -> Vec<TestBackend> {
    let mut backends = Vec::new();
    for (number, memory) in (1..).zip(memories) {
        let name = BackendName::new(format!("memory-{number}")).unwrap();
        let script = Script::seeded(number);
        let adapter: Arc<dyn Backend> = Arc::new(Metered::new(
            Faulty::new(memory.clone(), script.clone()),
            Some(attached.usage().account(&name)),
        ));
        let attacher = Attachment {
            metadata,
            identity,
            backends: attached,
        };
        attacher
            .attach(&name, "memory", node_backend::KeyPrefix::root(), adapter)
            .await
            .unwrap();
        let (id, _) = queries::backend_by_name(&metadata.local(), &name)
            .unwrap()
            .unwrap();
        backends.push(TestBackend { id, memory, script });
    }
    backends
}

fn listed(backends: &[MemoryBackend]) -> Vec<ListedBackend> {
    let listed = backends.iter().map(|memory| ListedBackend {
        is_local: false,
        node: None,
        name: BackendName::clone(memory.name()),
        domain: None,
        host: Some(memory.name().to_string()),
        is_provider: false,
        outlives_machines: false,
    });
    listed.collect()
}

fn sealing(master: Option<&[u8; 32]>) -> Sealing {
    let Some(key) = master else {
        return Sealing::Disabled {
            disabled: EncryptionDisabled::by_settings(),
            master: None,
        };
    };
    Sealing::Enabled(Master {
        key: MasterKey::new(key).unwrap(),
        provider: "test".to_owned(),
        sealed: Vec::new(),
    })
}

/// A caller of this user.
pub(crate) fn caller_named(user: &str) -> Caller {
    Caller::verified(credential(user))
}

fn credential(user: &str) -> Arc<Credential> {
    Arc::new(Credential {
        access_key: user.into(),
        user: user.into(),
        secret: SecretKey::new("secret".to_owned()),
    })
}

impl crate::objects::Stores for WithoutSettings {
    fn open<'a>(
        &'a self,
        name: &'a raft_types::BackendName,
        _: bool,
    ) -> node_backend::Reply<'a, Arc<dyn node_backend::plain::PlainStore>> {
        let name = Arc::new(name.clone());
        Box::pin(async move {
            Err(node_backend::Error::new(
                node_backend::ErrorKind::Denied,
                node_backend::Operation::Open,
                &name,
            ))
        })
    }
}
