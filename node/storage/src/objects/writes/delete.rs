//! DELETE of one object or many.

use api_s3::port::{
    BucketName, Caller, DeleteObject, DeleteVersion, DeletedObject, Error, Intent, WriteConditions,
};
use raft_machine::queries::{self, Lookup};
use raft_machine::{ReadTables, public_ids};
use raft_types::commands::{DeleteObjects, DeleteTarget};
use raft_types::limits::DELETE_KEYS;
use raft_types::records::VersionName;
use raft_types::{BucketId, Command, DeleteResult, Outcome, PrincipalName};

use crate::metadata::RequestView;
use crate::metadata::lock_time::LockClockLead;
use crate::objects::bucket::buckets::writer;
use crate::objects::errors::{execute_failed, rejected, state_fault, unexpected};
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::UsableBucket;
use crate::objects::permissions::authorize::{Basis, Guarded};
use crate::objects::translate;
use api_s3::documents::Permission;

/// A deletion that is allowed.
struct Allowed {
    target: DeleteVersion,
    bypasses_governance: bool,
}

impl Gateway {
    /// Authorizes each key for itself.
    pub(crate) async fn do_delete_objects(
        &self,
        view: RequestView,
        caller: Caller,
        bucket: BucketName,
        objects: Vec<DeleteVersion>,
    ) -> Result<Vec<Result<DeletedObject, Error>>, Error> {
        let guarded = self.open_guarded(&view, &caller, &bucket).await?;
        let has_attached = crate::objects::permissions::attached::all(&*self.policy(), &caller)
            .next()
            .is_some();
        let has_policy =
            has_attached || guarded.documents.policy.is_some() || caller.session_policy().is_some();
        let is_costly = objects.len() > 1 && has_policy;
        let gateway = self.clone();
        let requester = caller.clone();
        let check = move || {
            let checks = gateway.check_deletions(&requester, &guarded, objects);
            (checks, guarded)
        };
        let (mut results, guarded) = if is_costly {
            raft_time::spawn_blocking(check)
                .await
                .map_err(|_| Error::Internal)?
        } else {
            check()
        };
        let is_any_allowed = results.iter().any(Result::is_ok);
        if results.iter().flatten().any(|one| one.target.version.is_some()) {
            let id = guarded.bucket.id;
            let located = view.query_on_disk((), move |view, ()| {
                Ok(results
                    .into_iter()
                    .map(|one| locate(view.tables(), id, one?))
                    .collect::<Vec<_>>())
            });
            results = located.await?.1;
        }
        let mut allowed = Vec::new();
        let checks: Vec<_> = results
            .into_iter()
            .map(|result| result.map(|deletion| allowed.push(deletion)))
            .collect();
        if !is_any_allowed
            && !self
                .decide(&caller, &guarded, Permission::GetBucketLocation, "", None)
                .is_ok_and(|basis| basis == Basis::Membership || has_attached)
        {
            return Err(Error::AccessDenied);
        }
        let mut results = self
            .delete_allowed(view, &caller, guarded, allowed)
            .await?
            .into_iter();
        Ok(checks
            .into_iter()
            .map(|check| check.and_then(|()| results.next().unwrap_or(Err(Error::Internal))))
            .collect())
    }

    fn check_deletions(
        &self,
        caller: &Caller,
        guarded: &Guarded,
        targets: Vec<DeleteVersion>,
    ) -> Vec<Result<Allowed, Error>> {
        let check = |target: DeleteVersion| {
            let caller = caller.clone().intending(Intent::Delete(&target));
            let key = target.object.key.as_str();
            let permission = Permission::DeleteObject.of_version(target.version.is_some());
            self.decide(&caller, guarded, permission, key, None)?;
            Ok(Allowed {
                bypasses_governance: self.bypasses_governance(&caller, guarded, key),
                target,
            })
        };
        targets.into_iter().map(check).collect()
    }

    /// One command for each hundred keys. When one of them does not get through, the outcomes of those
    /// before it stand, and the rest are answered as unknown.
    async fn delete_allowed(
        &self,
        view: RequestView,
        caller: &Caller,
        guarded: Guarded,
        objects: Vec<Allowed>,
    ) -> Result<Vec<Result<DeletedObject, Error>>, Error> {
        if objects.iter().any(|allowed| allowed.target.version.is_some())
            && let Some(lead) = self.update_lock_clock(&view, &guarded).await?
        {
            check_retentions(&view, guarded.bucket.id, &objects, lead).await?;
        }
        let bypasses = |allowed: &Allowed| allowed.bypasses_governance;
        let bucket = &guarded.bucket;
        for allowed in &objects {
            let object = &allowed.target.object;
            self.prepare_write(&view, bucket, &object.key, &object.conditions)
                .await?;
        }
        let &UsableBucket { id, ref record } = bucket;
        // With transfers each key can write more rows.
        let batch_size = if record.transfers == 0 {
            DELETE_KEYS
        } else {
            DELETE_KEYS / 2
        };
        drop(view);
        let owner = writer(caller, record)?;
        let mut results = Vec::with_capacity(objects.len());
        let mut lost = None;
        let batches: Vec<_> = objects
            .chunk_by(|one, next| bypasses(one) == bypasses(next))
            .flat_map(|run| run.chunks(batch_size))
            .collect();
        for batch in batches {
            if lost.is_none() {
                match self
                    .delete_batch(id, owner.clone(), batch, batch.first().is_some_and(bypasses))
                    .await
                {
                    Ok(outcomes) => {
                        results.extend(outcomes);
                        continue;
                    }
                    Err(error) if results.is_empty() => return Err(error),
                    Err(error) => lost = Some(error),
                }
            }
            let error = lost.clone().unwrap_or(Error::Internal);
            results.extend(batch.iter().map(|_| Err(error.clone())));
        }
        Ok(results)
    }

    async fn delete_batch(
        &self,
        bucket: BucketId,
        owner: Option<PrincipalName>,
        batch: &[Allowed],
        bypasses_governance: bool,
    ) -> Result<Vec<Result<DeletedObject, Error>>, Error> {
        let parsed: Vec<_> = batch.iter().map(|allowed| target(&allowed.target)).collect();
        let targets: Vec<_> = parsed.iter().flatten().cloned().collect();
        if targets.is_empty() {
            return Ok(parsed.into_iter().filter_map(Result::err).map(Err).collect());
        }
        let sent = targets.len();
        let command = if bypasses_governance {
            Command::DeleteBypassingGovernance
        } else {
            Command::DeleteObjects
        };
        let command = command(DeleteObjects {
            bucket,
            targets,
            owner,
        });
        let deletions = match self
            .parts
            .metadata
            .execute(command)
            .await
            .map_err(execute_failed)?
        {
            Outcome::Deleted(deletions) => deletions,
            Outcome::Rejected(other) => {
                return Err(rejected("DeleteObjects", other, &WriteConditions::default()));
            }
            other => return Err(unexpected("DeleteObjects", &other)),
        };
        if deletions.results.len() != sent {
            return Err(unexpected("DeleteObjects", &Outcome::Deleted(deletions)));
        }
        let mut results = deletions.results.into_iter();
        let outcomes = parsed.into_iter().zip(batch).map(|(target, request)| {
            target?;
            deleted(results.next().ok_or(Error::Internal)?, &request.target.object)
        });
        Ok(outcomes.collect())
    }
}

/// Replaces the id of a deletion with the version's position.
fn locate(tables: &impl ReadTables, bucket: BucketId, mut allowed: Allowed) -> Result<Allowed, Error> {
    let DeleteTarget { key, version, .. } = target(&allowed.target)?;
    if let Some(name) = version {
        // If this id once had a local meaning, a retry would delete a second version.
        if let Some(replica) = public_ids::by_source_id(tables, bucket, &key, name).map_err(state_fault)? {
            let local = VersionName::Id(public_ids::of(tables, bucket, replica).map_err(state_fault)?);
            return Err(translate::needs_local_id(&translate::port_version(local)));
        }
        let position = public_ids::resolve(tables, bucket, &key, name).map_err(state_fault)?;
        allowed.target.version = Some(translate::port_version(position));
    }
    Ok(allowed)
}

/// Refuses the whole request if it names a version that only the lock clock's lead would release.
async fn check_retentions(
    view: &RequestView,
    bucket: BucketId,
    objects: &[Allowed],
    lead: LockClockLead,
) -> Result<(), Error> {
    for allowed in objects {
        let Ok(DeleteTarget {
            key,
            version: Some(version),
            ..
        }) = target(&allowed.target)
        else {
            continue;
        };
        let lookup = view.query(key, move |view, key| {
            queries::lookup(view.tables(), bucket, key, Some(&version)).map_err(state_fault)
        });
        if let (_, Lookup::Object(object)) = lookup.await? {
            lead.check(&object, None, allowed.bypasses_governance)?;
        }
    }
    Ok(())
}

fn target(DeleteVersion { object, version }: &DeleteVersion) -> Result<DeleteTarget, Error> {
    Ok(DeleteTarget {
        key: translate::object_key(&object.key).ok_or(Error::Internal)?,
        version: version.as_ref().map(translate::version_name).transpose()?,
        conditions: translate::conditions(&object.conditions),
    })
}

fn deleted(result: DeleteResult, object: &DeleteObject) -> Result<DeletedObject, Error> {
    match result {
        DeleteResult::Gone(gone) => {
            let marker = gone.marker.or(gone.removed.filter(|_| gone.removed_marker));
            Ok(DeletedObject {
                marker: marker.map(translate::port_version),
            })
        }
        DeleteResult::Rejected(other) => Err(rejected("DeleteObjects", other, &object.conditions)),
    }
}
