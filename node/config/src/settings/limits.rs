//! Limits on the requests that a node accepts.

use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;

use crate::problem::Problem;
use crate::schema::RootKeys;

/// Rate limit, admission control and trusted proxies.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RequestLimits {
    /// Requests per second and burst of one client; `None` if there is no rate limit.
    pub rate: Option<(f64, u64)>,
    /// Peers that may name the client.
    pub trusted_proxies: Vec<IpNet>,
    /// Whether those peers send a PROXY header.
    pub proxy_protocol: bool,
    /// Requests in flight of the kinds that have no limit of their own.
    pub max_requests: Option<u64>,
    /// GET and HEAD requests in flight.
    pub max_reads: Option<u64>,
    /// Other requests in flight.
    pub max_writes: Option<u64>,
    /// The fraction of a limit above which requests are shed.
    pub shed_threshold: Option<f64>,
    /// How long a request waits for a slot.
    pub admission_wait: Duration,
}

impl RequestLimits {
    pub(crate) fn build(root: &RootKeys, problems: &mut Vec<Problem>) -> Self {
        let server = &root.server;
        let keys = &root.rate_limit;
        let mut trusted_proxies = Vec::new();
        for (place, text) in keys.trusted_proxies.iter().flatten().enumerate() {
            match text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)) {
                Ok(network) => trusted_proxies.push(network),
                Err(_) => problems.push(Problem::new(
                    format!("{}[{place}]", keys.trusted_proxies.path()),
                    "expected an address or a network such as 10.0.0.0/8",
                )),
            }
        }
        if *server.proxy_protocol && !keys.trusted_proxies.is_given() {
            problems.push(Problem::new(
                server.proxy_protocol.path(),
                "needs the balancers in rate_limit.trusted_proxies",
            ));
        }
        let rate = Some(*keys.requests_per_sec)
            .filter(|rate| *rate > 0.0)
            .unwrap_or(100.0);
        let burst = Some(*keys.burst).filter(|burst| *burst > 0).unwrap_or(200);
        Self {
            rate: keys.enabled.then_some((rate, burst)),
            trusted_proxies,
            proxy_protocol: *server.proxy_protocol,
            max_requests: server.max_concurrent_requests.filter(|max| *max > 0),
            max_reads: server.max_concurrent_reads.filter(|max| *max > 0),
            max_writes: server.max_concurrent_writes.filter(|max| *max > 0),
            shed_threshold: Some(*server.load_shed_threshold).filter(|threshold| *threshold > 0.0),
            admission_wait: *server.admission_wait,
        }
    }

    /// Whether a peer may name the client.
    pub fn trusts(&self, peer: IpAddr) -> bool {
        self.trusted_proxies.iter().any(|network| network.contains(&peer))
    }
}
