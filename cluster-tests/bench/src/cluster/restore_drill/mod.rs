//! `holdfast restore --dry-run` on the automatic backup of a large bucket.
//!
//! A real node creates the cluster and writes the backup. In between, `raft-state-size` commits the objects without
//! storing data. The providers list those replicas, but cannot serve them.

mod listing;

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_tests_kit::wait;
use cluster_tests_provider::{ACCESS_KEY, BUCKET as PROVIDER_BUCKET, Provider, SECRET_KEY};
use serde_json::json;

use super::{head, send_all, signer};
use crate::report::{Figure, Goal, Report};
use crate::servers::{Holdfast, HoldfastSetup, output};
use crate::suite::{BUCKET, KIB_4, Plan, SuiteError, noise, object};
use listing::{Listing, PAGE};

const BACKUP_LIMIT: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_millis(100);
/// Allowance for requests on identities, keyrings and backup files.
const FIXED_REQUESTS: usize = 100;

struct Backend {
    name: &'static str,
    provider: Provider,
    listing: Arc<Listing>,
}

impl Backend {
    fn start(name: &'static str, folder: &Path) -> std::io::Result<Self> {
        let listing = Arc::new(Listing::default());
        let provider = Provider::start_at(
            &folder.join(name),
            (Ipv4Addr::LOCALHOST, 0).into(),
            Arc::<Listing>::clone(&listing),
        )?;
        Ok(Self {
            name,
            provider,
            listing,
        })
    }

    fn yaml(&self) -> String {
        format!(
            "  - {{name: {}, endpoint: \"http://{}\", bucket: {PROVIDER_BUCKET}, access_key_id: {ACCESS_KEY}, \
             secret_access_key: {SECRET_KEY}, force_path_style: true, unsigned_payload: true}}\n",
            self.name,
            self.provider.address()
        )
    }
}

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    // The node's metadata is on tmpfs too, so that the fill does not wait for syncs.
    let folder = plan.memory.join("restore-drill");
    let providers = folder.join("providers");
    let backends = [Backend::start("a", &providers)?, Backend::start("b", &providers)?];
    write_backup(plan, &folder, &backends)?;
    for backend in &backends {
        backend
            .listing
            .load(backend.provider.folder(), &folder.join(backend.name))?;
    }
    dry_run(plan, &folder, report)?;
    report_requests(plan, &backends, report);
    Ok(fs::remove_dir_all(&folder)?)
}

/// Leaves a stopped node in `folder`, and a file of replicas named after each backend.
fn write_backup(plan: &Plan, folder: &Path, backends: &[Backend]) -> Result<(), SuiteError> {
    let items: String = backends.iter().map(Backend::yaml).collect();
    let storage = format!(
        "backends:\n{items}replication: {{factor: 2}}\nbuckets: [{{name: {BUCKET}}}]\nnode_name: node-1\n"
    );
    let setup = HoldfastSetup::new(&plan.holdfast, folder, &storage);
    let node = Holdfast::start(&setup)?;
    let put = head(&signer(), "PUT", &object("first", 0), KIB_4);
    send_all("create the bucket key", node.address, vec![put], noise(KIB_4))?;
    node.stop()?;

    let rest = plan.objects.saturating_sub(1).to_string();
    output(
        Command::new(&plan.state_size)
            .args(["fill", &rest])
            .arg(folder.join("data"))
            .arg(folder),
    )?;

    let node = Holdfast::start(&HoldfastSetup {
        extra: "backup: {enabled: true}\n",
        ..setup
    })?;
    let written = wait::blocking(BACKUP_LIMIT, POLL, || {
        node.metric("s3o_backup_last_write_timestamp_seconds")
            .filter(|time| *time > 0.0)
    });
    written.ok_or_else(|| SuiteError::RestoreDrill(format!("no backup within {BACKUP_LIMIT:?}")))?;
    Ok(node.stop()?)
}

/// Runs under GNU time, because polling `/proc` would miss a peak just before the exit.
fn dry_run(plan: &Plan, folder: &Path, report: &mut Report) -> Result<(), SuiteError> {
    let scratch = plan.disk.join("restore-drill");
    fs::create_dir_all(&scratch)?;
    let peak_file = folder.join("peak-kib");
    let begun = Instant::now();
    let done = Command::new("time")
        .args(["--format", "%M", "--output"])
        .arg(&peak_file)
        .arg(&plan.holdfast)
        .args(["restore", "--dry-run", "--config"])
        .arg(folder.join("holdfast.yaml"))
        .env("TMPDIR", &scratch)
        .output()
        .map_err(|error| SuiteError::RestoreDrill(format!("cannot run GNU time: {error}")))?;
    let seconds = begun.elapsed().as_secs_f64();
    let printed = [done.stdout, done.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    let expected = format!(" {} restorable, 0 lost", plan.objects);
    if !done.status.success() || !printed.contains(&expected) {
        return Err(SuiteError::RestoreDrill(format!(
            "expected{expected}; {}\n{printed}",
            done.status
        )));
    }
    let peak = fs::read_to_string(&peak_file)?;
    let peak_kib = peak.trim().parse::<f64>().map_err(std::io::Error::other)?;
    report.add(Figure {
        name: format!("restore drill, {} objects: peak memory", plan.objects),
        value: peak_kib / 1024.0,
        unit: "MiB",
        goal: Goal::Under(512.0),
        detail: json!(null),
    });
    report.add(Figure {
        name: format!("restore drill, {} objects: time", plan.objects),
        value: seconds,
        unit: "s",
        goal: Goal::None,
        detail: json!({ "output": printed }),
    });
    Ok(())
}

fn report_requests(plan: &Plan, backends: &[Backend], report: &mut Report) {
    let mut requests = BTreeMap::<&str, u64>::new();
    for (operation, count) in backends.iter().flat_map(|backend| backend.listing.requests()) {
        *requests.entry(operation).or_default() += count;
    }
    let pages = backends.len() * plan.objects.div_ceil(PAGE);
    report.add(Figure {
        name: "restore drill: all backend requests".to_owned(),
        value: requests.values().sum::<u64>() as f64,
        unit: "requests",
        // The number of backup files grows with the objects too, but far more slowly than that of pages.
        goal: Goal::Under((pages + pages / 10 + FIXED_REQUESTS) as f64),
        detail: json!({ "pages": pages }),
    });
    for (operation, count) in requests {
        report.add(Figure {
            name: format!("restore drill: {operation}"),
            value: count as f64,
            unit: "requests",
            goal: Goal::None,
            detail: json!(null),
        });
    }
}
