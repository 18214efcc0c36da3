//! Runs, for a preview, the checks that a restore or copy meets when it writes.

use api_admin::proto::{QuotaGrowth, RestoreProgress};
use node_storage::objects::history::check_accepts_writes;
use node_storage::objects::{Gateway, UsableBucket};
use raft::View;

use super::shared::gateway_failed;
use crate::base::error::Error;

/// Adds a page's bytes to those of the earlier pages. The real run checks the quotas at each page that adds bytes.
pub(super) fn add_growth(earlier: Option<QuotaGrowth>, bytes: i64) -> QuotaGrowth {
    let mut growth = earlier.unwrap_or_default();
    growth.net_bytes = growth.net_bytes.saturating_add(bytes);
    if bytes > 0 {
        growth.peak_bytes = growth.peak_bytes.max(Some(growth.net_bytes));
    }
    growth
}

/// Checks the quotas only on the last page, so that a refusal names the whole need.
pub(super) fn check_writes(
    gateway: &Gateway,
    tables: &View,
    target: &UsableBucket,
    page: &RestoreProgress,
) -> Result<(), Error> {
    let has_changes = page.restored + page.replaced + page.removed > 0;
    if has_changes {
        check_accepts_writes(tables, target).map_err(gateway_failed)?;
    }
    match page.growth.and_then(|growth| growth.peak_bytes) {
        Some(peak) if page.next.is_none() => {
            gateway.check_growth(tables, target, peak).map_err(gateway_failed)
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::add_growth;

    #[test]
    fn later_removals_do_not_lower_the_peak() {
        let mut growth = add_growth(None, -2);
        assert_eq!(growth.peak_bytes, None);
        for bytes in [5, 4, -6, 1] {
            growth = add_growth(Some(growth), bytes);
        }
        assert_eq!((growth.net_bytes, growth.peak_bytes), (2, Some(7)));
    }
}
