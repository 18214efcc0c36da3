//! The tags, ACL, retention and legal hold of a version, and GetObjectAttributes.

use http::header::LAST_MODIFIED;
use http::{HeaderMap, HeaderValue, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use raft_types::commands::{Acl, ObjectChange, TagSet};

use super::parameter::MAX_PAGE;
use super::restore;
use super::{Call, configuration, write_version};
use crate::documents::{self, MAX_OBJECT_TAGS, Permission};
use crate::port::{ObjectDetails, ObjectGateway, Operation, UnixMillis};
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;
use crate::s3::reply::Reply;
use crate::s3::request::Headers;
use crate::s3::time::{http_date, iso8601};
use crate::s3::xml;

pub(super) async fn get<G: ObjectGateway>(
    operation: Operation,
    call: Call<'_, G>,
) -> Result<Reply<G::ReadBody>, S3Error> {
    use Operation as Op;
    let resource = call.resource(match operation {
        Op::GetObjectAcl => Permission::GetObjectAcl,
        Op::GetObjectLegalHold => Permission::GetObjectLegalHold,
        Op::GetObjectRetention => Permission::GetObjectRetention,
        Op::GetObjectTagging => Permission::GetObjectTagging,
        _ => Permission::GetObjectAttributes,
    })?;
    let object = call
        .service
        .gateway
        .describe_object(call.view, call.caller, resource)
        .await?;
    let bucket = &object.bucket;
    let attributes = &object.details.attributes;
    let mut reply = Reply::xml(match operation {
        Op::GetObjectAcl => documents::acl_document(
            &bucket.owner.id,
            if bucket.documents.uses_acls() {
                &attributes.grants
            } else {
                &[]
            },
        ),
        Op::GetObjectTagging => documents::tags_document(&attributes.tags),
        Op::GetObjectAttributes => {
            let after = number(call.headers, "x-amz-part-number-marker")?;
            let limit = number(call.headers, "x-amz-max-parts")?;
            xml::object_attributes(
                &object,
                &wanted(call.headers)?,
                after.unwrap_or(0),
                limit.unwrap_or(MAX_PAGE).min(MAX_PAGE),
            )
        }
        _ if bucket.lock.is_none() => {
            return Err(S3Error::with_message(
                ErrorCode::InvalidRequest,
                "Bucket is missing Object Lock Configuration",
            ));
        }
        Op::GetObjectLegalHold => documents::legal_hold_document(attributes.legal_hold),
        _ => documents::retention_document(attributes.retention.ok_or(ErrorCode::NoObjectRetention)?),
    });
    write_version(&mut reply.headers, object.info.version.as_ref());
    reply
        .headers
        .extend(http_date(object.info.last_modified).map(|date| (LAST_MODIFIED, date)));
    Ok(reply)
}

fn number(headers: &Headers<'_>, name: &'static str) -> Result<Option<u32>, S3Error> {
    let parse = |text: &str| {
        text.parse()
            .map_err(|_| S3Error::invalid_argument(name, text, "The value must be a whole number."))
    };
    headers.amz(name)?.map(parse).transpose()
}

fn wanted<'r>(headers: &Headers<'r>) -> Result<Vec<&'r str>, S3Error> {
    const NAME: &str = "x-amz-object-attributes";
    const KNOWN: [&str; 5] = ["ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"];
    let lines = headers.all_amz().flatten().filter(|(name, _)| *name == NAME);
    let wanted: Vec<_> = lines
        .flat_map(|(_, line)| line.split(','))
        .map(str::trim)
        .collect();
    if wanted.is_empty() || wanted.iter().any(|name| !KNOWN.contains(name)) {
        return Err(S3Error::invalid_argument(
            NAME,
            &wanted.join(","),
            format!("Name one or more of {}.", KNOWN.join(", ")),
        ));
    }
    Ok(wanted)
}

pub(super) async fn change<G: ObjectGateway>(
    operation: Operation,
    call: Call<'_, G>,
    text: &str,
) -> Result<Reply<G::ReadBody>, S3Error> {
    use {ObjectChange as To, Operation as Op, Permission as May};
    let (permission, change) = match operation {
        Op::PutObjectAcl => (
            May::PutObjectAcl,
            To::Acl(Acl {
                grants: configuration::acl(call.headers, text)?,
            }),
        ),
        Op::PutObjectLegalHold => (
            May::PutObjectLegalHold,
            To::LegalHold(documents::parse_legal_hold(text)?),
        ),
        Op::PutObjectRetention => (
            May::PutObjectRetention,
            documents::parse_retention(text)?.map_or(To::NoRetention, To::Retention),
        ),
        Op::PutObjectTagging => (
            May::PutObjectTagging,
            To::Tags(TagSet {
                tags: documents::parse_tags(text, MAX_OBJECT_TAGS)?,
            }),
        ),
        _ => (May::DeleteObjectTagging, To::Tags(TagSet { tags: Vec::new() })),
    };
    let resource = call.resource(permission)?;
    let version = call
        .service
        .gateway
        .change_object(call.view, call.caller, resource, change)
        .await?;
    let mut reply = Reply::empty(if operation == Op::DeleteObjectTagging {
        StatusCode::NO_CONTENT
    } else {
        StatusCode::OK
    });
    write_version(&mut reply.headers, version.as_ref());
    Ok(reply)
}

/// The gateway has left out the tags if the caller may not read them.
pub(super) fn write_tags(headers: &mut HeaderMap, details: &ObjectDetails) {
    let tags = details.attributes.tags.iter();
    let pairs: Vec<_> = tags.map(|tag| (&tag.name, &tag.value)).collect();
    if let Ok(Ok(value)) = serde_urlencoded::to_string(pairs).map(HeaderValue::try_from) {
        headers.insert("x-amz-tagging", value);
    }
}

/// The headers of a read or write that show an object's details.
pub(super) fn write_details(
    headers: &mut HeaderMap,
    ObjectDetails {
        attributes,
        storage_class,
        expiration,
    }: ObjectDetails,
) {
    const ESCAPED: &percent_encoding::AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    let expiration = expiration.and_then(|(time, rule)| {
        Some(format!(
            "expiry-date=\"{}\", rule-id=\"{}\"",
            http_date(time)?.to_str().ok()?,
            utf8_percent_encode(&rule, ESCAPED)
        ))
    });
    let is_archived = restore::is_archived(storage_class.as_deref());
    for (name, value) in [
        ("x-amz-expiration", expiration),
        ("x-amz-restore", is_archived.then(|| restore::RESTORED.to_owned())),
        ("x-amz-storage-class", storage_class),
        (
            "x-amz-tagging-count",
            (!attributes.tags.is_empty()).then(|| attributes.tags.len().to_string()),
        ),
        (
            "x-amz-object-lock-mode",
            attributes
                .retention
                .map(|retention| documents::mode_name(retention.mode).to_owned()),
        ),
        (
            "x-amz-object-lock-retain-until-date",
            attributes
                .retention
                .map(|retention| iso8601(UnixMillis(retention.until.0))),
        ),
        (
            "x-amz-object-lock-legal-hold",
            attributes.legal_hold.then(|| "ON".to_owned()),
        ),
    ] {
        if let Some(Ok(value)) = value.map(HeaderValue::try_from) {
            headers.insert(name, value);
        }
    }
}
