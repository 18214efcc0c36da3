//! Starts transfers and waits for them.

use api_admin::proto::transfer_runs_client::TransferRunsClient;
use api_admin::proto::{
    EstimateRunRequest, ListRunsRequest, RunRequest, TransferEstimate, TransferOptions, TransferRequest,
};
use api_admin::{AdminConnection, CallError, Error};
use node_common::human::printable;

use super::report::Report;
use crate::follow::Follower;
use crate::table::bytes;
use crate::{AdminError, OutputFormat};

/// What a command line asks to transfer, and how.
#[derive(Clone)]
pub(crate) struct Runs {
    pub(super) request: TransferRequest,
    pub(crate) options: TransferOptions,
    pub(crate) dry_run: bool,
    pub(super) detach: bool,
}

impl Runs {
    pub(super) async fn run(&self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        if self.dry_run {
            return self.estimate(node, form).await;
        }
        let mut report = self.start(node).await?;
        if !self.detach {
            report = wait(node, report).await?;
        }
        form.write(&report, Report::summary)?;
        report.check()
    }

    /// Migrates each bucket from its namesake at the remote. The flag tells whether the bucket can take versions.
    pub(crate) async fn migrate_buckets(
        &self,
        node: &AdminConnection,
        remote: &str,
        buckets: &[(String, bool)],
    ) -> Result<Vec<Report>, AdminError> {
        let mut reports = Vec::new();
        for (bucket, is_versioned) in buckets {
            let mut one = self.clone();
            remote.clone_into(&mut one.request.store);
            one.request.bucket.clone_from(bucket);
            one.options.source_bucket = Some(bucket.clone());
            one.options.versions &= *is_versioned;
            reports.push(match one.start(node).await {
                // One bucket does not hold up the others.
                Err(CallError::Said(Error::Refused(why))) => Report::refused(one.request, why),
                started => started?,
            });
        }
        if !self.detach {
            reports = wait_for_all(node, reports).await?;
        }
        Ok(reports)
    }

    fn message(&self) -> RunRequest {
        RunRequest {
            transfer: Some(self.request.clone()),
            options: Some(self.options.clone()),
        }
    }

    async fn start(&self, node: &AdminConnection) -> Result<Report, CallError> {
        let mut client = TransferRunsClient::new(node.channel());
        let started = client.start_run(self.message()).await?.into_inner();
        warn(&started.warnings);
        Ok(started.into())
    }

    async fn estimate(&self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut sum = self.estimate_page(node, String::new()).await?;
        while let Some(after) = sum.next.take() {
            let more = self.estimate_page(node, after).await?;
            sum.objects += more.objects;
            sum.bytes += more.bytes;
            sum.requests += more.requests;
            sum.copied_bytes += more.copied_bytes;
            sum.next = more.next;
        }
        form.write(&sum, |sum| {
            format!(
                "{} objects ({}); would copy {} with about {} requests to {}",
                sum.objects,
                bytes(sum.bytes),
                bytes(sum.copied_bytes),
                sum.requests,
                self.request.store
            )
        })
    }

    async fn estimate_page(
        &self,
        node: &AdminConnection,
        after: String,
    ) -> Result<TransferEstimate, CallError> {
        let request = EstimateRunRequest {
            run: Some(self.message()),
            after,
        };
        let mut client = TransferRunsClient::new(node.channel());
        let page = client.estimate_run(request).await?.into_inner();
        warn(&page.warnings);
        Ok(page.estimate.unwrap_or_default())
    }
}

fn warn(warnings: &[String]) {
    for warning in warnings {
        eprintln!("holdfast: warning: {}", printable(warning));
    }
}

pub(super) async fn list(node: &AdminConnection) -> Result<Vec<Report>, CallError> {
    let mut client = TransferRunsClient::new(node.channel());
    let all = client.list_runs(ListRunsRequest::default()).await?.into_inner();
    Ok(all.transfers.into_iter().map(Report::from).collect())
}

/// Shows the progress of a transfer until a run has ended.
pub(super) async fn wait(node: &AdminConnection, mut report: Report) -> Result<Report, CallError> {
    let mut follower = Follower::eager();
    let name = report.name();
    while report.is_running() {
        let all = follower.poll(async || list(node).await).await?;
        let now = all.into_iter().find(|other| other.name() == name);
        report = now.ok_or_else(|| Error::Changed("the bucket was deleted".to_owned()))?;
        let transfer = &report.transfer;
        let done = if transfer.kind == "export" {
            transfer.listed_bytes
        } else {
            transfer.copied_bytes
        };
        let line = format!("{}: {}", name.bucket, report.summary());
        follower.show(done + transfer.left_bytes, transfer.left_bytes, printable(&line));
    }
    Ok(report)
}

pub(super) async fn wait_for_all(
    node: &AdminConnection,
    started: Vec<Report>,
) -> Result<Vec<Report>, CallError> {
    let mut ended = Vec::new();
    for report in started {
        ended.push(wait(node, report).await?);
    }
    Ok(ended)
}
