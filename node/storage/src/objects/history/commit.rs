//! Commits a page of a restore.

use api_s3::port::{Error, WriteConditions};
use futures_util::{StreamExt, stream};
use raft_types::history::{
    HistoryChange, MAX_RESTORED_BLOBS, MAX_TARGETS, RestoreTarget, RestoreTargets, VersionTarget,
    VersionTargets,
};
use raft_types::{Command, DeleteResult, ObjectKey, Outcome, Rejection};

use super::scan::{RestorePage, Step};
use crate::objects::errors::{execute_failed, rejected, unexpected};
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::UsableBucket;

const COMMANDS_IN_FLIGHT: usize = 4;

/// A command, and the index of each target's step.
type Batch = (HistoryChange, Vec<usize>);

impl Gateway {
    /// Commits the changes of a page, and updates the steps that did not take effect.
    pub async fn commit_restore(&self, bucket: &UsableBucket, page: &mut RestorePage) -> Result<(), Error> {
        let metadata = &self.parts.metadata;
        let view = metadata.unconfirmed_view();
        self.check_writable(&view).await?;
        let growth = page.growth();
        if growth > 0 {
            let checked = view.query((self.clone(), bucket.clone()), move |view, (gateway, bucket)| {
                gateway.check_growth(view.tables(), bucket, growth)
            });
            let checked = checked.await;
            if matches!(checked, Err(Error::Refused(_))) {
                metrics::counter!(node_common::names::TENANT_REJECTIONS).increment(1);
            }
            checked?;
        }
        drop(view);

        let mut commands = Vec::new();
        for (change, indexes) in removals(&page.steps).into_iter().chain(restores(&page.steps)) {
            let command = Command::history(bucket.id, change);
            commands.push(async move { (metadata.execute(command).await, indexes) });
        }
        let outcomes: Vec<_> = stream::iter(commands)
            .buffered(COMMANDS_IN_FLIGHT)
            .collect()
            .await;
        for (outcome, indexes) in outcomes {
            let results = match outcome.map_err(execute_failed)? {
                Outcome::Deleted(deletions) => deletions.results,
                Outcome::Rejected(other) => {
                    return Err(rejected("ChangeHistory", other, &WriteConditions::default()));
                }
                other => return Err(unexpected("ChangeHistory", &other)),
            };
            for (index, result) in indexes.into_iter().zip(results) {
                let DeleteResult::Rejected(rejection) = result else {
                    continue;
                };
                page.steps[index].1 = match rejection {
                    Rejection::Changed => Step::ChangedLater,
                    Rejection::SourceChanged => Step::Skipped("it has just expired or was purged"),
                    Rejection::RecordTooLarge => {
                        Step::Skipped("its metadata, tags and ACL are too large together")
                    }
                    other => return Err(rejected("ChangeHistory", other, &WriteConditions::default())),
                };
            }
        }
        Ok(())
    }
}

fn removals(steps: &[(ObjectKey, Step)]) -> Vec<Batch> {
    let mut all = Vec::new();
    for (index, (key, step)) in steps.iter().enumerate() {
        if let Step::Remove(version) = *step {
            all.push((
                VersionTarget {
                    key: key.clone(),
                    version,
                },
                index,
            ));
        }
    }
    let batches = all.chunks(MAX_TARGETS).map(|chunk| {
        let (targets, indexes) = chunk.iter().cloned().unzip();
        (HistoryChange::DeleteCurrent(VersionTargets { targets }), indexes)
    });
    batches.collect()
}

fn restores(steps: &[(ObjectKey, Step)]) -> Vec<Batch> {
    let mut chunks: Vec<Vec<(RestoreTarget, usize)>> = Vec::new();
    let mut blobs = 0;
    for (index, (key, step)) in steps.iter().enumerate() {
        let Step::Restore(change) = step else { continue };
        let target = RestoreTarget {
            key: key.clone(),
            version: change.version,
            replaces: change.replaces,
            drops_acl: change.drops_acl,
        };
        blobs += change.blobs;
        match chunks.last_mut() {
            Some(chunk) if chunk.len() < MAX_TARGETS && blobs <= MAX_RESTORED_BLOBS => {
                chunk.push((target, index));
            }
            _ => {
                blobs = change.blobs;
                chunks.push(vec![(target, index)]);
            }
        }
    }
    let batches = chunks.into_iter().map(|chunk| {
        let (targets, indexes) = chunk.into_iter().unzip();
        (HistoryChange::Restore(RestoreTargets { targets }), indexes)
    });
    batches.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::history::Change;

    #[test]
    fn batches_respect_both_limits() {
        let sizes = |count, blobs| -> Vec<usize> {
            let version = raft_machine::history::PRESENT;
            let change = Change {
                replaces: None,
                size: 1,
                drops_acl: false,
                expires: false,
                expires_at_once: false,
                is_public: false,
                is_key_unusable: false,
                version,
                blobs,
            };
            let steps = vec![(ObjectKey::new("key").unwrap(), Step::Restore(change)); count];
            restores(&steps)
                .iter()
                .map(|(_, indexes)| indexes.len())
                .collect()
        };
        assert_eq!(sizes(MAX_TARGETS + 1, 0), [MAX_TARGETS, 1]);
        assert_eq!(sizes(5, MAX_RESTORED_BLOBS / 2), [2, 2, 1]);
    }
}
