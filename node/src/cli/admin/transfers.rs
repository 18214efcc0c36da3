//! `holdfast admin import`, `migrate`, `export` and `transfers`.

use api::admin::proto::transfers_client::TransfersClient;
use api::admin::proto::{
    EstimateTransferRequest, ListSkippedRequest, ListTransfersRequest, SkippedObject, Transfer,
    TransferEstimate, TransferName, TransferRequest,
};
use api::admin::{AdminClient, CallError};
use api::port::admin::Error;
use clap::{Args, Subcommand};

use super::follow::Follower;
use super::table::{bytes, span, table, text};
use super::{AdminError, OutputFormat, consent};

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(super) struct ImportArgs {
    #[command(subcommand)]
    commit: Option<ImportCommand>,
    /// The backend that holds the objects.
    #[arg(required = true)]
    backend: Option<String>,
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
    Commit {
        /// The bucket that was imported.
        #[arg(long)]
        bucket: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Args)]
pub(super) struct MigrateArgs {
    /// One of `remotes` in the configuration.
    remote: String,
    #[command(flatten)]
    inbound: Inbound,
}

#[derive(Args)]
struct Inbound {
    /// The bucket to fill. It must exist.
    #[arg(long, required = true)]
    bucket: Option<String>,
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
pub(super) struct ExportArgs {
    /// The bucket to export.
    bucket: String,
    /// One of `remotes` in the configuration. Objects there with the same keys are overwritten.
    #[arg(long, value_name = "REMOTE")]
    to: String,
    /// Put this before each key.
    #[arg(long)]
    prefix: Option<String>,
    #[command(flatten)]
    mode: Mode,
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

#[derive(Args)]
pub(super) struct TransfersArgs {
    #[command(subcommand)]
    command: Option<TransfersCommand>,
}

#[derive(Subcommand)]
enum TransfersCommand {
    /// List the transfers. This is the default.
    List,
    /// List the objects that the last run has skipped, and why.
    Skipped(Name),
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
struct Name {
    /// The transfer's bucket.
    bucket: String,
    /// Its number in `transfers list`.
    id: u32,
}

impl Inbound {
    async fn start(
        self,
        kind: &str,
        store: String,
        copy: bool,
        node: &AdminClient,
        form: OutputFormat,
    ) -> Result<(), AdminError> {
        let Self {
            bucket,
            prefix,
            strip_prefix,
            opaque_etags,
            mode,
        } = self;
        let (bucket, prefix) = (bucket.unwrap_or_default(), prefix.unwrap_or_default());
        mode.start(
            TransferRequest {
                kind: kind.to_owned(),
                bucket,
                store,
                prefix,
                strip_prefix,
                opaque_etags,
                copy,
            },
            node,
            form,
        )
        .await
    }
}

impl ImportArgs {
    pub(super) async fn at(self, node: &AdminClient, form: OutputFormat) -> Result<(), AdminError> {
        let Some(ImportCommand::Commit { bucket, yes }) = self.commit else {
            return self
                .inbound
                .start("import", self.backend.unwrap_or_default(), self.copy, node, form)
                .await;
        };
        let mut imports = list(node).await?;
        imports.retain(|import| {
            import.bucket == bucket && import.kind == "import" && !import.state.starts_with("cancel")
        });
        if imports.is_empty() {
            return Err(CallError::Said(Error::NotFound(format!("bucket {bucket} has no import"))).into());
        }
        if !yes {
            consent::obtain("delete the originals that the bucket no longer needs").await?;
        }
        let mut ended = Vec::new();
        for import in imports {
            let committed = TransfersClient::new(node.channel())
                .commit_import(TransferName {
                    bucket: import.bucket,
                    id: import.id,
                })
                .await?;
            ended.push(follow(node, committed.into_inner()).await?);
        }
        form.write(&ended, |ended| show(ended))?;
        ended.iter().try_for_each(check)
    }
}

impl MigrateArgs {
    pub(super) async fn at(self, node: &AdminClient, form: OutputFormat) -> Result<(), AdminError> {
        self.inbound.start("migrate", self.remote, true, node, form).await
    }
}

impl ExportArgs {
    pub(super) async fn at(self, node: &AdminClient, form: OutputFormat) -> Result<(), AdminError> {
        let (kind, prefix) = ("export".to_owned(), self.prefix.unwrap_or_default());
        self.mode
            .start(
                TransferRequest {
                    kind,
                    bucket: self.bucket,
                    store: self.to,
                    prefix,
                    ..Default::default()
                },
                node,
                form,
            )
            .await
    }
}

impl Mode {
    async fn start(
        self,
        request: TransferRequest,
        node: &AdminClient,
        form: OutputFormat,
    ) -> Result<(), AdminError> {
        let mut client = TransfersClient::new(node.channel());
        if !self.dry_run {
            let started = client.start_transfer(request).await?.into_inner();
            let transfer = if self.detach {
                started
            } else {
                follow(node, started).await?
            };
            form.write(&transfer, summary)?;
            return check(&transfer);
        }
        let mut sum = TransferEstimate {
            next: Some(String::new()),
            ..Default::default()
        };
        while let Some(after) = sum.next {
            let more = client
                .estimate_transfer(EstimateTransferRequest {
                    transfer: Some(request.clone()),
                    after,
                })
                .await?
                .into_inner();
            sum = TransferEstimate {
                objects: sum.objects + more.objects,
                bytes: sum.bytes + more.bytes,
                requests: sum.requests + more.requests,
                copied_bytes: sum.copied_bytes + more.copied_bytes,
                next: more.next,
            };
        }
        form.write(&sum, |sum| {
            let (all, copied) = (bytes(sum.bytes), bytes(sum.copied_bytes));
            format!(
                "{} objects ({all}); would copy {copied} with about {} requests to {}",
                sum.objects, sum.requests, request.store
            )
        })
    }
}

impl TransfersArgs {
    pub(super) async fn at(self, node: &AdminClient, form: OutputFormat) -> Result<(), AdminError> {
        let mut client = TransfersClient::new(node.channel());
        match self.command.unwrap_or(TransfersCommand::List) {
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
                form.write(&follow(node, cancelling).await?, summary)
            }
        }
    }
}

async fn list(node: &AdminClient) -> Result<Vec<Transfer>, CallError> {
    Ok(TransfersClient::new(node.channel())
        .list_transfers(ListTransfersRequest {})
        .await?
        .into_inner()
        .transfers)
}

async fn follow(node: &AdminClient, mut transfer: Transfer) -> Result<Transfer, CallError> {
    let mut follower = Follower::new();
    while !matches!(transfer.state.as_str(), "done" | "cancelled") {
        let all = follower.poll(async || list(node).await).await?;
        let now = all
            .into_iter()
            .find(|other| (&other.bucket, other.id) == (&transfer.bucket, transfer.id));
        transfer = now.ok_or_else(|| CallError::Said(Error::Changed("the bucket was deleted".to_owned())))?;
        let done = if transfer.kind == "export" {
            transfer.listed_bytes
        } else {
            transfer.copied_bytes
        };
        follower.show(
            done + transfer.left_bytes,
            transfer.left_bytes,
            crate::cli::printable(&summary(&transfer)),
        );
    }
    Ok(transfer)
}

fn check(transfer: &Transfer) -> Result<(), AdminError> {
    let why = match transfer.skipped {
        _ if transfer.state == "cancelled" => "the transfer was cancelled".to_owned(),
        0 => return Ok(()),
        _ => format!(
            "`holdfast admin transfers skipped {} {}` lists the skipped objects; run this again to retry them",
            transfer.bucket, transfer.id
        ),
    };
    Err(CallError::Said(Error::Changed(why)).into())
}

fn summary(transfer: &Transfer) -> String {
    let left = if transfer.kind == "export" {
        "left".to_owned()
    } else {
        format!("only at {}", transfer.store)
    };
    let mut parts = vec![
        format!(
            "{} {}: {} objects ({}) listed",
            transfer.kind,
            transfer.state,
            transfer.listed_objects,
            bytes(transfer.listed_bytes)
        ),
        format!(
            "{} ({}) copied",
            transfer.copied_objects,
            bytes(transfer.copied_bytes)
        ),
    ];
    let counts = [
        (transfer.left_objects, left.as_str()),
        (transfer.superseded, "superseded in the bucket"),
        (transfer.skipped, "skipped"),
    ];
    parts.extend(
        counts
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, what)| format!("{count} {what}")),
    );
    parts.extend(note(transfer));
    parts.join(", ")
}

fn note(transfer: &Transfer) -> Option<String> {
    transfer.waits_for.clone().or(transfer
        .remaining_ms
        .filter(|left| *left > 0)
        .map(|left| format!("about {} left", span(left))))
}

fn show(transfers: &[Transfer]) -> String {
    let mut table = table(&[
        "BUCKET",
        ">ID",
        "KIND",
        "STORE",
        "PREFIX",
        "STATE",
        ">LISTED",
        ">COPIED",
        ">NOT COPIED",
        ">ORIGINALS",
        ">SKIPPED",
        "NOTE",
    ]);
    for transfer in transfers {
        let state = format!(
            "{}{}",
            transfer.state,
            if transfer.committed { ", committed" } else { "" }
        );
        let names = [
            transfer.bucket.clone(),
            transfer.id.to_string(),
            transfer.kind.clone(),
            transfer.store.clone(),
            transfer.prefix.escape_debug().to_string(),
            state,
        ];
        let counts = [
            transfer.listed_objects,
            transfer.copied_objects,
            transfer.left_objects,
            transfer.original_objects,
            transfer.skipped,
        ];
        table.add_row(
            names
                .into_iter()
                .chain(counts.map(|count| count.to_string()))
                .chain([note(transfer).unwrap_or_default()]),
        );
    }
    text(&table)
}
