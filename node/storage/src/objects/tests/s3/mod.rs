//! S3 protocol tests: signed HTTP requests to the front end, served by the real gateway.

mod access;
mod attributes;
mod browsers;
mod buckets;
mod conditions;
mod configuration;
mod copying;
mod deleting;
mod documents;
mod expected_owner;
mod fuzz;
mod header_v2;
mod hostile;
mod http2;
mod identity;
mod listing;
mod mistakes;
mod multipart;
mod objects;
mod presigned_v2;
mod reading;
mod storage_classes;
mod support;
mod tolerance;
mod versioning;
mod wire;
