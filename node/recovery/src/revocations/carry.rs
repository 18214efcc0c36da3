//! Compares the draft with each later state in turn, and assembles the report.

use node_config::Config;
use node_crypto::ClusterSecret;
use raft::View;
use raft_machine::queries;
use raft_types::IncarnationCounter;

use super::branch_point::BranchPoint;
use super::comparison::{StateComparison, apply_later_named_keys};
use super::sources::RecoverySources;
use super::{AccessReport, entities, facts, settings, taken_back, users};
use crate::rebuild::RebuildError;
use crate::rebuild::draft::Draft;

/// The state that a recovery began with.
#[derive(Clone, Copy)]
pub(crate) struct Origin {
    /// Its incarnation and last log index.
    pub(crate) position: (IncarnationCounter, u64),
    /// Whether another history may have the same position, through a rollback or a copy.
    pub(crate) is_split: bool,
}

/// A later state to compare the draft with.
pub(crate) struct OtherState {
    pub(crate) view: View,
    pub(crate) position: (IncarnationCounter, u64),
    /// Whether it and the recovered state may have parted within an incarnation, through a rollback or a copy.
    pub(crate) is_split: bool,
}

/// Carries the revocations of `states`, oldest first, into the draft. `is_complete` says that no change came after them.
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
    let mut sources = RecoverySources::default();
    sources.add(&draft.view(), origin.position)?;
    sources.has_unknown |= origin.is_split;
    let mut has_skipped_settings = false;

    // Carry over from each state.
    for other in states {
        let before = draft.view();
        let branch_point = BranchPoint::between(&before, &other, origin, &sources)?;
        let later = other.view;
        let Some(branch_point) = branch_point else {
            // Named keys pass through the keyring, so even unrelated states can share them.
            apply_later_named_keys(draft, &later, &mut report)?;
            unrelated = Some(later);
            continue;
        };
        let mut comparison = StateComparison {
            draft,
            before,
            later,
            branch_point: if other.is_split {
                BranchPoint::UNKNOWN
            } else {
                branch_point
            },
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
        newest = Some((comparison.later, comparison.branch_point));
        unrelated = None;
    }

    // Record the states that were read. After skipped settings, that would wrongly claim that the draft has their
    // revocations.
    if !has_skipped_settings {
        sources.store(draft)?;
    }

    // Report what still differs from the newest state.
    let view = draft.view();
    if let Some((later, branch_point)) = newest {
        let is_branch = branch_point.has_diverged && branch_point.was_recovered;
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
        report_unverified_access(&view, config, secret, &mut report)?;
    }
    Ok(report)
}

/// Lists the access that remains in `view`, because a change that no state at hand has recorded may have revoked it.
fn report_unverified_access(
    view: &View,
    config: &Config,
    secret: Option<&ClusterSecret>,
    report: &mut AccessReport,
) -> Result<(), RebuildError> {
    report.valid.extend(users::active_keys(view)?);
    for key in raft_machine::teams::all(view)?.keys() {
        report.valid.insert(entities::rights_of(key));
        let warning = "grants, groups and policies may allow what was revoked or denied later; check those listed as valid";
        report.warnings.insert(warning.to_owned());
    }
    report
        .valid
        .extend(settings::valid_credentials(view, secret, &config.cluster)?);
    report.warnings.insert(
        "revocations after the last known change may be undone; check the keys and roles listed as valid, and \
         revoke them or their sessions again"
            .to_owned(),
    );
    report.warnings.insert(taken_back::unknown_changes());
    Ok(())
}
