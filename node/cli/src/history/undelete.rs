//! `holdfast admin undelete`, whose steps also restore a snapshot.

use std::pin::pin;
use std::time::Duration;

use api_admin::proto::{RestoreObjectsRequest, RestorePlan, RestoreRequest};
use clap::Args;
use node_common::human::{counted, printable, shell_word};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, timeout};

use super::connection::Connection;
use super::tally::Tally;
use super::time::{argument, parse_time};
use crate::connect::Transport;
use crate::follow::Follower;
use crate::table::moment;
use crate::{AdminError, OutputFormat, consent};

/// How long a restore that is ending waits for each of its last calls.
const LAST_CALL: Duration = Duration::from_secs(10);

#[derive(Args)]
pub(crate) struct UndeleteArgs {
    /// Name of the bucket at that time.
    bucket: String,
    /// The time to return to: an age such as 1h, or a date such as 2026-12-30T10:15:00Z (UTC unless it has an offset).
    /// `buckets history changes` lists the times of recent deletions.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    at: u64,
    /// Also roll back objects that were overwritten.
    #[arg(long)]
    overwrites: bool,
    /// If the history no longer reaches back to that time, restore what is left.
    #[arg(long, conflicts_with = "remove_new")]
    partial: bool,
    /// Bring a deleted bucket back under another name.
    #[arg(long = "as", value_name = "NEWNAME")]
    new_name: Option<String>,
    /// Bring a deleted bucket back empty, so that you can correct its policy, ACL and lifecycle rules first.
    #[arg(long, conflicts_with_all = ["overwrites", "prefix", "remove_new", "until"])]
    bucket_only: bool,
    /// Choose among buckets that have had this name, by the `bucket_id` in `buckets history show --json`.
    #[arg(long, value_name = "ID")]
    bucket_id: Option<u64>,
    #[command(flatten)]
    options: RestoreOptions,
}

#[derive(Args)]
pub(crate) struct RestoreOptions {
    /// Only keys that start with this.
    #[arg(long)]
    prefix: Option<String>,
    /// Delete the keys that did not exist then.
    #[arg(long)]
    remove_new: bool,
    /// Leave keys alone that changed from this time on. Defaults to the start of this command.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until: Option<u64>,
    /// Show the preview and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

impl UndeleteArgs {
    pub(crate) async fn at(self, transport: &Transport, form: OutputFormat) -> Result<(), AdminError> {
        let request = RestoreRequest {
            bucket: self.bucket,
            at_ms: Some(self.at),
            overwrites: self.overwrites,
            partial: self.partial,
            new_name: self.new_name,
            bucket_only: self.bucket_only,
            preferred_bucket_id: self.bucket_id,
            ..RestoreRequest::default()
        };
        let node = Connection::open(transport).await?;
        if self.bucket_only {
            return Box::pin(self.options.run_bucket_only(node, request, form)).await;
        }
        self.options.run(node, request, form).await
    }
}

impl RestoreOptions {
    pub(super) async fn run(
        self,
        node: Connection<'_>,
        mut request: RestoreRequest,
        form: OutputFormat,
    ) -> Result<(), AdminError> {
        request.prefix = self.prefix.unwrap_or_default();
        request.remove_new = self.remove_new;
        request.until_ms = self.until;
        let mut tally = Tally::preview();
        let mut restore = Box::pin(Restore::plan(node, request, &mut tally)).await?;
        Box::pin(restore.preview(&mut tally)).await?;
        let has_work = tally.changes() > 0 || restore.plan.is_deleted;
        if self.dry_run || !has_work {
            tally.dry_run = self.dry_run;
            form.write(&tally, Tally::show)?;
            return tally.check_complete();
        }
        eprintln!("{}", printable(&tally.show()));
        if !self.yes {
            consent::obtain("make these changes").await?;
        }
        Box::pin(restore.apply(&tally, form)).await
    }

    async fn run_bucket_only(
        self,
        node: Connection<'_>,
        request: RestoreRequest,
        form: OutputFormat,
    ) -> Result<(), AdminError> {
        let mut tally = Tally::preview();
        let mut restore = Box::pin(Restore::plan(node, request, &mut tally)).await?;
        tally.dry_run = self.dry_run;
        let outcome = if !restore.plan.is_deleted {
            "the bucket is not deleted"
        } else if self.dry_run {
            return form.write(&tally, |_| "would bring the bucket back empty".to_owned());
        } else {
            if !self.yes {
                consent::obtain("bring the bucket back empty").await?;
            }
            Box::pin(restore.bring_bucket_back()).await?;
            "the bucket is empty"
        };
        let next = command_line(&restore.plan.bucket, &restore.request);
        form.write(&tally, |_| {
            format!("{outcome}; check its configuration, then restore its objects with:\n  {next}")
        })
    }
}

struct Restore<'a> {
    node: Connection<'a>,
    request: RestoreRequest,
    plan: RestorePlan,
    planned_ms: u64,
}

impl<'a> Restore<'a> {
    /// Gets the plan, and reports its consequences through `tally`.
    async fn plan(
        mut node: Connection<'a>,
        mut request: RestoreRequest,
        tally: &mut Tally,
    ) -> Result<Self, AdminError> {
        let planned_ms = raft_time::timestamp().as_millisecond().unsigned_abs();
        let mut plan = node
            .call(async |client| client.plan_restore(request.clone()).await)
            .await?;
        pin_bucket(&plan, &mut request)?;
        eprintln!(
            "holdfast: comparing bucket {} with its state at {}",
            request.bucket,
            moment(plan.at_ms)
        );
        if plan.is_deleted {
            eprintln!(
                "holdfast: the bucket was deleted, and would come back as {}",
                plan.bucket
            );
        }
        if let Some(rules) = plan.rules.take() {
            tally.add_rules(rules);
        }
        for warning in &plan.warnings {
            tally.warn(warning.clone());
        }
        Ok(Self {
            node,
            request,
            plan,
            planned_ms,
        })
    }

    async fn bring_bucket_back(&mut self) -> Result<(), AdminError> {
        self.node
            .call(async |client| client.restore_bucket(self.plan.clone()).await)
            .await?;
        eprintln!("holdfast: bucket {} is back", self.plan.bucket);
        Ok(())
    }

    async fn next_page(&mut self, tally: &mut Tally) -> Result<(), AdminError> {
        let mut request = RestoreObjectsRequest {
            plan: Some(self.plan.clone()),
            ..RestoreObjectsRequest::default()
        };
        request.after.clone_from(&tally.sum.next);
        request.dry_run = tally.dry_run;
        request.growth = tally.sum.growth;
        tally.add(
            self.node
                .call(async |client| client.restore_objects(request.clone()).await)
                .await?,
        );
        Ok(())
    }

    async fn next_second(&mut self, is_starting: bool) -> Result<u64, AdminError> {
        let plan = RestorePlan {
            is_starting,
            ..self.plan.clone()
        };
        let time = self
            .node
            .call(async |client| client.await_next_second(plan.clone()).await)
            .await?;
        Ok(time.time_ms)
    }

    async fn preview(&mut self, tally: &mut Tally) -> Result<(), AdminError> {
        let mut follower = Follower::new();
        loop {
            self.next_page(tally).await?;
            if tally.sum.next.is_none() {
                return Ok(());
            }
            follower.show(
                1,
                1,
                format!("found {} so far", counted(tally.changes(), "change")),
            );
        }
    }

    async fn apply(&mut self, preview: &Tally, form: OutputFormat) -> Result<(), AdminError> {
        if self.plan.is_deleted {
            self.bring_bucket_back().await?;
        }
        let began = Instant::now();
        let start = self.next_second(true).await?;
        let continuation = continuation(&self.plan, self.request.clone(), self.planned_ms.min(start));
        // A process that is killed cannot print it later.
        eprintln!("holdfast: if this is interrupted, continue with: {continuation}");
        let mut tally = preview.for_real_run();
        let result = self.all_pages(&mut tally, preview.changes()).await;
        if self.plan.window_ms > 0 {
            // `start` may be up to a second before `began`.
            let estimate = start + (began.elapsed().as_secs() + 2) * 1000;
            let end = timeout(LAST_CALL, self.next_second(false))
                .await
                .ok()
                .and_then(Result::ok);
            let mut undo = self.request.clone();
            undo.snapshot = None;
            undo.partial = false;
            undo.at_ms = Some(start);
            undo.until_ms = Some(end.unwrap_or(estimate));
            undo.overwrites = preview.sum.replaced + tally.sum.replaced > 0;
            undo.remove_new = preview.sum.restored + tally.sum.restored > 0;
            tally.undo = Some(command_line(&self.plan.bucket, &undo));
        }
        form.write(&tally, Tally::show)?;
        if result.is_err() {
            eprintln!("holdfast: to continue: {continuation}");
        }
        result.and_then(|()| tally.check_complete())
    }

    async fn all_pages(&mut self, tally: &mut Tally, total: u64) -> Result<(), AdminError> {
        let mut interrupt = signal(SignalKind::interrupt()).map_err(AdminError::Start)?;
        let mut terminate = signal(SignalKind::terminate()).map_err(AdminError::Start)?;
        let mut follower = Follower::new();
        loop {
            {
                let mut page = pin!(self.next_page(tally));
                let finished = tokio::select! {
                    result = &mut page => Some(result),
                    _ = interrupt.recv() => None,
                    _ = terminate.recv() => None,
                };
                let Some(result) = finished else {
                    // The undo command must cover the page in flight, whatever its outcome.
                    let _ = timeout(LAST_CALL, page).await;
                    return Err(AdminError::other("interrupted"));
                };
                result?;
            }
            if tally.sum.next.is_none() {
                return Ok(());
            }
            let done = tally.changes();
            follower.show(
                total,
                total.saturating_sub(done),
                format!("{done} of {}", counted(total, "object")),
            );
        }
    }
}

/// Keeps the printed commands on the plan's bucket. Once that is back, a deleted bucket of its name could take precedence.
fn pin_bucket(plan: &RestorePlan, request: &mut RestoreRequest) -> Result<(), AdminError> {
    if let Some(id) = request.preferred_bucket_id.filter(|id| *id != plan.bucket_id) {
        return Err(AdminError::Other(format!(
            "the bucket named {} at that time has the id {}, not {id}; check --at and --bucket-id",
            request.bucket, plan.bucket_id
        )));
    }
    if plan.is_deleted {
        request.preferred_bucket_id = Some(plan.bucket_id);
    }
    Ok(())
}

/// The command that finishes a restore, and spares what clients have written since it was planned.
fn continuation(plan: &RestorePlan, mut request: RestoreRequest, planned_ms: u64) -> String {
    // `--until` needs a window. Without one, a restore replaces and removes nothing.
    if plan.window_ms > 0 {
        request
            .until_ms
            .get_or_insert(planned_ms.max(plan.at_ms + 1000) / 1000 * 1000);
    }
    command_line(&plan.bucket, &request)
}

pub(super) fn command_line(bucket: &str, request: &RestoreRequest) -> String {
    let mut words = vec![match &request.snapshot {
        Some(name) => format!("holdfast admin snapshots restore {bucket} {name}"),
        None => format!("holdfast admin undelete {bucket}"),
    }];
    words.extend(request.at_ms.map(|time| format!("--at {}", argument(time))));
    words.extend(request.until_ms.map(|time| format!("--until {}", argument(time))));
    words.extend(request.preferred_bucket_id.map(|id| format!("--bucket-id {id}")));
    if !request.prefix.is_empty() {
        words.push(format!("--prefix={}", shell_word(&request.prefix)));
    }
    if request.overwrites && request.snapshot.is_none() {
        words.push("--overwrites".to_owned());
    }
    if request.remove_new {
        words.push("--remove-new".to_owned());
    }
    if request.partial {
        words.push("--partial".to_owned());
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn continuation_spares_writes_since_the_first_run() {
        let mut plan = RestorePlan {
            bucket: "b".to_owned(),
            ..RestorePlan::default()
        };
        let mut request = RestoreRequest {
            snapshot: Some("s".to_owned()),
            ..RestoreRequest::default()
        };
        assert_eq!(
            continuation(&plan, request.clone(), 5500),
            "holdfast admin snapshots restore b s"
        );
        plan.window_ms = 60_000;
        for snapshot in [Some("s".to_owned()), None] {
            request.snapshot = snapshot;
            for (given, planned, second) in [(None, 5500, 5), (None, 500, 1), (Some(3000), 5500, 3)] {
                request.until_ms = given;
                let line = continuation(&plan, request.clone(), planned);
                assert!(
                    line.ends_with(&format!(" --until 1970-01-01T00:00:0{second}Z")),
                    "{line}"
                );
            }
        }
    }

    #[test]
    fn printed_command_stays_on_the_undeleted_bucket() {
        let mut plan = RestorePlan {
            bucket_id: 7,
            is_deleted: true,
            ..RestorePlan::default()
        };
        let mut request = RestoreRequest {
            partial: true,
            ..RestoreRequest::default()
        };
        assert!(pin_bucket(&plan, &mut request).is_ok());
        assert_eq!(
            command_line("b", &request),
            "holdfast admin undelete b --bucket-id 7 --partial"
        );
        plan.bucket_id = 8;
        assert!(pin_bucket(&plan, &mut request).is_err());
    }

    #[test]
    fn printed_command_quotes_the_prefix() {
        let mut request = RestoreRequest {
            at_ms: Some(1000),
            remove_new: true,
            ..RestoreRequest::default()
        };
        for (prefix, word) in [
            ("-a/", "-a/"),
            ("it's $x", r#""it's "'$x'"#),
            ("a\tb", r"$'a\tb'"),
        ] {
            request.prefix = prefix.to_owned();
            let expected =
                format!("holdfast admin undelete b --at 1970-01-01T00:00:01Z --prefix={word} --remove-new");
            assert_eq!(command_line("b", &request), expected);
        }
    }
}
