//! `holdfast admin transfers import`, `migrate`, `export` and `transfers`.

mod all_buckets;
mod hidden_keys;
mod report;
mod runs;
mod verify;

use std::path::PathBuf;
use std::time::Duration;

use api_admin::proto::transfer_runs_client::TransferRunsClient;
use api_admin::proto::transfers_client::TransfersClient;
use api_admin::proto::{ListSkippedRequest, SkippedObject, TransferName, TransferOptions, TransferRequest};
use api_admin::{AdminConnection, CallError, Error};
use clap::{Args, Subcommand};
use node_config::parse_duration;
pub(crate) use report::{Report, show};
pub(crate) use runs::Runs;
use runs::{list, wait, wait_for_all};

use crate::{AdminError, OutputFormat, consent};

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct ImportArgs {
    #[command(subcommand)]
    commit: Option<ImportCommand>,
    /// The backend that holds the objects.
    #[arg(required = true)]
    backend: Option<String>,
    /// The bucket to fill. It must exist.
    #[arg(long, required = true)]
    bucket: Option<String>,
    #[command(flatten)]
    inbound: Inbound,
    /// Copy every object into Holdfast's own format, even if replication does not need that.
    #[arg(long)]
    copy: bool,
}

#[derive(Subcommand)]
enum ImportCommand {
    /// Let the imports of a bucket delete originals, now and from now on: each once its object has been copied,
    /// overwritten or deleted. Originals that another program has changed are kept.
    ///
    /// First stop the programs that overwrite originals, or enable versioning at the provider. Otherwise MinIO and
    /// directories lose a write that arrives between the last check and the delete.
    Commit {
        /// The bucket that was imported.
        #[arg(long)]
        bucket: String,
        /// Confirm without a prompt that no other program overwrites unversioned originals.
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Args)]
pub(crate) struct MigrateArgs {
    /// One of `remotes` in the configuration.
    remote: String,
    /// The bucket to fill. It must exist.
    #[arg(long, required_unless_present = "all_buckets")]
    bucket: Option<String>,
    /// Read this bucket of the remote's account instead of the configured one.
    #[arg(long, value_name = "BUCKET")]
    source_bucket: Option<String>,
    /// Migrate every bucket of the remote's account. Creates the buckets and copies their configuration.
    #[arg(long, conflicts_with_all = ["bucket", "source_bucket", "prefix", "strip_prefix"])]
    all_buckets: bool,
    /// With --all-buckets: copy policies that grant public access, without asking.
    #[arg(long, conflicts_with = "bucket")]
    allow_public: bool,
    /// Copy objects again that have changed at the source, unless a client has written or deleted their key.
    #[arg(long)]
    update: bool,
    /// Also delete the migrated objects that were deleted at the source. Implies --update, as does --follow.
    #[arg(long)]
    deletes: bool,
    /// Also copy noncurrent versions and delete markers, in order. The bucket's versioning must be enabled.
    #[arg(long)]
    versions: bool,
    #[command(flatten)]
    schedule: Schedule,
    #[command(flatten)]
    inbound: Inbound,
}

#[derive(Args)]
struct Inbound {
    /// Only the keys that start with this.
    #[arg(long)]
    prefix: Option<String>,
    /// Remove the prefix from the keys.
    #[arg(long, requires = "prefix")]
    strip_prefix: bool,
    /// The source's ETags are not MD5 sums, as with an encrypting s3-orchestrator: verify by reading twice.
    #[arg(long)]
    opaque_etags: bool,
    #[command(flatten)]
    mode: Mode,
}

#[derive(Args)]
pub(crate) struct ExportArgs {
    /// The bucket to export.
    bucket: String,
    /// One of `remotes` in the configuration. Objects there with the same keys are overwritten.
    #[arg(long, value_name = "REMOTE")]
    to: String,
    /// Put this before each key.
    #[arg(long)]
    prefix: Option<String>,
    #[command(flatten)]
    schedule: Schedule,
    #[command(flatten)]
    mode: Mode,
}

#[derive(Args)]
struct Schedule {
    /// Have the leader repeat the transfer until `transfers cutover`. The command returns after the first run.
    #[arg(long)]
    follow: bool,
    /// The pause between the runs of --follow, from 1 second to 30 days.
    #[arg(long, requires = "follow", value_name = "TIME", default_value = "1m", value_parser = parse_duration)]
    interval: Duration,
}

#[derive(Args)]
struct Mode {
    /// Only count objects, bytes and requests.
    #[arg(long)]
    dry_run: bool,
    /// Return once the transfer is started.
    #[arg(long)]
    detach: bool,
}

#[derive(Subcommand)]
pub(crate) enum TransfersCommand {
    /// List the transfers. This is the default.
    List,
    /// List the objects that the last run has skipped, and why.
    Skipped(Name),
    /// Run a migration or export one last time, and stop following. Stop the writers first.
    Cutover {
        #[command(flatten)]
        selection: Selection,
        /// Return once the last run is started.
        #[arg(long)]
        detach: bool,
    },
    /// Compare the source of a migration or import with its bucket. Exits with 0 only if the source can be dropped.
    Verify {
        #[command(flatten)]
        selection: Selection,
        /// Read both sides and compare the bytes as well as the metadata. A directory needs this.
        #[arg(long)]
        bytes: bool,
        /// Also compare the objects in this file, one BUCKET/KEY per line. MinIO needs this, because it does not list
        /// every key. The page docs/guides/switching.md shows how to create the file.
        #[arg(long, value_name = "FILE")]
        hidden_keys: Option<PathBuf>,
    },
    /// Stop a transfer. Objects that an import or migration has not copied leave the bucket and stay at their source.
    Cancel {
        #[command(flatten)]
        name: Name,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Args)]
pub(crate) struct Name {
    /// The transfer's bucket.
    bucket: String,
    /// Its number in `transfers list`.
    id: u32,
}

#[derive(Args)]
pub(crate) struct Selection {
    /// The transfer's bucket.
    #[arg(required_unless_present = "remote")]
    bucket: Option<String>,
    /// Its number in `transfers list`.
    #[arg(required_unless_present = "remote")]
    id: Option<u32>,
    /// Every migration from this remote, instead of one transfer.
    #[arg(long, conflicts_with_all = ["bucket", "id"])]
    remote: Option<String>,
}

impl Selection {
    /// At least one transfer.
    async fn resolve(&self, node: &AdminConnection) -> Result<Vec<Report>, CallError> {
        let mut selected = list(node).await?;
        selected.retain(|Report { transfer, .. }| match &self.remote {
            Some(remote) => transfer.kind == "migrate" && transfer.store == *remote,
            None => self.bucket.as_ref() == Some(&transfer.bucket) && self.id == Some(transfer.id),
        });
        if selected.is_empty() {
            let why = "there is no such transfer; see `holdfast admin transfers`";
            return Err(Error::NotFound(why.to_owned()).into());
        }
        Ok(selected)
    }
}

impl Schedule {
    fn options(&self) -> TransferOptions {
        let interval = u64::try_from(self.interval.as_millis()).unwrap_or(u64::MAX);
        TransferOptions {
            follow_ms: self.follow.then_some(interval),
            ..TransferOptions::default()
        }
    }
}

impl Mode {
    fn runs(self, request: TransferRequest, options: TransferOptions) -> Runs {
        Runs {
            request,
            options,
            dry_run: self.dry_run,
            detach: self.detach,
        }
    }
}

impl Inbound {
    fn request(&self, kind: &str, store: String, bucket: Option<String>) -> TransferRequest {
        TransferRequest {
            kind: kind.to_owned(),
            bucket: bucket.unwrap_or_default(),
            store,
            prefix: self.prefix.clone().unwrap_or_default(),
            strip_prefix: self.strip_prefix,
            opaque_etags: self.opaque_etags,
            copy: true,
        }
    }
}

impl ImportArgs {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let Some(ImportCommand::Commit { bucket, yes }) = self.commit else {
            let mut request = self
                .inbound
                .request("import", self.backend.unwrap_or_default(), self.bucket);
            request.copy = self.copy;
            return self
                .inbound
                .mode
                .runs(request, TransferOptions::default())
                .run(node, form)
                .await;
        };
        let mut imports = list(node).await?;
        imports.retain(|import| {
            import.transfer.bucket == bucket && import.transfer.kind == "import" && !import.is_cancelled()
        });
        if imports.is_empty() {
            return Err(CallError::Said(Error::NotFound(format!("bucket {bucket} has no import"))).into());
        }
        if !yes {
            consent::obtain("confirm that no other program overwrites unversioned originals, and delete those that the bucket no \
                 longer needs").await?;
        }
        let mut ended = Vec::new();
        for import in imports {
            let committed = TransfersClient::new(node.channel())
                .commit_import(import.name())
                .await?;
            ended.push(wait(node, committed.into_inner().into()).await?);
        }
        form.write(&ended, |ended| show(ended))?;
        ended.iter().try_for_each(Report::check)
    }
}

impl MigrateArgs {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut options = self.schedule.options();
        options.update = self.update || self.deletes || self.schedule.follow;
        options.deletes = self.deletes;
        options.versions = self.versions;
        options.source_bucket = self.source_bucket;
        let request = self.inbound.request("migrate", self.remote.clone(), self.bucket);
        let runs = self.inbound.mode.runs(request, options);
        if self.all_buckets {
            Box::pin(all_buckets::migrate(
                node,
                &self.remote,
                &runs,
                self.allow_public,
                form,
            ))
            .await
        } else {
            runs.run(node, form).await
        }
    }
}

impl ExportArgs {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let request = TransferRequest {
            kind: "export".to_owned(),
            bucket: self.bucket,
            store: self.to,
            prefix: self.prefix.unwrap_or_default(),
            ..Default::default()
        };
        self.mode
            .runs(request, self.schedule.options())
            .run(node, form)
            .await
    }
}

impl TransfersCommand {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut client = TransfersClient::new(node.channel());
        match self {
            TransfersCommand::List => form.write(&list(node).await?, |all| show(all)),
            TransfersCommand::Skipped(Name { bucket, id }) => {
                let mut all = Vec::<SkippedObject>::new();
                loop {
                    let request = ListSkippedRequest {
                        bucket: bucket.clone(),
                        id,
                        from: all.len() as u64,
                    };
                    let page = client.list_skipped(request).await?.into_inner().objects;
                    if page.is_empty() {
                        break;
                    }
                    all.extend(page);
                }
                form.write(&all, |all| {
                    all.iter()
                        .map(|object| format!("{:?}: {}", object.key, object.reason))
                        .collect::<Vec<_>>()
                        .join("\n")
                })
            }
            TransfersCommand::Cutover { selection, detach } => {
                let mut last_runs = cut_over(node, &selection).await?;
                if !detach {
                    last_runs = wait_for_all(node, last_runs).await?;
                }
                form.write(&last_runs, |all| show(all))?;
                last_runs.iter().try_for_each(Report::check)
            }
            TransfersCommand::Verify {
                selection,
                bytes,
                hidden_keys,
            } => {
                let hidden = hidden_keys.as_deref().map(hidden_keys::read).transpose()?;
                let transfers = selection.resolve(node).await?;
                verify::verify(
                    node,
                    &transfers,
                    selection.remote.as_deref(),
                    bytes,
                    hidden.as_deref(),
                    form,
                )
                .await
            }
            TransfersCommand::Cancel {
                name: Name { bucket, id },
                yes,
            } => {
                if !yes {
                    consent::obtain("stop the transfer and remove from the bucket what it has not copied")
                        .await?;
                }
                let cancelling = client
                    .cancel_transfer(TransferName { bucket, id })
                    .await?
                    .into_inner();
                form.write(&wait(node, cancelling.into()).await?, Report::summary)
            }
        }
    }
}

async fn cut_over(node: &AdminConnection, selection: &Selection) -> Result<Vec<Report>, CallError> {
    let mut client = TransferRunsClient::new(node.channel());
    let mut reports = selection.resolve(node).await?;
    // A cancelled transfer stays in the result, and fails its check once the others have run.
    for report in reports.iter_mut().filter(|report| !report.is_cancelled()) {
        *report = client.cut_over_transfer(report.name()).await?.into_inner().into();
    }
    Ok(reports)
}
