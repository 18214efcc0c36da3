//! What each read may return.

use std::collections::BTreeMap;

use super::super::model::digest;
use super::super::sim;
use super::worlds::{BULK, PLAIN, SCRATCH};

/// A write without a response may take effect for this long after the faults have ended.
const LANDS_WITHIN_MILLIS: u64 = 60_000;

/// The digest of a body; `None` if there is no object.
pub(super) type Content = Option<String>;

#[derive(Default)]
pub(super) struct Oracle {
    /// By request target, which may name a version or an alias.
    pub(super) targets: BTreeMap<String, Expected>,
    /// An upper bound of the bytes in the buckets whose data may never expire.
    pub(super) lasting_bytes: u64,
    /// When the last fault ended; `u64::MAX` while one lasts.
    pub(super) calm_since: u64,
}

#[derive(Debug, Default)]
pub(super) struct Expected {
    pub(super) acknowledged: Content,
    /// Writes that are running or have an unknown outcome, and when each began.
    unknown: Vec<(u64, Content)>,
    /// The end of a retention, snapshot or protected window.
    pub(super) until: Option<u64>,
}

impl Expected {
    pub(super) fn allows(&self, content: &Content) -> bool {
        self.acknowledged == *content || self.unknown.iter().any(|(_, other)| other == content)
    }
}

impl Oracle {
    /// Each target has one writer at a time. A delete has no body.
    pub(super) fn begin_write(&mut self, target: &str, body: Option<&[u8]>) {
        if !matches!(target.split('/').nth(1), Some(PLAIN | BULK | SCRATCH)) {
            self.lasting_bytes += body.map_or(0, |body| body.len() as u64);
        }
        let expected = self.targets.entry(target.to_owned()).or_default();
        expected.unknown.push((sim::now(), body.map(digest)));
    }

    /// The write that began last has succeeded.
    pub(super) fn acknowledge(&mut self, target: &str) {
        let calm_since = self.calm_since;
        let expected = self.targets.get_mut(target).unwrap();
        let (began, content) = expected.unknown.pop().unwrap();
        expected.acknowledged = content;
        expected
            .unknown
            .retain(|(at, _)| began.saturating_sub(calm_since.max(*at)) < LANDS_WITHIN_MILLIS);
    }

    /// A read decides the unknown outcomes, if it began when none of them could take effect any more.
    pub(super) fn observe(&mut self, target: &str, began: u64, body: Option<&[u8]>) {
        let calm_since = self.calm_since;
        let expected = self.targets.get_mut(target).unwrap();
        if let Some((latest, _)) = expected.unknown.last()
            && began.saturating_sub(calm_since.max(*latest)) >= LANDS_WITHIN_MILLIS
        {
            expected.acknowledged = body.map(digest);
            expected.unknown.clear();
        }
    }

    /// Records the result of a command or an upload.
    pub(super) fn set(&mut self, target: &str, body: Option<&[u8]>) {
        self.begin_write(target, body);
        self.acknowledge(target);
    }

    /// Expects a body until an hour before `until`, so that no read races with its expiry.
    pub(super) fn keep(&mut self, target: &str, body: &[u8], until: u64) {
        let expected = self.targets.entry(target.to_owned()).or_default();
        expected.acknowledged = Some(digest(body));
        expected.until = Some(until - 3_600_000);
    }

    pub(super) fn forget_bucket(&mut self, bucket: &str) {
        self.targets
            .retain(|target, _| target.split('/').nth(1) != Some(bucket));
    }

    pub(super) fn current_targets(&mut self) -> Vec<String> {
        self.targets
            .retain(|_, expected| expected.until.is_none_or(|until| sim::now() < until));
        self.targets.keys().cloned().collect()
    }
}
