//! `holdfast admin buckets replication`.

mod setup;
mod show;

use std::time::Duration;

use api_admin::AdminConnection;
use api_admin::proto::replication_client::ReplicationClient;
use api_admin::proto::{
    ListReplicationRequest, ReplicatedBucket, ReplicationComparison, ReplicationDetail, ReplicationRequest,
};
use clap::{Args, Subcommand};
use tokio::time::{Instant, sleep};
use tonic::transport::Channel;

use crate::follow::retried;
use crate::table::counted;
use crate::{AdminError, OutputFormat};

const POLL: Duration = Duration::from_millis(500);
const MAX_DIFFERENCES: usize = 100;

#[derive(Subcommand)]
pub(crate) enum ReplicationCommand {
    /// Enable versioning, and replicate a bucket. Between two clusters, run it with --standby at the receiver first.
    Setup(Box<setup::SetupArgs>),
    /// Show lag and failures. Exits with 1 if there is a problem.
    Status {
        /// Also contact this bucket's destination, and list what each side lacks.
        bucket: Option<String>,
    },
    /// Compare both sides. Exits with 0 if everything written before has arrived.
    Verify {
        /// Name of the bucket.
        bucket: String,
        /// First send what the destination lacks.
        #[arg(long)]
        repair: bool,
    },
    /// Let a standby accept writes, once the other side is demoted and has sent everything.
    Promote {
        /// Name of the bucket.
        bucket: String,
        /// Promote at once. The other side keeps its unsent versions until the fail-back.
        #[arg(long)]
        force: bool,
    },
    /// Make a bucket a standby, which refuses writes. Exits with 0 once it has sent everything.
    Demote(BucketArgs),
    /// Stop replicating, and delete the target and user of `setup`. Objects stay, and a standby becomes writable.
    Remove(BucketArgs),
}

#[derive(Args)]
pub(crate) struct BucketArgs {
    /// Name of the bucket.
    bucket: String,
}

struct Operator {
    client: ReplicationClient<Channel>,
    timeout: Duration,
    form: OutputFormat,
}

impl ReplicationCommand {
    pub(crate) async fn at(
        self,
        node: &AdminConnection,
        timeout: Duration,
        form: OutputFormat,
    ) -> Result<(), AdminError> {
        let client = ReplicationClient::new(node.channel());
        let mut operator = Operator {
            client,
            timeout,
            form,
        };
        match self {
            Self::Setup(arguments) => operator.setup(*arguments).await,
            Self::Status { bucket } => operator.status(bucket).await,
            Self::Verify { bucket, repair } => operator.verify(named(bucket), repair).await,
            Self::Promote { bucket, force } => operator.promote(named(bucket), force).await,
            Self::Demote(BucketArgs { bucket }) => operator.demote(named(bucket)).await,
            Self::Remove(BucketArgs { bucket }) => {
                let before = operator.client.remove_replication(named(bucket)).await?;
                form.write(before.get_ref(), |before| {
                    let unsent = counted(before.pending, "unsent version");
                    format!("replication is removed at this site, with {unsent}")
                })
            }
        }
    }
}

impl Operator {
    /// Polls until `is_done`, the timeout, or a state in which nothing can be sent.
    async fn wait(
        &mut self,
        request: &ReplicationRequest,
        mut is_done: impl FnMut(&ReplicationDetail) -> bool,
    ) -> Result<ReplicationDetail, AdminError> {
        let began = Instant::now();
        loop {
            let detail = retried(async || self.client.get_replication(request.clone()).await).await?;
            let is_open = matches!(detail.other_role.as_deref(), Some("standby" | "s3"));
            if is_done(&detail) || !is_open || began.elapsed() >= self.timeout {
                return Ok(detail);
            }
            sleep(POLL).await;
        }
    }

    async fn status(&mut self, bucket: Option<String>) -> Result<(), AdminError> {
        let Some(bucket) = bucket else {
            let request = ListReplicationRequest::default();
            let list = self.client.list_replication(request).await?.into_inner();
            self.form.write(&list, |list| show::buckets(&list.buckets))?;
            return check_health(&list.buckets);
        };
        let detail = self.client.get_replication(named(bucket)).await?.into_inner();
        self.form.write(&detail, show::detail)?;
        check_health(detail.summary.as_slice())
    }

    async fn verify(&mut self, request: ReplicationRequest, repair: bool) -> Result<(), AdminError> {
        if repair {
            self.client.repair_replication(request.clone()).await?;
        } else {
            let detail = retried(async || self.client.get_replication(request.clone()).await).await?;
            if !summary(&detail).problems.is_empty() {
                // The first page of a comparison ends the bucket's backoff, which the wait below could not outlast.
                self.client.verify_replication(request.clone()).await?;
            }
        }
        // A busy bucket always has a backlog, so wait only for what is queued now or by a running comparison.
        let began = Instant::now();
        let mut queued: Option<(Instant, u64)> = None;
        let catch_up = |detail: &ReplicationDetail| {
            let own = summary(detail);
            let now = (Instant::now(), detail.clock_ms);
            queued = (!own.is_comparing).then_some(queued.unwrap_or(now));
            let lag = Duration::from_millis(own.lag_ms) + POLL;
            queued.is_some_and(|(time, _)| own.pending == own.failed || lag < time.elapsed())
        };
        self.wait(&request, catch_up).await?;
        // The lag comes from a sample. Only the comparison sees every pending version.
        let cutoff = queued.map_or(u64::MAX, |(_, clock_ms)| clock_ms);
        let timeout = self.timeout.saturating_sub(began.elapsed());
        let total =
            compare_until_complete(cutoff, timeout, async || self.compare(request.clone()).await).await?;
        self.form.write(&total, show::comparison)?;
        ensure(
            is_complete(&total, cutoff),
            "versions are pending; see `status`, or raise --timeout",
        )?;
        ensure(total.problems.is_empty(), &total.problems.join("; "))?;
        let advice = if repair {
            "the sides still differ, for the listed reasons"
        } else {
            "the sides differ; --repair sends missing versions and locks"
        };
        ensure(total.different == 0, advice)
    }

    async fn compare(
        &mut self,
        mut request: ReplicationRequest,
    ) -> Result<ReplicationComparison, AdminError> {
        let mut total = self
            .client
            .verify_replication(request.clone())
            .await?
            .into_inner();
        while total.next.is_some() {
            request.after = total.next;
            let page = retried(async || self.client.verify_replication(request.clone()).await).await?;
            total.matched += page.matched;
            total.pending += page.pending;
            total.pending_since_ms = total
                .pending_since_ms
                .into_iter()
                .chain(page.pending_since_ms)
                .min();
            total.unselected += page.unselected;
            total.only_there += page.only_there;
            total.different += page.different;
            total.differences.extend(page.differences);
            total.differences.truncate(MAX_DIFFERENCES);
            total.warnings.extend(page.warnings);
            total.warnings.truncate(MAX_DIFFERENCES);
            total.next = page.next;
        }
        Ok(total)
    }

    async fn promote(&mut self, mut request: ReplicationRequest, force: bool) -> Result<(), AdminError> {
        request.force = force;
        if !force {
            let detail = self.wait(&request, |now| now.promotion_risk.is_none()).await?;
            if let Some(risk) = &detail.promotion_risk {
                self.form.write(&detail, show::detail)?;
                let why = format!("not promoted: {risk}. To fail over regardless, add --force");
                return Err(AdminError::Other(why));
            }
        }
        let detail = node_cluster::warnings::print(self.client.promote_bucket(request).await?);
        self.form.write(&detail, show::detail)?;
        if let Some(risk) = detail.promotion_risk {
            let warning = format!("promoted, but {risk}");
            ensure(force, &warning)?;
            eprintln!("holdfast: warning: {warning}");
        }
        Ok(())
    }

    async fn demote(&mut self, request: ReplicationRequest) -> Result<(), AdminError> {
        self.client.demote_bucket(request.clone()).await?;
        let is_drained = |detail: &ReplicationDetail| {
            let own = summary(detail);
            own.role == "standby" && own.pending == 0 && !own.is_comparing
        };
        let detail = self.wait(&request, is_drained).await?;
        self.form.write(&detail, show::detail)?;
        ensure(
            is_drained(&detail) && detail.other_role.is_some(),
            "demoted, but the other side may lack versions. They are kept, and sent while that side is a standby",
        )
    }
}

/// Whether no version that was queued up to `cutoff` is still pending.
fn is_complete(total: &ReplicationComparison, cutoff: u64) -> bool {
    total.pending_since_ms.is_none_or(|since| since > cutoff)
}

/// Returns the first complete comparison, or the last one at the timeout.
async fn compare_until_complete(
    cutoff: u64,
    timeout: Duration,
    mut compare: impl AsyncFnMut() -> Result<ReplicationComparison, AdminError>,
) -> Result<ReplicationComparison, AdminError> {
    let began = Instant::now();
    loop {
        let total = compare().await?;
        if is_complete(&total, cutoff) || began.elapsed() >= timeout {
            return Ok(total);
        }
        sleep(POLL).await;
    }
}

fn named(bucket: String) -> ReplicationRequest {
    ReplicationRequest {
        bucket,
        ..ReplicationRequest::default()
    }
}

fn summary(detail: &ReplicationDetail) -> ReplicatedBucket {
    detail.summary.clone().unwrap_or_default()
}

fn ensure(holds: bool, otherwise: &str) -> Result<(), AdminError> {
    holds.then_some(()).ok_or_else(|| AdminError::other(otherwise))
}

fn check_health(buckets: &[ReplicatedBucket]) -> Result<(), AdminError> {
    let is_healthy = |bucket: &ReplicatedBucket| bucket.problems.is_empty() && bucket.failed == 0;
    ensure(buckets.iter().all(is_healthy), "replication has problems")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn verify_repeats_while_earlier_versions_are_pending() {
        for (script, timeout, completes) in [
            (vec![Some(9), None], Duration::MAX, true),
            (vec![Some(9), Some(10), Some(11)], Duration::MAX, true),
            (vec![Some(9), Some(9)], POLL, false),
            (vec![Some(9)], Duration::ZERO, false),
        ] {
            let mut script = script.into_iter();
            let compare = async || {
                let total = ReplicationComparison {
                    pending_since_ms: script.next().unwrap(),
                    ..ReplicationComparison::default()
                };
                Ok::<_, AdminError>(total)
            };
            let total = compare_until_complete(10, timeout, compare).await.unwrap();
            assert_eq!(is_complete(&total, 10), completes);
            assert_eq!(script.next(), None);
        }
    }
}
