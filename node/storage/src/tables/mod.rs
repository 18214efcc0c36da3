//! Lookups and row formats of the metadata tables, shared by request handlers and jobs.

pub(crate) mod bucket_lookup;
pub(crate) mod comparisons;
pub(crate) mod event_cursors;
pub mod rows;
