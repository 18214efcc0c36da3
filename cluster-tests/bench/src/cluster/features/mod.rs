//! One table with the time of each feature through S3, the CLI and the console, at a small and a large size.
//!
//! Each column has a server of its own: an `init` cluster on its disks, one that uses only distant providers, or one
//! MinIO. A row that fails leaves the others running, because an earlier build or MinIO may lack the feature. Only a
//! failure of the binary under test fails the run.

mod admin;
mod console;
mod deliveries;
mod s3;
mod site;
mod timings;

use std::fs;
use std::path::Path;

use cluster_tests_provider::RealServer;
use serde_json::json;

use super::{HOST, Server};
use crate::presign::Presigner;
use crate::report::{Figure, Goal, Report};
use crate::suite::{Plan, SuiteError, noise};
use console::Console;
use deliveries::Deliveries;
use s3::{FOLDERS, S3Server};
use site::{Placement, Site};
use timings::Timings;

/// A larger bucket takes too long to fill at the providers.
const MAX_OBJECTS: usize = 100_000;
/// Not powers of two, so that they fit no buffer or threshold exactly. The larger one takes two parts, and is still
/// small enough to be compressed.
const SIZES: [(&str, usize); 2] = [("10 kB", 10_000), ("12 MB", 12_000_000)];
const SLOWEST_PAGE_MS: Goal = Goal::Under(100.0);

/// The body of the objects of one size.
struct Content {
    size: &'static str,
    bytes: Vec<u8>,
}

fn contents() -> [Content; 2] {
    SIZES.map(|(size, length)| Content {
        size,
        bytes: noise(length),
    })
}

/// The keys of the small and of the large bucket. They differ, and fill all folders evenly.
fn key_counts(objects: usize) -> [usize; 2] {
    let per_folder = (objects.min(MAX_OBJECTS) / FOLDERS).max(2);
    [per_folder.div_ceil(10) * FOLDERS, per_folder * FOLDERS]
}

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let mut ours = Vec::new();
    let mut baseline = Vec::new();
    for placement in [Placement::Disks, Placement::Providers] {
        let name = placement.name();
        let folder = plan.disk.join(format!("features-{name}"));
        ours.push(Timings::collect(format!("Holdfast, {name}"), |timings| {
            time_holdfast(plan, &plan.holdfast, &folder, placement, timings)
        }));
        if let Some(binary) = &plan.baseline {
            let folder = plan.disk.join(format!("features-baseline-{name}"));
            baseline.push(Timings::collect(format!("Baseline, {name}"), |timings| {
                time_holdfast(plan, binary, &folder, placement, timings)
            }));
        }
    }
    let has_minio = plan.servers.contains(&Server::Minio);
    let minio = has_minio.then(|| Timings::collect("MinIO".to_owned(), |timings| time_minio(plan, timings)));

    if let Some((page, milliseconds)) = ours[0].slowest(console::PAGE) {
        report.add(Figure {
            name: "slowest console page".to_owned(),
            value: milliseconds,
            unit: "ms",
            goal: SLOWEST_PAGE_MS,
            detail: json!(page),
        });
    }
    report
        .tables
        .push(timings::table(&ours, &baseline, minio.as_ref()));
    let failures: Vec<_> = ours.iter().flat_map(Timings::failures).collect();
    if !failures.is_empty() {
        return Err(SuiteError::Invalid(failures.join("; ")));
    }
    Ok(())
}

fn time_holdfast(
    plan: &Plan,
    binary: &Path,
    folder: &Path,
    placement: Placement,
    timings: &mut Timings,
) -> Result<(), SuiteError> {
    let site = Site::start(plan, binary, folder, placement)?;
    let server = site.s3();
    s3::time_settings(&server, timings)?;
    admin::time_settings(&site, timings)?;
    let console = Console::log_in(&site)?;
    for content in &contents() {
        s3::time_objects(&server, content, timings)?;
        admin::time_objects(&site, content, timings);
        console.time_objects(content, timings);
    }
    let mut deliveries = Deliveries::set_up(&site, timings)?;
    for count in key_counts(plan.objects) {
        let tree = s3::Tree::fill(&server, count)?;
        tree.time_listings(timings);
        admin::time_bucket(&site, &tree, timings);
        console.time_pages(&tree, timings);
        admin::time_undelete(&site, &tree, timings);
        console.time_folders(&tree, timings);
        admin::time_snapshot_restore(&site, &tree, timings);
        deliveries.time(count / FOLDERS, timings)?;
    }
    // These change the backends and the keys.
    deliveries.time_imports(key_counts(plan.objects).map(|count| count / FOLDERS), timings)?;
    admin::time_master_key(&site, timings);
    if timings.failures().is_empty() {
        site.remove()?;
    }
    Ok(())
}

fn time_minio(plan: &Plan, timings: &mut Timings) -> Result<(), SuiteError> {
    fs::create_dir_all(&plan.disk)?;
    let minio = RealServer::minio_in(&plan.disk).ok_or(SuiteError::NoMinio)?;
    let server = S3Server {
        address: minio.address(),
        signer: Presigner::new(RealServer::ACCESS_KEY, RealServer::SECRET_KEY, HOST),
    };
    s3::time_settings(&server, timings)?;
    for content in &contents() {
        s3::time_objects(&server, content, timings)?;
    }
    for count in key_counts(plan.objects) {
        let tree = s3::Tree::fill(&server, count)?;
        tree.time_listings(timings);
        tree.time_deletes(timings);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_counts_follow_the_objects_within_bounds() {
        assert_eq!(key_counts(1), [100, 200]);
        assert_eq!(key_counts(20_050), [2_000, 20_000]);
        assert_eq!(key_counts(1_000_000), [10_000, 100_000]);
    }
}
