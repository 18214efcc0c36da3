//! Checks finished pages of the history one at a time, so that memory use does not grow with the length of a run.

use std::collections::VecDeque;

use tokio::task::JoinSet;

use crate::history::Requests;
use crate::s3::Client;
use crate::trial::Page;

/// Pages that lie for a while before they are read once more and judged: what was acknowledged outlasts the
/// faults that strike meanwhile.
const LYING: usize = 2;

/// The pages of a run.
#[derive(Debug)]
pub struct Archive {
    nodes: Vec<Client>,
    lying: VecDeque<Page>,
    /// At most one.
    judging: JoinSet<Requests>,
    judged: Requests,
}

impl Archive {
    /// An archive that reads through these nodes.
    pub fn new(nodes: Vec<Client>) -> Self {
        Self {
            nodes,
            lying: VecDeque::new(),
            judging: JoinSet::new(),
            judged: Requests::default(),
        }
    }

    /// Requests that were judged so far.
    pub fn judged(&self) -> Requests {
        self.judged
    }

    /// Takes a page that the clients have left. Waits while an earlier one is being judged.
    ///
    /// # Panics
    /// No order explains an earlier page.
    pub async fn take(&mut self, page: Page) {
        self.lying.push_back(page);
        if self.lying.len() > LYING {
            self.judge_next().await;
        }
    }

    /// Judges all that is left; with all that was judged.
    ///
    /// # Panics
    /// No order explains a page.
    pub async fn finish(mut self) -> Requests {
        while !self.lying.is_empty() {
            self.judge_next().await;
        }
        self.collect().await;
        self.judged
    }

    async fn judge_next(&mut self) {
        self.collect().await;
        if let Some(page) = self.lying.pop_front() {
            self.judging.spawn(retire(page, self.nodes.clone()));
        }
    }

    /// Waits for the running check, which reads through every node.
    pub async fn collect(&mut self) {
        for judged in std::mem::take(&mut self.judging).join_all().await {
            self.judged += judged;
        }
    }
}

/// Reads a page through every node, judges it, and removes it.
async fn retire(page: Page, nodes: Vec<Client>) -> Requests {
    page.read_through(&nodes).await;
    let judged = {
        let page = page.clone();
        tokio::task::spawn_blocking(move || page.judge())
    };
    let report = judged.await.expect("a verdict");
    report.assert_faultless(&page.history());
    let requests = page.recorder().requests();
    page.remove(&nodes[report.operations % nodes.len()]).await;
    requests
}
