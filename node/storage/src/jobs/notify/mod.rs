//! The `notify` job: delivers the event queue to the configured endpoints.
//!
//! Each endpoint has a cursor and a task of its own, so one that is down delays no other. The cursor moves after a
//! page is delivered, so a new leader may repeat that page. Between pages, the task delivers the
//! [events of backends](backend_events).

mod backend_events;
pub(super) mod queue_backend_events;
mod status;
mod webhook;

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use node_common::findings::Code;
use node_common::targets::Access;
use node_common::{BACKEND_EVENTS, Webhook, event_type, names};
use raft_machine::{Fault, queries};
use raft_types::commands::AdvanceEvents;
use raft_types::records::EventCursor;
use raft_types::{BackendId, BackendName, Command};
use tokio::task::JoinHandle;

use self::backend_events::{Outbox, endpoint_id};
use self::status::Failures;
use super::scheduling::runner::{Job, JobContext, Scope};
use super::{AfterRecovery, JobError, JobId, Shared};
use crate::jobs::next_tick;
use crate::tables::event_cursors::EventCursors;

/// Rows of the queue that are delivered before the cursor moves.
const PAGE: u64 = 200;
/// Concurrent requests to one endpoint. The events of a key share a lane, which keeps them in order.
const LANES: u64 = 8;
const POLL: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct Notify {
    /// By cursor name.
    tasks: HashMap<String, Task>,
    /// The queue's count of dropped events at the last step.
    dropped: Option<u64>,
}

struct Task {
    webhook: Webhook,
    handle: JoinHandle<()>,
    /// The index of the webhook in the settings, which is part of its label.
    index: usize,
    failures: Arc<Failures>,
}

impl Drop for Task {
    fn drop(&mut self) {
        self.handle.abort();
    }
}

impl Job for Notify {
    const SCOPE: Scope = Scope::Controlled(JobId::Notify);
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        next_tick(shared.times.repair_tick).await;
    }

    async fn step(&mut self, JobContext { shared, .. }: &mut JobContext) -> Result<(), JobError> {
        let policy = shared.backends.policy();
        let webhooks = &policy.automation.webhooks;
        let cursors = EventCursors::read(&shared.metadata.local())?;
        let cursor_names = cursors.names(webhooks);
        self.tasks.retain(|name, task| {
            cursor_names.get(task.index) == Some(name)
                && webhooks.get(task.index) == Some(&task.webhook)
                && !task.handle.is_finished()
        });
        let change = cursors.reconcile(&cursor_names);
        let queue = cursors.queue;
        let needed = queue
            .cursors
            .iter()
            .map(|cursor| cursor.next)
            .min()
            .unwrap_or(queue.next);
        if !change.add.is_empty() || !change.remove.is_empty() || queue.first < needed {
            shared.compare_and_set(Command::AdvanceEvents(change)).await?;
        }
        let is_failing = self.tasks.values().any(|task| task.failures.first().is_some());
        let problem = "events cannot be delivered to a webhook; `holdfast admin jobs` shows which and why";
        shared
            .local_status
            .set_problem(Code::WebhookFailing, is_failing.then(|| problem.to_owned()));
        let drop_problem = status::drop_problem(&queue).filter(|_| !webhooks.is_empty());
        shared
            .local_status
            .set_problem_of(Code::EventsDropped, JobId::Notify.name(), drop_problem);
        if webhooks.is_empty() && queue.next == 0 {
            return Ok(());
        }
        let dropped = queue
            .dropped
            .saturating_sub(self.dropped.replace(queue.dropped).unwrap_or(queue.dropped));
        metrics::counter!(names::NOTIFICATIONS_DROPPED).increment(dropped);
        metrics::gauge!(names::NOTIFICATION_QUEUE).set(queue.events as f64);
        let pass = shared.begin_pass(JobId::Notify, None);
        pass.set_remaining(queue.events);
        if queue.dropped > 0 {
            pass.hold("dropped so far because the queue was full", queue.dropped);
        }
        for (index, webhook) in webhooks.iter().enumerate() {
            let label = status::label(webhook, index);
            let cursor_name = &cursor_names[index];
            let task = self.tasks.entry(cursor_name.clone()).or_insert_with(|| {
                let failures = Arc::default();
                Task {
                    webhook: webhook.clone(),
                    handle: tokio::spawn(serve(
                        shared.clone(),
                        webhook.clone(),
                        cursor_name.clone(),
                        label.clone(),
                        Arc::clone(&failures),
                    )),
                    index,
                    failures,
                }
            });
            if let Some(failure) = task.failures.first() {
                pass.hold(format_args!("{label}: {failure}"), 0);
            }
        }
        Ok(())
    }

    async fn stand_by(&mut self, JobContext { shared, .. }: &mut JobContext) -> Result<(), JobError> {
        self.tasks.clear();
        shared.local_status.set_problem(Code::WebhookFailing, None);
        shared
            .local_status
            .set_problem_of(Code::EventsDropped, JobId::Notify.name(), None);
        if !shared.metadata.leads() && self.dropped.take().is_some() {
            metrics::gauge!(names::NOTIFICATION_QUEUE).set(0.0);
        }
        Ok(())
    }
}

async fn serve(
    shared: Shared,
    webhook: Webhook,
    cursor_name: String,
    label: String,
    failures: Arc<Failures>,
) {
    let client = loop {
        match webhook::client(&webhook, Access::default()).await {
            Ok(client) => break client,
            Err(error) => {
                tracing::error!(endpoint = label.as_str(), %error, "cannot set up TLS for notifications");
                failures.set(0, Some(error));
            }
        }
        tokio::time::sleep(webhook::BACKOFF.longest).await;
    };
    failures.set(0, None);
    loop {
        let round = async {
            deliver_backend_events(&shared, &client, &webhook, &label, &failures).await?;
            deliver_page(&shared, &client, &webhook, &cursor_name, &label, &failures).await
        };
        match round.await {
            Ok(true) => {}
            Ok(false) => next_tick(POLL).await,
            Err(error) => {
                error.report(JobId::Notify.name());

                next_tick(shared.times.repair_tick).await;
            }
        }
    }
}

/// Delivers the oldest event of each backend that this endpoint lacks.
async fn deliver_backend_events(
    shared: &Shared,
    client: &webhook::Client,
    webhook: &Webhook,
    label: &str,
    failures: &Failures,
) -> Result<(), JobError> {
    let endpoint = endpoint_id(webhook);
    for (id, backend) in subscribed_backends(shared, webhook)? {
        let Some((event, time_ms)) = Outbox::read(&shared.metadata.local(), id)?.next_for(endpoint) else {
            continue;
        };
        let body = webhook::backend_body(backend.as_str(), event, time_ms);
        webhook::deliver(client, webhook, label, event.name(), body, |error| {
            failures.set(0, error);
        })
        .await;
        // Other endpoints and new events change the same row.
        loop {
            let command = {
                let view = shared.metadata.local();
                let mut outbox = Outbox::read(&view, id)?;
                outbox.acknowledge(endpoint, event, time_ms);
                outbox.store(&view, id)?
            };
            if shared.compare_and_set(command).await? {
                break;
            }
            next_tick(POLL).await;
        }
    }
    Ok(())
}

fn subscribed_backends(shared: &Shared, webhook: &Webhook) -> Result<Vec<(BackendId, BackendName)>, Fault> {
    let view = shared.metadata.local();
    let rows = view.backends()?.iter();
    let wanted = rows.filter(|(_, row)| {
        BACKEND_EVENTS
            .iter()
            .any(|event| webhook.wants(event, row.name.as_str()))
    });
    Ok(wanted.map(|(id, row)| (*id, row.name.clone())).collect())
}

/// Returns whether there was a page.
async fn deliver_page(
    shared: &Shared,
    client: &webhook::Client,
    webhook: &Webhook,
    cursor_name: &str,
    label: &str,
    failures: &Failures,
) -> Result<bool, JobError> {
    let view = shared.metadata.local();
    let queue = queries::event_queue(&view)?;
    let cursor = queue.cursors.iter().find(|cursor| cursor.endpoint == cursor_name);
    let first = cursor.map_or(queue.next, |cursor| cursor.next.max(queue.first));
    let next = queue.next.min(first + PAGE);
    if first >= next {
        return Ok(false);
    }
    let read = move || {
        (first..next)
            .map(|number| queries::events(&view, number))
            .collect::<Result<Vec<_>, Fault>>()
    };
    let rows = raft_time::spawn_blocking(read).await??;
    let hasher = RandomState::new();
    let mut lanes = vec![Vec::new(); LANES as usize];
    for (number, row) in (first..)
        .zip(&rows)
        .filter_map(|(number, row)| Some((number, row.as_ref()?)))
    {
        for (index, event) in row.events.iter().enumerate() {
            if webhook.wants(event_type(row.kind), event.key.as_str()) {
                lanes[(hasher.hash_one(event.key.as_str()) % LANES) as usize].push((
                    row,
                    event,
                    (number, index),
                ));
            }
        }
    }
    let mut deliveries = Vec::new();
    let mut idle_lanes = Vec::new();
    for (slot, lane) in lanes.into_iter().enumerate() {
        if lane.is_empty() {
            idle_lanes.push(slot);
        }
        deliveries.push(async move {
            for (row, event, position) in lane {
                let failed = |error| failures.set(slot, error);
                webhook::deliver(
                    client,
                    webhook,
                    label,
                    event_type(row.kind),
                    webhook::body(row, event, position),
                    failed,
                )
                .await;
            }
        });
    }
    join_all(deliveries).await;
    failures.finish_page(&idle_lanes);
    let advance = vec![EventCursor {
        endpoint: cursor_name.to_owned(),
        next,
    }];
    shared
        .compare_and_set(Command::AdvanceEvents(AdvanceEvents {
            advance,
            ..AdvanceEvents::default()
        }))
        .await
}
