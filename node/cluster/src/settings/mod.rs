//! The cluster settings: agreeing on them, validating them and applying them to a running node.

mod accepted_file;
pub mod adopted;
pub mod agreement;
pub mod buckets;
mod declarations;
pub mod default_protection;
mod file_users;
pub mod history;
mod inherited_keys;
pub mod logins;
pub mod managed;
mod moved_disks;
pub mod provider_only;
pub mod redundancy;
pub mod role_stamps;
pub mod standalone;
pub mod storage_policy;
pub(crate) mod used_backends;
mod used_classes;
mod used_targets;
pub mod users;
pub mod validator;

pub use storage_policy::{is_disk, storage_policy};
pub mod warnings;
