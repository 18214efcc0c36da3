//! Effects of startup on the replicated state, including under failures.

mod adopting;
mod attaching;
pub(super) mod chunk_stores;
#[cfg(debug_assertions)]
mod combined;
mod credentials;
mod default_protection;
mod gauges;
mod rotated_keys;
mod settings;
mod starting;
