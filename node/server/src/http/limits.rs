//! Overload protection for S3 requests: a rate limit per client, and limits on requests in flight.

use std::net::{IpAddr, Ipv6Addr};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use api_s3::port::Connection;
use governor::clock::Clock;
use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};
use http::{HeaderMap, Method};
use node_common::names;
use node_config::RequestLimits;
use parking_lot::RwLock;
use raft_trace::shares::Shares;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::client_address;

/// Clients that the rate limiter remembers, about 5 MB. If more than half of them are active, it starts afresh.
const MAX_CLIENTS: usize = 100_000;

/// Why a request is rejected.
pub(super) enum Rejection {
    /// The client may try again after this time.
    RateLimited(Duration),
    Overloaded,
}

pub(super) struct Limits {
    reloadable: RwLock<Arc<Reloadable>>,
    reads: Option<Pool>,
    writes: Option<Pool>,
}

struct Reloadable {
    config: RequestLimits,
    clients: Option<DefaultKeyedRateLimiter<IpAddr>>,
}

#[derive(Clone)]
struct Pool {
    slots: Arc<Semaphore>,
    transfers: Arc<Shares>,
    size: usize,
    shed_threshold: Option<f64>,
    wait: Duration,
}

impl Reloadable {
    fn new(config: RequestLimits) -> Arc<Self> {
        let quota = config.rate.and_then(|(rate, burst)| {
            // The bounds keep the limiter's nanosecond arithmetic within 64 bits.
            let period = Duration::from_secs_f64((1.0 / rate).clamp(1e-9, 3600.0));
            Some(Quota::with_period(period)?.allow_burst(NonZeroU32::new(burst.min(1_000_000) as u32)?))
        });
        Arc::new(Self {
            config,
            clients: quota.map(RateLimiter::keyed),
        })
    }
}

impl Limits {
    pub(super) fn new(config: &RequestLimits) -> Self {
        let pool = |max: Option<u64>| {
            let size = usize::try_from(max?)
                .unwrap_or(usize::MAX)
                .min(Semaphore::MAX_PERMITS);
            let slots = Arc::new(Semaphore::new(size));
            Some(Pool {
                slots,
                transfers: Arc::new(Shares::of_connections(size)),
                size,
                shed_threshold: config.shed_threshold,
                wait: config.admission_wait,
            })
        };
        let shared = pool(config.max_requests);
        Self {
            reloadable: RwLock::new(Reloadable::new(config.clone())),
            reads: pool(config.max_reads).or_else(|| shared.clone()),
            writes: pool(config.max_writes).or(shared),
        }
    }

    pub(super) fn reload(&self, config: &RequestLimits) {
        let mut current = self.reloadable.write();
        if current.config != *config {
            *current = Reloadable::new(config.clone());
        }
    }

    pub(super) fn expects_proxy_header(&self, peer: IpAddr) -> bool {
        let config = &self.reloadable.read().config;
        config.proxy_protocol && config.trusts(peer)
    }

    /// Whether a trusted proxy has received the request over HTTPS.
    pub(super) fn is_forwarded_https(&self, peer: IpAddr, headers: &HeaderMap) -> bool {
        let scheme = headers.get("x-forwarded-proto").map(|value| value.as_bytes());
        scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"https"))
            && self.reloadable.read().config.trusts(peer)
    }

    /// The client attributes that bucket policies and SSE-C check.
    pub(super) fn connection(&self, peer: IpAddr, has_tls: bool, headers: &HeaderMap) -> Connection {
        let address = client_address::client(&self.reloadable.read().config, peer, headers);
        Connection {
            address: Some(address.to_canonical()),
            is_https: has_tls || self.is_forwarded_https(peer, headers),
        }
    }

    /// The address by which a request's client is limited.
    pub(super) fn client(&self, peer: IpAddr, headers: &HeaderMap) -> IpAddr {
        match client_address::client(&self.reloadable.read().config, peer, headers) {
            // One IPv6 client usually has a whole /64.
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
            address => address,
        }
    }

    pub(super) fn check_rate(&self, peer: IpAddr, headers: &HeaderMap) -> Result<(), Rejection> {
        let current = Arc::clone(&self.reloadable.read());
        let Some(clients) = &current.clients else {
            return Ok(());
        };
        let client = self.client(peer, headers);
        if clients.len() >= MAX_CLIENTS {
            clients.retain_recent();
            if clients.len() > MAX_CLIENTS / 2 {
                *self.reloadable.write() = Reloadable::new(current.config.clone());
            }
        }
        clients.check_key(&client).map_err(|denied| {
            tracing::debug!(%client, "request exceeds the rate limit");
            metrics::counter!(names::RATE_LIMIT_REJECTIONS).increment(1);
            Rejection::RateLimited(denied.wait_time_from(clients.clock().now()))
        })
    }

    fn pool(&self, method: &Method) -> Option<&Pool> {
        let is_read = method == Method::GET || method == Method::HEAD;
        if is_read {
            self.reads.as_ref()
        } else {
            self.writes.as_ref()
        }
    }

    /// The slots that long transfers may hold; `None` without a limit.
    pub(super) fn transfer_slots(&self, method: &Method) -> Option<Arc<Shares>> {
        self.pool(method).map(|pool| Arc::clone(&pool.transfers))
    }

    /// Takes a slot, which the request holds until its response has been sent.
    pub(super) async fn admit(&self, method: &Method) -> Result<Option<OwnedSemaphorePermit>, Rejection> {
        let Some(pool) = self.pool(method) else {
            return Ok(None);
        };
        let occupancy = 1.0 - pool.slots.available_permits() as f64 / pool.size as f64;
        // At the limit, `admission_wait` decides instead.
        if let Some(threshold) = pool
            .shed_threshold
            .filter(|threshold| occupancy > *threshold && occupancy < 1.0)
            && f64::from(getrandom::u32().unwrap_or(0)) / f64::from(u32::MAX)
                < (occupancy - threshold) / (1.0 - threshold)
        {
            metrics::counter!(names::LOAD_SHED).increment(1);
            return Err(Rejection::Overloaded);
        }
        let Ok(Ok(slot)) = timeout(pool.wait, Arc::clone(&pool.slots).acquire_owned()).await else {
            metrics::counter!(names::ADMISSION_REJECTIONS).increment(1);
            return Err(Rejection::Overloaded);
        };
        Ok(Some(slot))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_limited_separately_in_bounded_memory() {
        let limits = Limits::new(&RequestLimits {
            rate: Some((0.001, 1)),
            ..RequestLimits::default()
        });
        let passes = |address: IpAddr| limits.check_rate(address, &HeaderMap::new()).is_ok();
        let addresses = [
            "192.0.2.1",
            "192.0.2.1",
            "2001:db8::1",
            "2001:db8::2",
            "2001:db8:0:1::1",
        ];
        assert_eq!(
            addresses.map(|address| passes(address.parse().unwrap())),
            [true, false, true, false, true]
        );
        assert!((0..=MAX_CLIENTS as u32).all(|number| passes(number.to_be_bytes().into())));
        assert!(limits.reloadable.read().clients.as_ref().unwrap().len() < MAX_CLIENTS);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_waits_for_a_slot_of_its_own_pool() {
        let one = Some(1);
        let admission_wait = Duration::from_secs(1);
        let limits = Limits::new(&RequestLimits {
            max_requests: one,
            max_reads: one,
            admission_wait,
            ..RequestLimits::default()
        });
        let _read = limits.admit(&Method::GET).await;
        let write = limits.admit(&Method::PUT).await;
        assert!(write.is_ok() && limits.admit(&Method::HEAD).await.is_err());
        let finish = async {
            tokio::time::sleep(admission_wait / 2).await;
            drop(write);
        };
        assert!(tokio::join!(limits.admit(&Method::DELETE), finish).0.is_ok());
    }

    #[tokio::test]
    async fn load_is_shed_before_the_limit_is_reached() {
        let limits = Limits::new(&RequestLimits {
            max_requests: Some(1000),
            shed_threshold: Some(0.5),
            ..RequestLimits::default()
        });
        let mut slots = Vec::new();
        while let Ok(slot) = limits.admit(&Method::GET).await {
            slots.push(slot);
        }
        assert!((501..1000).contains(&slots.len()), "{}", slots.len());
    }
}
