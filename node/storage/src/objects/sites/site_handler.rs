//! Passes the sealed requests of a paired site to the admin service, which this crate cannot name.

use api_s3::port::{Caller, Error};
use bytes::Bytes;
use futures_util::future::BoxFuture;

pub trait SiteHandler: Send + Sync {
    /// Opens a request that `caller` has signed with a key of the pair, and returns the sealed response.
    fn handle(&self, caller: Caller, sealed: Bytes) -> BoxFuture<'_, Result<Bytes, Error>>;
}
