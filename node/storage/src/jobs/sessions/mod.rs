//! Opens and fences the sessions and epochs under which nodes write.

pub(super) mod fence_silent;
pub(super) mod keep_epochs;
pub(super) mod keep_session;
