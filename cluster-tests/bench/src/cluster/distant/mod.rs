//! Holdfast in front of distant providers: the time that clients wait, and what the providers bill.
//!
//! The providers are buckets of one MinIO behind a [`relay`]. The same [`requests`] go to a provider directly, to three
//! nodes with two providers, to the same nodes with disks and an off-site copy, and to [`rclone`]. The rates of
//! background [`copies`] follow. All these rows run with the read cache off, and the [`cache`] has rows of its own.

mod cache;
mod comparison;
mod copies;
mod deployment;
mod providers;
mod rclone;
mod relay;
mod requests;
mod traffic;

use std::time::Duration;

use clap::ValueEnum;

use super::client;
use crate::report::Report;
use crate::suite::{MIB, Plan, SuiteError};
use cache::CacheRows;
use comparison::Comparison;
use copies::CopyRows;
pub(super) use providers::ProviderHost;
use relay::Conditions;
use requests::RequestRows;

/// The network between the clients' site and the providers.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Profile {
    /// A round trip of 30 ms, 10 MB/s per connection and 40 MB/s in all.
    Regional,
    /// A round trip of 45 ms, 7 MB/s per connection and 40 MB/s in all.
    Continental,
    /// A round trip of 80 ms, 5 MB/s per connection and 25 MB/s in all.
    Overseas,
}

impl Profile {
    fn conditions(self) -> Conditions {
        let (milliseconds, connection_rate, link_rate) = match self {
            Self::Regional => (30, 10e6, 40e6),
            Self::Continental => (45, 7e6, 40e6),
            Self::Overseas => (80, 5e6, 25e6),
        };
        Conditions {
            round_trip: Duration::from_millis(milliseconds),
            connection_rate,
            link_rate,
            has_slow_responses: false,
        }
    }
}

/// The rows, in the order in which they run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum DistantRow {
    /// The median PUT of 4 KiB.
    #[value(name = "put-4k")]
    Put4k,
    /// The median GET of 4 KiB.
    #[value(name = "get-4k")]
    Get4k,
    /// The p99 of those PUTs if 2 % of responses are slow.
    PutTail,
    /// The p99 of those GETs if 2 % of responses are slow.
    GetTail,
    /// The median HEAD.
    Head,
    /// The median listing.
    List,
    /// A PUT of 24 MiB in one stream.
    #[value(name = "put-24m")]
    Put24m,
    /// A multipart upload of 48 MiB, as aws-cli sends it.
    Upload,
    /// Its download in parallel ranges, as aws-cli requests them.
    Download,
    /// A GET of 48 MiB that were written by one PUT.
    GetWhole,
    /// A GET of 48 MiB that were written in parts.
    GetParts,
    /// 8 MiB in successive ranges of 128 KiB.
    Ranges,
    /// The same from an odd offset.
    UnalignedRanges,
    /// The median range of 4 KiB at a random offset.
    RandomRanges,
    /// GETs of 48 MiB that the client abandons within the first megabyte.
    Abandoned,
    /// A small GET and PUT after an idle minute.
    Idle,
    /// The repair of small objects that were written during a provider's outage.
    Repair,
    /// A drain of small objects to another provider.
    Drain,
    /// The off-site copy of small objects.
    Offsite,
    /// The backlog of the off-site copy beside 50 writes a second.
    SteadyWrites,
    /// Second GETs of 4 KiB, 2 MiB and 48 MiB through another node, and after a restart of all nodes.
    CacheGets,
    /// A second pass of random and of successive ranges, through another node.
    CacheRanges,
    /// Writes and first reads, with the cache on and off.
    CacheCold,
    /// The egress of skewed reads with a scan in the middle, against an ideal LRU cache.
    CacheSkewed,
}

impl DistantRow {
    fn is_background_copy(self) -> bool {
        matches!(
            self,
            Self::Repair | Self::Offsite | Self::Drain | Self::SteadyWrites
        )
    }

    fn is_cache(self) -> bool {
        matches!(
            self,
            Self::CacheGets | Self::CacheRanges | Self::CacheCold | Self::CacheSkewed
        )
    }
}

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let host = ProviderHost::start(plan)?;
    let selected = DistantRow::value_variants()
        .iter()
        .filter(|row| plan.distant_rows.contains(row));
    let (cache_rows, uncached_rows): (Vec<DistantRow>, Vec<DistantRow>) =
        selected.partition(|row| row.is_cache());
    measure_uncached(plan, &host, &uncached_rows, report)?;
    if !cache_rows.is_empty() {
        let mut cache = CacheRows::start(plan, &host)?;
        for row in cache_rows {
            cache.measure(row, report)?;
        }
    }
    Ok(())
}

fn measure_uncached(
    plan: &Plan,
    host: &ProviderHost,
    rows: &[DistantRow],
    report: &mut Report,
) -> Result<(), SuiteError> {
    let (copy_rows, request_rows): (Vec<DistantRow>, Vec<DistantRow>) =
        rows.iter().partition(|row| row.is_background_copy());
    let prepare_copies = || {
        let is_needed = !copy_rows.is_empty();
        is_needed.then(|| CopyRows::prepare(plan, host)).transpose()
    };

    let copies = if request_rows.is_empty() {
        prepare_copies()?
    } else {
        let mut requests = RequestRows::new(Comparison::start(plan, host, report)?);
        for row in &request_rows {
            requests.measure(*row)?;
        }
        if request_rows.contains(&DistantRow::Idle) {
            requests.after_idle(prepare_copies)?
        } else {
            prepare_copies()?
        }
    };
    copies.map_or(Ok(()), |copies| copies.measure(report))
}

fn mebibytes(bytes: u64) -> String {
    format!("{:.2}", bytes as f64 / MIB as f64)
}
