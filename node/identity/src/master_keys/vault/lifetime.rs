//! Decides from Vault's responses when to check a token again, and whether to warn of its expiry.

use std::time::Duration;

use serde_json::Value;

/// Seconds before its expiry from which a token is reported.
const NOTICE: u64 = 14 * 86_400;

/// A token's lifetime at the last check.
#[derive(Clone, Copy, Default)]
pub(super) struct Lifetime {
    /// Seconds left; `None` if the token does not expire or Vault did not report it.
    ttl: Option<u64>,
    /// Whether nothing is expected to extend or replace the token.
    is_final: bool,
}

impl Lifetime {
    /// For a token that this node renews. A response is null if its request failed.
    pub(super) fn of_renewed(renewal: &Value, lookup: &Value) -> Option<Self> {
        let lease = renewal["auth"]["lease_duration"].as_u64();
        let ttl = lease.or_else(|| lookup["data"]["ttl"].as_u64())?;
        Some(Self {
            ttl: (ttl > 0).then_some(ttl),
            // A renewal restores the initial TTL until the token approaches its maximum.
            is_final: lease.is_none() || ttl < initial_ttl(lookup) / 2,
        })
    }

    /// For a token in a file. Vault Agent renews or replaces it with about a tenth of its lifetime left, or more.
    pub(super) fn of_file(lookup: &Value) -> Option<Self> {
        let ttl = lookup["data"]["ttl"].as_u64()?;
        Some(Self {
            ttl: (ttl > 0).then_some(ttl),
            is_final: ttl < initial_ttl(lookup) / 20,
        })
    }

    /// A third of the TTL leaves time to repeat a failed renewal.
    pub(super) fn check_interval(self, longest: Duration) -> Duration {
        self.ttl
            .map_or(longest, |ttl| longest.min(Duration::from_secs(ttl) / 3))
    }

    /// The seconds left, if an operator must act.
    pub(super) fn expires_in(self) -> Option<u64> {
        self.ttl.filter(|ttl| self.is_final && *ttl < NOTICE)
    }
}

fn initial_ttl(lookup: &Value) -> u64 {
    lookup["data"]["creation_ttl"].as_u64().unwrap_or(0)
}
