//! The read cache's hit rate and savings, derived from the usage that the nodes report.

use api_admin::proto::{BackendUsage, CacheUsage};
use node_common::CacheSize;

/// Sums over the providers, and over any other backend whose reads were cached. Reads of plain disks bypass the cache,
/// so they are no misses.
pub(super) fn summarize(backends: &[BackendUsage], size: CacheSize) -> CacheUsage {
    let mut cache = CacheUsage {
        size: size.to_string(),
        ..CacheUsage::default()
    };
    let mut downloaded: u64 = 0;
    for backend in backends {
        if backend.provider || backend.saved.is_some() {
            let saved = backend.saved.unwrap_or_default();
            cache.saved_requests += saved.get;
            cache.saved_bytes += saved.egress_bytes;
            downloaded += backend.client.unwrap_or_default().egress_bytes;
        }
    }
    let read = cache.saved_bytes + downloaded;
    let is_used = size != CacheSize::Off || cache.saved_bytes > 0;
    cache.hit_rate = (is_used && read > 0).then(|| cache.saved_bytes as f64 / read as f64);
    let costs = backends.iter().filter_map(|backend| backend.cost_saved);
    cache.cost_saved = costs.reduce(|sum, next| sum + next);
    cache
}

#[cfg(test)]
mod tests {
    use api_admin::proto::Traffic;

    use super::*;

    fn gets(get: u64, egress_bytes: u64) -> Traffic {
        Traffic {
            get,
            egress_bytes,
            ..Traffic::default()
        }
    }

    fn provider(downloaded: u64) -> BackendUsage {
        BackendUsage {
            provider: true,
            client: Some(gets(1, downloaded)),
            housekeeping: Some(gets(50, 5_000)),
            ..BackendUsage::default()
        }
    }

    #[test]
    fn hit_rate_ignores_disks_and_housekeeping() {
        let cached = BackendUsage {
            saved: Some(gets(6, 600)),
            cost_saved: Some(1.5),
            ..provider(100)
        };
        let disk = BackendUsage {
            provider: false,
            ..provider(9_000)
        };
        let expected = CacheUsage {
            size: "auto".to_owned(),
            hit_rate: Some(0.75),
            saved_requests: 6,
            saved_bytes: 600,
            cost_saved: Some(1.5),
        };
        assert_eq!(
            summarize(&[cached, provider(100), disk], CacheSize::Auto),
            expected
        );
    }

    #[test]
    fn hit_rate_needs_a_cache_and_a_read() {
        assert_eq!(summarize(&[provider(0)], CacheSize::Auto).hit_rate, None);
        assert_eq!(summarize(&[provider(100)], CacheSize::Off).hit_rate, None);
        assert_eq!(summarize(&[provider(100)], CacheSize::Auto).hit_rate, Some(0.0));
    }
}
