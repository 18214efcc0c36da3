//! Multipart uploads.

pub(super) mod complete;
pub(super) mod multipart;
pub(super) mod upload_id;
