//! Bucket and object ACLs. The only ACL is the private one, in which the bucket owner has full control.

use bytes::Bytes;
use http::StatusCode;
use http_body::Body;

use super::Call;
use super::document::{self, MAX_CONFIGURATION};
use crate::port::ObjectGateway;
use crate::s3::body::BodyKind;
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;
use crate::s3::incoming::Payload;
use crate::s3::reply::Reply;
use crate::s3::xml;

pub(super) async fn get_acl<G: ObjectGateway>(call: Call<'_, G>) -> Result<Reply<G::ReadBody>, S3Error> {
    Ok(Reply::xml(xml::private_acl(&call.owner().await?)))
}

/// Accepts the private ACL and refuses any other. A canned ACL was already checked with the other headers.
pub(super) async fn put_acl<G, B>(
    call: Call<'_, G>,
    payload: Payload<B>,
) -> Result<Reply<G::ReadBody>, S3Error>
where
    G: ObjectGateway,
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let document = document::read(
        call.service,
        call.parts,
        payload,
        BodyKind::Document,
        MAX_CONFIGURATION,
    )
    .await?;
    let is_canned = document.bytes.is_empty() && call.headers.amz("x-amz-acl")?.is_some();
    let owner = call.owner().await?;
    if !is_canned && !xml::is_private_acl(&document.bytes, &owner)? {
        let message = "ACLs other than FULL_CONTROL for the bucket owner are not implemented.";
        return Err(S3Error::with_message(ErrorCode::NotImplemented, message));
    }
    Ok(Reply::empty(StatusCode::OK))
}
