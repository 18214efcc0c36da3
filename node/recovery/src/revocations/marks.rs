//! Repeats the revocations that a node's key files record, as after `init --kit`.
//!
//! A *shut-out* replaces the cluster's keys after a machine or recovery kit is lost. The keys it knew are *exposed*.

use std::collections::BTreeSet;

use node_cluster::replacement::{Held, exposed_in, marks};
use node_config::NodeConfig;
use node_config::tls::shut_out::FENCE;
use raft_machine::apply::{RecoveryStep, Revocation};
use raft_time::{Clock, SystemClock};
use raft_types::Feature;
use raft_types::secrets::{RevokedKey, RevokedRecord};

use crate::rebuild::RebuildError;
use crate::rebuild::draft::Draft;

/// Revokes the credentials that the node's key files mark as revoked or exposed. After a shut-out, also raises the
/// feature level, so that the cluster can rotate the exposed keys again.
pub fn carry_marks(node: &NodeConfig, draft: &mut Draft, warn: &dyn Fn(String)) -> Result<(), RebuildError> {
    if node_identity::secret::place(node).with_file_name(FENCE).exists() {
        warn(
            "a shut-out was interrupted; repeat `holdfast admin keys shut-out` once the node runs".to_owned(),
        );
    }
    let mut ids =
        marks(node).map_err(|error| RebuildError::Keys(format!("cannot read held/revoked: {error}")))?;
    if Held::of(node).is_ok_and(|held| held.was_shut_out()) {
        draft.enable(Feature::Secrets)?;
    }
    if let Ok(secret) = crate::incarnation::earlier_secret(node) {
        ids.extend(exposed_in(&draft.view(), &secret)?);
    }
    revoke_ids(draft, ids)
}

/// Revokes the ids that are not revoked yet.
pub(super) fn revoke_ids(draft: &mut Draft, mut ids: BTreeSet<String>) -> Result<(), RebuildError> {
    for known in raft_machine::secrets::marks(&draft.view())? {
        ids.remove(&known);
    }
    let at = SystemClock.now();
    for id in ids {
        draft.enable(Feature::Secrets)?;
        let revocation = Revocation::Credential(RevokedKey { id }, RevokedRecord { at });
        draft.apply(RecoveryStep::Revoke(Box::new(revocation)), "a revocation")?;
    }
    Ok(())
}
