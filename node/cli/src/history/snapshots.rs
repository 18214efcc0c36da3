//! `holdfast admin snapshots`.

use api_admin::proto::{
    BucketHistory, CopySnapshotRequest, CreateSnapshotRequest, DeleteSnapshotRequest, RestoreRequest,
    SetSnapshotScheduleRequest, SnapshotSchedule,
};
use clap::{ArgGroup, Args, Subcommand};

use super::connection::Connection;
use super::time::{parse_millis, parse_time};
use super::undelete::RestoreOptions;
use super::{Client, copy, windows};
use crate::connect::Transport;
use crate::show::UNKNOWN;
use crate::table::{moment, table, text};
use crate::{AdminError, OutputFormat, consent};

#[derive(Subcommand)]
pub(crate) enum SnapshotsCommand {
    /// Create a snapshot, which S3 clients can read as a bucket. Copies nothing.
    Create {
        #[command(flatten)]
        snapshot: SnapshotArgs,
        /// A time within the bucket's history window: an age such as 1h, or a date. Defaults to now.
        #[arg(long, value_name = "TIME", value_parser = parse_time)]
        at: Option<u64>,
        /// Delete it after this long, such as 30d.
        #[arg(long, value_name = "TIME", value_parser = parse_millis)]
        expires: Option<u64>,
    },
    /// List snapshots and schedules.
    List {
        /// Defaults to all buckets.
        bucket: Option<String>,
    },
    /// Delete a snapshot, and the versions that only it holds.
    Delete {
        #[command(flatten)]
        snapshot: SnapshotArgs,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Take snapshots regularly and keep the newest. A period that is left out keeps its number; 0 turns it off and
    /// leaves its snapshots.
    Schedule(ScheduleArgs),
    /// Return a bucket's objects to a snapshot. Works like `undelete --overwrites`.
    Restore {
        #[command(flatten)]
        snapshot: SnapshotArgs,
        #[command(flatten)]
        options: RestoreOptions,
    },
    /// Copy a snapshot into a new private bucket of the same owner. Copies bytes, metadata and tags, and never
    /// overwrites. Run it again to continue. Exits with 1 if it skips an object.
    Copy {
        #[command(flatten)]
        snapshot: SnapshotArgs,
        /// Name of the new bucket.
        new_bucket: String,
        /// Show the preview and change nothing.
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Args)]
pub(crate) struct SnapshotArgs {
    /// Name of the bucket.
    bucket: String,
    /// Name of the snapshot: up to 32 lower-case letters, digits and hyphens.
    name: String,
}

#[derive(Args)]
#[command(group = ArgGroup::new("period").required(true).multiple(true))]
pub(crate) struct ScheduleArgs {
    /// Name of the bucket.
    bucket: String,
    /// Hourly snapshots to keep.
    #[arg(long, value_name = "N", group = "period")]
    hourly: Option<u32>,
    /// Daily snapshots to keep.
    #[arg(long, value_name = "N", group = "period")]
    daily: Option<u32>,
    /// Weekly snapshots to keep.
    #[arg(long, value_name = "N", group = "period")]
    weekly: Option<u32>,
    /// Monthly snapshots to keep.
    #[arg(long, value_name = "N", group = "period")]
    monthly: Option<u32>,
    /// Do not ask before snapshots are deleted.
    #[arg(long)]
    yes: bool,
}

impl SnapshotsCommand {
    pub(crate) async fn at(self, transport: &Transport, form: OutputFormat) -> Result<(), AdminError> {
        let node = Connection::open(transport).await?;
        let mut client = node.client.clone();
        match self {
            Self::Create {
                snapshot,
                at,
                expires,
            } => {
                let request = CreateSnapshotRequest {
                    bucket: snapshot.bucket,
                    name: snapshot.name,
                    at_ms: at,
                    lifetime_ms: expires,
                };
                form.write(client.create_snapshot(request).await?.get_ref(), |created| {
                    format!(
                        "created snapshot {} as of {}; S3 clients read it as bucket {}",
                        created.name,
                        moment(created.at_ms),
                        created.s3_bucket
                    )
                })
            }
            Self::List { bucket } => {
                let buckets = windows::list(client, bucket).await?.buckets;
                let snapshots: Vec<_> = buckets.iter().flat_map(|bucket| &bucket.snapshots).collect();
                form.write(&snapshots, |_| show(&buckets))
            }
            Self::Delete { snapshot, yes } => snapshot.delete(client, yes, form).await,
            Self::Schedule(arguments) => arguments.run(client, form).await,
            Self::Restore { snapshot, options } => {
                let request = RestoreRequest {
                    bucket: snapshot.bucket,
                    snapshot: Some(snapshot.name),
                    overwrites: true,
                    ..RestoreRequest::default()
                };
                options.run(node, request, form).await
            }
            Self::Copy {
                snapshot,
                new_bucket,
                dry_run,
            } => {
                let request = CopySnapshotRequest {
                    bucket: snapshot.bucket,
                    name: snapshot.name,
                    new_bucket,
                    ..CopySnapshotRequest::default()
                };
                Box::pin(copy::run(node, request, dry_run, form)).await
            }
        }
    }
}

impl SnapshotArgs {
    async fn delete(self, mut client: Client, yes: bool, form: OutputFormat) -> Result<(), AdminError> {
        let mut request = DeleteSnapshotRequest {
            bucket: self.bucket,
            name: self.name,
            ..DeleteSnapshotRequest::default()
        };
        if !yes {
            let mut preview = request.clone();
            preview.dry_run = true;
            let found = client.delete_snapshot(preview).await?.into_inner();
            eprintln!(
                "holdfast: snapshot {} holds bucket {} as of {}",
                found.name,
                found.bucket,
                moment(found.at_ms)
            );
            consent::obtain("delete it permanently").await?;
            request.position = Some(found.position);
        }
        form.write(client.delete_snapshot(request).await?.get_ref(), |deleted| {
            format!("deleted snapshot {}", deleted.name)
        })
    }
}

impl ScheduleArgs {
    async fn run(self, mut client: Client, form: OutputFormat) -> Result<(), AdminError> {
        let mut request = SetSnapshotScheduleRequest::default();
        request.bucket.clone_from(&self.bucket);
        request.hourly = self.hourly;
        request.daily = self.daily;
        request.weekly = self.weekly;
        request.monthly = self.monthly;
        request.dry_run = true;
        let surplus = client
            .set_snapshot_schedule(request.clone())
            .await?
            .into_inner()
            .surplus;
        if !surplus.is_empty() {
            eprintln!(
                "holdfast: this schedule deletes the snapshots {}",
                surplus.join(", ")
            );
            if !self.yes {
                consent::obtain("change the schedule").await?;
            }
        }
        request.dry_run = false;
        form.write(client.set_snapshot_schedule(request).await?.get_ref(), |change| {
            show_schedule(&self.bucket, change.schedule.unwrap_or_default())
        })
    }
}

fn show_schedule(bucket: &str, schedule: SnapshotSchedule) -> String {
    format!(
        "bucket {bucket} keeps {} hourly, {} daily, {} weekly and {} monthly snapshots",
        schedule.hourly, schedule.daily, schedule.weekly, schedule.monthly
    )
}

fn show(buckets: &[BucketHistory]) -> String {
    let mut rows = table(&["BUCKET", "SNAPSHOT", "AS OF", "EXPIRES", "S3 BUCKET"]);
    for snapshot in buckets.iter().flat_map(|bucket| &bucket.snapshots) {
        let undated = if snapshot.is_scheduled {
            "by schedule"
        } else {
            UNKNOWN
        };
        rows.add_row([
            snapshot.bucket.clone(),
            snapshot.name.clone(),
            moment(snapshot.at_ms),
            snapshot.expires_ms.map_or_else(|| undated.to_owned(), moment),
            snapshot.s3_bucket.clone(),
        ]);
    }
    let mut lines = vec![text(&rows)];
    for history in buckets.iter().filter(|history| history.deleted_ms.is_none()) {
        lines.extend(
            history
                .schedule
                .map(|schedule| show_schedule(&history.bucket, schedule)),
        );
    }
    lines.join("\n")
}
