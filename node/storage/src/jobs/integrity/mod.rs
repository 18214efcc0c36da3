//! Finds lost and damaged replicas.

pub(super) mod recheck_disks;
pub(super) mod recheck_requests;
pub(super) mod scrub;
pub(super) mod suspect;
