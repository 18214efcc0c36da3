//! MinIO's `metadata=true`, which lists objects with their metadata and tags.

use std::collections::HashMap;

use futures_util::{StreamExt, stream};

use crate::documents::Permission;
use crate::port::{
    BucketName, Caller, Error, ObjectDescription, ObjectGateway, ObjectKey, Operation, RequestId,
    RequestInfo, Resource, VersionId,
};
use crate::s3::request::Query;

/// Concurrent lookups share a read barrier.
const CONCURRENCY: usize = 100;

pub(crate) type Descriptions = HashMap<(ObjectKey, Option<VersionId>), ObjectDescription>;

/// Each object is authorized as a read. Those that the caller cannot read, or that are gone, are left out.
pub(super) async fn describe<G: ObjectGateway>(
    gateway: &G,
    id: RequestId,
    caller: &Caller,
    bucket: &BucketName,
    objects: Vec<(ObjectKey, Option<VersionId>)>,
) -> Result<Descriptions, Error> {
    let info = &RequestInfo {
        id,
        operation: Operation::GetObjectAttributes,
    };
    let look_up = |(key, version): (ObjectKey, Option<VersionId>)| async move {
        let (view, _) = gateway.identify(gateway.begin(info), caller.access_key()).await?;
        let resource = Resource {
            bucket: bucket.clone(),
            key: Some(key.clone()),
            permission: Permission::GetObject.of_version(version.is_some()),
            version: version.clone(),
        };
        Ok((
            (key, version),
            gateway.describe_object(view, caller.clone(), resource).await?,
        ))
    };
    let results: Vec<_> = stream::iter(objects)
        .map(look_up)
        .buffer_unordered(CONCURRENCY)
        .collect()
        .await;
    let is_kept = |result: &Result<_, Error>| {
        matches!(
            result,
            Ok(_) | Err(Error::Unavailable { .. } | Error::SlowDown { .. } | Error::Internal)
        )
    };
    results.into_iter().filter(is_kept).collect()
}

pub(super) fn is_requested(query: &Query<'_>) -> bool {
    query.get("metadata") == Some("true")
}
