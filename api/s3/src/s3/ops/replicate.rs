//! The requests of another cluster that replicates to a bucket.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, USER_AGENT};
use http::{HeaderValue, StatusCode};
use raft_types::Record;
use raft_types::feature_level::window;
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
    // Only the handler that opens a sealed request can tell whether an old site may make it.
    if !matches!(request, PeerRequest::Sealed(_))
        && let Some(agent) = call.parts.headers.get(USER_AGENT)
    {
        // With this code, the sender keeps its versions pending.
        window::check_site(agent.as_bytes())
            .map_err(|too_old| S3Error::with_message(ErrorCode::InvalidBucketState, too_old.to_string()))?;
    }
    let bucket = call.bucket()?.clone();
    let gateway = &call.service.gateway;
    let response = gateway.replicate(call.view, call.caller, bucket, request).await?;
    let mut reply = Reply::empty(StatusCode::OK);
    let content_type = HeaderValue::from_static(replication::CONTENT_TYPE);
    reply.headers.insert(CONTENT_TYPE, content_type);
    reply.content = Content::Whole(response.encode());
    Ok(reply)
}
