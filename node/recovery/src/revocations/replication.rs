//! Carries over the site pair and the replication roles of buckets.
//!
//! A *site pair* replicates a whole cluster to another, and *covers* the buckets that it sends.

use raft_machine::apply::Revocation;
use raft_machine::{Fault, pair, queries, replication};
use raft_types::keys::Table;
use raft_types::pair::{PairRecord, PairState};
use raft_types::records::{BucketRecord, Versioning};
use raft_types::replication::{Role, SiteRecord};
use raft_types::{BucketId, BucketName, Feature};

use super::comparison::StateComparison;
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

fn has_same_role(one: &SiteRecord, other: &SiteRecord) -> bool {
    one.role == other.role && one.user == other.user
}

fn setup_advice(bucket: &BucketName) -> String {
    format!("bucket {bucket} needs `holdfast admin buckets replication setup` again, first at the standby")
}

impl StateComparison<'_> {
    pub(super) fn carry_site_pair(&mut self) -> Result<(), RebuildError> {
        let ours = pair::get(&self.draft.view())?;
        let mut kept = pair::get(&self.later)?;
        // Every change of the pair moves the revision of the users' table.
        if ours != kept && self.has_unread_changes(Table::Principals)? {
            let revision = kept.as_ref().map_or(0, |pair| pair.revision);
            if !self.may_be_theirs(Table::Principals, revision)? {
                return Ok(());
            }
            kept = common_pair(ours.clone(), kept);
            self.report.warnings.insert(
                "both histories may have changed the site pair, so this site accepts only the writes and the link key \
                 that both accept; repeat `holdfast admin cluster site invite` and `site pair`, and if this site is fenced, \
                 then run `site demote` or `site promote --force` here; or end the pair with `site unpair`"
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

    /// Runs after [`carry_site_pair`](Self::carry_site_pair), whose result decides which buckets are covered.
    pub(super) fn carry_replication_roles(&mut self) -> Result<(), RebuildError> {
        let view = self.draft.view();
        let is_paired = pair::get(&view)?.is_some();
        for (bucket, record) in queries::buckets_after(&view, None, usize::MAX)? {
            let name = &record.name;
            let ours = replication::site(&view, bucket)?.unwrap_or_default();
            let mut kept = self.kept_role(bucket, &record, &ours)?;
            // Without a pair, no command uncovers a bucket or gives it a role.
            if kept.is_covered() && !is_paired {
                kept = SiteRecord::default();
            }
            if has_same_role(&ours, &kept) {
                continue;
            }
            // Only a role in a bucket pair needs versioning. Removing a role, or taking one in a site pair, does not.
            let is_site = kept.is_covered() || kept.role.is_none();
            let takes_role = is_site || record.versioning == Versioning::Enabled;
            if takes_role && queries::has_feature(&view, Feature::Targets)? {
                self.revoke(Revocation::Role(bucket, kept.role, kept.user))?;
                let what = format!("the earlier replication role of bucket {name}");
                self.report.revoked.insert(what);
            } else {
                self.report.warnings.insert(setup_advice(name));
            }
        }
        Ok(())
    }

    /// A record with the role and the user that a bucket keeps.
    fn kept_role(
        &mut self,
        bucket: BucketId,
        record: &BucketRecord,
        ours: &SiteRecord,
    ) -> Result<SiteRecord, Fault> {
        let later = queries::bucket(&self.later, bucket)?;
        let Some(later) = later.filter(|later| later.created == record.created) else {
            return Ok(ours.clone());
        };
        let mut theirs = replication::site(&self.later, bucket)?.unwrap_or_default();
        // A role needs versioning, which never returns to `Off`. Such a branch has neither carried ours nor removed it.
        let never_had_role = later.versioning == Versioning::Off && theirs.user.is_none();
        if never_had_role && ours.role.is_some() && !ours.is_covered() && !self.branch_point.has_lost_source {
            return Ok(ours.clone());
        }
        if !self.branch_point.is_ours_unread || has_same_role(ours, &theirs) {
            return Ok(theirs);
        }

        // Roles have no revisions, so either may be the newer one. The site pair decides for a bucket that it covers.
        if ours.is_covered() && (theirs.is_covered() || theirs.role.is_none()) {
            return Ok(ours.clone());
        }
        if theirs.is_covered() && ours.user.is_none() {
            // A pair refuses writes only in the buckets that it covers.
            let later_pair = pair::get(&self.later)?;
            let is_covered = pair::get(&self.draft.view())?
                .is_some_and(|kept| kept.state == PairState::Fenced || later_pair.as_ref() == Some(&kept));
            if is_covered && !ours.is_standby() {
                return Ok(theirs);
            }
            if !theirs.is_standby() {
                return Ok(ours.clone());
            }
        }
        // A standby without a user accepts neither clients' writes nor replicated ones.
        theirs.role = (ours.is_standby() || theirs.is_standby()).then_some(Role::Standby);
        theirs.user = None;
        let name = &record.name;
        self.report.warnings.insert(setup_advice(name));
        if theirs.is_standby() {
            self.report.warnings.insert(format!(
                "bucket {name} is a standby in one history, so it refuses writes; if it should be the primary, run \
                 `holdfast admin buckets replication promote {name} --force`"
            ));
        }
        Ok(theirs)
    }
}
