//! Resolves peer host names.

use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::net::lookup_host;

/// Knows which addresses a name stands for.
pub(super) trait Resolve: Debug + Send + Sync {
    /// All addresses of `address` (`host:port`) at this moment, in the order in which they are to be tried.
    ///
    /// # Errors
    /// There is no such name, or nobody who knows it answers.
    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>>;
}

/// Asks the system each time.
#[derive(Debug)]
pub(super) struct SystemResolver;

impl Resolve for SystemResolver {
    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        async move { Ok(lookup_host(address).await?.collect()) }.boxed()
    }
}
