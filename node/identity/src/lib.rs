//! Who a caller is and what it is granted: access keys, sessions, single sign-on and STS. Also loads the cluster secret
//! and the master keys.
//!
//! Internal to Holdfast: items are public only for the other crates of the workspace.

pub mod expiry;
pub mod grants;
pub mod master_keys;
pub mod narrowing;
pub mod oidc;
pub mod secret;
pub mod sts;
