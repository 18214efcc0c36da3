//! The cluster settings: agreeing on them, validating them and applying them to a running node.

pub(crate) mod adopted;
pub(crate) mod agreement;
pub(crate) mod buckets;
mod declarations;
pub(crate) mod managed;
pub(crate) mod redundancy;
pub(crate) mod role_stamps;
pub(crate) mod standalone;
mod storage_policy;
pub(crate) mod used_backends;
mod used_classes;
pub(crate) mod validator;

pub(crate) use storage_policy::storage_policy;
pub(crate) mod warnings;
