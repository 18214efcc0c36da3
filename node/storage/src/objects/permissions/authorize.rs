//! Looks up the bucket of a request and has [`Decision`] decide on it.

use std::sync::{Arc, OnceLock};

use api_s3::documents::{BucketDocuments, ClientStatements, Permission, PublicAccessBlock};
use api_s3::port::{BucketName, Caller, Error};
use raft_machine::{ReadTables, queries};
use raft_types::records::{ObjectRecord, VersionName};

use super::access::{UsableBucket, missing};
pub(crate) use super::decision::Basis;
use super::decision::{Decision, block_in_force};
use crate::metadata::RequestView;
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;
use crate::objects::translate;

/// A bucket with its documents, on which one caller's access can be decided without reading the state again.
pub(crate) struct Guarded {
    pub(crate) bucket: UsableBucket,
    pub(crate) documents: Arc<BucketDocuments>,
    /// Found by the first decision.
    pub(crate) statements: OnceLock<ClientStatements>,
    /// Whether it was opened through an alias.
    pub(crate) is_past: bool,
    /// The public name of the version that was found, on which a read through an alias is decided.
    pub(crate) version: OnceLock<VersionName>,
    /// Whether it was opened for a replication request of its replication user.
    pub(crate) is_replication: bool,
}

impl Gateway {
    /// Looks a bucket up. Nothing of it may be revealed before [`decide`](Self::decide) allows the request.
    pub(crate) fn guarded(
        &self,
        tables: &impl ReadTables,
        caller: &Caller,
        name: &BucketName,
    ) -> Result<Guarded, Error> {
        let found = translate::bucket_name(name)
            .map(|name| queries::bucket_by_name(tables, &name))
            .transpose();
        let (id, record) = found
            .map_err(state_fault)?
            .flatten()
            .ok_or_else(|| missing(&*self.policy(), caller, name))?;
        crate::objects::sites::standby::check_not_fenced(&*self.policy(), tables, caller, Some(id))?;
        Ok(Guarded {
            documents: self.documents.get(tables, id, &record)?,
            bucket: UsableBucket { id, record },
            statements: OnceLock::new(),
            is_past: false,
            version: OnceLock::new(),
            is_replication: crate::objects::sites::standby::admit_replica(tables, caller, id)?,
        })
    }

    /// Decides a request. `key` is an object's key, a listing's prefix, or empty.
    pub(crate) fn decide(
        &self,
        caller: &Caller,
        guarded: &Guarded,
        permission: Permission,
        key: &str,
        object: Option<&ObjectRecord>,
    ) -> Result<Basis, Error> {
        Decision {
            users: &*self.policy(),
            caller,
            guarded,
            permission,
            key,
            object,
        }
        .decide()
    }

    /// Whether a Deny of the policy applies, for a permission that is otherwise included in another one.
    pub(crate) fn is_denied(
        &self,
        caller: &Caller,
        guarded: &Guarded,
        permission: Permission,
        key: &str,
    ) -> bool {
        Decision {
            users: &*self.policy(),
            caller,
            guarded,
            permission,
            key,
            object: None,
        }
        .is_denied_by_policy()
    }

    /// The public access block that is in force for a bucket.
    pub(crate) fn block(&self, documents: &BucketDocuments) -> PublicAccessBlock {
        block_in_force(&*self.policy(), documents)
    }

    /// The bucket, if the caller has a permission that does not depend on an existing object.
    pub(crate) fn authorize(
        &self,
        tables: &impl ReadTables,
        caller: &Caller,
        bucket: &BucketName,
        permission: Permission,
        key: &str,
    ) -> Result<UsableBucket, Error> {
        let guarded = self.guarded(tables, caller, bucket)?;
        self.decide(caller, &guarded, permission, key, None)?;
        Ok(guarded.bucket)
    }

    /// [`guarded`](Self::guarded), without blocking on the disk.
    pub(crate) async fn open_guarded(
        &self,
        view: &RequestView,
        caller: &Caller,
        bucket: &BucketName,
    ) -> Result<Guarded, Error> {
        let context = (self.clone(), caller.clone(), bucket.clone());
        Ok(view
            .query(context, |view, (gateway, caller, bucket)| {
                gateway.guarded(view.tables(), caller, bucket)
            })
            .await?
            .1)
    }

    /// [`authorize`](Self::authorize), without blocking on the disk.
    pub(crate) async fn authorized(
        &self,
        view: &RequestView,
        caller: &Caller,
        bucket: &BucketName,
        permission: Permission,
        key: &str,
    ) -> Result<Guarded, Error> {
        let guarded = self.open_guarded(view, caller, bucket).await?;
        self.decide(caller, &guarded, permission, key, None)?;
        Ok(guarded)
    }
}
