//! Shared TLS helpers for loading and reloading PEM files.
//!
//! Errors name the file and the reason but never include key material. Trust and protocol versions are
//! decided by the HTTP and peer listeners.

mod files;
mod reload;

pub use files::{TlsError, TlsFile};
pub(crate) use files::{read_chain, read_key};
pub use reload::{FromFiles, Reloadable};
