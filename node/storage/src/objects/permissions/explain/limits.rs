//! What can still refuse a request that the access decision allows.

use std::time::Duration;

use api_s3::documents::Permission;
use api_s3::port::Error;
use raft::View;
use raft_machine::{ReadTables, queries};
use raft_types::commands::{BucketTarget, ConfigureBucket, SetVersioning};
use raft_types::records::{Action, BucketDocument, BucketDocumentKind, ObjectRecord, Versioning};
use raft_types::{BucketId, Command, MillisUtc};

use super::{Explanation, denial, needs_object, stored_key};
use crate::metadata::lock_time::lock_time;
use crate::objects::bucket::configuration::check_deletable;
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::owned_bucket;
use crate::objects::permissions::decision::Decision;

impl Gateway {
    pub(super) fn explain_limits(
        &self,
        tables: &View,
        decision: &Decision<'_>,
        object: Option<&ObjectRecord>,
        size: u64,
    ) -> Result<Option<Explanation>, Error> {
        let actions = decision.permission.key_actions();
        let is_write = actions.contains(&Action::Write) || actions.contains(&Action::Delete);
        if is_write && queries::rebuild_pending(tables).map_err(state_fault)? {
            let reason = "The cluster is read-only until its rebuild is accepted. See `holdfast admin backups rebuild`.";
            return Ok(Some(Explanation::denied("read_only", reason)));
        }
        if is_declared(tables, decision)? {
            let reason = "This is declared in the configuration. Change it there, under `buckets`.";
            return Ok(Some(Explanation::denied("declared", reason)));
        }
        let bucket = &decision.guarded.bucket;
        match (decision.permission, object) {
            (Permission::PutObject, _) => {
                let chosen = self.choose_key(tables, decision.caller, decision.guarded);
                if let Some(denied) = denial("named_key", chosen.map(drop))? {
                    return Ok(Some(denied));
                }
                let key = stored_key(decision.key);
                denial(
                    "quota",
                    self.check_bucket_quota(tables, decision.caller, bucket, key.as_ref(), size),
                )
            }
            (Permission::GetObject | Permission::GetObjectVersion, Some(object)) => denial(
                "named_key",
                self.check_read_key(tables, Some(decision.caller), bucket.id, object),
            ),
            (Permission::DeleteBucket, _) => {
                let owned = owned_bucket(decision.users, decision.caller, bucket.clone());
                let reason = format!("Only its owner, {}, can delete the bucket.", bucket.record.owner);
                if owned.is_err() {
                    return Ok(Some(Explanation::denied("not_owner", reason)));
                }
                denial(
                    "public_access_block",
                    check_deletable(decision.users, decision.caller, &decision.guarded.documents),
                )
            }
            (Permission::DeleteObjectVersion, Some(object)) => self.explain_lock(tables, decision, object),
            (permission, None) if needs_object(permission) => Ok(Self::explain_absence(decision)),
            _ => Ok(None),
        }
    }

    fn explain_absence(decision: &Decision<'_>) -> Option<Explanation> {
        let reason = "This would be allowed, but the object does not exist. Without s3:ListBucket, the caller gets \
                      AccessDenied instead of NoSuchKey.";
        (!decision.reveals_absence()).then(|| Explanation::denied("no_such_key", reason))
    }

    fn explain_lock(
        &self,
        tables: &impl ReadTables,
        decision: &Decision<'_>,
        object: &ObjectRecord,
    ) -> Result<Option<Explanation>, Error> {
        let Some(attributes) = object.attributes() else {
            return Ok(None);
        };
        if attributes.legal_hold {
            let reason = "This version is under legal hold. Lift the hold first.";
            return Ok(Some(Explanation::denied("legal_hold", reason)));
        }
        let now = self.lock_time(tables)?;
        let bypasses = self.bypasses_governance(decision.caller, decision.guarded, decision.key);
        let Some(retention) = attributes
            .retention
            .filter(|retention| retention.is_binding(now, bypasses))
        else {
            return Ok(None);
        };
        let remedy = if retention.is_binding(now, true) {
            "Compliance mode cannot be bypassed."
        } else {
            "A caller with s3:BypassGovernanceRetention can ask to bypass it."
        };
        let until = jiff::Timestamp::from_millisecond(retention.until.0.cast_signed())
            .unwrap_or(jiff::Timestamp::MAX);
        let reason = format!("Object Lock retains this version until {until}. {remedy}");
        Ok(Some(Explanation::denied("retention", reason)))
    }

    /// The time to which a deletion would first advance the lock clock.
    pub(crate) fn lock_time(&self, tables: &impl ReadTables) -> Result<Option<MillisUtc>, Error> {
        let stored = queries::lock_clock(tables).map_err(state_fault)?;
        Ok(match self.observe_lock_clock(stored, Duration::ZERO) {
            Some(Command::AdvanceLockClock(advance)) => Some(advance.to),
            _ => lock_time(tables, self.parts.metadata.agreed_time()).map_err(state_fault)?,
        })
    }
}

/// Whether the request changes something that the configuration declares.
fn is_declared(tables: &impl ReadTables, decision: &Decision<'_>) -> Result<bool, Error> {
    let bucket = &decision.guarded.bucket;
    let change = match decision.permission {
        Permission::DeleteBucket => return Ok(decision.users.is_configured(bucket.record.name.as_str())),
        Permission::PutBucketVersioning => toggle_versioning(bucket.id, bucket.record.versioning),
        Permission::PutBucketPolicy | Permission::DeleteBucketPolicy => {
            delete_document(bucket.id, BucketDocumentKind::Policy)
        }
        Permission::PutBucketCORS => delete_document(bucket.id, BucketDocumentKind::Cors),
        Permission::PutLifecycleConfiguration => delete_document(bucket.id, BucketDocumentKind::Lifecycle),
        _ => return Ok(false),
    };
    queries::conflicts_with_declaration(tables, &change).map_err(state_fault)
}

fn toggle_versioning(bucket: BucketId, current: Versioning) -> Command {
    let versioning = if current == Versioning::Enabled {
        Versioning::Suspended
    } else {
        Versioning::Enabled
    };
    Command::SetVersioning(SetVersioning { bucket, versioning })
}

/// Represents any change of the document, because a simulated request has no body.
fn delete_document(bucket: BucketId, kind: BucketDocumentKind) -> Command {
    Command::ConfigureBucket(Box::new(ConfigureBucket {
        bucket: BucketTarget::Existing(bucket),
        documents: vec![BucketDocument {
            kind,
            text: String::new(),
        }],
        lock: None,
    }))
}
