//! Keeps the clocks by which data and locks expire.

pub(super) mod keep_expiry_clock;
pub(super) mod keep_lock_clock;
pub(super) mod provider_clocks;
pub(super) mod rewind_clock;
