//! `holdfast admin keys`.

use api::admin::proto::keys_client::KeysClient;
use api::admin::proto::{BucketKey, KeyList, ListKeysRequest, MasterKey, RotateBucketKeyRequest};
use api::admin::{AdminClient, CallError};
use api::port::admin::{ControlJob, Error, JobAction};
use clap::Subcommand;

use super::follow::Follower;
use super::table::{moment, table, text};
use super::{AdminError, OutputFormat};

#[derive(Subcommand)]
pub(super) enum KeysCommand {
    /// Show each master key version, who holds it and whether it can be dropped, and each bucket's key. To rotate the
    /// master key, change it in the configuration or in Vault.
    List,
    /// Give buckets a new key and rewrap their data keys. No object is read or written.
    Rotate {
        /// The buckets.
        #[arg(required_unless_present = "all")]
        buckets: Vec<String>,
        /// Every encrypted bucket.
        #[arg(long, conflicts_with = "buckets")]
        all: bool,
        /// Return once the new keys are active. Rewrapping goes on in the cluster.
        #[arg(long)]
        detach: bool,
    },
    /// Move all data keys to the newest key of their bucket. The job continues if this command is interrupted.
    Rewrap,
}

impl KeysCommand {
    pub(super) async fn at(self, node: &mut AdminClient, form: OutputFormat) -> Result<(), AdminError> {
        let follows = match self {
            Self::List => return form.write(&list(node).await?, show),
            Self::Rewrap => true,
            Self::Rotate {
                mut buckets,
                all,
                detach,
            } => {
                if all {
                    buckets.extend(list(node).await?.buckets.into_iter().map(|key| key.bucket));
                }
                let (mut follower, total) = (Follower::new(), buckets.len() as u64);
                for (done, bucket) in (0..).zip(buckets) {
                    KeysClient::new(node.channel())
                        .rotate_bucket_key(RotateBucketKeyRequest { bucket })
                        .await?;
                    follower.show(
                        total,
                        total - done - 1,
                        format!("rotating the keys of {total} buckets"),
                    );
                }
                !detach
            }
        };
        node.control_job(ControlJob {
            job: "rewrap".to_owned(),
            action: JobAction::Run,
        })
        .await?;
        let keys = if follows {
            follow(node).await?
        } else {
            list(node).await?
        };
        form.write(&keys.buckets, |buckets| show_buckets(buckets))
    }
}

async fn list(node: &AdminClient) -> Result<KeyList, CallError> {
    let mut client = KeysClient::new(node.channel());
    let mut whole = client.list_keys(ListKeysRequest::default()).await?.into_inner();
    while whole.next.is_some() {
        let page = client
            .list_keys(ListKeysRequest { after: whole.next })
            .await?
            .into_inner();
        whole.buckets.extend(page.buckets);
        whole.next = page.next;
    }
    Ok(whole)
}

async fn follow(node: &AdminClient) -> Result<KeyList, CallError> {
    let (mut follower, mut total) = (Follower::new(), 0);
    loop {
        let keys = follower.poll(async || list(node).await).await?;
        let left: u64 = keys.buckets.iter().map(|key| key.stale_data_keys).sum();
        if keys.rewrap_paused {
            let why = "rewrapping is paused; `holdfast admin jobs resume rewrap` continues it";
            return Err(CallError::Said(Error::Changed(why.to_owned())));
        }
        if !keys.rewrapping {
            return Ok(keys);
        }
        total = left.max(total);
        follower.show(total, left, format!("{left} data keys left to rewrap"));
    }
}

fn show(keys: &KeyList) -> String {
    if keys.master_keys.is_empty() {
        return "no master key is in use: nothing has been encrypted yet".to_owned();
    }
    let mut table = table(&[
        ">VERSION",
        "ID",
        "SOURCE",
        "STATE",
        ">BUCKET KEYS",
        "HELD BY",
        "SAFE TO DROP",
    ]);
    for key in &keys.master_keys {
        let (version, count) = (key.version.to_string(), key.bucket_keys.to_string());
        table.add_row([
            &version,
            &key.id,
            &key.source,
            &key.state,
            &count,
            &key.held_by.join(", "),
            &verdict(key),
        ]);
    }
    let rotation = keys
        .rotation
        .as_ref()
        .map(|step| format!("rotation in progress: {step}\n\n"));
    format!(
        "{}{}\n\n{}",
        rotation.unwrap_or_default(),
        text(&table),
        show_buckets(&keys.buckets)
    )
}

fn verdict(key: &MasterKey) -> String {
    match key.replaced_ms {
        _ if !key.safe_to_drop => "no".to_owned(),
        _ if key.needed_by_last_backup => "yes, but the last backup may need it".to_owned(),
        Some(replaced) => format!("yes; backups before {} need it", moment(replaced)),
        None => "yes".to_owned(),
    }
}

fn show_buckets(buckets: &[BucketKey]) -> String {
    let mut table = table(&["BUCKET", ">KEY VERSION", "CREATED", ">DATA KEYS", ">TO REWRAP"]);
    for key in buckets {
        let (current, stale) = (key.data_keys.to_string(), key.stale_data_keys.to_string());
        table.add_row([
            key.bucket.clone(),
            key.version.to_string(),
            moment(key.created_ms),
            current,
            stale,
        ]);
    }
    text(&table)
}
