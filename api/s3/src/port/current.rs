//! The successors of types that release 0.3.0 published as exhaustive.

pub use super::operation::Operation;
