//! Named keys for SSE-KMS, which stand between the master key and bucket keys.
//!
//! The gateway enforces grants and the disabled state with [`authorize`]. Jobs use a key until it is destroyed.

mod access;
mod error;
mod manage;
mod sealing;
#[cfg(test)]
mod tests;
mod transit;
mod usage;

pub use access::authorize;
pub(crate) use access::parse_key_id;
pub use error::NamedKeyError;
pub use usage::{KeyUsage, remaining_copies, usage};
