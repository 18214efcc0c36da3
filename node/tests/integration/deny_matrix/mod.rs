//! Crosses every condition key and action of bucket policies with every entry point that can reach it.
//!
//! A cell holds if its matching Deny stops the request without effect, and its other Deny lets the request through.
//! The cells of a case are checked together, and one by one only to name those that fail.

mod bucket;
mod caller;
mod cells;
mod explain;
mod fenced;
mod issuer;
mod reach;
mod server;
mod sessions;
mod site_link;
mod standby;
mod table;
mod teams;

use std::collections::BTreeSet;

use api_s3::documents::{ConditionKey, Permission};
use futures_util::{StreamExt, stream};

use bucket::Bucket;
use cells::Cell;
use server::Server;
use table::{Case, Entry, Table};

const PARALLEL_CASES: usize = 8;
/// Further failing cases are reported as a whole, so that a fault in every case does not end in a timeout.
const DETAILED_CASES: usize = 24;

/// The files that dispatch on the name of a console page or action.
const CONSOLE_ROUTERS: [&str; 5] = [
    include_str!("../../../console/src/router.rs"),
    include_str!("../../../console/src/pages/mod.rs"),
    include_str!("../../../console/src/actions.rs"),
    include_str!("../../../console/src/actions/objects.rs"),
    include_str!("../../../console/src/bucket_settings/mod.rs"),
];

/// The strings that those files match on, or compare a name with.
fn console_routes() -> Vec<String> {
    let mut routes = Vec::new();
    for line in CONSOLE_ROUTERS.into_iter().flat_map(str::lines).map(str::trim) {
        if line.starts_with(['"', '|'])
            && let Some((arm, _)) = line.split_once(" =>")
        {
            let patterns = arm.split(" if ").next().unwrap();
            routes.extend(patterns.split('"').skip(1).step_by(2));
        }
        for comparison in ["action == \"", "page == \"", "path == \""] {
            routes.extend(
                line.split_once(comparison)
                    .and_then(|(_, rest)| rest.split('"').next()),
            );
        }
    }
    routes.iter().map(|route| format!("ui/{route}")).collect()
}

/// Compares the names in the table with those in the product.
fn coverage_gaps(table: &Table, cases: &[Case]) -> Vec<String> {
    let mut existing = BTreeSet::from_iter(console_routes());
    existing.extend(
        api_s3::port::Operation::ALL
            .iter()
            .map(|operation| operation.name().to_owned()),
    );
    existing.extend(Permission::with_extensions().map(|permission| permission.name().to_owned()));
    existing.extend(ConditionKey::ALL.iter().map(|key| format!("{key:?}")));

    let mut gaps = Vec::new();
    let mut covered: BTreeSet<String> = table.exempt.values().flatten().cloned().collect();
    for case in cases {
        let mut names = BTreeSet::from([case.row.name.clone()]);
        for cell in cells::of(table, case).into_iter().filter(Cell::has_value) {
            names.insert(cell.permission.name().to_owned());
            names.insert(format!("{:?}", cell.key));
        }
        // Rows get `ExistingTag` by default, whatever their permissions.
        let unused = case
            .row
            .facts
            .keys()
            .filter(|key| *key != "ExistingTag" && !names.contains(*key));
        gaps.extend(unused.map(|key| format!("{}: no cell tests the fact {key}", case.label)));
        covered.extend(names);
    }
    gaps.extend(
        existing
            .difference(&covered)
            .map(|name| format!("{name} has no row in table.yaml")),
    );
    gaps.extend(
        covered
            .difference(&existing)
            .map(|name| format!("{name} exists only in table.yaml")),
    );
    gaps
}

async fn check(server: &Server, case: &Case, cells: &[Cell]) -> Result<(), String> {
    let bucket = Bucket::create(server, case).await?;
    for group in cells.chunk_by(|one, next| one.permission == next.permission) {
        bucket.check_denied(group).await?;
    }
    bucket.check_allowed(cells).await
}

async fn failing_cells(server: &Server, case: &Case, cells: &[Cell]) -> Vec<String> {
    if check(server, case, &[]).await.is_err() {
        return vec!["    every cell: the request fails without a Deny too".to_owned()];
    }
    let checks = stream::iter(cells.chunks(1)).map(|cell| check(server, case, cell));
    let results: Vec<_> = checks.buffered(PARALLEL_CASES).collect().await;
    cells
        .iter()
        .zip(results)
        .filter_map(|(cell, result)| result.err().map(|why| format!("    {cell:?}: {why}")))
        .collect()
}

#[tokio::test]
async fn a_deny_holds_with_header_signatures() {
    check_entries(is_signed_in_header).await;
}

#[tokio::test]
async fn slow_a_deny_holds_on_every_other_path() {
    check_entries(|entry| !is_signed_in_header(entry)).await;
}

fn is_signed_in_header(entry: Entry) -> bool {
    matches!(entry, Entry::Signed | Entry::SignedV2)
}

async fn check_entries(is_selected: fn(Entry) -> bool) {
    let table = Table::load();
    let mut cases = table.cases();
    cases.retain(|case| is_selected(case.entry));

    assert_denies_hold(&Server::start().await, &table, &cases).await;
}

#[test]
fn the_table_is_complete() {
    let table = Table::load();
    let gaps = coverage_gaps(&table, &table.cases());
    assert!(gaps.is_empty(), "{}", gaps.join("\n"));
}

async fn assert_denies_hold(server: &Server, table: &Table, cases: &[Case]) {
    let mut report = Vec::new();
    let matrix: Vec<_> = cases.iter().map(|case| (case, cells::of(table, case))).collect();
    let checks = stream::iter(&matrix).map(|(case, cells)| check(server, case, cells));
    let results: Vec<_> = checks.buffered(PARALLEL_CASES).collect().await;
    let mut failed = 0;
    for ((case, cells), result) in matrix.iter().zip(results) {
        let Err(why) = result else { continue };
        report.push(format!("{}: {why}", case.label));
        failed += 1;
        if failed <= DETAILED_CASES {
            report.extend(failing_cells(server, case, cells).await);
        }
    }
    assert!(
        report.is_empty(),
        "{failed} of {} cases failed:\n{}",
        cases.len(),
        report.join("\n")
    );
}
