//! Request body tests. Valid bodies are accepted however they are split; invalid bodies are rejected before any of
//! their data gets through.

mod arbitrary;
mod botocore;
mod chunks;
mod declared;
mod digests;
mod flow;
mod multipart;
mod support;
mod tampering;
mod trailers;
