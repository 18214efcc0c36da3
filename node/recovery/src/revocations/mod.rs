//! Keeps revocations in force when a recovery goes back in time, and names the other changes that it takes back.
//! `raft_types::rules::recovery` declares which is which.
//!
//! The recovered state is compared with every later state at hand. Such a state may be on another branch of history,
//! after an earlier restore; what it has never known does not count as revoked. Log positions decide which branch has
//! changed a row. The times in a row come from clocks that may be wrong, so they never order two branches.

mod buckets;
mod common_settings;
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

pub use marks::carry_marks;
use node_cluster::backup::fetch::{Fetched, fetch};
use node_cluster::backup::lineage::Lineage;
use node_cluster::replacement::exposed_in;
use node_config::Config;
use node_crypto::ClusterSecret;
use node_storage::replicas::markers::Conflict;
use raft::{LogComparison, View};
use raft_machine::apply::{RecoveryStep, Revocation};
use raft_machine::{Fault, RecoveryHold, queries};
use raft_types::current::Table;
use raft_types::rules::recovery::{Carried, OnRestore};
use raft_types::{IncarnationCounter, MillisUtc};
use sources::Sources;
pub use taken_back::lost_without_backup;

use crate::destination::replaced_folders;
use crate::rebuild::draft::Draft;
use crate::rebuild::{Forks, RebuildError, named_keys};

/// The states that may know of later revocations.
#[derive(Default)]
pub struct LaterStates {
    /// The history of the state that the recovery begins with, if there is one.
    pub origin: Option<Lineage>,
    /// The metadata that the recovery replaces.
    pub own: Option<Fetched>,
    pub backups: Vec<Fetched>,
    /// The metadata that earlier recoveries have moved aside.
    pub replaced: Vec<Fetched>,
}

#[derive(Debug, Default)]
pub struct AccessReport {
    /// The changes of the newest later state that the recovered one lacks.
    pub taken_back: Vec<String>,
    /// Takes the place of `taken_back` if that state is of another branch, as when a restore is undone.
    pub differences: Vec<String>,
    pub revoked: BTreeSet<String>,
    /// What gives access, although it may have been revoked.
    pub valid: BTreeSet<String>,
    pub warnings: BTreeSet<String>,
}

/// What is known of the state that a recovery began with.
#[derive(Clone, Copy)]
pub(crate) struct Origin {
    /// Its incarnation and last log index.
    pub(crate) position: (IncarnationCounter, u64),
    /// Whether another history may have the same position, through a rollback or a copy.
    pub(crate) is_split: bool,
}

/// A state to compare with.
pub(crate) struct OtherState {
    pub(crate) view: View,
    pub(crate) position: (IncarnationCounter, u64),
    /// Whether it and the recovered state may have parted within an incarnation, through a rollback or a copy.
    pub(crate) is_split: bool,
}

/// The end of the history that two states share.
#[derive(Clone, Copy)]
struct Fork {
    /// The first log index that they do not share.
    index: u64,
    /// The first index at which the later branch can have a change of its own. If a recovery began that branch, its
    /// entries only repeat the revocations of other states, and do not count while those states are at hand.
    later_changes_from: u64,
    /// Whether the later branch has been through a recovery since the fork.
    was_recovered: bool,
    /// Whether it may have carried revocations over from a state that is lost. Such rows keep their old revisions.
    has_lost_source: bool,
    /// Whether the recovered state has entries that the later one lacks, besides those of this recovery.
    has_diverged: bool,
    /// Whether the draft began with, or has carried over from, a state that the later branch has never read.
    is_ours_unread: bool,
}

impl Fork {
    /// Nothing records where an incarnation has split, so every row counts as changed on both branches.
    const UNKNOWN: Self = Self {
        index: 1,
        later_changes_from: 1,
        was_recovered: true,
        has_lost_source: true,
        has_diverged: true,
        is_ours_unread: true,
    };

    /// `None` if they share none, as after a rebuild without a backup. `sources` are the draft's so far.
    fn between(
        draft: &View,
        other: &OtherState,
        origin: Origin,
        sources: &Sources,
    ) -> Result<Option<Self>, Fault> {
        let later = &other.view;
        let ours = queries::incarnations(draft)?;
        let theirs = queries::incarnations(later)?;
        let start = |(counter, row): &(_, raft_types::records::IncarnationRecord)| {
            (*counter, row.tag, row.index, row.began)
        };
        let ours: BTreeSet<_> = ours.iter().map(start).collect();
        let theirs: BTreeSet<_> = theirs.iter().map(start).collect();
        if ours.is_disjoint(&theirs) {
            return Ok(None);
        }
        let branches = ours.symmetric_difference(&theirs);
        let Some(index) = branches.map(|&(_, _, index, _)| index).min() else {
            return Ok(None);
        };
        // A rebuild applies entries of its own before it begins an incarnation.
        let (_, origin_index) = origin.position;
        let index = index.min(origin_index + 1);
        let has_diverged = origin_index >= index;

        let read_by_us = sources.clone().with_recorded(draft)?;
        let mut has_lost_source = false;
        for &(counter, tag, ..) in theirs.difference(&ours) {
            has_lost_source |= !read_by_us.includes(&Sources::of_recovery(later, counter, tag)?);
        }
        let mut read_by_them = Sources::default().with_recorded(later)?;
        read_by_them.add(later, other.position)?;
        if !has_diverged {
            read_by_them.add(draft, origin.position)?;
        }

        // The hold knows where the last recovery ended. Without it, every entry may be a change.
        let is_last_recovery = theirs.last().is_some_and(|&(_, _, first, _)| first == index);
        let hold = RecoveryHold::read(later)?.filter(|_| is_last_recovery && !has_lost_source);
        Ok(Some(Self {
            index,
            later_changes_from: hold.map_or(index, |hold| hold.index + 1),
            was_recovered: !theirs.is_subset(&ours),
            has_lost_source,
            has_diverged,
            is_ours_unread: !read_by_them.includes(sources),
        }))
    }
}

/// The comparison with one later state.
struct Comparison<'a> {
    draft: &'a mut Draft,
    /// The draft before this comparison.
    before: View,
    later: View,
    fork: Fork,
    secret: Option<&'a ClusterSecret>,
    config: &'a Config,
    report: &'a mut AccessReport,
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

    pub async fn add_replaced(&mut self, config: &Config) {
        self.replaced = replaced_folders(&config.node).await;
    }

    /// Whether the node's own metadata is known to contain every change. A backup or a follower can be behind.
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

/// Carries over from `states`, oldest first. `is_complete` says that no change came after them.
pub(crate) fn compare(
    config: &Config,
    draft: &mut Draft,
    origin: Origin,
    states: impl IntoIterator<Item = OtherState>,
    secret: Option<&ClusterSecret>,
    mut is_complete: bool,
) -> Result<AccessReport, RebuildError> {
    let mut report = AccessReport::default();
    let mut newest = None;
    let mut unrelated = None;
    let mut sources = Sources::default();
    sources.add(&draft.view(), origin.position)?;
    sources.has_unknown |= origin.is_split;
    let mut has_skipped_settings = false;
    for other in states {
        let before = draft.view();
        let fork = Fork::between(&before, &other, origin, &sources)?;
        let later = other.view;
        let Some(fork) = fork else {
            // Named keys pass through the keyring, so even unrelated states can share them.
            carry_named_keys(draft, &later, &mut report)?;
            unrelated = Some(later);
            continue;
        };
        let mut comparison = Comparison {
            draft,
            before,
            later,
            fork: if other.is_split { Fork::UNKNOWN } else { fork },
            secret,
            config,
            report: &mut report,
        };
        if !comparison.carry()? {
            is_complete = false;
            has_skipped_settings |= queries::settings(&comparison.later)?.is_some();
        }
        if other.is_split {
            sources.has_unknown = true;
        } else {
            sources.add(&comparison.later, other.position)?;
        }
        let is_branch = other.is_split || (fork.has_diverged && fork.was_recovered);
        newest = Some((comparison.later, is_branch));
        unrelated = None;
    }
    // The record would claim that the draft has the revocations in those settings.
    if !has_skipped_settings {
        sources.store(draft)?;
    }
    let view = draft.view();
    if let Some((later, is_branch)) = newest {
        let lines = taken_back::list(&view, &later, config, secret, is_branch)?;
        if is_branch {
            report.differences = lines;
        } else {
            report.taken_back = lines;
        }
    }
    // A rebuild without a backup resets nearly everything, so other differences need not be changes.
    if let Some(later) = unrelated {
        report
            .taken_back
            .extend(facts::changes(&view, &later, facts::Facts::snapshots)?);
    }
    if !is_complete {
        report.valid.extend(users::valid(&view)?);
        for key in raft_machine::teams::all(&view)?.keys() {
            report.valid.insert(entities::rights_of(key));
            let warning = "grants, groups and policies may allow what was revoked or denied later; check those listed as valid";
            report.warnings.insert(warning.to_owned());
        }
        report
            .valid
            .extend(settings::valid(&view, secret, &config.cluster)?);
        report.warnings.insert(
            "revocations after the last known change may be undone; check the keys and roles listed as valid, and \
             revoke them or their sessions again"
                .to_owned(),
        );
        report.warnings.insert(taken_back::unknown_changes());
    }
    Ok(report)
}

fn carry_named_keys(draft: &mut Draft, later: &View, report: &mut AccessReport) -> Result<(), RebuildError> {
    let keys = raft_machine::named_keys::all(later)?;
    report.warnings.extend(named_keys::carry(draft, keys)?);
    Ok(())
}

impl Comparison<'_> {
    /// Returns `false` if a part of the states cannot be compared.
    fn carry(&mut self) -> Result<bool, RebuildError> {
        // First, because the rules seal the settings and disabled keys under the current secret.
        if let Some(secret) = self.secret {
            let mut ids = exposed_in(&self.draft.view(), secret)?;
            ids.extend(exposed_in(&self.later, secret)?);
            marks::add(self.draft, ids)?;
        }
        let mut is_complete = true;
        for rule in restore_rules() {
            let OnRestore::Carried(subject) = rule else {
                continue;
            };
            match subject {
                Carried::NamedKeys => self.named_keys()?,
                Carried::WebsiteHosts => self.website_hosts()?,
                Carried::ReplicationRoles => {
                    self.site_pair()?;
                    self.replication_roles()?;
                }
                Carried::Users => {
                    self.users()?;
                    self.entities()?;
                }
                Carried::Settings => is_complete &= self.settings()?,
                Carried::Logouts => self.logouts()?,
                Carried::Revoked => self.credentials()?,
                Carried::JoinTokens => self.join_tokens()?,
                Carried::Objects => self.objects()?,
                Carried::Buckets => self.owners()?,
                Carried::Documents => self.documents()?,
            }
        }
        Ok(is_complete)
    }

    /// Whether the later branch may have changed a row of `table`, given its `revision` there, or 0 if it is absent.
    /// A deletion or a carried revocation shows only in the revision of the table.
    fn may_have_changed(&self, table: Table, revision: u64) -> Result<bool, Fault> {
        let may_be_hidden = revision == 0 || self.fork.has_lost_source;
        Ok(revision >= self.fork.index
            || (may_be_hidden && queries::revision(&self.later, table)? >= self.fork.later_changes_from))
    }

    /// Whether `table` may have a change of ours that the later branch has never seen. Any row may then be the newer
    /// one, whatever its revision, because a carried revocation keeps the old one.
    fn has_unread_changes(&self, table: Table) -> Result<bool, Fault> {
        Ok(self.fork.is_ours_unread && queries::revision(&self.before, table)? >= self.fork.index)
    }

    /// Whether the recovered branch may have changed a row of `table`, given its `revision` there.
    fn may_be_ours(&self, table: Table, revision: u64) -> Result<bool, Fault> {
        Ok((self.fork.has_diverged && revision >= self.fork.index) || self.has_unread_changes(table)?)
    }

    /// Whether only the recovered branch has changed a row of `table`, given its revision on each.
    fn is_only_ours(&self, table: Table, ours: u64, theirs: u64) -> Result<bool, Fault> {
        let is_ours = ours >= self.fork.index || self.has_unread_changes(table)?;
        Ok(is_ours && !self.may_have_changed(table, theirs)?)
    }

    fn revoke(&mut self, revocation: Revocation) -> Result<(), RebuildError> {
        self.draft
            .apply(RecoveryStep::Revoke(Box::new(revocation)), "a revocation")
    }

    fn named_keys(&mut self) -> Result<(), RebuildError> {
        if self.fork.has_diverged {
            let mut keys = raft_machine::named_keys::all(&self.later)?;
            keys.retain(|(_, key)| key.index >= self.fork.index);
            let warnings = named_keys::carry_concurrent(self.draft, keys)?;
            self.report.warnings.extend(warnings);
        }
        carry_named_keys(self.draft, &self.later, self.report)
    }

    fn logouts(&mut self) -> Result<(), RebuildError> {
        for logout in queries::logouts(&self.later)? {
            self.revoke(Revocation::Logout(logout))?;
        }
        Ok(())
    }

    fn credentials(&mut self) -> Result<(), RebuildError> {
        for (key, record) in raft_machine::secrets::revoked(&self.later)? {
            self.revoke(Revocation::Credential(key, record))?;
        }
        Ok(())
    }

    fn join_tokens(&mut self) -> Result<(), RebuildError> {
        let remaining = queries::tokens(&self.later)?;
        for token in queries::tokens(&self.draft.view())? {
            if !remaining.contains(&token) {
                self.revoke(Revocation::Token(token.0))?;
            }
        }
        Ok(())
    }
}
