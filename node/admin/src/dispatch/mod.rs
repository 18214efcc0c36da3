//! The listeners and APIs that pass requests to the handlers, behind the check of [`crate::base::roles`].

pub(crate) mod admin;
pub mod http_api;
pub(crate) mod iam;
pub(crate) mod reflection;
pub(crate) mod servers;
