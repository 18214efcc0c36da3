//! `CreateBucket` latency among the first and the last of many buckets, on the cluster that `holdfast init` sets up.

use std::ops::Range;

use serde_json::json;

use super::init_cluster::InitCluster;
use super::{head, load};
use crate::load::{Outcome, Until};
use crate::report::{Figure, Goal, Report};
use crate::suite::{Plan, SuiteError, checked};

/// Buckets that one client creates at each end.
const TIMED: usize = 500;
/// Clients that create the buckets in between.
const FILL_CLIENTS: usize = 8;

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let cluster = InitCluster::start(&plan.holdfast, &plan.disk)?;
    let total = plan.buckets;
    let timed = TIMED.min(total / 2);
    let latency = |end: &str, outcome: &Outcome| Figure {
        name: format!("CreateBucket p50, {end} {timed} of {total}"),
        value: outcome.p50_us as f64 / 1e3,
        unit: "ms",
        goal: Goal::None,
        detail: json!(outcome),
    };
    let first = create(&cluster, 0..timed, 1)?;
    report.add(latency("first", &first));
    let between = create(&cluster, timed..total - timed, FILL_CLIENTS)?;
    let last = create(&cluster, total - timed..total, 1)?;
    report.add(latency("last", &last));
    report.add(Figure {
        name: "CreateBucket p50, last against first".to_owned(),
        value: last.p50_us as f64 / first.p50_us as f64,
        unit: "times",
        goal: Goal::Under(2.0),
        detail: json!({ "between": between }),
    });
    report.add(cluster.peak_memory(&format!("{total} buckets"), Goal::None));
    Ok(cluster.remove()?)
}

fn create(cluster: &InitCluster, numbers: Range<usize>, clients: usize) -> Result<Outcome, SuiteError> {
    let heads = numbers.map(|n| head(&cluster.signer, "PUT", &format!("/customer-{n:08}"), 0));
    let leader = vec![cluster.leader()?.address];
    let requests = load(leader, clients, Until::AllSent, heads.collect(), Vec::new());
    checked("create buckets", requests.run()?)
}
