//! `holdfast admin keys`.

use api_admin::proto::keys_client::KeysClient;
use api_admin::proto::{
    BucketKey, Conversion, GetConversionRequest, JobAction, KeyList, ListKeysRequest, MasterKey,
    RotateBucketKeyRequest,
};
use api_admin::{AdminConnection, CallError, Error};
use clap::Subcommand;

use crate::follow::Follower;
use crate::named_keys::NamedKeysCommand;
use crate::replace_keys::ReplaceCommand;
use crate::table::{bytes, counted, moment, table, text, text_with_optional};
use crate::{AdminError, OutputFormat, consent, inventory};

#[derive(Subcommand)]
pub(crate) enum KeysCommand {
    /// Show each master key version, who holds it and whether it can be dropped, and each bucket's key. To rotate the
    /// master key, use `rotate-master`, or change it in the configuration or in Vault.
    List,
    /// Show every key and certificate, what depends on it, and whether it is usable.
    Inventory,
    /// Manage the named keys of SSE-KMS.
    #[command(subcommand)]
    Named(NamedKeysCommand),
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
    #[command(flatten)]
    Replace(ReplaceCommand),
    /// Rewrite the objects that are stored unencrypted. ETags, version ids and dates stay the same. The job continues
    /// if this command is interrupted. Exits with 1 if an object could not be rewritten.
    EncryptExisting {
        /// Return once the job is started.
        #[arg(long)]
        detach: bool,
    },
    /// Rewrite all objects unencrypted, and store new ones so. Requires `encryption.enabled: false`.
    DecryptExisting {
        /// Return once the job is started.
        #[arg(long)]
        detach: bool,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

impl KeysCommand {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let rotates = matches!(self, Self::Rotate { .. });
        let follows = match self {
            Self::List => {
                inventory::note_transit_keys(node).await;
                return form.write(&list(node).await?, show);
            }
            Self::Inventory => return form.write(&inventory::list(node).await?, inventory::show),
            Self::Named(command) => return Box::pin(command.at(node, form)).await,
            Self::Rewrap => true,
            Self::Replace(command) => return Box::pin(command.at(node, form)).await,
            Self::EncryptExisting { detach } => return convert(node, false, detach, form).await,
            Self::DecryptExisting { detach, yes } => {
                if !yes {
                    consent::obtain("store every object unencrypted on the backends").await?;
                }
                return convert(node, true, detach, form).await;
            }
            Self::Rotate {
                mut buckets,
                all,
                detach,
            } => {
                if all {
                    eprintln!(
                        "holdfast: SSE-KMS keys stay as they are; see `holdfast admin keys named rotate`"
                    );
                    buckets.extend(list(node).await?.buckets.into_iter().map(|key| key.bucket));
                }
                let mut follower = Follower::new();
                let total = buckets.len() as u64;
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
        let started = crate::jobs::control(node, "rewrap", JobAction::Run).await;
        if rotates && started.is_err() {
            eprintln!("holdfast: the keys are rotated, but their data keys are not being rewrapped yet");
        }
        started?;
        let keys = if follows {
            follow(node).await?
        } else {
            list(node).await?
        };
        form.write(&keys.buckets, |buckets| show_buckets(buckets))
    }
}

async fn convert(
    node: &AdminConnection,
    decrypt: bool,
    detach: bool,
    form: OutputFormat,
) -> Result<(), AdminError> {
    let (job, done) = if decrypt {
        ("decrypt-existing", "decrypted")
    } else {
        ("encrypt-existing", "encrypted")
    };
    crate::jobs::control(node, job, JobAction::Run).await?;
    let mut client = KeysClient::new(node.channel());
    let mut follower = Follower::new();
    let line = |now: &Conversion| {
        format!(
            "{done} {} ({}); {} failed",
            counted(now.objects, "object"),
            bytes(now.bytes),
            now.failed
        )
    };
    let end = loop {
        let get = async || {
            Ok(client
                .get_conversion(GetConversionRequest { decrypt })
                .await?
                .into_inner())
        };
        let now = follower.poll(get).await?;
        if detach || now.paused || !now.running {
            break now;
        }
        follower.show(
            now.total,
            now.total.saturating_sub(now.checked),
            [
                vec![format!("running, also if interrupted; so far {}", line(&now))],
                now.waits_for,
            ]
            .concat()
            .join("; "),
        );
    };
    drop(follower);
    form.write(&end, |end| match end {
        Conversion { running: true, .. } => {
            format!("{job} is not finished; `holdfast admin jobs` shows its progress")
        }
        Conversion { objects: 0, .. } => line(end),
        _ => format!(
            "{}\ntake a metadata backup now: earlier backups refer to the replaced blobs, which stay for \
             garbage.min_age or backup.restore_window",
            line(end)
        ),
    })?;
    if !decrypt {
        crate::kept_replicas::warn_of_plaintext(node).await;
    }
    let why = match (end.paused, end.failed) {
        (true, _) => format!("the job is paused; `holdfast admin jobs resume {job}` continues it"),
        (false, 1..) => {
            "the leader's log names the objects that failed and why; open uploads must be completed or aborted, and deleted buckets undeleted or left to expire, then run this again".to_owned()
        }
        (false, 0) => return Ok(()),
    };
    Err(CallError::Said(Error::Changed(why)).into())
}

async fn list(node: &AdminConnection) -> Result<KeyList, CallError> {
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

async fn follow(node: &AdminConnection) -> Result<KeyList, CallError> {
    let mut follower = Follower::eager();
    let mut total = 0;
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
        return "no master key is in use: nothing is encrypted".to_owned();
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
        let version = key.version.to_string();
        let count = key.bucket_keys.to_string();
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
        text_with_optional(&table, &["SOURCE", "BUCKET KEYS"]),
        show_buckets(&keys.buckets)
    )
}

fn verdict(key: &MasterKey) -> String {
    match key.replaced_ms {
        _ if !key.safe_to_drop && key.state == "retired" => "not while automatic backups need it".to_owned(),
        _ if !key.safe_to_drop => "no".to_owned(),
        _ if key.needed_by_last_backup => "yes, but the last backup may need it".to_owned(),
        Some(replaced) => format!("yes; backups before {} need it", moment(replaced)),
        None => "yes".to_owned(),
    }
}

fn show_buckets(buckets: &[BucketKey]) -> String {
    let mut table = table(&["BUCKET", ">KEY VERSION", "CREATED", ">DATA KEYS", ">TO REWRAP"]);
    for key in buckets {
        let current = key.data_keys.to_string();
        let stale = key.stale_data_keys.to_string();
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
