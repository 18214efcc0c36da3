//! The released paths of `api-s3` and `api-admin`. Product code imports those crates directly.
//!
//! Items and crates that rustdoc hides are not API, although they are `pub`: any release may change them.

pub use api_admin as admin;
pub use api_s3::{documents, s3};

/// The interfaces between the front ends and the node.
pub mod port {
    pub use api_admin::port as admin;
    pub use api_s3::port::*;
}
