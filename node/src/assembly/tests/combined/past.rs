//! Bucket history and snapshots: what the oracle reads and expects of them.

use api_admin::proto::history_client::HistoryClient;
use api_admin::proto::{RestoreObjectsRequest, RestoreProgress, RestoreRequest};
use node_storage::objects::alias::{snapshot_alias, time_alias};
use raft_machine::{history, queries};
use raft_types::history::{EvictHistory, ExpireHistory, HistoryChange, HistoryRecord};
use raft_types::{BucketId, Command, MillisUtc, Outcome};
use serde_json::{Value, json};

use super::model::{Contents, Name, Snapshots, State};
use super::node::elements;
use super::world::World;

/// The bit of a seed that turns history on.
pub(super) const PAST: u64 = 1 << 32;

impl World {
    /// Whether history was ever on. A later change turns it off with `0s`.
    pub(super) fn has_past(&self) -> bool {
        self.config["history"]["window"] != "off"
    }

    pub(super) fn bucket_id(&self, bucket: &str) -> BucketId {
        let found = queries::bucket_by_name(&self.node().view(), &bucket.parse().unwrap());
        found.unwrap().unwrap().0
    }

    pub(super) fn history_of(&self, bucket: &str) -> HistoryRecord {
        history::record(&self.node().view(), self.bucket_id(bucket)).unwrap()
    }

    /// Shortens a history as a lack of space does.
    pub(super) fn cut_history(&mut self, bucket: &str, before: u64) {
        let change = HistoryChange::Expire(ExpireHistory {
            before: MillisUtc(before),
            for_space: true,
        });
        let outcome = self
            .node()
            .execute(Command::history(self.bucket_id(bucket), change));
        assert!(matches!(outcome, Outcome::Released(_)), "{outcome:?}");
        self.past_cut = self.now();
    }

    /// Evicts up to `count` removed versions, even if that splits a millisecond. `None` if there is none.
    pub(super) fn evict_oldest(&mut self, bucket: &str, count: usize) -> Option<()> {
        let id = self.bucket_id(bucket);
        let record = self.history_of(bucket);
        let now = MillisUtc(self.now());
        let removals = history::pending_removals(&self.node().view(), id, &record, now, count).unwrap();
        let change = HistoryChange::Evict(EvictHistory::through(&removals.last()?.0));
        let outcome = self.node().execute(Command::history(id, change));
        assert!(matches!(outcome, Outcome::Released(_)), "{outcome:?}");
        self.past_cut = self.now();
        Some(())
    }

    pub(super) fn alias_at(&self, bucket: &str, time: u64) -> String {
        time_alias(self.bucket_id(bucket), &bucket.parse().unwrap(), MillisUtc(time))
    }

    pub(super) fn observe_snapshots(&self, bucket: &str) -> Snapshots {
        let id = self.bucket_id(bucket);
        let all = history::snapshots(&self.node().view(), id).unwrap();
        let observed = all.iter().map(|(name, _)| {
            let alias = snapshot_alias(id, &bucket.parse().unwrap(), name);
            (name.to_string(), self.observe_alias(&alias, ""))
        });
        observed.collect()
    }

    pub(super) fn observe_alias(&self, alias: &str, prefix: &str) -> Contents {
        let listing = self.get(&format!("/{alias}?prefix={prefix}")).ok();
        let objects = elements(listing.text(), "Key").into_iter().map(|key| {
            let object = self.observe_object(&format!("/{alias}/{key}"));
            (key, object.immutable_part())
        });
        objects.collect()
    }

    /// Adds the losses that snapshots show to `state`. `may_lose` must allow each, given its name and body.
    pub(super) fn with_snapshot_losses(
        &self,
        mut state: State,
        may_lose: impl Fn(&Name, &str) -> bool,
    ) -> State {
        if !self.has_past() {
            return state;
        }
        for name in self.observe().lost_in_snapshots() {
            if let Some(body) = state.in_snapshot(&name).body.take() {
                assert!(may_lose(&name, &body), "{name:?} is lost");
            }
        }
        state
    }

    /// A rebuild must keep the snapshots that have not changed since the state that it starts from.
    pub(super) fn expect_snapshots_of(&self, earlier: &State, seen: &State) {
        for (bucket, now) in &self.model.buckets {
            let Some(then) = earlier.buckets.get(bucket) else {
                continue;
            };
            for (name, contents) in &now.snapshots {
                if then.snapshots.get(name) == Some(contents) {
                    assert_eq!(seen.buckets[bucket].snapshots.get(name), Some(contents), "{name}");
                }
            }
        }
    }

    /// Carries out a `RestoreRequest` of one page. The command line would wait for the stopped clock's next second.
    pub(super) fn restore_objects(&mut self, request: Value) -> Result<RestoreProgress, String> {
        self.note(&request.to_string());
        let request: RestoreRequest = serde_json::from_value(request).unwrap();
        let outcome = self.call_admin(async |node| {
            let mut client = HistoryClient::new(node.channel());
            let page = RestoreObjectsRequest {
                plan: Some(client.plan_restore(request).await?.into_inner()),
                ..RestoreObjectsRequest::default()
            };
            client.restore_objects(page).await
        });
        Ok(outcome
            .map_err(|status| status.message().to_owned())?
            .into_inner())
    }

    /// Writes and deletes `key`. Returns the request that undeletes it.
    pub(super) fn put_and_delete(&self, bucket: &str, headers: &[(&str, &str)], body: &[u8]) -> Value {
        self.send(&format!("PUT /{bucket}/key"), headers, body).ok();
        self.advance(std::time::Duration::from_secs(1));
        self.send(&format!("DELETE /{bucket}/key"), &[], b"").ok();
        json!({"bucket": bucket, "at_ms": self.now()})
    }
}
