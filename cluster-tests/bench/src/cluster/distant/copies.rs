//! The rows that measure background copies of small objects, on a cluster of their own.
//!
//! A job gets its backlog before it starts, and starts once clients no longer count as active. Its rate is the replicas
//! committed since its first request, until the backlog is done or [`WINDOW`] has passed. It then finishes without the
//! distance.

use std::thread::sleep;
use std::time::{Duration, Instant};

use cluster_tests_kit::wait;
use serde_json::json;

use super::client::{Client, concurrently};
use super::deployment::{BackendList, Deployment};
use super::providers::{ProviderHost, Providers};
use super::relay::Conditions;
use super::traffic::Traffic;
use super::{DistantRow as Row, mebibytes};
use crate::cluster::{head, load, send_all};
use crate::load::{Load, Until};
use crate::report::{Figure, Goal, Report, Table};
use crate::suite::{CLIENTS, KIB_4, Plan, SuiteError, checked, noise};

const ROUND_TRIP: Duration = Duration::from_millis(200);
/// The size of a backlog, unless `--objects` is lower.
const OBJECTS: usize = 1000;
const WINDOW: Duration = Duration::from_secs(10);
const RATE_GOAL: Goal = Goal::AtLeast(150.0);
/// Clients count as active for about 11 s after their last request.
const COOL_DOWN: Duration = Duration::from_secs(13);
const START_LIMIT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(10);
const STEADY_PACE: f64 = 50.0;
const STEADY_WRITES: usize = 750;
/// The off-site copy keeps up if it ends less than three seconds of writes behind.
const BACKLOG_GOAL: Goal = Goal::Under(3.0 * STEADY_PACE);
/// Objects that are read back after repair and the drain.
const SAMPLE: usize = 16;
/// The job `repair` also makes the off-site copies.
const PAUSE: [&str; 3] = ["jobs", "pause", "repair"];
const RESUME: [&str; 3] = ["jobs", "resume", "repair"];
const COLUMNS: [&str; 6] = [
    "4 KiB objects at 200 ms",
    "Copied",
    "Per second",
    "Billed requests",
    "MiB sent",
    "MiB fetched",
];

/// The providers: the drain empties the first, repair fills the second, and the drain fills the third.
const DRAINED: &str = "drained";
const REPAIRED: &str = "repaired";
const SPARE: &str = "spare";
const OFFSITE: &str = "copied-offsite";

pub(super) struct CopyRows<'a> {
    rows: &'a [Row],
    deployment: Deployment<'a>,
    providers: Providers,
    offsite: Providers,
    distant: Conditions,
    objects: usize,
    last_write: Instant,
}

impl<'a> CopyRows<'a> {
    /// Starts the cluster, and writes the objects that repair and the drain copy.
    pub(super) fn prepare(plan: &'a Plan, host: &ProviderHost) -> Result<Self, SuiteError> {
        let rows = plan.distant_rows.as_slice();
        let objects = OBJECTS.min(plan.objects);
        let distant = Conditions {
            round_trip: ROUND_TRIP,
            ..plan.profile.conditions()
        };
        let providers = host.create(&[DRAINED, REPAIRED, SPARE], nearby(distant))?;
        let offsite = host.create(&[OFFSITE], nearby(distant))?;
        let deployment = Deployment::start(plan, "distant-copies", &providers, &offsite)?;
        deployment.admin(&["backends", "cordon", SPARE])?;

        // A first write waits for the bucket's key and for the probes.
        let client = deployment.at_providers()?;
        client.put("first", b"x")?;
        deployment.on_disks()?.put("first", b"x")?;
        deployment.wait_for_offsite_copies()?;

        if rows.contains(&Row::Repair) {
            let repaired = &providers.all[1].relay;
            deployment.admin(&PAUSE)?;
            repaired.set_down(true);
            fill(&client, objects)?;
            repaired.set_down(false);
        } else if rows.contains(&Row::Drain) {
            fill(&client, objects)?;
        }
        Ok(Self {
            rows,
            deployment,
            providers,
            offsite,
            distant,
            objects,
            last_write: Instant::now(),
        })
    }

    pub(super) fn measure(self, report: &mut Report) -> Result<(), SuiteError> {
        report.tables.push(Table {
            rows: vec![COLUMNS.map(str::to_owned).to_vec()],
            detail: json!({ "conditions": self.distant }),
        });
        if self.rows.contains(&Row::Repair) || self.rows.contains(&Row::Drain) {
            self.copies_between_providers(report)?;
        }
        if self.rows.contains(&Row::Offsite) {
            self.offsite_copy(report)?;
        }
        if self.rows.contains(&Row::SteadyWrites) {
            self.steady_writes(report)?;
        }
        Ok(())
    }

    fn copies_between_providers(&self, report: &mut Report) -> Result<(), SuiteError> {
        self.deployment.wait_until(|listed| listed.is_usable(REPAIRED))?;
        sleep(COOL_DOWN.saturating_sub(self.last_write.elapsed()));
        if self.rows.contains(&Row::Repair) {
            let missing = |listed: &BackendList| listed.replicas(DRAINED) - listed.replicas(REPAIRED);
            self.time_job("Repair", &self.providers, &RESUME, missing, report)?;
        }
        if self.rows.contains(&Row::Drain) {
            self.deployment.admin(&["backends", "uncordon", SPARE])?;
            let left = |listed: &BackendList| listed.replicas(DRAINED);
            let drain = ["backends", "drain", DRAINED, "--detach"];
            self.time_job("Drain", &self.providers, &drain, left, report)?;
        }
        self.read_sample(&self.deployment.at_providers()?)
    }

    fn offsite_copy(&self, report: &mut Report) -> Result<(), SuiteError> {
        self.deployment.admin(&PAUSE)?;
        fill(&self.deployment.on_disks()?, self.objects)?;
        sleep(COOL_DOWN);
        let missing = |listed: &BackendList| self.deployment.offsite_backlog(listed);
        self.time_job("Off-site copy", &self.offsite, &RESUME, missing, report)
    }

    /// `command` starts a job that copies to `providers` until `backlog` is zero.
    fn time_job(
        &self,
        title: &str,
        providers: &Providers,
        command: &[&str],
        backlog: impl Fn(&BackendList) -> u64,
        report: &mut Report,
    ) -> Result<(), SuiteError> {
        let total = backlog(&self.deployment.backends()?);
        if total < self.objects as u64 {
            return Err(SuiteError::Invalid(format!(
                "{title} has a backlog of {total} objects instead of {}",
                self.objects
            )));
        }
        providers.link.set(self.distant);
        let before = providers.traffic();
        let billed = || providers.traffic().since(&before);
        // The command can return after the job has started.
        let begun = std::thread::scope(|scope| {
            let has_started = || (!billed().requests.is_empty()).then(Instant::now);
            let first_request = scope.spawn(move || wait::blocking(START_LIMIT, POLL, has_started));
            self.deployment.admin(command)?;
            let begun = first_request.join().ok().flatten();
            begun.ok_or_else(|| SuiteError::Stuck(format!("{title} did not start")))
        })?;

        // Reading the relay's counters takes no CPU from the nodes, as polling them would.
        let window = WINDOW.saturating_sub(begun.elapsed());
        wait::blocking(window, POLL, || (billed().count("PUT") >= total).then_some(()));
        let copied = loop {
            let left = backlog(&self.deployment.backends()?);
            if left == 0 || begun.elapsed() >= WINDOW {
                break total.saturating_sub(left);
            }
            sleep(ROUND_TRIP / 2);
        };
        let rate = copied as f64 / begun.elapsed().as_secs_f64();
        let traffic = billed();
        report.add(Figure {
            name: format!("{title} of 4 KiB objects at 200 ms"),
            value: rate,
            unit: "per second",
            goal: RATE_GOAL,
            detail: json!({ "backlog": total, "copied": copied, "traffic": traffic }),
        });
        add_row(report, title, [copied, total], rate, &traffic);

        providers.link.set(nearby(self.distant));
        self.deployment.wait_until(|listed| backlog(listed) == 0)
    }

    fn steady_writes(&self, report: &mut Report) -> Result<(), SuiteError> {
        let client = self.deployment.on_disks()?;
        self.offsite.link.set(self.distant);
        let before = self.offsite.traffic();
        let heads = put_heads(&client, "steady", STEADY_WRITES);
        let writes = Load {
            pace: Some(STEADY_PACE),
            ..load(vec![client.address], CLIENTS, Until::AllSent, heads, noise(KIB_4))
        };
        let writes = checked("write at a fixed rate", writes.run()?)?;
        let backlog = self.deployment.offsite_backlog(&self.deployment.backends()?);
        let traffic = self.offsite.traffic().since(&before);

        // The title has the rate that was reached, which is lower on a busy machine.
        let title = format!("Off-site copy beside {:.0} writes a second", writes.per_second);
        report.add(Figure {
            name: format!("{title}, backlog"),
            value: backlog as f64,
            unit: "objects",
            goal: BACKLOG_GOAL,
            detail: json!({ "writes": writes, "traffic": traffic }),
        });
        let copied = writes.ok.saturating_sub(backlog);
        let rate = copied as f64 / writes.seconds;
        add_row(report, &title, [copied, writes.ok], rate, &traffic);
        Ok(())
    }

    fn read_sample(&self, client: &Client) -> Result<(), SuiteError> {
        let content = noise(KIB_4);
        let numbers = (0..self.objects).step_by(self.objects.div_ceil(SAMPLE));
        let get = |number: usize| client.get(&format!("backlog/{number}"), &content);
        concurrently(numbers, get).map(drop)
    }
}

/// Adds a row to the report's last table.
fn add_row(report: &mut Report, title: &str, [copied, total]: [u64; 2], rate: f64, traffic: &Traffic) {
    if let Some(table) = report.tables.last_mut() {
        table.rows.push(vec![
            title.to_owned(),
            format!("{copied} of {total}"),
            format!("{rate:.0}"),
            traffic.requests_text(),
            mebibytes(traffic.bytes_sent),
            mebibytes(traffic.bytes_fetched),
        ]);
    }
}

fn nearby(conditions: Conditions) -> Conditions {
    Conditions {
        round_trip: Duration::ZERO,
        ..conditions
    }
}

fn fill(client: &Client, objects: usize) -> Result<(), SuiteError> {
    let heads = put_heads(client, "backlog", objects);
    send_all("write a backlog", client.address, heads, noise(KIB_4)).map(drop)
}

fn put_heads(client: &Client, folder: &str, objects: usize) -> Vec<Vec<u8>> {
    let paths = (0..objects).map(|number| format!("/{}/{folder}/{number}", client.bucket));
    paths
        .map(|path| head(&client.signer, "PUT", &path, KIB_4))
        .collect()
}
