//! Names the cause when a request was meant for another API or addressing style, or a proxy has changed it.

use std::net::Ipv4Addr;

use http::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use http::request::Parts;

use super::ErrorCode;
use super::error::S3Error;
use super::request::Query;
use super::service::Inner;
use crate::documents::Permission;
use crate::port::{BucketName, Caller, ObjectGateway, Operation, RequestInfo, Resource};

const BY_HOST_NAME: &str = "To name a bucket in the host name, an operator must set server.domain. Or switch the client to path-style addressing.";

pub(super) fn explain(parts: &Parts, error: S3Error, has_domain: bool) -> S3Error {
    let path = parts.uri.path();
    let forwarded_host = parts.headers.get("x-forwarded-host");
    match error.code() {
        // A bucket may have this name.
        code if path.starts_with("/minio/admin/v") && code != ErrorCode::NoSuchKey => S3Error::with_message(
            ErrorCode::NotImplemented,
            "MinIO's admin API is not implemented. Use `holdfast admin`.",
        ),
        ErrorCode::SignatureDoesNotMatch if parts.headers.contains_key("x-forwarded-prefix") => error
            .with_hint(
                "A proxy has removed a prefix from the signed path. Serve S3 at the root of a host name.",
            ),
        ErrorCode::SignatureDoesNotMatch
            if forwarded_host.is_some() && forwarded_host != parts.headers.get(HOST) =>
        {
            error.with_hint(
                "A proxy has changed the signed Host header. It must pass it on unchanged, with its port.",
            )
        }
        ErrorCode::SignatureDoesNotMatch if let Some(name) = header_changed_by_proxy(parts) => {
            error.with_hint(&format!(
                "If the secret key is right, a proxy may have changed the signed header {name}. Make the proxy pass it \
                 on unchanged, or the client leave it unsigned."
            ))
        }
        ErrorCode::NotImplemented | ErrorCode::MethodNotAllowed
            if path == "/" && !has_domain && first_label(parts).is_some() =>
        {
            error.with_hint(BY_HOST_NAME)
        }
        _ => error,
    }
}

/// A signed header that proxies often replace, if the request has passed one.
fn header_changed_by_proxy(parts: &Parts) -> Option<&'static str> {
    let is_proxied = ["x-forwarded-for", "x-real-ip", "forwarded", "via"]
        .into_iter()
        .any(|name| parts.headers.contains_key(name));
    if !is_proxied {
        return None;
    }
    let signature = match parts.headers.get(AUTHORIZATION) {
        Some(header) => header.to_str().ok()?,
        None => parts.uri.query()?,
    };
    let (_, rest) = signature.split_once("SignedHeaders=")?;
    let list = rest.split([',', '&']).next()?.replace("%3B", ";");
    ["accept-encoding", "connection", "user-agent", "x-forwarded-for"]
        .into_iter()
        .find(|name| list.split(';').any(|signed| signed == *name))
}

fn first_label(parts: &Parts) -> Option<BucketName> {
    let host = super::request::host(parts).ok()?.split(':').next()?;
    let (label, _) = host
        .split_once('.')
        .filter(|_| host.parse::<Ipv4Addr>().is_err())?;
    BucketName::or_alias(label).ok()
}

/// Whether the request would succeed by path, but looks like a listing of objects, an empty upload or a deletion of one.
pub(super) fn looks_host_style(operation: Operation, parts: &Parts, query: &Query<'_>) -> bool {
    match operation {
        Operation::ListBuckets => ["delimiter", "encoding-type", "marker", "max-keys"]
            .iter()
            .any(|name| query.has(name)),
        Operation::CreateBucket => {
            let content_type = parts
                .headers
                .get(CONTENT_TYPE)
                .and_then(|value| value.to_str().ok());
            parts.uri.path().contains('.')
                || query.get("x-id") == Some("PutObject")
                || parts.headers.keys().any(|name| {
                    name.as_str().starts_with("x-amz-checksum-")
                        || name.as_str().starts_with("x-amz-meta-")
                        || name == "x-amz-trailer"
                })
                || content_type.is_some_and(|kind| kind.contains("directory"))
        }
        Operation::DeleteBucket => query.get("x-id") == Some("DeleteObject"),
        _ => false,
    }
}

impl<G: ObjectGateway> Inner<G> {
    /// Fails if the host name starts with the name of one of the caller's buckets.
    pub(super) async fn refuse_bucket_in_host(
        &self,
        parts: &Parts,
        info: &RequestInfo,
        caller: &Caller,
    ) -> Result<(), S3Error> {
        let Some(bucket) = first_label(parts) else {
            return Ok(());
        };
        let (view, _) = self
            .gateway
            .identify(self.gateway.begin(info), caller.access_key())
            .await?;
        let resource = Resource::bucket(bucket, Permission::GetBucketLocation);
        match self.gateway.bucket_settings(view, caller.clone(), resource).await {
            // With a policy for everyone, a tenant could have the bucket creations of all others refused.
            Ok(settings)
                if parts.method != http::Method::PUT
                    || settings.owner.display_name == *caller.user()
                    || settings.documents.policy.is_none() =>
            {
                Err(S3Error::with_message(ErrorCode::InvalidRequest, BY_HOST_NAME))
            }
            _ => Ok(()),
        }
    }
}
