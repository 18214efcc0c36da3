//! Concurrent clients on every node, all using the same page of keys.

use std::panic::resume_unwind;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::history::chance::{Phase, Player};
use crate::s3::Client;
use crate::seed::Rng;
use crate::trial::Page;
use crate::wait;

/// How long the last requests may take. Debug builds on a busy machine are slow.
const PATIENCE: Duration = Duration::from_secs(90);

/// Pause of a client that got no clear answer, as any client makes one: what is sent to a dead node only
/// makes the history longer.
const BACKOFF: Duration = Duration::from_millis(20);

/// Clients that do things of chance.
#[derive(Debug)]
pub struct Crowd {
    page: watch::Sender<Page>,
    /// Of each node.
    phases: Vec<watch::Sender<Phase>>,
    clients: JoinSet<()>,
}

impl Crowd {
    /// Lets `each` clients of each node work.
    pub fn start(nodes: &[Client], each: u64, page: Page, rng: &mut Rng) -> Self {
        let page = watch::Sender::new(page);
        let mut clients = JoinSet::new();
        let mut phases = Vec::new();
        for (node, s3) in nodes.iter().enumerate() {
            let phase = watch::Sender::new(Phase::Up);
            for number in 0..each {
                let name = format!("c{number}@n{}", node + 1);
                let rng = Rng::new(rng.draw());
                clients.spawn(work(name, s3.clone(), rng, page.subscribe(), phase.subscribe()));
            }
            phases.push(phase);
        }
        Self {
            page,
            phases,
            clients,
        }
    }

    /// The page that they are at.
    pub fn page(&self) -> Page {
        self.page.borrow().clone()
    }

    /// Lets them go on with another page. The old one is complete once nothing of it is in flight.
    pub fn turn_to(&self, page: Page) -> Page {
        self.page.send_replace(page)
    }

    /// Lets the clients of a node wait, or go on.
    pub fn set(&self, node: usize, phase: Phase) {
        self.phases[node].send_replace(phase);
    }

    /// Asserts that all clients are there.
    ///
    /// # Panics
    /// One has panicked, and its words are said again: it was told what contradicts itself.
    pub fn assert_whole(&mut self) {
        if let Some(Err(error)) = self.clients.try_join_next() {
            resume_unwind(error.into_panic());
        }
    }

    /// Waits until all have done their last.
    ///
    /// # Panics
    /// One has panicked: it was told what no order explains.
    pub async fn finish(self) {
        for phase in &self.phases {
            phase.send_replace(Phase::Over);
        }
        wait::within("the end of the clients", PATIENCE, self.clients.join_all()).await;
    }
}

async fn work(
    name: String,
    s3: Client,
    rng: Rng,
    mut pages: watch::Receiver<Page>,
    mut phase: watch::Receiver<Phase>,
) {
    let page = pages.borrow_and_update().clone();
    let mut player = Player::new(page.client(&name, s3.clone()), page.keys().clone(), rng);
    drop(page);
    loop {
        let now = phase
            .wait_for(|phase| *phase != Phase::Down)
            .await
            .map(|phase| *phase);
        if !matches!(now, Ok(Phase::Up)) {
            return;
        }
        if pages.has_changed().unwrap_or(false) {
            let page = pages.borrow_and_update().clone();
            player.turn_to(page.client(&name, s3.clone()), page.keys().clone());
        }
        if !player.play().await {
            tokio::time::sleep(BACKOFF).await;
        }
    }
}
