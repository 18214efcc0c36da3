//! Multipart uploads.

mod abort;
mod complete;
mod create;
mod list;
mod listed_parts;
mod open;
mod part;
pub(super) mod upload_id;
