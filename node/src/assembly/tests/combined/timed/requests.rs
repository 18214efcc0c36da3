//! Clients and operators that time out and retry, and the report of a broken promise.

use std::process::ExitCode;
use std::time::Duration;

use serde_json::Value;
use tokio::task::JoinHandle;

use super::super::cluster::NAMES;
use super::super::model::digest;
use super::super::node::Response;
use super::super::sim;
use super::super::world::{OWNER, SECRET, World};
use super::faults::{serving_nodes, supervise};
use super::site_requests::Site;
use super::time::{after, timestamp};
use super::{SECOND, excuses};

const TIMEOUT: Duration = Duration::from_mins(1);
/// How long a client retries.
pub(super) const PATIENCE: Duration = Duration::from_mins(3);
const REPORTED_RESPONSES: usize = 40;

type Headers<'a> = &'a [(&'a str, &'a str)];

pub(super) struct Pending {
    pub(super) label: String,
    pub(super) began: u64,
    is_write: bool,
    /// `None` if the node is down.
    task: Option<JoinHandle<Response>>,
}

impl Pending {
    pub(super) fn begin(world: &World, node: usize, line: &str, headers: Headers<'_>, body: &[u8]) -> Self {
        Self {
            label: format!("{line} ({} bytes) at {}", body.len(), NAMES[node]),
            began: sim::now(),
            is_write: is_write(line),
            task: world.node().begin(node, (OWNER, SECRET), line, headers, body),
        }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.task.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// `None` after a timeout or a kill. Those and server errors need an excuse.
    pub(super) fn finish(self, world: &mut World) -> Option<Response> {
        let response = self.task.and_then(|task| {
            let ends = |limit, poll| sim::wait(limit, poll, || task.is_finished().then_some(())).is_some();
            // Most requests end within a millisecond, and idle time costs heartbeats.
            if !ends(SECOND / 100, SECOND / 1000) && !ends(TIMEOUT, SECOND / 100) {
                task.abort();
                return None;
            }
            sim::finish(task)
        });
        let status = response.as_ref().map(|response| response.status);
        let mut text = format!("{} {}: {status:?}", timestamp(sim::now()), self.label);
        sim::trace(&text);
        if let Some(refusal) = response.as_ref().filter(|response| response.status >= 300) {
            text += &format!(" {}", String::from_utf8_lossy(&refusal.body).replace('\n', ""));
        }
        if status.is_none_or(|status| status >= 500) {
            let detail = format!("{text}, sent at {}", timestamp(self.began));
            excuses::failed_request(world, self.began, self.is_write, &detail);
        }
        let responses = &mut world.timed.responses;
        responses.push_back(text);
        if responses.len() > REPORTED_RESPONSES {
            responses.pop_front();
        }
        response
    }

    /// As [`Self::finish`], for a valid request by the owner: every status but the `expected` needs an excuse.
    pub(super) fn finish_with(self, world: &mut World, expected: &[u16]) -> Option<Response> {
        let began = self.began;
        let label = self.label.clone();
        let response = self.finish(world).filter(|response| response.status < 500)?;
        if expected.contains(&response.status) {
            return Some(response);
        }
        // A lack of space is a server error.
        excuses::failed_request(world, began, false, &format!("{label}: {response:?}"));
        None
    }
}

fn is_write(line: &str) -> bool {
    !line.starts_with("GET ") && !line.starts_with("HEAD ")
}

/// Probes with backoff, and restarts the nodes that exit meanwhile.
pub(super) fn retry<T>(
    world: &mut World,
    limit: Duration,
    mut probe: impl FnMut(&mut World) -> Option<T>,
) -> Option<T> {
    let deadline = after(limit);
    let mut pause = SECOND / 8;
    loop {
        supervise(world);
        let found = probe(world);
        if found.is_some() || sim::now() >= deadline {
            return found;
        }
        sim::sleep(pause);
        pause = (pause * 2).min(SECOND * 4);
    }
}

/// Retries a change. The wait after a cold start outlasts a client's patience, so if the change needs space that this
/// wait holds, an operator ends it as the refusal advises. The change must then succeed.
fn retry_change(
    world: &mut World,
    mut probe: impl FnMut(&mut World) -> Option<Response>,
) -> Option<Response> {
    let response = retry(world, PATIENCE, &mut probe);
    let last = world.timed.responses.back();
    if response.is_some() || !last.is_some_and(|text| text.contains("deletions wait after a cold start")) {
        return response;
    }
    sim::reach("cold start wait ended for a write");
    require(world, "jobs held --resume deletions --yes");
    retry(world, PATIENCE, probe)
}

pub(super) fn any_node(world: &mut World) -> Option<usize> {
    let nodes = serving_nodes(world);
    world.rng.choice(nodes)
}

/// One attempt at a node without a fault. `None` if it is worth a retry.
pub(super) fn send(world: &mut World, line: &str, headers: Headers<'_>, body: &[u8]) -> Option<Response> {
    let node = any_node(world)?;
    let pending = Pending::begin(world, node, line, headers, body);
    pending.finish(world).filter(|response| response.status < 500)
}

/// The status that another user gets.
pub(super) fn status_for(world: &mut World, key: (&str, &str), line: &str) -> Option<u16> {
    let node = any_node(world)?;
    let pending = Pending {
        label: format!("{line} by {} at {}", key.0, NAMES[node]),
        began: sim::now(),
        is_write: is_write(line),
        task: world.node().begin(node, key, line, &[], b""),
    };
    Some(pending.finish(world)?.status)
}

/// The status of an unsigned GET.
pub(super) fn anonymous_status(world: &mut World, target: &str) -> Option<u16> {
    let node = any_node(world)?;
    let pending = Pending {
        label: format!("anonymous GET {target} at {}", NAMES[node]),
        began: sim::now(),
        is_write: false,
        task: world.node().begin_anonymous_get(node, target),
    };
    Some(pending.finish(world)?.status)
}

/// Retries a change that must succeed, and that the oracle does not follow.
pub(super) fn insist(world: &mut World, line: &str, headers: Headers<'_>, body: &[u8]) -> Response {
    let mut attempts = 0;
    let response = retry_change(world, |world| {
        attempts += 1;
        send(world, line, headers, body)
    });
    match response {
        // An earlier attempt may have taken effect.
        Some(response) if response.status < 300 || (attempts > 1 && matches!(response.status, 404 | 409)) => {
            response
        }
        _ => fail(world, 4, "a retried request fails", line),
    }
}

/// Retries a PUT or, without a body, a DELETE, which must succeed.
pub(super) fn write(world: &mut World, target: &str, headers: Headers<'_>, body: Option<&[u8]>) -> Response {
    let line = write_line(target, body);
    let response = retry_change(world, |world| {
        world.timed.oracle.begin_write(target, body);
        let response = send(world, &line, headers, body.unwrap_or_default());
        if response.is_none() {
            sim::reach("write retried");
        }
        response
    });
    let Some(response) = response.filter(|response| response.status < 300) else {
        fail(world, 4, "a retried write fails", &line);
    };
    world.timed.oracle.acknowledge(target);
    response
}

pub(super) fn write_line(target: &str, body: Option<&[u8]>) -> String {
    format!("{} {target}", if body.is_some() { "PUT" } else { "DELETE" })
}

/// Writes a small new body, and returns it.
pub(super) fn write_small(world: &mut World, target: &str) -> Vec<u8> {
    let body = world.new_text(500);
    write(world, target, &[], Some(&body));
    body
}

/// Retries a read, which must return what the oracle allows.
pub(super) fn read(world: &mut World, promise: u8, target: &str) {
    let line = format!("GET {target}");
    let began = sim::now();
    let Some(response) = retry(world, PATIENCE, |world| send(world, &line, &[], b"")) else {
        fail(world, promise, "an object is unreadable", target);
    };
    compare(world, promise, target, &response);
    let body = (response.status == 200).then_some(&response.body[..]);
    world.timed.oracle.observe(target, began, body);
}

pub(super) fn compare(world: &mut World, promise: u8, target: &str, response: &Response) {
    let content = (response.status == 200).then(|| digest(&response.body));
    let expected = &world.timed.oracle.targets[target];
    if expected.until.is_some() {
        sim::reach("kept version read");
    }
    if !matches!(response.status, 200 | 404) || !expected.allows(&content) {
        let detail = format!("{target}: {} {content:?}, but {expected:?}", response.status);
        fail(world, promise, "a read returns the wrong content", &detail);
    }
}

/// Runs an admin command at a node without a fault.
pub(super) fn admin(world: &mut World, words: &str) -> Result<Value, String> {
    let node = any_node(world).ok_or("no node serves")?;
    let output = world.try_admin_at(node, words);
    if let Err(error) = &output {
        world.note(error);
    }
    Ok(serde_json::from_str(&output?).unwrap_or_default())
}

/// Retries a command that has no reason to fail, and that can be repeated.
pub(super) fn require(world: &mut World, words: &str) -> Value {
    let run = |world: &mut World| {
        admin(world, words)
            .inspect_err(|_| excuses::retried_command())
            .ok()
    };
    retry(world, SECOND * 20, run)
        .unwrap_or_else(|| fail(world, 3, "a command is refused without cause", words))
}

/// Runs a command that may not be repeatable. A refusal needs an excuse, and one that lasts needs a fault.
pub(super) fn attempt(world: &mut World, words: &str) -> Option<Value> {
    let began = sim::now();
    let first = admin(world, words);
    if let Err(error) = &first {
        excuses::failed_command(world, began, &format!("{words}: {error}"));
    }
    if first.is_ok() || !world.timed.faults.is_empty() {
        return first.ok();
    }
    // Another error can mean that the first attempt took effect.
    let differs = |world: &mut World| Some(admin(world, words)).filter(|next| *next != first);
    retry(world, SECOND * 20, differs)
        .unwrap_or_else(|| fail(world, 3, "a command is refused without cause", words))
        .ok()
}

/// `None` without a leader.
pub(super) fn status(world: &mut World) -> Option<Value> {
    let node = any_node(world)?;
    status_at(world, node)
}

pub(super) fn status_at(world: &mut World, node: usize) -> Option<Value> {
    // Not in the journal, where polls would bury the actions.
    let line = format!(
        "holdfast admin --json --data-dir {} status",
        world.own_path("data", node).display()
    );
    let (code, output) = crate::cli::captured::run_with_code(&line).ok()?;
    let status: Value = serde_json::from_str(&output).unwrap();
    let is_clean = status["leader"].is_string() && status["problems"].as_array().unwrap().is_empty();
    if is_clean != (code == ExitCode::SUCCESS) {
        fail(
            world,
            3,
            "the exit code of status contradicts its report",
            &output,
        );
    }
    status["leader"].is_string().then_some(status)
}

/// The problems in status, one on each line.
pub(super) fn problems(world: &mut World) -> Option<String> {
    let status = status(world)?;
    let lines: Vec<_> = status["problems"]
        .as_array()?
        .iter()
        .filter_map(|problem| problem["what"].as_str())
        .collect();
    Some(lines.join("\n"))
}

/// Shrinking tells one failure from another by the caller's location.
#[track_caller]
pub(super) fn fail(world: &mut World, promise: u8, check: &str, detail: &str) -> ! {
    let timed = &world.timed;
    let mut lines = vec![
        format!("promise {promise}: {check}"),
        detail.to_owned(),
        format!(
            "at {} in {:?} with faults {:?}",
            timestamp(sim::now()),
            timed.shape,
            timed.faults
        ),
    ];
    for store in &timed.stores {
        let bytes: u64 = store.contents(world).iter().map(|(_, size)| size).sum();
        let owner = store.owner.map_or("a provider", |node| NAMES[node]);
        lines.push(format!(
            "{} at {owner}: replicas take {bytes} of {} bytes",
            store.name, store.capacity
        ));
    }
    lines.extend(timed.responses.iter().cloned());
    for words in ["status", "jobs", "backends garbage", "buckets history show"] {
        let output = admin(world, words).map_or_else(|error| error, |value| value.to_string());
        lines.push(format!("{words}: {output}"));
    }
    if world.timed.shape.has_site_pair {
        for site in [Site::First, Site::Second] {
            lines.push(format!("site status at {site:?}: {}", site.status(world)));
        }
    }
    panic!("{}", lines.join("\n"));
}
