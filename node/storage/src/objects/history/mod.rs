//! The parts of undelete and purge that apply the gateway's rules. The admin service authorizes and drives them.

mod bucket;
mod commit;
mod purge;
mod scan;

pub use purge::KeyVersions;
pub use scan::{Change, RestorePage, RestoreScope, Step, unreadable};
