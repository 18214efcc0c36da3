//! The outbox of each backend's events.
//!
//! One job row holds both what was last reported and the events that endpoints still lack. A change of state and its
//! event therefore commit together, and a new leader neither misses nor doubles one.

use std::time::Duration;

use node_common::{CAPACITY_WARNING, CIRCUIT_CLOSED, CIRCUIT_OPENED, QuotaUse, Webhook};
use prost::{Message, Oneof};
use raft::View;
use raft_machine::{Fault, job_rows};
use raft_types::limits::JOB_FIELD;
use raft_types::rules::JobRow;
use raft_types::{BackendId, Command};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

/// The shortest time between two capacity warnings of a backend.
const WARNING_INTERVAL: Duration = Duration::from_hours(1);

#[derive(Clone, PartialEq, Message)]
pub(super) struct Outbox {
    /// When the circuit was reported as open, until it is reported as closed.
    #[prost(uint64, optional, tag = "1")]
    opened_ms: Option<u64>,
    #[prost(uint64, optional, tag = "2")]
    warned_ms: Option<u64>,
    /// The oldest first.
    #[prost(message, repeated, tag = "3")]
    events: Vec<QueuedEvent>,
}

#[derive(Clone, PartialEq, Message)]
struct QueuedEvent {
    #[prost(uint64, tag = "1")]
    time_ms: u64,
    /// The [`endpoint_id`] of each endpoint that has yet to get it.
    #[prost(fixed32, repeated, tag = "2")]
    endpoints: Vec<u32>,
    #[prost(oneof = "BackendEvent", tags = "3, 4, 5")]
    event: Option<BackendEvent>,
}

#[derive(Clone, Copy, PartialEq, Oneof)]
pub(super) enum BackendEvent {
    #[prost(message, tag = "3")]
    Opened(Opened),
    /// With the milliseconds for which it was open.
    #[prost(uint64, tag = "4")]
    Closed(u64),
    #[prost(message, tag = "5")]
    NearlyFull(NearlyFull),
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Opened {
    #[prost(uint32, tag = "1")]
    pub(super) failures: u32,
    #[prost(uint32, tag = "2")]
    pub(super) threshold: u32,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct NearlyFull {
    #[prost(uint64, tag = "1")]
    used: u64,
    #[prost(uint64, tag = "2")]
    limit: u64,
}

/// The circuit breakers of all nodes for one backend.
#[derive(Clone, Copy, Debug)]
pub(super) enum Circuits {
    /// At least one is open.
    Open(Opened),
    /// None is open, and a node can use the backend.
    Closed,
    /// Reports are missing, or no node has reached the backend since it started.
    Unknown,
}

impl BackendEvent {
    /// Its CloudEvents type.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Opened(_) => CIRCUIT_OPENED,
            Self::Closed(_) => CIRCUIT_CLOSED,
            Self::NearlyFull(_) => CAPACITY_WARNING,
        }
    }

    /// Its `data`, with the fields of s3-orchestrator.
    pub(super) fn data(self, backend: &str) -> Value {
        match self {
            Self::Opened(Opened { failures, threshold }) => {
                json!({"backend": backend, "failures": failures, "threshold": threshold})
            }
            Self::Closed(open_ms) => json!({"backend": backend, "degraded_duration": go_duration(open_ms)}),
            Self::NearlyFull(NearlyFull { used, limit }) => {
                let quota = QuotaUse { used, limit };
                json!({
                    "backend": backend,
                    "utilization_pct": quota.percent(),
                    "bytes_available": quota.available(),
                    "bytes_limit": limit,
                })
            }
        }
    }
}

impl Outbox {
    pub(super) fn read(view: &View, backend: BackendId) -> Result<Self, Fault> {
        Ok(job_rows::read(view, JobRow::BackendEvents(backend), Self::decode)?.unwrap_or_default())
    }

    /// The command that stores it. It is rejected if the row differs from that in `view` by then.
    pub(super) fn store(&self, view: &View, backend: BackendId) -> Result<Command, Fault> {
        job_rows::replace(view, JobRow::BackendEvents(backend), self.encode_to_vec())
    }

    /// Notes a backend's state, and returns the events that are due.
    pub(super) fn observe(
        &mut self,
        circuits: Circuits,
        quota: Option<QuotaUse>,
        now_ms: u64,
    ) -> Vec<BackendEvent> {
        let mut due = Vec::new();
        match (circuits, self.opened_ms) {
            (Circuits::Open(opened), None) => {
                self.opened_ms = Some(now_ms);
                due.push(BackendEvent::Opened(opened));
            }
            (Circuits::Closed, Some(opened_ms)) => {
                self.opened_ms = None;
                due.push(BackendEvent::Closed(now_ms.saturating_sub(opened_ms)));
            }
            _ => {}
        }
        // The absolute difference, because a time from a wrong clock must not silence the warning.
        let is_recent = |warned_ms: u64| Duration::from_millis(now_ms.abs_diff(warned_ms)) < WARNING_INTERVAL;
        if let Some(QuotaUse { used, limit }) = quota.filter(|quota| quota.is_nearly_full())
            && !self.warned_ms.is_some_and(is_recent)
        {
            self.warned_ms = Some(now_ms);
            due.push(BackendEvent::NearlyFull(NearlyFull { used, limit }));
        }
        due
    }

    /// Queues an event. A capacity warning replaces an undelivered one, so that it displaces no other event.
    pub(super) fn push(&mut self, event: BackendEvent, time_ms: u64, endpoints: Vec<u32>) {
        if matches!(event, BackendEvent::NearlyFull(_)) {
            self.events
                .retain(|queued| !matches!(queued.event, Some(BackendEvent::NearlyFull(_))));
        }
        self.events.push(QueuedEvent {
            time_ms,
            endpoints,
            event: Some(event),
        });
    }

    /// Forgets all other endpoints, then drops the oldest events until the row fits. Returns how many it has dropped.
    pub(super) fn trim(&mut self, endpoints: &[u32]) -> u64 {
        self.events.retain_mut(|queued| {
            queued.endpoints.retain(|endpoint| endpoints.contains(endpoint));
            !queued.endpoints.is_empty()
        });
        let mut dropped = 0;
        while self.encoded_len() > JOB_FIELD {
            self.events.remove(0);
            dropped += 1;
        }
        dropped
    }

    /// The oldest event that an endpoint lacks, with its time.
    pub(super) fn next_for(&self, endpoint: u32) -> Option<(BackendEvent, u64)> {
        let mut lacking = self
            .events
            .iter()
            .filter(|queued| queued.endpoints.contains(&endpoint));
        lacking.find_map(|queued| Some((queued.event?, queued.time_ms)))
    }

    pub(super) fn acknowledge(&mut self, endpoint: u32, event: BackendEvent, time_ms: u64) {
        self.events.retain_mut(|queued| {
            if queued.event == Some(event) && queued.time_ms == time_ms {
                queued.endpoints.retain(|other| *other != endpoint);
            }
            !queued.endpoints.is_empty()
        });
    }
}

/// Like the endpoint's cursor, it survives a change of the query, the filters and the secret.
pub(super) fn endpoint_id(webhook: &Webhook) -> u32 {
    let digest = Sha256::digest(&webhook.name);
    u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]])
}

/// Formats milliseconds as Go's `Duration.String` does, such as `1m30.5s`.
fn go_duration(millis: u64) -> String {
    if (1..1000).contains(&millis) {
        return format!("{millis}ms");
    }
    let hours = millis / 3_600_000;
    let minutes = millis / 60_000 % 60;
    let seconds = (millis % 60_000) as f64 / 1000.0;
    match (hours, minutes) {
        (0, 0) => format!("{seconds}s"),
        (0, _) => format!("{minutes}m{seconds}s"),
        _ => format!("{hours}h{minutes}m{seconds}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPENED: Opened = Opened {
        failures: 6,
        threshold: 5,
    };
    const NEARLY_FULL: Option<QuotaUse> = Some(QuotaUse { used: 85, limit: 100 });

    #[test]
    fn durations_are_formatted_as_in_go() {
        for (millis, text) in [
            (0, "0s"),
            (250, "250ms"),
            (1001, "1.001s"),
            (90_500, "1m30.5s"),
            (3_600_000, "1h0m0s"),
            (90_061_000, "25h1m1s"),
        ] {
            assert_eq!(go_duration(millis), text);
        }
    }

    #[test]
    fn unknown_circuits_end_no_outage() {
        let mut outbox = Outbox::default();
        for (circuits, now_ms, due) in [
            (Circuits::Closed, 1, None),
            (Circuits::Open(OPENED), 2, Some(BackendEvent::Opened(OPENED))),
            (Circuits::Unknown, 3, None),
            (Circuits::Open(OPENED), 4, None),
            (Circuits::Closed, 9, Some(BackendEvent::Closed(7))),
            (Circuits::Closed, 10, None),
        ] {
            assert_eq!(outbox.observe(circuits, None, now_ms), Vec::from_iter(due));
        }
    }

    #[test]
    fn capacity_warning_is_hourly() {
        let mut outbox = Outbox::default();
        for (minute, events) in [(1000, 1), (1059, 0), (1060, 1), (0, 1)] {
            let due = outbox.observe(Circuits::Closed, NEARLY_FULL, minute * 60_000);
            assert_eq!(due.len(), events, "{minute}");
        }
    }

    #[test]
    fn full_row_drops_the_oldest_events() {
        let endpoints = Vec::from_iter(0..16);
        let mut outbox = Outbox::default();
        for number in 0..100 {
            outbox.push(BackendEvent::Closed(number), number, endpoints.clone());
        }
        let dropped = outbox.trim(&endpoints);
        assert!(outbox.encoded_len() <= JOB_FIELD && dropped <= 90, "{dropped}");
        assert_eq!(outbox.next_for(0), Some((BackendEvent::Closed(dropped), dropped)));

        assert_eq!(outbox.trim(&[99]), 0);
        assert_eq!(outbox, Outbox::default());
    }

    #[test]
    fn stored_bytes_are_pinned() {
        let mut outbox = Outbox::default();
        let mut events = outbox.observe(Circuits::Open(OPENED), NEARLY_FULL, 9);
        events.push(BackendEvent::Closed(7));
        for event in events {
            outbox.push(event, 9, vec![1]);
        }
        let expected = [
            "08091009",
            "1a0e08091204010000001a0408061005",
            "1a0e08091204010000002a0408551064",
            "1a0a08091204010000002007",
        ];
        assert_eq!(hex::encode(outbox.encode_to_vec()), expected.concat());
    }
}
