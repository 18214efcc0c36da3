//! Deletes every object of a bucket, and times `holdfast admin undelete` while clients use that bucket.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::json;

use crate::cluster::head;
use crate::cluster::store::Store;
use crate::load::{Load, Until};
use crate::report::{Figure, Goal, Report};
use crate::suite::{KIB_4, SuiteError, checked, noise};

/// Requests per second of all clients, half of them PUTs.
const PACE: f64 = 200.0;
const CLIENT_OBJECTS: usize = 100;

pub(super) fn measure(
    store: &Store<'_>,
    bucket: &str,
    objects: usize,
    report: &mut Report,
) -> Result<(), SuiteError> {
    // `--at` means the start of its second, which must be after the last PUT.
    std::thread::sleep(Duration::from_secs(1));
    let at = jiff::Timestamp::now().to_string();
    checked(
        "delete every object",
        store.each("DELETE", bucket, 0..objects).run()?,
    )?;
    store.check_listing(bucket, 0)?;

    let is_over = Arc::new(AtomicBool::new(false));
    let load = paced_clients(store, bucket, Until::Told(Arc::clone(&is_over)))?;
    let thread = std::thread::spawn(move || load.run());
    let begun = Instant::now();
    let undeleted = store.admin(&["undelete", bucket, "--at", &at, "--yes"]);
    let seconds = begun.elapsed().as_secs_f64();
    is_over.store(true, Ordering::Relaxed);
    let clients = thread.join().map_err(|_| SuiteError::Generator)?;
    undeleted?;
    let clients = checked("use the bucket during the undelete", clients?)?;
    store.check_listing(bucket, objects)?;
    store.check_contents(bucket, objects)?;

    report.add(Figure {
        name: format!("undelete of {objects} objects beside {PACE} requests/s"),
        value: seconds,
        unit: "s",
        goal: Goal::Under(60.0),
        detail: json!({ "objects_per_second": objects as f64 / seconds }),
    });
    report.add(Figure {
        name: "clients during the undelete, p99".to_owned(),
        value: clients.p99_us as f64 / 1000.0,
        unit: "ms",
        goal: Goal::None,
        detail: json!(clients),
    });
    Ok(())
}

/// Writes the clients' own objects, and returns the load that overwrites and reads them.
fn paced_clients(store: &Store<'_>, bucket: &str, until: Until) -> Result<Load, SuiteError> {
    let signer = &store.cluster.signer;
    let mut puts = Vec::new();
    let mut mixed = Vec::new();
    for number in 0..CLIENT_OBJECTS {
        let path = format!("/{bucket}/clients/{number}");
        // A load's shared body would also be sent with the GETs.
        let put = [head(signer, "PUT", &path, KIB_4), noise(KIB_4)].concat();
        puts.push(put.clone());
        mixed.extend([put, head(signer, "GET", &path, 0)]);
    }
    checked(
        "write the clients' objects",
        store.load(Until::AllSent, puts, Vec::new()).run()?,
    )?;
    let mut load = store.load(until, mixed, Vec::new());
    load.pace = Some(PACE);
    Ok(load)
}
