//! PutBucketVersioning and ListObjectVersions.

use bytes::Bytes;
use http::StatusCode;
use http_body::Body;

use super::document::{self, MAX_CONFIGURATION};
use super::list_metadata;
use super::{Call, list};
use crate::port::VersionContent;
use crate::port::{ListCursor, ListVersions, ObjectGateway, VersionId};
use crate::s3::body::BodyKind;
use crate::s3::error::S3Error;
use crate::s3::incoming::Payload;
use crate::s3::reply::Reply;
use crate::s3::xml;

pub(super) async fn put_versioning<G, B>(
    call: Call<'_, G>,
    payload: Payload<B>,
) -> Result<Reply<G::ReadBody>, S3Error>
where
    G: ObjectGateway,
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let service = call.service;
    let bucket = call.bucket()?.clone();
    let document = document::read(
        service,
        call.parts,
        payload,
        BodyKind::Document,
        MAX_CONFIGURATION,
    )
    .await?;
    let versioning = xml::read_versioning(&document.bytes)?;
    service
        .gateway
        .set_versioning(call.view, call.caller, bucket, versioning)
        .await?;
    Ok(Reply::empty(StatusCode::OK))
}

pub(super) async fn list_versions<G: ObjectGateway>(
    call: Call<'_, G>,
) -> Result<Reply<G::ReadBody>, S3Error> {
    let (echo, mut keys) = list::parse(&call)?;
    let key = call.query.non_empty("key-marker");
    let version = call.query.non_empty("version-id-marker");
    if let (None, Some(version)) = (key, version) {
        let message = "A version-id marker cannot be specified without a key marker.";
        return Err(S3Error::invalid_argument("version-id-marker", version, message));
    }
    keys.after = key.map(|key| ListCursor(key.to_owned()));
    let request = ListVersions {
        keys,
        after_version: version.map(VersionId::new),
    };
    let bucket = call.bucket()?;
    let gateway = &call.service.gateway;
    let page = gateway
        .list_versions(call.view, call.caller.clone(), request)
        .await?;
    let mut described = None;
    if list_metadata::is_requested(call.query) {
        let objects = Vec::from_iter(page.versions.iter().filter_map(|listed| match &listed.content {
            VersionContent::Object(entry) => Some((entry.key.clone(), Some(listed.version.clone()))),
            VersionContent::DeleteMarker(..) => None,
        }));
        described = Some(
            Box::pin(list_metadata::describe(
                gateway,
                call.id,
                &call.caller,
                bucket,
                objects,
            ))
            .await?,
        );
    }
    let echo = xml::ListEcho {
        described: described.as_ref(),
        ..echo
    };
    Ok(Reply::xml(xml::version_list(&echo, key, version, &page)))
}
