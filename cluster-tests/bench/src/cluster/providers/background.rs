//! A drain and a migration of 4 KiB objects: their rates beside clients, and the clients' latency.
//!
//! Each rate is a window of one long run, so it leaves out the job's start and a migration's listing. Progress is
//! the number of PUTs at the target provider, which runs in this process, so reading it costs the cluster nothing.

use std::thread::sleep;
use std::time::{Duration, Instant};

use cluster_tests_kit::wait;
use cluster_tests_provider::BUCKET;
use serde::Serialize;
use serde_json::json;

use super::rig::{JOB_LIMIT, NAMES, Rig, Side};
use crate::cluster::load;
use crate::load::{Load, Outcome, Until};
use crate::report::{Figure, Goal, Report};
use crate::suite::{CLIENTS, KIB_4, Plan, SuiteError, checked, noise, write_files};

/// How long clients write the objects. A job has fewer workers, so it needs longer, and outlasts its windows.
const FILL_TIME: Duration = Duration::from_secs(30);
const FOLDER_OBJECTS: usize = 1000;
/// Objects that the clients read.
const READ_OBJECTS: usize = 100;
/// GETs per second of the light load.
const LIGHT_PACE: f64 = 100.0;
/// Clients count as active for about 11 s after their last request.
const COOL_DOWN: Duration = Duration::from_secs(13);
/// Longer than the tick at which a job notices a pause.
const QUIET: Duration = Duration::from_secs(2);
const WARM_UP: Duration = Duration::from_secs(1);
const RATE_WINDOW: Duration = Duration::from_secs(5);
/// GETs behind each p99 of the light load.
const LATENCY_SAMPLES: usize = 1500;
/// A job has started once it has written this many objects. Fewer PUTs could be probes or keyrings.
const STARTED_AFTER: u64 = 20;

struct Job<'a> {
    title: &'static str,
    /// Its name in `holdfast admin jobs`.
    name: &'static str,
    /// The admin command that starts it.
    command: &'a [&'a str],
    /// The provider that it writes to.
    target: usize,
    objects: usize,
}

/// A job's progress during one measurement.
#[derive(Serialize)]
struct Window {
    objects: u64,
    seconds: f64,
    objects_per_second: f64,
}

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let folders = drain(plan, report)?;
    migration(plan, folders, report)
}

/// Returns how many folders of objects it has written.
fn drain(plan: &Plan, report: &mut Report) -> Result<usize, SuiteError> {
    let rig = Rig::start(plan, 1)?;
    let leader = rig.leader()?;
    let begun = Instant::now();
    let mut folders = 0;
    while begun.elapsed() < FILL_TIME {
        leader.fill(&format!("moved-{folders}"), FOLDER_OBJECTS, KIB_4)?;
        folders += 1;
    }
    let job = Job {
        title: "drain",
        name: "replicate",
        command: &["backends", "drain", NAMES[0], "--detach"],
        target: 1,
        objects: folders * FOLDER_OBJECTS,
    };
    job.measure(&rig, report)?;
    Ok(folders)
}

/// Migrates from a directory, because `s3s-fs` walks its whole bucket for each page of a listing.
fn migration(plan: &Plan, folders: usize, report: &mut Report) -> Result<(), SuiteError> {
    let source = plan.memory.join("migration-source");
    let content = noise(KIB_4);
    for folder in 0..folders {
        write_files(
            &source.join(format!("moved-{folder}")),
            "",
            FOLDER_OBJECTS,
            &content,
        )?;
    }
    let remotes = format!("remotes: [{{name: old, path: \"{}\"}}]\n", source.display());
    let job = Job {
        title: "migration",
        name: "transfer",
        command: &["migrate", "old", "--bucket", BUCKET, "--detach"],
        target: 0,
        objects: folders * FOLDER_OBJECTS,
    };
    job.measure(&Rig::start_with(plan, 1, &remotes)?, report)?;
    Ok(std::fs::remove_dir_all(source)?)
}

impl Job<'_> {
    fn measure(&self, rig: &Rig<'_>, report: &mut Report) -> Result<(), SuiteError> {
        let leader = rig.leader()?;
        // `s3s-fs` walks its whole bucket for each page of a listing, which would take one of the cores.
        rig.nodes.admin(&["jobs", "pause", "sweep"])?;
        leader.fill("read", READ_OBJECTS, KIB_4)?;
        sleep(COOL_DOWN);
        self.start(rig, self.command, || no_clients(WARM_UP))?;
        let (idle, ()) = self.window(rig, || no_clients(RATE_WINDOW))?;

        // The baseline also makes the clients count as active before the job resumes.
        self.pause(rig)?;
        let baseline = light_gets(&leader, LATENCY_SAMPLES)?;
        self.start(rig, &["jobs", "resume", self.name], || {
            light_gets(&leader, READ_OBJECTS)
        })?;
        let (light, light_clients) = self.window(rig, || light_gets(&leader, LATENCY_SAMPLES))?;

        saturating_gets(&leader, WARM_UP)?;
        let (saturated, saturating_clients) = self.window(rig, || saturating_gets(&leader, RATE_WINDOW))?;

        let replicas = rig.replicas(NAMES[self.target])?;
        if replicas >= self.objects as u64 || idle.objects == 0 || light.objects == 0 {
            return Err(self.stuck("did not run throughout the measurement"));
        }

        let title = self.title;
        report.add(Figure {
            name: format!("4 KiB {title}, idle"),
            value: idle.objects_per_second,
            unit: "per second",
            goal: Goal::None,
            detail: json!({ "idle": idle, "objects": self.objects, "replicas_on_target": replicas }),
        });
        for (beside, window, clients, goal) in [
            ("100 GETs/s", &light, &light_clients, 50.0),
            ("saturating GETs", &saturated, &saturating_clients, 10.0),
        ] {
            report.add(Figure {
                name: format!("4 KiB {title} beside {beside}, of idle"),
                value: 100.0 * window.objects_per_second / idle.objects_per_second,
                unit: "%",
                goal: Goal::AtLeast(goal),
                detail: json!({ "idle": idle, "beside_clients": window, "clients": clients }),
            });
        }
        report.add(Figure {
            name: format!("100 GETs/s beside a {title}, p99 of no job"),
            value: light_clients.p99_us as f64 / baseline.p99_us as f64,
            unit: "times",
            goal: Goal::Under(3.0),
            detail: json!({ "without_job": baseline, "with_job": light_clients }),
        });
        Ok(())
    }

    fn written(&self, rig: &Rig<'_>) -> u64 {
        rig.gates[self.target].puts()
    }

    /// Runs an admin command, and repeats `clients` until the job writes objects.
    fn start<T>(
        &self,
        rig: &Rig<'_>,
        command: &[&str],
        clients: impl Fn() -> Result<T, SuiteError>,
    ) -> Result<(), SuiteError> {
        let before = self.written(rig);
        let begun = Instant::now();
        rig.nodes.admin(command)?;
        while self.written(rig) < before + STARTED_AFTER {
            if begun.elapsed() > JOB_LIMIT {
                return Err(self.stuck("did not start"));
            }
            clients()?;
        }
        Ok(())
    }

    /// Pauses the job, and waits until it has stopped writing.
    fn pause(&self, rig: &Rig<'_>) -> Result<(), SuiteError> {
        rig.nodes.admin(&["jobs", "pause", self.name])?;
        let mut previous = None;
        let paused = wait::blocking(JOB_LIMIT, QUIET, || {
            let written = self.written(rig);
            (previous.replace(written) == Some(written)).then_some(())
        });
        paused.ok_or_else(|| self.stuck("did not pause"))
    }

    /// Measures the job's progress while `clients` runs.
    fn window<T>(
        &self,
        rig: &Rig<'_>,
        clients: impl FnOnce() -> Result<T, SuiteError>,
    ) -> Result<(Window, T), SuiteError> {
        let before = self.written(rig);
        let begun = Instant::now();
        let outcome = clients()?;
        let objects = self.written(rig) - before;
        let seconds = begun.elapsed().as_secs_f64();
        let window = Window {
            objects,
            seconds,
            objects_per_second: objects as f64 / seconds,
        };
        Ok((window, outcome))
    }

    fn stuck(&self, why: &str) -> SuiteError {
        SuiteError::Stuck(format!("the {} of {} objects {why}", self.title, self.objects))
    }
}

fn no_clients(duration: Duration) -> Result<(), SuiteError> {
    sleep(duration);
    Ok(())
}

fn light_gets(leader: &Side, count: usize) -> Result<Outcome, SuiteError> {
    let heads = leader.heads("GET", "read", READ_OBJECTS, 0);
    let heads = heads.into_iter().cycle().take(count).collect();
    let gets = Load {
        pace: Some(LIGHT_PACE),
        ..load(vec![leader.address], CLIENTS, Until::AllSent, heads, Vec::new())
    };
    checked("read at a fixed rate", gets.run()?)
}

fn saturating_gets(leader: &Side, duration: Duration) -> Result<Outcome, SuiteError> {
    let heads = leader.heads("GET", "read", READ_OBJECTS, 0);
    let until = Until::Elapsed(duration);
    let gets = load(vec![leader.address], CLIENTS, until, heads, Vec::new());
    checked("read at full speed", gets.run()?)
}
