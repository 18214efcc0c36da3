//! Sends alerts and the heartbeat, after each assessment of the status monitor.
//!
//! The leader announces the cluster's findings. It records an alert before its first delivery, and again after each
//! delivery, so the next leader may repeat a message but loses none. Without a leader nothing can be recorded, so each
//! node announces that one problem itself, from memory.

#[cfg(test)]
mod tests;
mod tracker;

use std::future::pending;
use std::time::Duration;

use api_admin::proto::{ClusterStatus, Health};
use node_common::findings::{Code, Finding};
use node_storage::jobs::{BackgroundTask, StepError};
use node_storage::targets::alerts::AlertSender;
use raft_machine::job_rows;
use raft_time::ExponentialBackoff;
use raft_types::rules::JobRow;
use tokio::sync::watch;
use tokio::time::Instant;

use self::tracker::{AlertTracker, Observation};
use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::{AdminService, is_recent};

/// Selects every fourth assessment, although their times jitter.
const HEARTBEAT_AFTER: Duration = Duration::from_secs(52);
/// A receiver that responds late or with an error may still have posted the message.
const RETRY_BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_secs(10), Duration::from_mins(5));

/// The last delivery, if it has failed.
struct Failure {
    why: String,
    delay: Duration,
    retry_at: Instant,
}

/// Passes assessments to [`SendAlerts`], so that a slow receiver does not delay the metrics.
pub(super) struct AlertFeed(watch::Sender<Observation>);

impl AlertFeed {
    pub(super) fn publish(&self, status: &ClusterStatus, health: &Health) {
        let listed = health
            .assessment
            .iter()
            .flat_map(|assessment| &assessment.findings);
        let findings = listed.map(|found| Finding {
            code: Code::named(&found.code).unwrap_or(Code::Other),
            node: found.node.clone(),
            subject: found.subject.clone(),
            backends: found.backends.clone(),
            what: found.what.clone(),
        });
        let silent = status.nodes.iter().filter(|node| {
            let age = node
                .report
                .as_ref()
                .map(|report| Duration::from_millis(report.age_ms));
            !(node.reachable && age.is_some_and(is_recent))
        });
        self.0.send_replace(Observation {
            findings: findings.collect(),
            silent_nodes: silent.map(|node| node.name.clone()).collect(),
        });
    }
}

pub(super) struct SendAlerts {
    administrator: Administrator,
    observations: watch::Receiver<Observation>,
    sender: Option<AlertSender>,
    failure: Option<Failure>,
    /// Tracks only that this node has no leader.
    local: AlertTracker,
    /// The term in which this node leads, and the alerts of the cluster.
    leading: Option<(u64, AlertTracker)>,
    last_heartbeat: Option<Instant>,
}

impl SendAlerts {
    pub(super) fn new(administrator: Administrator) -> (Self, AlertFeed) {
        let (feed, observations) = watch::channel(Observation::default());
        let task = Self {
            administrator,
            observations,
            sender: None,
            failure: None,
            local: AlertTracker::default(),
            leading: None,
            last_heartbeat: None,
        };
        (task, AlertFeed(feed))
    }

    fn follow_settings(&mut self, service: &AdminService) {
        let settings = service.backends.policy().alerts.clone();
        let current = self.sender.as_ref().map(AlertSender::settings);
        if settings.as_ref() == current {
            return;
        }
        if let Some((new, old)) = settings.as_ref().zip(current)
            && new.webhook != old.webhook
            && let Some((_, tracker)) = &mut self.leading
        {
            tracker.repeat();
        }
        self.sender = settings.map(AlertSender::new);
        self.failure = None;
        self.last_heartbeat = None;
    }

    async fn send_all(&mut self, service: &AdminService) -> Result<(), Error> {
        let observation = self.observations.borrow_and_update().clone();
        let has_leader = !observation.has(Code::NoLeader);
        let term = service.metadata.leading_term();
        self.leading.take_if(|(loaded_in, _)| Some(*loaded_in) != term);
        let leads = has_leader && term.is_some();
        if !leads || self.sender.is_none() {
            show_failure(service, "heartbeat", None);
        }
        let Some(sender) = &self.sender else {
            self.local = AlertTracker::default();
            self.leading = None;
            show_failure(service, "webhook", None);
            // Otherwise, alerts that are set up again would omit the problems that the last receiver was told of.
            // The policy can lag behind the stored settings, so those decide.
            let is_off = || {
                service
                    .current_settings()
                    .is_ok_and(|settings| settings.alerts.is_none())
            };
            return if leads && is_off() {
                store(service, &AlertTracker::default()).await
            } else {
                Ok(())
            };
        };

        let now = Instant::now();
        let mut local = Observation::default();
        local.findings.extend(
            observation
                .findings
                .iter()
                .filter(|found| found.code == Code::NoLeader)
                .cloned(),
        );
        self.local.observe(&local, now);
        let mut delivery = deliver(service, sender, &mut self.local, &mut self.failure, now).await;

        if let Some(term) = term.filter(|_| leads && self.leading.is_none()) {
            self.leading = Some((term, load(service).await?));
        }
        let mut stored = Ok(());
        if let Some((_, tracker)) = &mut self.leading {
            if leads {
                tracker.observe(&observation, now);
                // A failure to record must not hold back the message, which may be about its cause.
                stored = store(service, tracker).await;
                if delivery.is_ok() {
                    delivery = deliver(service, sender, tracker, &mut self.failure, now).await;
                }
                if stored.is_ok() {
                    stored = store(service, tracker).await;
                }
            } else {
                tracker.observe_nothing(now);
            }
        }

        // Other problems do not stop the heartbeat, or a lasting one would hide that the cluster has died.
        let is_due = self
            .last_heartbeat
            .is_none_or(|last| now.duration_since(last) >= HEARTBEAT_AFTER);
        if leads && delivery.is_ok() && is_due {
            let heartbeat = sender.send_heartbeat().await;
            self.last_heartbeat = heartbeat.is_ok().then_some(now);
            show_failure(service, "heartbeat", heartbeat.err());
        }
        show_failure(service, "webhook", delivery.err());
        stored
    }
}

impl BackgroundTask for SendAlerts {
    const NAME: &'static str = "send-alerts";

    async fn wait(&mut self) {
        if self.observations.changed().await.is_err() {
            // The monitor has stopped, which the missing heartbeat shows.
            pending::<()>().await;
        }
    }

    async fn step(&mut self) -> Result<(), StepError> {
        let administrator = self.administrator.clone();
        let service = administrator.service()?;
        self.follow_settings(service);
        Ok(Box::pin(self.send_all(service)).await?)
    }
}

/// Stops at the first failure. A later step retries, with exponential backoff.
async fn deliver(
    service: &AdminService,
    sender: &AlertSender,
    tracker: &mut AlertTracker,
    failure: &mut Option<Failure>,
    now: Instant,
) -> Result<(), String> {
    while let Some(next) = tracker.next_message(now) {
        if let Some(failure) = failure.as_ref().filter(|failure| now < failure.retry_at) {
            return Err(failure.why.clone());
        }
        let previous = failure.take().map(|failure| failure.delay).unwrap_or_default();
        if let Err(why) = sender.send(&next.message, &service.alert_source()).await {
            let delay = RETRY_BACKOFF.after(previous);
            *failure = Some(Failure {
                why: why.clone(),
                delay,
                retry_at: now + delay,
            });
            return Err(why);
        }
        tracker.mark_delivered(&next);
    }
    Ok(())
}

fn show_failure(service: &AdminService, receiver: &str, why: Option<String>) {
    service
        .local_status
        .set_problem_of(Code::AlertsFailing, receiver, why);
}

async fn load(service: &AdminService) -> Result<AlertTracker, Error> {
    let now = Instant::now();
    let recorded = service.query(move |tables| {
        let decode = |record: bytes::Bytes| AlertTracker::from_record(&record, now);
        Ok(job_rows::read(tables, JobRow::Alerts, decode)?)
    });
    Ok(recorded.await?.unwrap_or_default())
}

/// Writes only a change, so a cluster without alerts never has the row. If the write is rejected, the next step repeats it.
async fn store(service: &AdminService, tracker: &AlertTracker) -> Result<(), Error> {
    let record = tracker.record();
    let stored = job_rows::record(&service.metadata.local(), JobRow::Alerts)?.cursor;
    if stored != record {
        service
            .metadata
            .execute(JobRow::Alerts.compare_and_set(stored, record.into()))
            .await?;
    }
    Ok(())
}
