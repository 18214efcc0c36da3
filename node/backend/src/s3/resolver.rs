//! Name resolution for provider endpoints.
//!
//! hyper divides the connect timeout among the addresses of a family, which leaves too little for each of a long list.
//! So a lookup returns only a few, starting at a different one each time.

use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};
use std::vec::IntoIter;

use futures_util::future::BoxFuture;
use hyper_util::client::legacy::connect::dns::Name;

const ADDRESSES_PER_FAMILY: usize = 3;

#[derive(Debug, Clone, Copy)]
pub(super) struct Resolver;

impl tower::Service<Name> for Resolver {
    type Response = IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        Box::pin(async move {
            let all = tokio::net::lookup_host((name.as_str(), 0)).await?.collect();
            Ok(choose(all, getrandom::u32().unwrap_or(0) as usize).into_iter())
        })
    }
}

/// Keeps the family that the system prefers first.
fn choose(all: Vec<SocketAddr>, offset: usize) -> Vec<SocketAddr> {
    let prefers_v4 = all.first().is_some_and(SocketAddr::is_ipv4);
    let (preferred, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|one| one.is_ipv4() == prefers_v4);
    let few = |mut family: Vec<SocketAddr>| {
        if family.len() > ADDRESSES_PER_FAMILY {
            let start = offset % family.len();
            family.rotate_left(start);
            family.truncate(ADDRESSES_PER_FAMILY);
        }
        family
    };
    [few(preferred), few(others)].concat()
}

#[cfg(test)]
mod tests {
    use std::net::Ipv6Addr;

    use super::*;

    #[test]
    fn a_long_address_list_is_cut_per_family() {
        let v4 = |last: u8| SocketAddr::from(([192, 0, 2, last], 0));
        let v6 = SocketAddr::from((Ipv6Addr::LOCALHOST, 0));
        let all: Vec<_> = (0..28).map(v4).chain([v6]).collect();
        assert_eq!(choose(all, 27), [v4(27), v4(0), v4(1), v6]);
        assert_eq!(choose(vec![v6, v4(1), v4(2)], 1), [v6, v4(1), v4(2)]);
    }
}
