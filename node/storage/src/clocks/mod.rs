//! Clock estimators that need no metadata.

pub(crate) mod bounded_clock;
pub(crate) mod clock_jumps;
