//! The cost of a new bucket among the first and the last of many, on the cluster that `holdfast init` sets up. It
//! includes the first PUT, which creates the bucket's key.

use std::ops::Range;

use serde_json::json;

use super::init_cluster::InitCluster;
use super::{head, load};
use crate::load::Until;
use crate::report::{Figure, Goal, Report};
use crate::suite::{Plan, SuiteError, checked};

/// Buckets that one client creates at each end.
const TIMED: usize = 500;
/// Clients that create the buckets in between.
const FILL_CLIENTS: usize = 8;
const GROUP: usize = 16;

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let cluster = InitCluster::start(&plan.holdfast, &plan.disk)?;
    let total = plan.buckets;
    let timed = TIMED.min(total / 2);
    let latency = |end: &str, milliseconds: f64| Figure {
        name: format!("new bucket and its first PUT, {end} {timed} of {total}"),
        value: milliseconds,
        unit: "ms",
        goal: Goal::None,
        detail: json!(null),
    };
    let first = create(&cluster, 0..timed, 1)?;
    report.add(latency("first", first));
    let between = create(&cluster, timed..total - timed, FILL_CLIENTS)?;
    let last = create(&cluster, total - timed..total, 1)?;
    report.add(latency("last", last));
    report.add(Figure {
        name: "new bucket, last against first".to_owned(),
        value: last / first,
        unit: "times",
        goal: Goal::Under(2.0),
        detail: json!({ "between": between }),
    });
    report.add(cluster.peak_memory(&format!("{total} buckets"), Goal::None));
    Ok(cluster.remove()?)
}

/// Returns the mean time per bucket in milliseconds. A median would hide the occasional full keyring.
fn create(cluster: &InitCluster, numbers: Range<usize>, clients: usize) -> Result<f64, SuiteError> {
    let leader = cluster.leader()?.address;
    let mut seconds = 0.0;
    // Small groups keep the two requests of a bucket close together, as a client would send them.
    for start in numbers.clone().step_by(GROUP) {
        for key in ["", "/first"] {
            let group = start..numbers.end.min(start + GROUP);
            let heads = group.map(|n| head(&cluster.signer, "PUT", &format!("/customer-{n:08}{key}"), 0));
            let requests = load(vec![leader], clients, Until::AllSent, heads.collect(), Vec::new());
            seconds += checked("create buckets", requests.run()?)?.seconds;
        }
    }
    Ok(seconds * 1e3 / numbers.len() as f64)
}
