//! What status, metrics, logs and `admin jobs` show of the endpoints.

use node_common::{Webhook, url_origin};
use parking_lot::Mutex;
use raft_types::feed::RETENTION;
use raft_types::records::EventQueueRecord;

use super::LANES;
use crate::jobs::now;

/// Reports dropped events for a day after the last one, as for the targets of a bucket.
pub(super) fn drop_problem(queue: &EventQueueRecord) -> Option<String> {
    queue.dropped_at.filter(|at| now() < at.plus_millis(RETENTION))?;
    Some(format!(
        "{} events were dropped because a webhook in notifications.endpoints fell too far behind; its consumer must \
         list the buckets",
        queue.dropped
    ))
}

/// Names an endpoint by its origin and its position in the settings, because the rest of its URL is secret.
pub(super) fn label(webhook: &Webhook, index: usize) -> String {
    format!("{}#{}", url_origin(&webhook.name), index + 1)
}

/// The last failure of each lane, so that a lane that succeeds does not hide one that is stuck.
#[derive(Default)]
pub(super) struct Failures(Mutex<[Option<String>; LANES as usize]>);

impl Failures {
    pub(super) fn set(&self, lane: usize, failure: Option<String>) {
        self.0.lock()[lane] = failure;
    }

    pub(super) fn first(&self) -> Option<String> {
        self.0.lock().iter().flatten().next().cloned()
    }

    /// Forgets the events that were dropped in earlier pages, unless this page sent nothing.
    pub(super) fn finish_page(&self, idle_lanes: &[usize]) {
        if idle_lanes.len() < LANES as usize {
            for lane in idle_lanes {
                self.set(*lane, None);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn success_does_not_hide_another_lane() {
        let failures = Failures::default();
        failures.set(3, Some("refused".to_owned()));
        failures.set(0, None);
        assert_eq!(failures.first().as_deref(), Some("refused"));
        failures.set(3, None);
        assert_eq!(failures.first(), None);
    }

    #[test]
    fn later_delivery_clears_a_dropped_event() {
        let failures = Failures::default();
        let lanes = Vec::from_iter(0..LANES as usize);
        failures.set(3, Some("refused".to_owned()));
        failures.finish_page(&lanes);
        assert!(failures.first().is_some());
        failures.finish_page(&lanes[1..]);
        assert_eq!(failures.first(), None);
    }

    #[test]
    fn label_omits_the_path() {
        let url = "https://hooks.test/token";
        let webhook = Webhook {
            name: url.to_owned(),
            url: url.parse().unwrap(),
            events: Vec::new(),
            prefix: String::new(),
            secret: None,
            timeout: std::time::Duration::ZERO,
            max_retries: None,
        };
        assert_eq!(label(&webhook, 1), "https://hooks.test#2");
    }
}
