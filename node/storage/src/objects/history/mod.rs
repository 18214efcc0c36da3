//! The parts of undelete and purge that apply the gateway's rules. The admin service authorizes and drives them.

mod bucket;
mod commit;
mod named_keys;
mod purge;
mod restore_log;
mod scan;

pub use bucket::check_accepts_writes;
pub use named_keys::key_warnings;
pub use purge::KeyVersions;
pub use restore_log::{RestoreEntry, RestoreLog, RestoreStage};
pub use scan::{Change, NONCURRENT_PER_PAGE, RestorePage, RestoreScope, Step, unreadable};
