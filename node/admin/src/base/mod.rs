//! What every handler needs: the node's state, the shared queries, the error type and the authorization of calls.

pub(crate) mod administrator;
pub(crate) mod census;
pub mod error;
pub(crate) mod old_formats;
pub mod roles;
pub mod service;
pub mod watchers;
