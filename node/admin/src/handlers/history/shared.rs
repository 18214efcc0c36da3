//! Commands, conversions and errors that the history calls share.

use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;

use api_admin::proto::KeyNote;
use api_s3::port::{Caller, Credential, Error as S3Error, SecretKey};
use node_config::OPERATOR;
use node_identity::grants::CONSOLE_ADMIN;
use raft::View;
use raft_types::history::HistoryChange;
use raft_types::records::BucketRecord;
use raft_types::{BucketId, BucketName, Command, ObjectKey, Outcome, Rejection};

use crate::base::error::Error;
use crate::base::service::{AdminService, invalid, no_leader};

impl AdminService {
    /// A query that may read users' quotas and grants. Only S3 requests wait for those to be current, so without this a
    /// change that was just acknowledged could be missed.
    pub(crate) async fn query_with_access<R: Send + 'static>(
        &self,
        question: impl FnOnce(&View) -> Result<R, Error> + Send + 'static,
    ) -> Result<R, Error> {
        let view = self.metadata.view(self.metadata.barrier()).await;
        let view = view.map_err(|_| no_leader())?;
        let access = &self.gateway.parts.access;
        access.as_of(&view).await.map_err(gateway_failed)?;
        drop(view);
        self.query(question).await
    }
}

pub(super) fn parse<T: FromStr<Err: Display>>(text: &str) -> Result<T, Error> {
    text.parse::<T>().map_err(invalid)
}

pub(super) fn key_note(key: &ObjectKey, text: &str) -> KeyNote {
    KeyNote {
        key: key.as_str().to_owned(),
        note: text.to_owned(),
    }
}

/// Executes a change whose preconditions the caller has checked, so that most rejections mean a race.
pub(super) async fn execute(
    service: &AdminService,
    bucket: BucketId,
    change: HistoryChange,
) -> Result<Outcome, Error> {
    let outcome = service.metadata.execute(Command::history(bucket, change)).await;
    let rejection = match outcome? {
        Outcome::Rejected(rejection) => rejection,
        outcome => return Ok(outcome),
    };
    Err(match rejection {
        Rejection::Changed
        | Rejection::NoSuchRow
        | Rejection::NoSuchBucket
        | Rejection::BucketExists(_)
        | Rejection::Locked => {
            Error::Changed("the bucket, its history or a lock has just changed; try again".to_owned())
        }
        Rejection::ExternalContent => Error::Refused(
            "a snapshot cannot keep objects that are still at the source of an import or migration; \
             `holdfast admin transfers` shows what is left to copy"
                .to_owned(),
        ),
        Rejection::RebuildPending => gateway_failed(S3Error::ReadOnly),
        other => Error::Internal(format!("the change was rejected: {other:?}")),
    })
}

pub(crate) fn gateway_failed(error: S3Error) -> Error {
    match error {
        S3Error::Unavailable { .. } | S3Error::SlowDown { .. } => Error::Unavailable(
            "the leader or a backend is unavailable or busy; see `holdfast admin status`, and try again"
                .to_owned(),
        ),
        S3Error::ReadOnly => Error::Refused(
            "the cluster is read-only until `holdfast admin backups rebuild accept`".to_owned(),
        ),
        S3Error::Internal => Error::Internal("the request failed; the node's log has the cause".to_owned()),
        other => Error::Refused(other.to_string()),
    }
}

/// Acts in the name of a bucket's owner, with the rights of the console's admin login.
pub(crate) fn as_owner(bucket: &BucketRecord) -> Caller {
    Caller::verified(Arc::new(Credential {
        access_key: CONSOLE_ADMIN.into(),
        user: bucket.owner.as_str().into(),
        secret: SecretKey::new(String::new()),
    }))
}

/// Describes the problem if the bucket's owner was removed.
pub(super) fn missing_owner(service: &AdminService, bucket: &BucketRecord) -> Option<String> {
    let owner = bucket.owner.as_str();
    let exists = owner == OPERATOR || service.gateway.parts.access.policy().has_user(owner);
    (!exists).then(|| format!("the bucket's owner {owner} no longer exists; name another with `holdfast admin buckets set-owner`"))
}

/// A user or role, other than the bucket's owner, that has a grant on `name`.
pub(super) fn other_grantee(
    service: &AdminService,
    bucket: &BucketRecord,
    name: &BucketName,
) -> Option<String> {
    let grantees = service.gateway.parts.access.policy().grantees(name.as_str());
    grantees
        .into_iter()
        .filter(|user| user.as_str() != bucket.owner.as_str())
        .min()
}

/// Checks that a bucket's objects may appear in a bucket that is created or brought back as `name`.
pub(super) async fn check_name(
    service: &AdminService,
    bucket: &BucketRecord,
    name: &BucketName,
) -> Result<(), Error> {
    let owner = as_owner(bucket);
    service
        .gateway
        .check_new_bucket(&owner, name)
        .await
        .map_err(gateway_failed)?;
    match other_grantee(service, bucket, name) {
        Some(other) if *name != bucket.name => Err(Error::Refused(format!(
            "the name {name} is granted to {other}, who could read the objects; choose another name"
        ))),
        _ => Ok(()),
    }
}

/// A key or prefix for the audit log, unless this node keeps keys out of its logs.
pub(super) fn loggable<'a>(service: &AdminService, key: &'a str) -> Option<&'a str> {
    service
        .config
        .lock()
        .node
        .request_labels
        .object_keys
        .then_some(key)
}
