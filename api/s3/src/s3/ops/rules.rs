//! The notification, replication and website configurations of a bucket. The gateway validates them.

use http::{Method, StatusCode};
use raft_types::records::DocumentKind;

use super::Call;
use crate::documents::Permission;
use crate::documents::notification::NotificationRules;
use crate::port::{ObjectGateway, Operation};
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;
use crate::s3::reply::Reply;
use crate::s3::xml::constant;

fn document_of(operation: Operation) -> Result<(DocumentKind, Permission), ErrorCode> {
    use {DocumentKind as Kind, Operation as Op, Permission as May};
    Ok(match operation {
        Op::GetBucketNotificationConfiguration => (Kind::Notification, May::GetBucketNotification),
        Op::PutBucketNotificationConfiguration => (Kind::Notification, May::PutBucketNotification),
        Op::GetBucketReplication => (Kind::Replication, May::GetReplicationConfiguration),
        Op::PutBucketReplication | Op::DeleteBucketReplication => {
            (Kind::Replication, May::PutReplicationConfiguration)
        }
        Op::GetBucketWebsite => (Kind::Website, May::GetBucketWebsite),
        Op::PutBucketWebsite => (Kind::Website, May::PutBucketWebsite),
        Op::DeleteBucketWebsite => (Kind::Website, May::DeleteBucketWebsite),
        _ => return Err(ErrorCode::NotImplemented),
    })
}

pub(super) async fn get<G: ObjectGateway>(
    operation: Operation,
    call: Call<'_, G>,
) -> Result<Reply<G::ReadBody>, S3Error> {
    let (kind, permission) = document_of(operation)?;
    let resource = call.resource(permission)?;
    let gateway = &call.service.gateway;
    let text = gateway
        .bucket_rules(call.view, call.caller, resource, kind)
        .await?;
    match (text, kind) {
        (Some(text), DocumentKind::Notification) => {
            Ok(Reply::xml(NotificationRules::parse(&text)?.into_client_xml()))
        }
        (Some(text), _) => Ok(Reply::xml(text)),
        (None, DocumentKind::Replication) => Err(ErrorCode::NoReplicationConfiguration.into()),
        (None, DocumentKind::Website) => Err(ErrorCode::NoSuchWebsiteConfiguration.into()),
        (None, DocumentKind::Notification) => Ok(Reply::xml(constant("NotificationConfiguration", ""))),
        (None, _) => Err(ErrorCode::NotImplemented.into()),
    }
}

/// Puts or deletes a configuration. A delete has an empty `text`.
pub(super) async fn change<G: ObjectGateway>(
    operation: Operation,
    call: Call<'_, G>,
    text: &str,
) -> Result<Reply<G::ReadBody>, S3Error> {
    let (kind, permission) = document_of(operation)?;
    let status = if call.parts.method == Method::DELETE {
        StatusCode::NO_CONTENT
    } else if text.is_empty() {
        return Err(S3Error::with_message(
            ErrorCode::MalformedXml,
            "The request has no configuration in its body.",
        ));
    } else {
        StatusCode::OK
    };
    let resource = call.resource(permission)?;
    let gateway = &call.service.gateway;
    gateway
        .put_bucket_rules(call.view, call.caller, resource, kind, text.to_owned())
        .await?;
    Ok(Reply::empty(status))
}
