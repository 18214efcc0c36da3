//! Background jobs.

use api_admin::proto::{Job, JobAction, ListJobsRequest};
use maud::{Html, html};
use node_admin::base::roles::Permission;
use node_common::human::{bytes, moment};

use crate::calls;
use crate::context::ConsoleContext;
use crate::html::{Page, action, badge, count, destructive, heading, prose, table, url};
use crate::problem::Problem;

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let jobs = context.call::<calls::ListJobs>(ListJobsRequest {}).await?.jobs;
    let titles = ["Job", "State", ">Items", ">Size", ">Left", "Last pass", ""];
    let content = html! {
        (heading("Jobs", "The leader runs them. Counts start again at each election.", html! {}))
        section.card { (table("Jobs", &titles, html! { @for job in &jobs { (row(context, job)) } })) }
    };
    Ok(Page::new("Jobs", content).live())
}

fn purpose(job: &str) -> &'static str {
    match job {
        "collect" => "Deletes unreferenced data",
        "release" => "Reclaims the metadata of large deletions",
        "sweep" => "Finds leftovers of failed writes",
        "repair" => "Replaces missing and damaged replicas",
        "replicate" => "Makes replicas match the settings",
        "drain" => "Removes drained backends",
        "rebalance" => "Moves replicas between backends",
        "scrub" => "Verifies stored replicas",
        "lifecycle" => "Deletes what lifecycle rules expire",
        "replicate-buckets" => "Sends versions to other sites",
        "history" => "Expires history and takes scheduled snapshots",
        "notify" => "Delivers event notifications",
        "rewrap" => "Moves data keys to new bucket keys",
        "encrypt-existing" => "Rewrites unencrypted objects encrypted",
        "decrypt-existing" => "Rewrites all objects unencrypted",
        "transfer" => "Imports, migrates and exports",
        _ => "",
    }
}

const SWEEP_WARNING: &str = "This permanently deletes the replicas that no metadata refers to. After a rollback, they are \
    acknowledged writes. The status notes how many are known.";

fn row(context: &ConsoleContext<'_>, job: &Job) -> Html {
    let may = |action| context.has(Permission::for_job(&job.name, action));
    let link = |action| url(action, &[("name", &job.name)]);
    let rewrites = format!(
        "{}. This reads and writes each of them on the backends.",
        purpose(&job.name)
    );
    html! {
        tr id={ "job-" (job.name) } {
            th.wrap scope="row" {
                (job.name) br; small { (purpose(&job.name)) }
                @for hold in &job.held { br; small { "Waiting" @if let Some(backend) = &hold.backend { " on " (backend) } ": " (prose(&hold.reason)) } }
            }
            td { @if job.paused.is_some() { (badge("warn", "Paused")) } @else if job.running { (badge("info", "Running")) } @else { (badge("", "Idle")) } }
            td.number { (count(job.items)) }
            td.number { (bytes(job.bytes)) }
            td.number { (job.remaining.map_or_else(|| "–".to_owned(), count)) }
            td { (job.last_pass_ms.map_or_else(|| "–".to_owned(), moment)) }
            td { @if context.may::<calls::ControlJob>() { div.controls {
                @if job.paused.is_some() {
                    @if may(JobAction::Resume) { (action("Resume", &link("resume-job"))) }
                } @else {
                    @if may(JobAction::Run) {
                        @if job.name.ends_with("-existing") { (destructive("Run", &link("run-job"), &rewrites)) }
                        @else if job.name == "sweep" { (destructive("Run", &link("run-job"), SWEEP_WARNING)) }
                        @else { (action("Run", &link("run-job"))) }
                    }
                    @if may(JobAction::Pause) { (action("Pause", &link("pause-job"))) }
                }
            } } }
        }
    }
}
