//! Carries over the site pair and the replication roles of buckets.

use raft_machine::apply::Revocation;
use raft_machine::{pair, queries, replication};
use raft_types::current::{Feature, Table};
use raft_types::pair::{PairRecord, PairState};
use raft_types::records::Versioning;
use raft_types::replication::Role;

use super::Comparison;
use crate::rebuild::RebuildError;

/// Accepts only the writes and the keys that both sides accept. A site without a pair accepts what a primary does.
fn common_pair(ours: Option<PairRecord>, theirs: Option<PairRecord>) -> Option<PairRecord> {
    match (ours, theirs) {
        (Some(ours), Some(mut common)) => {
            common
                .keys
                .retain(|key| ours.peer == common.peer && ours.keys.contains(key));
            common.excluded.retain(|name| !ours.excluded.contains(name));
            common.excluded.extend(ours.excluded);
            if common.state != ours.state {
                common.state = PairState::Fenced;
                common.drain_until = None;
            }
            // A higher period could fence the other site.
            common.period = common.period.min(ours.period);
            Some(common)
        }
        (ours, theirs) => {
            let only = ours.or(theirs).filter(|pair| pair.state != PairState::Primary)?;
            Some(PairRecord {
                state: PairState::Fenced,
                keys: Vec::new(),
                drain_until: None,
                ..only
            })
        }
    }
}

impl Comparison<'_> {
    pub(super) fn site_pair(&mut self) -> Result<(), RebuildError> {
        let ours = pair::get(&self.draft.view())?;
        let mut kept = pair::get(&self.later)?;
        // Every change of the pair moves the revision of the users' table.
        if ours != kept && self.has_unread_changes(Table::Principals)? {
            let revision = kept.as_ref().map_or(0, |pair| pair.revision);
            if !self.may_have_changed(Table::Principals, revision)? {
                return Ok(());
            }
            kept = common_pair(ours.clone(), kept);
            self.report.warnings.insert(
                "both histories may have changed the site pair, so this site accepts only the writes and the link key \
                 that both accept; see `holdfast admin cluster site status`, then pair the sites again or unpair them"
                    .to_owned(),
            );
        }
        if ours != kept {
            self.draft.enable(Feature::SitePairs)?;
            self.revoke(Revocation::Pair(kept.map(Box::new)))?;
            let what = "the earlier role and link key of this site";
            self.report.revoked.insert(what.to_owned());
        }
        Ok(())
    }

    pub(super) fn replication_roles(&mut self) -> Result<(), RebuildError> {
        let view = self.draft.view();
        for (bucket, record) in queries::buckets_after(&view, None, usize::MAX)? {
            let name = &record.name;
            let exists =
                queries::bucket(&self.later, bucket)?.is_some_and(|later| later.created == record.created);
            let ours = replication::site(&view, bucket)?.unwrap_or_default();
            let mut kept = replication::site(&self.later, bucket)?.unwrap_or_default();
            if !exists || (ours.role == kept.role && ours.user == kept.user) {
                continue;
            }
            let advice = format!("bucket {name} needs `replication setup` again");
            // Roles have no revisions, so either may be the newer one.
            if self.fork.is_ours_unread {
                // The site pair decides the role of a bucket that it covers.
                if (ours.is_covered() && (kept.is_covered() || kept.role.is_none()))
                    || (kept.is_covered() && ours.user.is_none() && !kept.is_standby())
                {
                    continue;
                }
                // A standby without a user accepts neither clients' writes nor replicated ones.
                kept.role = (ours.is_standby() || kept.is_standby()).then_some(Role::Standby);
                kept.user = None;
                self.report.warnings.insert(advice.clone());
            }
            let is_site = kept.is_covered() || kept.role.is_none();
            let takes_role = is_site || record.versioning == Versioning::Enabled;
            if takes_role && queries::has_feature(&view, Feature::Targets)? {
                self.revoke(Revocation::Role(bucket, kept.role, kept.user))?;
                let what = format!("the earlier replication role of bucket {name}");
                self.report.revoked.insert(what);
            } else {
                self.report.warnings.insert(advice);
            }
        }
        Ok(())
    }
}
