//! The rules that every table, document kind, row of `jobs` and command must declare.
//!
//! Never add a wildcard arm here: a new variant must fail to compile until it has its rules.

mod deletion;
mod job_rows;
mod pairing;
mod pending_rebuild;
pub mod recovery;

pub use deletion::{DocumentDeletion, TableDeletion, dropped_with_bucket, dropped_with_owner};
pub use job_rows::{JobRow, OnDamage, OnRecovery};
pub use pairing::InPair;
pub use pending_rebuild::PendingRebuild;
