//! The cost of tracing, policies and pass-through. Each measurement has nodes of its own.

mod teams;

use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cpu::CpuClock;
use crate::load::{Load, Outcome, Requests, Until};
use crate::presign::Presigner;
use crate::report::{Figure, Goal, Report, median};
use crate::servers::{Holdfast, HoldfastSetup, directory, output};
use crate::suite::{
    ACCESS_KEY, BUCKET, CLIENTS, KIB_4, Part, Plan, SECRET_KEY, SuiteError, checked, noise, object,
};

/// The objects that GETs choose from.
const READ_OBJECTS: usize = 1_000;
/// The CPU figures differ by a few percent, so they need more rounds than the others.
const ROUNDS_FACTOR: usize = 4;

pub(crate) fn run(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    if plan.parts.contains(&Part::Tracing) {
        tracing(plan, report)?;
    }
    if plan.parts.contains(&Part::Teams) {
        teams::run(plan, report)?;
    }
    if plan.parts.contains(&Part::PassThrough) {
        crate::pass_through::run(plan, report)?;
    }
    Ok(())
}

struct Subject<'a> {
    plan: &'a Plan,
    node: Holdfast,
    folder: PathBuf,
    /// The access key and secret that sign requests.
    caller: [String; 2],
}

impl<'a> Subject<'a> {
    /// `yaml` follows the keys of the `encryption` section.
    fn start(plan: &'a Plan, name: &str, key: &str, yaml: &str) -> Result<Self, SuiteError> {
        let folder = plan.disk.join(name);
        let storage = format!("{yaml}\n{}", directory(&plan.memory.join(name))?);
        let node = Holdfast::start(&HoldfastSetup {
            master_key: Some(&folder.join(key)),
            ..HoldfastSetup::new(&plan.holdfast, &folder, &storage)
        })?;
        Ok(Self::of(plan, node, folder))
    }

    fn of(plan: &'a Plan, node: Holdfast, folder: PathBuf) -> Self {
        let caller = [ACCESS_KEY, SECRET_KEY].map(str::to_owned);
        Self {
            plan,
            node,
            folder,
            caller,
        }
    }

    fn send(
        &self,
        method: &str,
        paths: Vec<String>,
        length: usize,
        until: Until,
    ) -> Result<Outcome, SuiteError> {
        let address = self.node.address;
        let signer = Presigner::new(&self.caller[0], &self.caller[1], &address.to_string());
        let head = |path: String| {
            let target = signer.target(method, &path, &[]);
            format!("{method} {target} HTTP/1.1\r\nHost: {address}\r\nContent-Length: {length}\r\n\r\n")
                .into_bytes()
        };
        let requests = Requests {
            heads: paths.into_iter().map(head).collect(),
            block: noise(length),
            repeat: usize::from(length > 0),
        };
        checked(
            "send requests",
            Load {
                addresses: vec![address],
                clients: CLIENTS,
                until,
                pace: None,
                tls: None,
                requests,
            }
            .run()?,
        )
    }

    fn fill(&self, objects: usize) -> Result<Outcome, SuiteError> {
        self.send("PUT", vec![format!("/{BUCKET}")], 0, Until::AllSent)?;
        self.send(
            "PUT",
            (0..objects).map(|n| object("s", n)).collect(),
            KIB_4,
            Until::AllSent,
        )
    }

    fn read(&self, until: Until) -> Result<Outcome, SuiteError> {
        self.send(
            "GET",
            (0..READ_OBJECTS).map(|n| object("s", n)).collect(),
            0,
            until,
        )
    }

    /// Runs one round, and returns microseconds.
    fn cpu_per_get(&self) -> Result<f64, SuiteError> {
        let duration = Duration::from_secs(self.plan.seconds) / ROUNDS_FACTOR as u32;
        let clock = CpuClock::of(vec![self.node.pid()]);
        let outcome = self.read(Until::Elapsed(duration))?;
        Ok(1e6 * clock.elapsed_seconds() / outcome.ok as f64)
    }

    fn admin(&self, words: &str) -> Result<Value, SuiteError> {
        let mut command = Command::new(&self.plan.holdfast);
        command
            .args(["admin", "--json", "--data-dir"])
            .arg(self.folder.join("data"));
        Ok(serde_json::from_slice(&output(command.args(words.split(' ')))?).map_err(io::Error::from)?)
    }
}

/// A node that samples nothing runs all the code of a node with tracing off, and more.
fn tracing(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let endpoint = crate::pass_through::start_stub()?;
    let mut subjects = Vec::new();
    for (enabled, rate) in [(false, 0.0), (true, 0.0), (true, 0.1)] {
        let yaml = format!(
            "telemetry: {{tracing: {{enabled: {enabled}, endpoint: 'http://{endpoint}', http: true, sample_rate: {rate}}}}}"
        );
        let subject = Subject::start(plan, &format!("tracing-{enabled}-{rate}"), "key", &yaml)?;
        subject.fill(READ_OBJECTS)?;
        subjects.push(subject);
    }
    let mut rounds = Vec::new();
    for _ in 0..plan.rounds * ROUNDS_FACTOR {
        let mut microseconds = Vec::new();
        for subject in &subjects {
            microseconds.push(subject.cpu_per_get()?);
        }
        rounds.push(microseconds);
    }
    for (index, name, goal) in [(1, "not sampled", 1.0), (2, "10 % sampled", 5.0)] {
        let node = &subjects[index].node;
        report.add(Figure {
            name: format!("CPU added to a 4 KiB GET by tracing, {name}"),
            value: median(
                rounds
                    .iter()
                    .map(|round| 100.0 * (round[index] / round[0] - 1.0))
                    .collect(),
            ),
            unit: "%",
            goal: Goal::Under(goal),
            detail: json!({
                "microseconds": rounds,
                "exported": node.metric("s3o_trace_spans_exported_total"),
                "dropped": node.metric_sum("s3o_trace_spans_dropped_total"),
            }),
        });
    }
    Ok(())
}
