//! Deletes unreferenced data, once no read and no backup needs it.

pub(super) mod abort_stale_uploads;
pub(super) mod ages;
pub(super) mod backdated;
pub(super) mod backup_hold;
pub(super) mod backup_outage;
pub(super) mod collect;
pub(super) mod deletion;
pub(super) mod discard;
pub(super) mod event_backlog;
pub(super) mod leftovers;
mod offsite_hold;
pub(super) mod relabel;
mod rollback_proof;
pub(super) mod shortage;
pub(super) mod sweep;
pub(super) mod sweep_range;
pub(super) mod trim_feeds;
