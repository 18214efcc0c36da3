//! Compares the draft with one later state: runs each subject's rule, and tells the rules which branch changed a row.
//!
//! The rules for users, buckets, documents, settings and replication are further `impl` blocks in the sibling files.

use node_cluster::replacement::exposed_in;
use node_config::Config;
use node_crypto::ClusterSecret;
use raft::View;
use raft_machine::apply::{RecoveryStep, Revocation};
use raft_machine::{Fault, queries};
use raft_types::keys::Table;
use raft_types::rules::recovery::{Carried, OnRestore};

use super::branch_point::BranchPoint;
use super::{AccessReport, marks, restore_rules};
use crate::rebuild::draft::Draft;
use crate::rebuild::{RebuildError, named_keys};

/// The comparison of the draft with one later state.
pub(super) struct StateComparison<'a> {
    pub(super) draft: &'a mut Draft,
    /// The draft before this comparison.
    pub(super) before: View,
    pub(super) later: View,
    pub(super) branch_point: BranchPoint,
    pub(super) secret: Option<&'a ClusterSecret>,
    pub(super) config: &'a Config,
    pub(super) report: &'a mut AccessReport,
}

/// Applies the state of the named keys in `later` to the draft. This needs no shared history.
pub(super) fn apply_later_named_keys(
    draft: &mut Draft,
    later: &View,
    report: &mut AccessReport,
) -> Result<(), RebuildError> {
    let keys = raft_machine::named_keys::all(later)?;
    report.warnings.extend(named_keys::carry(draft, keys)?);
    Ok(())
}

impl StateComparison<'_> {
    /// Applies the rule of every carried table. Returns `false` if the settings cannot be compared.
    pub(super) fn carry(&mut self) -> Result<bool, RebuildError> {
        // Revoke exposed secrets first, because the rules seal the settings and disabled keys under the current secret.
        if let Some(secret) = self.secret {
            let mut ids = exposed_in(&self.draft.view(), secret)?;
            ids.extend(exposed_in(&self.later, secret)?);
            marks::revoke_ids(self.draft, ids)?;
        }
        let mut is_complete = true;
        for rule in restore_rules() {
            let OnRestore::Carried(subject) = rule else {
                continue;
            };
            match subject {
                Carried::NamedKeys => self.carry_named_keys()?,
                Carried::WebsiteHosts => self.carry_website_hosts()?,
                Carried::ReplicationRoles => {
                    self.carry_site_pair()?;
                    self.carry_replication_roles()?;
                }
                Carried::Users => {
                    self.carry_users()?;
                    self.carry_entities()?;
                }
                Carried::Settings => is_complete &= self.carry_settings()?,
                Carried::Logouts => self.carry_logouts()?,
                Carried::Revoked => self.carry_revoked_credentials()?,
                Carried::JoinTokens => self.carry_join_tokens()?,
                Carried::Objects => self.carry_object_acls()?,
                Carried::Buckets => self.carry_owners()?,
                Carried::Documents => self.carry_documents()?,
            }
        }
        Ok(is_complete)
    }

    /// Whether the later branch may have changed a row of `table`, given its `revision` there, or 0 if it is absent.
    /// A deletion or a carried revocation shows only in the revision of the table.
    pub(super) fn may_be_theirs(&self, table: Table, revision: u64) -> Result<bool, Fault> {
        let may_be_hidden = revision == 0 || self.branch_point.has_lost_source;
        Ok(revision >= self.branch_point.index
            || (may_be_hidden
                && queries::revision(&self.later, table)? >= self.branch_point.later_changes_from))
    }

    /// Whether `table` may have a change of ours that the later branch has never seen. Any row may then be the newer
    /// one, whatever its revision, because a carried revocation keeps the old one.
    pub(super) fn has_unread_changes(&self, table: Table) -> Result<bool, Fault> {
        Ok(self.branch_point.is_ours_unread
            && queries::revision(&self.before, table)? >= self.branch_point.index)
    }

    /// Whether the recovered branch may have changed a row of `table`, given its `revision` there.
    pub(super) fn may_be_ours(&self, table: Table, revision: u64) -> Result<bool, Fault> {
        let is_own_change = self.branch_point.has_diverged && revision >= self.branch_point.index;
        Ok(is_own_change || self.has_unread_changes(table)?)
    }

    /// Whether only the recovered branch has changed a row of `table`, given its revision on each.
    /// Unlike `may_be_ours`, this also counts a revision from this recovery when `has_diverged` is false.
    pub(super) fn is_only_ours(&self, table: Table, ours: u64, theirs: u64) -> Result<bool, Fault> {
        let is_ours = ours >= self.branch_point.index || self.has_unread_changes(table)?;
        Ok(is_ours && !self.may_be_theirs(table, theirs)?)
    }

    pub(super) fn revoke(&mut self, revocation: Revocation) -> Result<(), RebuildError> {
        self.draft
            .apply(RecoveryStep::Revoke(Box::new(revocation)), "a revocation")
    }

    fn carry_named_keys(&mut self) -> Result<(), RebuildError> {
        if self.branch_point.has_diverged {
            let mut keys = raft_machine::named_keys::all(&self.later)?;
            keys.retain(|(_, key)| key.index >= self.branch_point.index);
            let warnings = named_keys::carry_concurrent(self.draft, keys)?;
            self.report.warnings.extend(warnings);
        }
        apply_later_named_keys(self.draft, &self.later, self.report)
    }

    fn carry_logouts(&mut self) -> Result<(), RebuildError> {
        for logout in queries::logouts(&self.later)? {
            self.revoke(Revocation::Logout(logout))?;
        }
        Ok(())
    }

    fn carry_revoked_credentials(&mut self) -> Result<(), RebuildError> {
        for (key, record) in raft_machine::secrets::revoked(&self.later)? {
            self.revoke(Revocation::Credential(key, record))?;
        }
        Ok(())
    }

    fn carry_join_tokens(&mut self) -> Result<(), RebuildError> {
        let remaining = queries::tokens(&self.later)?;
        for token in queries::tokens(&self.draft.view())? {
            if !remaining.contains(&token) {
                self.revoke(Revocation::Token(token.0))?;
            }
        }
        Ok(())
    }
}
