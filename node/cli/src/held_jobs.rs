//! `holdfast admin jobs held`.

use api_admin::AdminConnection;
use api_admin::proto::safety_client::SafetyClient;
use api_admin::proto::{HeldJob, HeldJobs, JobNames, ListHeldJobsRequest};
use clap::Args;

use crate::table::{bytes, table, text};
use crate::{AdminError, OutputFormat, consent};

/// The entry for the wait after a cold start. All others are held since a recovery.
const DELETIONS: &str = "deletions";

#[derive(Args)]
pub(crate) struct HeldArgs {
    /// Resume these jobs, or all if none is named.
    #[arg(long, value_name = "JOB", num_args = 0.., value_delimiter = ',')]
    resume: Option<Vec<String>>,
    /// Skip the confirmation prompt.
    #[arg(long, requires = "resume")]
    yes: bool,
}

impl HeldArgs {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut client = SafetyClient::new(node.channel());
        let mut held = client
            .list_held_jobs(ListHeldJobsRequest::default())
            .await?
            .into_inner();
        let Some(named) = self.resume else {
            form.write(&held, show)?;
            if held.jobs.iter().any(|job| job.name == DELETIONS) {
                eprintln!(
                    "holdfast: deletions resume by themselves; if this cluster is no copy of a running one, --resume \
                     {DELETIONS} ends the wait now"
                );
            }
            if held.jobs.iter().any(|job| job.name != DELETIONS) {
                eprintln!(
                    "holdfast: first correct the rules, transfers and settings that are out of date; then add --resume, \
                     or --resume JOB"
                );
            }
            return Ok(());
        };
        let request = JobNames {
            names: if named.is_empty() {
                held.jobs.iter().map(|job| job.name.clone()).collect()
            } else {
                named
            },
        };
        held.jobs.retain(|job| request.names.contains(&job.name));
        if held.jobs.is_empty() {
            // The node refuses a misspelt name.
            client.resume_held_jobs(request).await?;
            return form.write(&held, |_| "nothing to resume".to_owned());
        }
        form.write(&held, show)?;
        if !self.yes {
            consent::obtain("resume these jobs").await?;
        }
        let left = client.resume_held_jobs(request).await?.into_inner().names;
        eprintln!(
            "holdfast: resumed; still held: {}",
            node_common::human::list_or(&left, "none")
        );
        Ok(())
    }
}

fn show(held: &HeldJobs) -> String {
    if held.jobs.is_empty() {
        return "no job is held".to_owned();
    }
    work_table(&held.jobs)
}

pub(crate) fn work_table(jobs: &[HeldJob]) -> String {
    let mut table = table(&["JOB", ">ITEMS", ">BYTES", "WOULD"]);
    for job in jobs {
        for work in &job.work {
            table.add_row([
                &job.name,
                &work.items.to_string(),
                &bytes(work.bytes),
                &work.action,
            ]);
        }
        if job.partial {
            table.add_row([&job.name, "", "", "possibly do more: not everything was counted"]);
        } else if job.work.is_empty() {
            table.add_row([&job.name, "", "", "do nothing now"]);
        }
    }
    text(&table)
}
