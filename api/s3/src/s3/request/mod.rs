//! Strict request parsing.
//!
//! [`guard`] rejects ambiguous or oversized requests, [`Target`] parses host and path into bucket and key, [`route`]
//! selects the operation, and [`Headers`] gives access to the headers. Each is decided once, and operations use only
//! the results.

mod conditions;
mod context;
mod encryption;
mod guard;
mod headers;
mod metadata;
mod policy;
mod query;
mod range;
mod route;
mod target;

pub(crate) use conditions::{read_conditions, refuse_conditions, source_conditions, write_conditions};
pub(crate) use context::{acl_headers, echo_customer_key, refuse_blocked_key, request_context};
pub(crate) use encryption::write_kms;
pub(crate) use guard::guard;
pub(crate) use headers::Headers;
pub(crate) use metadata::{Overrides, WEBSITE_REDIRECT, metadata, write_metadata};
pub(crate) use policy::check_amz_headers;
pub(crate) use query::Query;
pub(crate) use range::{ContentRange, RangeSpec};
pub(crate) use route::{names_feature, route};
pub(crate) use target::{Target, bucket_of_host, host, without_port};
