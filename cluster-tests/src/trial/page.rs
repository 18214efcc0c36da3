//! A bucket whose keys share one recorded history, which is checked as a unit.

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use tokio::task::JoinSet;

use crate::checker::{Limits, Report, check};
use crate::history::{Condition, History, Recorder, RecordingClient};
use crate::s3::Client;
use crate::wait;

/// How long a request is retried. A cluster under faults recovers sooner.
const PATIENCE: Duration = Duration::from_secs(120);

/// Keys in their own bucket, with the history of all requests on them.
#[derive(Debug, Clone)]
pub struct Page {
    bucket: Arc<str>,
    recorder: Recorder,
    keys: Arc<[Arc<str>]>,
    /// The index of a node that may answer its own clients with 403.
    forbidding: Option<usize>,
}

impl Page {
    /// Creates the bucket, retrying while the cluster is under faults.
    pub async fn open(bucket: &str, keys: u64, s3: &Client) -> Self {
        let page = Self {
            bucket: Arc::from(bucket),
            recorder: Recorder::new(),
            keys: (0..keys).map(|n| Arc::from(format!("k{n}"))).collect(),
            forbidding: None,
        };
        page.insist(s3, Method::PUT, &format!("/{bucket}"), &[200]).await;
        page
    }

    /// Accepts 403 from this node, whose wrong clock invalidates signatures. Such requests must still have no effect.
    pub fn allow_forbidden_from(&mut self, node: usize) {
        self.forbidding = Some(node);
    }

    /// Its keys.
    pub fn keys(&self) -> &Arc<[Arc<str>]> {
        &self.keys
    }

    /// Its history as it is written.
    pub fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// A client whose requests go into its history.
    pub fn client(&self, name: &str, s3: Client) -> RecordingClient {
        RecordingClient::new(name, &self.bucket, s3, &self.recorder)
    }

    /// Reads every key once more through each of these nodes.
    pub async fn read_through(&self, nodes: &[Client]) {
        let mut reads = JoinSet::new();
        for (number, s3) in nodes.iter().enumerate() {
            let last = self.client(&format!("last@n{}", number + 1), s3.clone());
            reads.spawn(read_all(last, Arc::clone(&self.keys)));
        }
        reads.join_all().await;
    }

    /// The recorded history.
    pub fn history(&self) -> History {
        self.recorder.history()
    }

    /// Checks the recorded history. CPU-intensive.
    pub fn judge(&self) -> Report {
        let mut report = check(&self.history(), &Limits::default());
        if let Some(node) = self.forbidding {
            let allowed = format!("@n{}: 403 ", node + 1);
            report
                .refused
                .retain(|refusal| refusal.contains("last@") || !refusal.contains(&allowed));
        }
        report
    }

    /// Deletes everything in it, and the bucket.
    pub async fn remove(&self, s3: &Client) {
        let bucket = format!("/{}", self.bucket);
        wait::until("the end of a bucket", PATIENCE, || async {
            // Repeated every round: a request without a response may have taken effect since.
            for key in self.keys.iter() {
                self.insist(s3, Method::DELETE, &format!("{bucket}/{key}"), &[204])
                    .await;
            }
            match s3.try_send(Method::DELETE, &bucket, &[], &[], "").await {
                // A retry finds nothing if the first attempt took effect.
                Ok(answer) if matches!(answer.status.as_u16(), 204 | 404) => Ok(()),
                Ok(answer) => Err(format!("{} {}", answer.status, answer.text())),
                Err(error) => Err(format!("{error:?}")),
            }
        })
        .await;
    }

    async fn insist(&self, s3: &Client, method: Method, path: &str, expected: &[u16]) {
        wait::until(&format!("{method} {path}"), PATIENCE, || async {
            match s3.try_send(method.clone(), path, &[], &[], "").await {
                Ok(answer) if expected.contains(&answer.status.as_u16()) => Ok(()),
                Ok(answer) => Err(format!("{} {}", answer.status, answer.text())),
                Err(error) => Err(format!("{error:?}")),
            }
        })
        .await;
    }
}

/// Reads every key and the listing, each until there is a clear answer.
async fn read_all(client: RecordingClient, keys: Arc<[Arc<str>]>) {
    for key in keys.iter() {
        wait::until("a last read", PATIENCE, || async {
            let reply = client.get(key, Condition::Always).await;
            reply.ok_or("no clear answer".to_owned())
        })
        .await;
    }
    wait::until("a last listing", PATIENCE, || async {
        let answered = client.list(&keys).await;
        answered.then_some(()).ok_or("no clear answer".to_owned())
    })
    .await;
}
