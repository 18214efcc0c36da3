//! The messages of `proto/admin.proto`. The code is written by the test `generated`.

use std::fmt;

#[rustfmt::skip]
#[allow(
    clippy::all,
    missing_docs,
    unreachable_pub,
    dead_code,
    rustdoc::all,
    reason = "written by a generator"
)]
mod generated {
    include!("holdfast.admin.v1.rs");
}

pub(super) use generated::*;

/// Its text is secret.
impl fmt::Debug for IssuedToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IssuedToken")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

/// The settings in it are secret.
impl fmt::Debug for ApplySettingsRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ApplySettingsRequest")
            .field("seen", &self.seen)
            .finish_non_exhaustive()
    }
}
