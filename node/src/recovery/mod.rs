//! Offline disaster recovery: restore from a backup, and recovery from quorum loss.

pub(crate) mod destination;
pub(crate) mod incarnation;
pub(crate) mod other_members;
pub(crate) mod revocations;
