//! Metrics and audit events of the data path.

pub(crate) mod copies;
pub(crate) mod sealing;
