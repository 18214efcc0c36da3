//! Certificate expiry metrics and warnings.

use std::fmt;
use std::time::Duration;

use node_common::names;
use rustls::pki_types::UnixTime;

/// How long before its end a certificate is warned of: time to renew it by hand, holidays included.
const WARN_BEFORE: Duration = Duration::from_secs(14 * 24 * 3600);

/// When the certificates that a node goes by end, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// The node's own.
    pub own: u64,
    /// The first of the authorities that it trusts.
    pub authority: u64,
}

/// A certificate that ends soon or has ended.
#[derive(Debug, PartialEq, Eq)]
pub struct Ending {
    certificate: &'static str,
    left: Option<Duration>,
}

impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.left {
            Some(left) if left.as_secs() < 86_400 => write!(f, "{} expires within a day", self.certificate),
            Some(left) => write!(
                f,
                "{} expires in {} days",
                self.certificate,
                left.as_secs() / 86_400
            ),
            None => write!(f, "{} has expired", self.certificate),
        }
    }
}

impl Expiry {
    /// Which certificates end within two weeks of `now`.
    pub fn ending(self, now: UnixTime) -> impl Iterator<Item = Ending> {
        [
            ("this node's certificate", self.own),
            ("a peer CA certificate", self.authority),
        ]
        .into_iter()
        .filter_map(move |(certificate, until)| Ending::of(certificate, until, now))
    }

    /// Shows when they end, and warns of those that end soon.
    pub fn tell(self) {
        self.show();
        for ending in self.ending(UnixTime::since_unix_epoch(raft_time::since_epoch())) {
            tracing::warn!("{ending}: renew it; a new CA also needs a reload with SIGHUP");
        }
    }

    fn show(self) {
        for (certificate, until) in [("own", self.own), ("ca", self.authority)] {
            // Seconds of centuries are far below what a double holds exactly.
            metrics::gauge!(names::PEER_CERTIFICATE_EXPIRY, "certificate" => certificate).set(until as f64);
        }
    }
}

/// When the first certificate of a PEM file expires, in seconds since 1970; `None` if it cannot be read.
pub fn end_of_file(path: &std::path::Path) -> Option<u64> {
    let chain = super::read_chain(super::TlsFile::Certificate, path).ok()?;
    super::credentials::end_of(chain.first()?).ok()
}

impl Ending {
    /// A warning about `certificate`, if its end `until` is within two weeks of `now`.
    pub fn of(certificate: &'static str, until: u64, now: UnixTime) -> Option<Self> {
        let left = Duration::from_secs(until.saturating_sub(now.as_secs()));
        (left <= WARN_BEFORE).then_some(Self {
            certificate,
            left: Some(left).filter(|left| !left.is_zero()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400;

    fn told(own: u64, authority: u64, now: u64) -> Vec<String> {
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now));
        let expiry = Expiry { own, authority };
        expiry.ending(now).map(|ending| ending.to_string()).collect()
    }

    #[test]
    fn certificates_are_warned_of_from_two_weeks_before_their_end() {
        let own = 1000 * DAY;
        assert_eq!(told(own, 9000 * DAY, own - 14 * DAY - 1), [""; 0]);
        assert_eq!(
            told(own, 9000 * DAY, own - 14 * DAY),
            ["this node's certificate expires in 14 days"]
        );
        assert_eq!(
            told(own, own + DAY, own - 1),
            [
                "this node's certificate expires within a day",
                "a peer CA certificate expires in 1 days"
            ]
        );
        for after in [own, own + 1, own + 100 * DAY] {
            assert_eq!(
                told(own, 9000 * DAY, after),
                ["this node's certificate has expired"]
            );
        }
    }
}
