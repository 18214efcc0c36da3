//! Keeps revocations in force when a recovery goes back in time, and reports the other changes that it takes back.
//!
//! Restoring Monday's backup must not revive an access key that was deleted on Tuesday. `raft_types::rules::recovery`
//! declares which tables are *carried* over like this, and which are rolled back.
//!
//! Each restore, recovery or rebuild begins an *incarnation* of the cluster. A *conflict* is a cluster's record that it
//! has found another history on its backends. The cluster then has either halted, or gone on serving and so has split.
//!
//! # States
//!
//! The *draft* ("ours") is the metadata being recovered, and its *origin* is the state it began with. It is compared
//! with each *later state* ("theirs") in [`LaterStates`], oldest first. A later state relates to it in one of four ways:
//!
//! - **Descendant:** it continues the origin's history, so its changes are the newer ones.
//! - **Other branch:** an earlier recovery made the histories part, and both have changes since. A user or
//!   document that the later state provably never had does not count as revoked. Join tokens and website hosts have no
//!   such test, and stay only if both states have them. `branch_point` finds the log index at which the histories parted.
//! - **Split:** the histories parted within one incarnation, through a rollback or a copy, at an unknown index. Every
//!   row counts as changed on both branches. `recover` compares nothing if its own node went on serving in a conflict,
//!   because the backups may then be a copy's.
//! - **Unrelated:** they share no history, because a rebuild without a backup lies between them. Only named keys are
//!   carried over, which are the encryption keys of SSE-KMS.
//!
//! `carry` loops over the states, and `comparison` applies each table's rule to one of them, with a file per subject.
//! `taken_back` and `facts` describe the remaining differences. `marks` repeats the revocations in a node's key files.
//!
//! # Invariant
//!
//! Access that a readable, related state has revoked stays revoked. Log positions decide which branch has changed a
//! row; times in rows come from clocks that may be wrong, so they never order two branches. If both branches may have
//! changed a row, the draft keeps only the access that both allow.
//!
//! There are exceptions, of which the report warns. A bucket that the later state has renamed or no longer has returns
//! with its earlier policy and ACL. An object version that the later state no longer has returns with its earlier ACL.
//!
//! Carrying over can also widen access. If only the later branch has changed them, the draft takes that branch's bucket
//! policies, bucket owners, and keys and roles in the settings, even if they allow more.
//!
//! # Failures
//!
//! A backup that cannot be fetched and settings that cannot be decrypted are skipped. Unless the
//! states are known to contain every change, the [`AccessReport`] lists the credentials that remain valid, for the
//! operator to check. An error in reading a state or changing the draft aborts the recovery before it is installed.

mod branch_point;
mod buckets;
mod carry;
mod common_settings;
mod comparison;
pub(crate) mod documents;
mod entities;
mod facts;
mod marks;
mod replication;
mod settings;
mod sources;
mod taken_back;
mod users;

use std::collections::BTreeSet;

pub(crate) use carry::{Origin, OtherState, compare};
pub use marks::carry_marks;
use node_cluster::backup::fetch::{Fetched, fetch};
use node_cluster::backup::lineage::Lineage;
use node_config::Config;
use node_crypto::ClusterSecret;
use node_storage::replicas::markers::Conflict;
use raft::LogComparison;
use raft_machine::{Fault, queries};
use raft_types::keys::Table;
use raft_types::rules::recovery::OnRestore;
use raft_types::{IncarnationCounter, MillisUtc};
pub use taken_back::lost_without_backup;

use crate::destination::replaced_folders;
use crate::rebuild::draft::Draft;
use crate::rebuild::{Forks, RebuildError};

/// The states that may know of later revocations.
#[derive(Default)]
pub struct LaterStates {
    /// The history of the state that the recovery begins with, if there is one.
    pub origin: Option<Lineage>,
    /// The metadata that the recovery replaces.
    pub own: Option<Fetched>,
    /// The states from backups.
    pub backups: Vec<Fetched>,
    /// The metadata that earlier recoveries have moved aside.
    pub replaced: Vec<Fetched>,
}

/// The lines that a recovery prints about access and about the changes that it takes back.
#[derive(Debug, Default)]
pub struct AccessReport {
    /// The changes of the newest later state that the recovered one lacks.
    pub taken_back: Vec<String>,
    /// Takes the place of `taken_back` if that state is of another branch, as when a restore is undone.
    pub differences: Vec<String>,
    /// The access that was removed from the draft.
    pub revoked: BTreeSet<String>,
    /// The credentials and rules that still give access, although they may have been revoked.
    pub valid: BTreeSet<String>,
    /// Warnings for the operator.
    pub warnings: BTreeSet<String>,
}

impl LaterStates {
    /// Adds the last automatic backup of each history from the incarnation `first` on, as far as they can be read.
    pub async fn add_backups(&mut self, config: &Config, first: IncarnationCounter, warn: &dyn Fn(String)) {
        let last_of = async |only| {
            fetch(config, MillisUtc(u64::MAX), only, warn)
                .await
                .unwrap_or_else(|error| {
                    warn(format!(
                        "cannot check the automatic backups for later changes: {error}"
                    ));
                    None
                })
        };
        let Some(newest) = last_of(None).await else { return };
        for counter in first.0..newest.position().0.0 {
            let last = last_of(Some(IncarnationCounter(counter))).await;
            self.backups
                .extend(last.into_iter().flat_map(Fetched::into_histories));
        }
        self.backups.extend(newest.into_histories());
    }

    fn states(&self) -> impl Iterator<Item = &Fetched> {
        self.backups.iter().chain(&self.replaced).chain(&self.own)
    }

    /// Compares a state's history with the origin's. One that has served in a conflict always counts as forked.
    pub fn compare_history(&self, state: &Fetched) -> Result<LogComparison, Fault> {
        let mut comparison = match &self.origin {
            Some(origin) => origin.compare(&state.lineage()?),
            None => LogComparison::default(),
        };
        comparison.has_forked |= state.is_split();
        Ok(comparison)
    }

    /// The incarnations in which these states show more than one history.
    pub fn forks(&self) -> Result<Forks, Fault> {
        let mut forks = Forks::default();
        for state in self.states() {
            if state.has_forked_backups
                || self.compare_history(state)?.has_forked
                || self.has_unexplained_conflict(state)?
            {
                forks.add(state.position().0);
            }
        }
        Ok(forks)
    }

    /// A halted cluster has found later writes on the backends. They are of its own history only if a backup continues
    /// it. An origin with a conflict needs no such check, because it always counts as forked.
    fn has_unexplained_conflict(&self, state: &Fetched) -> Result<bool, Fault> {
        if state.conflict.is_none() || self.origin.as_ref().is_some_and(Lineage::has_conflict) {
            return Ok(false);
        }
        let lineage = state.lineage()?;
        let backups = self
            .backups
            .iter()
            .map(Fetched::lineage)
            .collect::<Result<Vec<_>, _>>()?;
        Ok(!backups
            .iter()
            .chain(&self.origin)
            .any(|later| lineage.is_continued_by(later)))
    }

    /// Reads the metadata that earlier recoveries have moved aside.
    pub async fn add_replaced(&mut self, config: &Config) {
        self.replaced = replaced_folders(&config.node).await;
    }

    /// Whether the node's own metadata is known to contain every change. A backup or a follower can be behind, so this
    /// holds only for a cluster of one node.
    fn is_complete(&self, position: (IncarnationCounter, u64)) -> Result<bool, Fault> {
        let Some(own) = &self.own else { return Ok(false) };
        let mut others = self.backups.iter().map(Fetched::position).chain([position]);
        let is_newest = own.position().0 == position.0 && others.all(|other| other <= own.position());
        let has_one_history = own.conflict.is_none() && !self.forks()?.has_any_from(position.0);
        Ok(is_newest && has_one_history && queries::nodes(&own.state.view())?.len() == 1)
    }

    /// Repeats the revocations after `position`, which is the incarnation and index that `draft` began with.
    pub fn carry_revocations(
        &self,
        config: &Config,
        draft: &mut Draft,
        position: (IncarnationCounter, u64),
        secret: Option<&ClusterSecret>,
    ) -> Result<AccessReport, RebuildError> {
        let is_draft_split =
            Conflict::of_incarnation(&draft.view(), position.0)?.is_some_and(|conflict| conflict.is_split());
        let mut states = Vec::new();
        for state in self.states() {
            states.push(OtherState {
                view: state.state.view(),
                position: state.position(),
                is_split: is_draft_split || self.compare_history(state)?.has_forked,
            });
        }
        // Indexes do not order the branches of one incarnation. A split state comes after the others of its
        // incarnation, whose settings and documents would otherwise replace what it has narrowed.
        states
            .retain(|state| state.position > position || (state.position.0 == position.0 && state.is_split));
        states.sort_by_key(|state| (state.position.0, state.is_split, state.position.1));
        let origin = Origin {
            position,
            is_split: is_draft_split,
        };
        compare(config, draft, origin, states, secret, self.is_complete(position)?)
    }
}

/// The distinct rules of all tables, in the order in which they apply.
fn restore_rules() -> BTreeSet<OnRestore> {
    Table::ALL.iter().map(|table| table.on_restore()).collect()
}
