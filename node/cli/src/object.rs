//! `holdfast admin buckets object stat`.

use api_admin::proto::classes_client::ClassesClient;
use api_admin::proto::{ListShardsRequest, ObjectStat, StatObjectRequest, StoredShard};
use api_admin::{AdminConnection, CallError};
use serde::Serialize;

#[derive(Serialize)]
pub(crate) struct ObjectReport {
    #[serde(flatten)]
    pub(crate) object: ObjectStat,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) shards: Vec<StoredShard>,
}

/// Fetches all pages of an object's blob list.
pub(crate) async fn stat(
    node: &AdminConnection,
    request: StatObjectRequest,
) -> Result<ObjectReport, CallError> {
    let mut object = node.admin().stat_object(request.clone()).await?.into_inner();
    let mut shards = shards_of(node, &object).await?;
    while let Some(from) = object.next {
        let more = StatObjectRequest {
            from,
            // Pin the version, in case the key is overwritten between pages.
            version: Some(object.version.clone()),
            ..request.clone()
        };
        let more = node.admin().stat_object(more).await?.into_inner();
        shards.extend(shards_of(node, &more).await?);
        object.blobs.extend(more.blobs);
        object.next = more.next;
    }
    Ok(ObjectReport { object, shards })
}

async fn shards_of(node: &AdminConnection, page: &ObjectStat) -> Result<Vec<StoredShard>, CallError> {
    let request = ListShardsRequest {
        blobs: page.blobs.iter().map(|blob| blob.id.clone()).collect(),
    };
    let list = ClassesClient::new(node.channel()).list_shards(request).await?;
    Ok(list.into_inner().shards)
}
