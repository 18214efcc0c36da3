//! A replicated bucket's row in `jobs`. It holds the comparisons with its peer, and counts the requests to wake it.

use std::collections::BTreeMap;

use api_s3::documents::replication::ReplicationRules;
use node_common::human::counted;
use prost::Message;
use raft_machine::{Fault, ReadTables, job_rows, pair, queries, replication};
use raft_types::commands::JobChange;
use raft_types::records::DocumentKind;
use raft_types::replication::{Compared, Kind, SiteRecord};
use raft_types::rules::JobRow;
use raft_types::{BucketId, Command, Feature, MillisUtc};

/// How long a clean comparison allows a promotion, and how soon a waiting promotion repeats a failed one.
const VALID_MS: u64 = 10 * 60_000;
const REPEAT_MS: u64 = 5000;

/// Counts of versions. A finished one names no key, so a purge need not change it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Comparison {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) goal: Vec<u8>,
    /// The [`wake_count`] at its start.
    #[prost(uint64, tag = "2")]
    pub request: u64,
    /// Whether the bucket refused writes from its start.
    #[prost(bool, tag = "3")]
    pub is_demoted: bool,
    #[prost(string, optional, tag = "4")]
    pub(crate) after: Option<String>,
    #[prost(uint64, tag = "5")]
    pub finished: u64,
    #[prost(uint64, tag = "6")]
    pub matched: u64,
    #[prost(btree_map = "uint32, uint64", tag = "7")]
    pub(crate) counts: BTreeMap<u32, u64>,
    /// The applied index at its start, if both sites of a site pair had level 9 then.
    #[prost(uint64, optional, tag = "8")]
    pub start_index: Option<u64>,
}

impl Comparison {
    pub fn count(&self, kind: Kind) -> u64 {
        self.counts.get(&u32::from(kind.number())).copied().unwrap_or(0)
    }

    /// The most serious reason why the peer cannot serve the bucket. The queue itself shows failed versions.
    pub fn failure(&self) -> Option<String> {
        let mut kinds = Kind::ALL.iter().copied();
        let kind = kinds.find(|kind| *kind < Kind::Failed && self.count(*kind) > 0)?;
        let versions = counted(self.count(kind), "version");
        let remedy = "see `verify` at the sending site";
        Some(format!(
            "the last comparison failed for {versions} ({}); {remedy}",
            kind.text()
        ))
    }
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Stored {
    #[prost(message, optional, tag = "1")]
    pub(crate) last: Option<Comparison>,
    #[prost(message, optional, tag = "2")]
    pub(crate) running: Option<Comparison>,
    /// The last round in which the peer was seen as the primary, and when.
    #[prost(uint64, optional, tag = "3")]
    pub(crate) followed_round: Option<u64>,
    #[prost(uint64, tag = "4")]
    pub(crate) followed_since: u64,
}

impl Stored {
    pub(crate) fn read(tables: &impl ReadTables, bucket: BucketId) -> Result<Self, Fault> {
        Ok(job_rows::read(tables, JobRow::Comparisons(bucket), Self::decode)?.unwrap_or_default())
    }

    /// Whether the peer was the last primary. In a site pair, the row of the pair tells that.
    pub(crate) fn follows(&self, site: &SiteRecord) -> bool {
        site.is_standby() && !site.is_covered() && self.followed_round == Some(site.round)
    }

    pub(crate) fn replacing(&self, bucket: BucketId, before: &Self) -> Command {
        let from = before.encode_to_vec().into();
        let to = self.encode_to_vec().into();
        JobRow::Comparisons(bucket).compare_and_set(from, to)
    }
}

/// A comparison counts only within one `period` of a site pair, in which the other site has followed without a break.
pub(crate) fn goal_digest(goal: &Compared, period: u64) -> Vec<u8> {
    let mut identity = raft_types::Record::encode(goal).to_vec();
    // 0.5.0 stores no period. Its comparisons stay valid in a pair that has never switched.
    if period > 1 {
        identity.extend(period.to_be_bytes());
    }
    queries::revision_of(identity).0.to_vec()
}

/// `None` if the rule, the primary or either site's incarnation has changed since.
pub fn last_comparison(tables: &impl ReadTables, bucket: BucketId) -> Result<Option<Comparison>, Fault> {
    let site = replication::site(tables, bucket)?.unwrap_or_default();
    let is_settled = site.has_rule && !replication::is_comparing(tables, &site)?;
    let period = pair::covering(tables, bucket)?.map_or(0, |pair| pair.period);
    let goal = site.compared.as_ref().filter(|_| is_settled);
    let goal = goal.map(|goal| goal_digest(goal, period));
    let last = Stored::read(tables, bucket)?.last;
    Ok(last.filter(|last| Some(&last.goal) == goal.as_ref()))
}

pub(crate) fn rules(tables: &impl ReadTables, bucket: BucketId) -> Result<Option<ReplicationRules>, Fault> {
    let document = queries::document(tables, bucket, DocumentKind::Replication)?;
    Ok(document.and_then(|document| ReplicationRules::parse(&document.text).ok()))
}

/// The problem to report if a rule is disabled. Its versions count as filtered, so no comparison misses them.
pub fn disabled_rule(tables: &impl ReadTables, bucket: BucketId) -> Result<Option<String>, Fault> {
    let rules = rules(tables, bucket)?;
    let mut all = rules.iter().flat_map(ReplicationRules::rules);
    let disabled = all.find(|rule| !rule.is_enabled());
    Ok(disabled.map(|rule| {
        format!(
            "replication rule {:?} is disabled; enable or delete it",
            rule.id()
        )
    }))
}

/// Why the peer of a demoted bucket should not be promoted now, and whether to request a comparison for that.
pub(crate) fn obstacle(
    tables: &impl ReadTables,
    bucket: BucketId,
    now: MillisUtc,
) -> Result<(Option<String>, bool), Fault> {
    let site = replication::site(tables, bucket)?.unwrap_or_default();
    // Taking back a demotion is no switch.
    if Stored::read(tables, bucket)?.follows(&site) {
        return Ok((None, false));
    }
    let disabled = disabled_rule(tables, bucket)?;
    if disabled.is_some() || !queries::has_feature(tables, Feature::SiteComparisons)? {
        return Ok((disabled, false));
    }
    let waiting = Some("the comparison has not finished; try again, or raise --timeout".to_owned());
    let Some(last) = last_comparison(tables, bucket)? else {
        return Ok((waiting, false));
    };
    let failure = last.failure();
    let limit = if failure.is_some() { REPEAT_MS } else { VALID_MS };
    if last.is_demoted && now.0.abs_diff(last.finished) < limit {
        return Ok((failure, false));
    }
    Ok((failure.or(waiting), last.request == wake_count(tables, bucket)?))
}

/// Makes the leader try a bucket's destination now, and compare it. Unlike `jobs run`, this leaves other
/// buckets and the last quarter of budgets alone.
pub fn wake_command(bucket: BucketId) -> Command {
    JobRow::Comparisons(bucket).control(JobChange::Run)
}

pub fn wake_count(view: &impl ReadTables, bucket: BucketId) -> Result<u64, Fault> {
    Ok(job_rows::record(view, JobRow::Comparisons(bucket))?.runs_requested)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_bytes_are_pinned() {
        let value = Stored {
            last: Some(Comparison {
                goal: vec![1],
                request: 2,
                is_demoted: true,
                after: Some("a".to_owned()),
                finished: 5,
                matched: 6,
                counts: BTreeMap::from([(7, 8)]),
                start_index: None,
            }),
            running: Some(Comparison::default()),
            followed_round: Some(3),
            followed_since: 4,
        };
        assert_eq!(
            value.encode_to_vec(),
            [
                10, 20, 10, 1, 1, 16, 2, 24, 1, 34, 1, 97, 40, 5, 48, 6, 58, 4, 8, 7, 16, 8, 18, 0, 24, 3,
                32, 4
            ]
        );
    }

    #[test]
    fn a_damaged_row_decides_no_promotion() {
        let tables = raft_machine::MemoryTables::with_job_value(JobRow::Comparisons(BucketId(1)), &[0xff]);
        assert!(obstacle(&tables, BucketId(1), MillisUtc(0)).is_err());
    }
}
