//! Records restores in a bucket's [`RestoreLog`], and lists them.
//!
//! The history cannot tell a restored object from an uploaded one, and does not know the path of a restore.
//! A page is recorded before its commit, which may be interrupted, and again after it, to extend its end.

use api_admin::proto::{PastRestore, RestoreProgress};
use node_storage::objects::history::{RestoreEntry, RestoreLog, RestoreScope, RestoreStage};
use raft::View;
use raft_machine::{Fault, history, queries};
use raft_types::history::HistoryChange;
use raft_types::{BucketId, Command, Feature, ObjectKey, Outcome};

use super::shared::execute;
use crate::base::error::Error;
use crate::base::service::AdminService;

/// Concurrent restores of a bucket compete for its row.
const ATTEMPTS: usize = 3;

/// The restores that began at `earliest` or later, newest first.
pub(super) fn list(tables: &View, bucket: BucketId, earliest: u64) -> Result<Vec<PastRestore>, Error> {
    let entries = RestoreLog::read(tables, bucket)?.entries.into_iter().rev();
    let restores = entries
        .filter(|entry| entry.at_ms >= earliest)
        .map(|entry| PastRestore {
            at_ms: entry.at_ms,
            until_ms: entry.until_ms,
            path: entry.path,
            is_key: entry.is_key,
            overwrites: entry.overwrites,
            remove_new: entry.remove_new,
            objects: entry.objects,
        });
    Ok(restores.collect())
}

/// Records a page. A failure is only logged, because it must not stop a restore.
pub(super) async fn record(
    service: &AdminService,
    scope: &RestoreScope,
    planned: &RestoreProgress,
    stage: RestoreStage,
) {
    let objects = match stage {
        RestoreStage::BeforeCommit => 0,
        RestoreStage::AfterCommit(objects) => objects,
    };
    let page = RestoreEntry {
        plan: scope.until.index,
        path: (scope.prefix.len() <= RestoreLog::LONGEST_PATH).then(|| scope.prefix.clone()),
        is_key: scope.is_exact,
        overwrites: planned.replaced > 0,
        remove_new: planned.restored > 0,
        objects,
        ..RestoreEntry::default()
    };
    if let Err(error) = Box::pin(store(service, scope.bucket.id, page, stage)).await {
        tracing::warn!(bucket = %scope.bucket.record.name, %error, "cannot record a restore; the list of changes may lack it");
    }
}

async fn store(
    service: &AdminService,
    bucket: BucketId,
    page: RestoreEntry,
    stage: RestoreStage,
) -> Result<(), Error> {
    if stage == RestoreStage::BeforeCommit {
        // Only a command advances the cluster's time. Otherwise the entry would begin at a client's last write.
        execute(service, bucket, HistoryChange::FollowDefault).await?;
    }
    update(service, move |tables| {
        let record = history::record(tables, bucket)?;
        if record.window_millis == 0 || !queries::has_feature(tables, Feature::RestoreLog)? {
            return Ok(None);
        }
        // The time of the last command is not after any later change, and not before any earlier one.
        let now = queries::clock(tables)?;
        RestoreLog::update(tables, bucket, |log| {
            log.expire(&record, now);
            log.add(page, stage, now);
        })
    })
    .await
}

/// Erases the restores whose path is this key.
pub(super) async fn purge(service: &AdminService, bucket: BucketId, key: ObjectKey) -> Result<(), Error> {
    update(service, move |tables| {
        RestoreLog::update(tables, bucket, |log| {
            log.entries
                .retain(|entry| entry.path.as_deref() != Some(key.as_str()));
        })
    })
    .await
}

async fn update(
    service: &AdminService,
    prepare: impl FnOnce(&View) -> Result<Option<Command>, Fault> + Clone + Send + 'static,
) -> Result<(), Error> {
    for _ in 0..ATTEMPTS {
        let prepare = prepare.clone();
        let Some(command) = service.query(move |tables| Ok(prepare(tables)?)).await? else {
            return Ok(());
        };
        if !matches!(service.metadata.execute(command).await?, Outcome::Rejected(_)) {
            return Ok(());
        }
    }
    Err(Error::Changed(
        "the list of the bucket's restores keeps changing; try again".to_owned(),
    ))
}
