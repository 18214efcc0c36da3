//! `holdfast admin jobs` and `holdfast admin backends garbage`.

use std::io::IsTerminal;

use api_admin::proto::{ControlJobRequest, Garbage, Hold, Job, JobAction, ListJobsRequest};
use api_admin::{AdminConnection, CallError};
use clap::{Args, Subcommand};
use raft_time::{Clock, SystemClock};

use crate::kept_replicas::{Sweep, announce, warn_of_plaintext};
use crate::show::UNKNOWN;
use crate::table::{bytes, span, table, text};
use crate::{AdminError, OutputFormat};

#[derive(Args)]
pub(crate) struct JobsArgs {
    #[command(subcommand)]
    command: Option<JobsCommand>,
}

#[derive(Subcommand)]
enum JobsCommand {
    /// Pause a job after its current batch. It stays paused until it is resumed, even if the leader changes.
    Pause(Named),
    /// Resume a job that is paused, or held after a recovery.
    Resume(Named),
    /// Run a job now instead of waiting for its schedule. Work deferred for safety stays deferred. `run backup` writes a
    /// snapshot of the automatic backups. `run sweep` permanently deletes the replicas that no metadata refers to, and first
    /// says how much.
    Run(Named),
    /// Show what the jobs that are held after a restore, rebuild or recovery would do, and resume them. The job
    /// `deletions` stands for the wait after a cold start.
    Held(crate::held_jobs::HeldArgs),
}

#[derive(Args)]
struct Named {
    /// Job name, as shown by `jobs`.
    job: String,
}

impl JobsArgs {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        if let Some(command) = self.command {
            let (action, Named { job }) = match command {
                JobsCommand::Held(arguments) => return arguments.at(node, form).await,
                JobsCommand::Pause(named) => (JobAction::Pause, named),
                JobsCommand::Resume(named) => (JobAction::Resume, named),
                JobsCommand::Run(named) => (JobAction::Run, named),
            };
            // Scripts have used this command without a confirmation.
            if action == JobAction::Run && job == "decrypt-existing" && std::io::stdin().is_terminal() {
                crate::consent::obtain("store every object unencrypted on the backends").await?;
            }
            match (action, job.as_str()) {
                (JobAction::Run, "sweep") => announce(node, Sweep::Requested).await,
                (JobAction::Run, "encrypt-existing") => warn_of_plaintext(node).await,
                _ => {}
            }
            control(node, &job, action).await?;
        }
        form.write(&list(node).await?, |jobs| show_jobs(jobs))
    }
}

pub(crate) async fn control(node: &AdminConnection, job: &str, action: JobAction) -> Result<(), CallError> {
    let request = ControlJobRequest {
        job: job.to_owned(),
        action: action.into(),
    };
    node.admin().control_job(request).await?;
    Ok(())
}

pub(crate) async fn list(node: &AdminConnection) -> Result<Vec<Job>, CallError> {
    let list = node.admin().list_jobs(ListJobsRequest {}).await?;
    Ok(list.into_inner().jobs)
}

fn show_jobs(jobs: &[Job]) -> String {
    let mut table = table(&["JOB", "NODE", "STATE", ">DONE", ">BYTES", ">LEFT", "LAST PASS"]);
    let mut notes = Vec::new();
    for job in jobs {
        let state = match (&job.paused, job.running) {
            (Some(_), _) => "paused",
            (None, true) => "running",
            (None, false) if job.held.is_empty() => "idle",
            (None, false) => "waiting",
        };
        table.add_row([
            job.name.clone(),
            job.node.clone(),
            state.to_owned(),
            job.items.to_string(),
            bytes(job.bytes),
            number(job.remaining),
            ago(job.last_pass_ms),
        ]);
        let paused = job.paused.iter().map(|why| format!("paused, {why}"));
        notes.extend(
            paused
                .chain(job.held.iter().map(hold))
                .map(|note| format!("{}: {note}", job.name)),
        );
    }
    format!("{}\n\n{}", text(&table), notes.join("\n"))
}

pub(crate) fn show_garbage(garbage: &Garbage) -> String {
    let mut backends = table(&[
        "BACKEND",
        ">TO DELETE",
        ">BYTES",
        "OLDEST",
        ">FIRST SWEEPS",
        ">SECOND SWEEPS",
    ]);
    for on in &garbage.backends {
        backends.add_row([
            on.backend.clone(),
            on.attempts.to_string(),
            bytes(on.bytes),
            ago(on.oldest_ms),
            on.first_sweeps.to_string(),
            on.second_sweeps.to_string(),
        ]);
    }
    let mut sessions = table(&[
        ">SESSION",
        "NODE",
        "STATE",
        ">HORIZON",
        ">OPEN EPOCHS",
        ">CLOSING",
        ">SEALED",
        ">QUARANTINED",
    ]);
    for session in &garbage.sessions {
        sessions.add_row([
            session.id.to_string(),
            session.node.clone(),
            if session.sealed { "sealed" } else { "open" }.to_owned(),
            number(session.horizon),
            session.open_epochs.to_string(),
            session.closing_epochs.to_string(),
            session.sealed_epochs.to_string(),
            session.quarantined_epochs.to_string(),
        ]);
    }
    let held: Vec<_> = garbage.held.iter().map(hold).collect();
    format!(
        "{}\n\n{}\n\n{} deleted objects or uploads are waiting to be reclaimed\n{}",
        text(&backends),
        text(&sessions),
        garbage.releases,
        held.join("\n")
    )
}

fn hold(
    Hold {
        backend,
        reason,
        items,
    }: &Hold,
) -> String {
    match (backend, items) {
        (None, 0) => reason.clone(),
        (None, _) => format!("{reason} (at least {items})"),
        (Some(backend), 0) => format!("{reason} (on {backend})"),
        (Some(backend), _) => format!("{reason} (at least {items} on {backend})"),
    }
}

fn number(number: Option<u64>) -> String {
    number.map_or_else(|| UNKNOWN.to_owned(), |number| number.to_string())
}

fn ago(at_ms: Option<u64>) -> String {
    let since = |at| format!("{} ago", span(SystemClock.now().0.saturating_sub(at)));
    at_ms.map_or_else(|| UNKNOWN.to_owned(), since)
}
