//! The requests of another cluster that replicates to a bucket.

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode};
use raft_types::Record;
use raft_types::replication::{self, PeerRequest};

use super::Call;
use crate::port::ObjectGateway;
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;
use crate::s3::reply::{Content, Reply};

pub(super) async fn replicate<G: ObjectGateway>(
    call: Call<'_, G>,
    body: Bytes,
) -> Result<Reply<G::ReadBody>, S3Error> {
    let request = PeerRequest::decode(body).map_err(|_| {
        let message = "The body is not a replication request that this release knows.";
        S3Error::with_message(ErrorCode::InvalidRequest, message)
    })?;
    let bucket = call.bucket()?.clone();
    let gateway = &call.service.gateway;
    let response = gateway.replicate(call.view, call.caller, bucket, request).await?;
    let mut reply = Reply::empty(StatusCode::OK);
    let content_type = HeaderValue::from_static(replication::CONTENT_TYPE);
    reply.headers.insert(CONTENT_TYPE, content_type);
    reply.content = Content::Whole(response.encode());
    Ok(reply)
}
