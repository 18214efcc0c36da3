//! One cluster of a campaign. Its nemesis injects faults until the campaign's target is reached.

use std::sync::Arc;

use cluster_tests::trial::strike::{LEADER_KILLED, POWER_CUT};
use cluster_tests::trial::{Archive, Page, clients_of};
use cluster_tests::{Cluster, Disk, Rng, Trial, cut};
use tokio::task::JoinError;

use crate::background::{self, Background};
use crate::ledger::{Account, Ledger};
use crate::standby::{Replication, Standby};

/// Clients of each node, and keys of a page.
const CLIENTS: u64 = 8;
const KEYS: u64 = 32;
/// Requests after which a page is judged.
const PAGE: u64 = 10_000;
/// Faults between two checks that the background jobs make progress.
const FAULTS_PER_CHECK: u64 = 5;

/// Where a cluster stores objects, and what runs beside its clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Variant {
    /// One replica in a directory that all nodes share.
    SharedDirectory,
    /// Two replicas on the nodes' disks, with history, the jobs of [`background`] and a [`Standby`].
    NodeDisks,
}

/// What strikes a cluster.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Nemesis {
    /// Processes are killed, the leader most of the time; some are paused or cut off.
    Kills,
    /// The power of all nodes and of their backend goes off at once.
    PowerCuts,
}

impl Nemesis {
    /// The fault that is counted.
    fn fault(self) -> &'static str {
        match self {
            Self::Kills => LEADER_KILLED,
            Self::PowerCuts => POWER_CUT,
        }
    }
}

/// Strikes one cluster; after a failure, which is reported, the next one.
pub(crate) async fn run(variant: Variant, nemesis: Nemesis, ledger: Arc<Ledger>, mut rng: Rng) {
    while ledger.wants(nemesis.fault()) {
        let seed = Rng::new(rng.draw());
        if let Err(error) = tokio::spawn(live(variant, nemesis, Arc::clone(&ledger), seed)).await {
            ledger.failed(&words(error));
        }
    }
}

/// The life of one cluster.
async fn live(variant: Variant, nemesis: Nemesis, ledger: Arc<Ledger>, mut rng: Rng) {
    let disk = match nemesis {
        Nemesis::Kills => None,
        Nemesis::PowerCuts => Some(Disk::mount("a campaign").expect("a disk, as there was before")),
    };
    let standby = match variant {
        Variant::SharedDirectory => None,
        Variant::NodeDisks => Some(Standby::start().await),
    };
    let targets = standby.as_ref().map_or("", |standby| standby.settings.as_str());
    let cluster = start(variant, disk.as_ref(), targets).await;
    let replication = match standby {
        None => None,
        Some(standby) => Some(Box::pin(Replication::start(&cluster, standby)).await),
    };
    let background = match variant {
        Variant::SharedDirectory => None,
        Variant::NodeDisks => Some(Background::start(&cluster).await),
    };
    let seed = Rng::new(rng.draw());
    let mut lane = Lane::of(
        Trial::with_clients("a campaign", cluster, seed, CLIENTS, KEYS).await,
        ledger,
    );
    let mut faults = 0_u64;
    while lane.goes_on(nemesis).await {
        if background.is_some() && faults.is_multiple_of(FAULTS_PER_CHECK) {
            background::assert_progress(&lane.trial.cluster).await;
        }
        faults += 1;
        match &disk {
            None => lane.strike().await,
            Some(disk) => {
                let policy = cut::policy(&mut lane.trial.rng);
                lane.trial.lose_power(disk, policy).await;
            }
        }
    }
    if let Some(replication) = replication {
        Box::pin(replication.finish(&lane.trial.cluster)).await;
    }
    if let Some(background) = background {
        background.finish(&lane.trial.cluster).await;
        // A killed node's disk keeps the other nodes' partial writes until their epochs are fenced and swept.
        lane.trial.kill_all().await;
        background::confirm_time(&lane.trial.cluster).await;
    }
    lane.finish().await;
}

/// Starts three nodes. With a `disk`, their metadata and all object data are stored on it.
async fn start(variant: Variant, disk: Option<&Disk>, targets: &str) -> Cluster {
    let places = disk.map(|disk| disk.places(3)).unwrap_or_default();
    let jobs = match variant {
        Variant::SharedDirectory => "",
        Variant::NodeDisks => background::SETTINGS,
    };
    // In memory only, so that the cache cannot hide what a crash has lost.
    let settings = format!("cache: {{enabled: true}}\n{jobs}{targets}");
    let mut cluster = match variant {
        Variant::SharedDirectory => Cluster::prepare_shared_in(3, &settings, &places).await,
        Variant::NodeDisks => Cluster::prepare_in(3, &settings, &places).await,
    };
    for node in 0..cluster.size() {
        // Other tests want to see at once what is deleted. Here nobody looks, and processors are scarce.
        cluster.node(node).configure("interval: 20ms", "interval: 200ms");
    }
    if variant == Variant::NodeDisks {
        background::enable_key_rotation(&cluster);
    }
    cluster.run_all().await;
    cluster
}

struct Lane {
    trial: Trial,
    archive: Archive,
    ledger: Arc<Ledger>,
    /// The number of its account.
    account: usize,
    pages: u64,
    /// Requests answered on earlier pages.
    earlier: u64,
}

impl Lane {
    fn of(trial: Trial, ledger: Arc<Ledger>) -> Self {
        Self {
            archive: Archive::new(clients_of(&trial.cluster)),
            trial,
            account: ledger.account(),
            ledger,
            pages: 0,
            earlier: 0,
        }
    }

    /// Lets the clients work for a while, on a new page when the old one is full. Whether there is more to do.
    async fn goes_on(&mut self, nemesis: Nemesis) -> bool {
        self.trial.until_answered(self.ledger.work()).await;
        self.trial.cluster.assert_running();
        if self.answered() > PAGE {
            self.earlier += self.answered();
            self.pages += 1;
            let name = format!("page-{}", self.pages);
            let page = Page::open(&name, KEYS, &self.trial.cluster.client(0)).await;
            let full = self.trial.crowd.turn_to(page);
            self.archive.take(full).await;
        }
        let account = Account {
            faults: self.trial.faults.clone(),
            answered: self.earlier + self.answered(),
            judged: self.archive.judged(),
        };
        self.ledger.enter(self.account, account);
        self.ledger.wants(nemesis.fault())
    }

    /// Requests answered on the page that the clients are at.
    fn answered(&self) -> u64 {
        self.trial.crowd.page().recorder().requests().answered
    }

    /// One fault; nine in ten kill the leader.
    async fn strike(&mut self) {
        let trial = &mut self.trial;
        match trial.rng.below(60) {
            0 => trial.kill_all().await,
            1 => trial.cut_off_leader().await,
            2 => trial.pause_leader().await,
            3 => trial.kill_follower().await,
            4 => trial.restart_fast().await,
            5..32 => trial.restart_leader().await,
            _ => trial.kill_leader().await,
        }
    }

    async fn finish(self) {
        let faults = self.trial.faults.clone();
        let page = self.trial.crowd.page();
        let mut judged = self.archive.finish().await;
        self.trial.finish().await;
        judged += page.recorder().requests();
        let account = Account {
            faults,
            answered: judged.answered,
            judged,
        };
        self.ledger.enter(self.account, account);
    }
}

/// The words with which a cluster's task has ended.
fn words(error: JoinError) -> String {
    let Ok(panic) = error.try_into_panic() else {
        return "the task was cancelled".to_owned();
    };
    match panic.downcast::<String>() {
        Ok(text) => *text,
        Err(panic) => panic
            .downcast_ref::<&str>()
            .copied()
            .unwrap_or("no words")
            .to_owned(),
    }
}
