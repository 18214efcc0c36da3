//! Validates the description of the request that is to be explained.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use api_admin::proto::ExplainAccessRequest;
use api_s3::documents::{ConditionKey, Permission, Policy};
use api_s3::port::{AuthType, BucketName, Connection, RequestContext, TlsVersion, VersionId};
use node_storage::objects::SimulatedRequest;

use super::CREATE_BUCKET;
use crate::base::error::Error;
use crate::base::service::invalid;

const MAX_TEXT: usize = 1_024;
const MAX_SIZE: u64 = 1 << 50;
const ASSUMED_TLS: &str = " The policy tests aws:SecureTransport, and this check assumed TLS. A request over plain \
                           HTTP can differ.";

pub(super) fn parse(request: &ExplainAccessRequest) -> Result<SimulatedRequest, Error> {
    let optional = [
        &request.user,
        &request.access_key,
        &request.role,
        &request.version,
        &request.source_ip,
    ];
    let required = [&request.action, &request.bucket, &request.key];
    if optional
        .into_iter()
        .flatten()
        .chain(required)
        .any(|text| text.len() > MAX_TEXT)
    {
        return Err(invalid("a name or key can have at most 1,024 bytes"));
    }
    let size = request.size.unwrap_or(1);
    if size > MAX_SIZE {
        return Err(invalid("the size can be at most 1 PiB"));
    }
    let permission = permission(&request.action)?;
    let action = permission.map_or(CREATE_BUCKET, Permission::name);
    let is_on_object = permission.is_some_and(Permission::is_on_object);
    if is_on_object && request.key.is_empty() {
        return Err(invalid(format!("{action} works on an object; name its key")));
    }
    let takes_key = is_on_object || permission.is_some_and(Permission::is_listing);
    if !takes_key && !request.key.is_empty() {
        return Err(invalid(format!(
            "{action} works on the bucket; leave the key out"
        )));
    }
    if !is_on_object && request.version.is_some() {
        return Err(invalid(format!(
            "{action} works on the bucket; leave the version out"
        )));
    }
    Ok(SimulatedRequest {
        permission: permission.map(|permission| permission.of_version(request.version.is_some())),
        bucket: BucketName::or_alias(request.bucket.as_str()).map_err(invalid)?,
        key: request.key.clone(),
        version: request.version.as_deref().map(VersionId::new),
        size,
    })
}

/// `None` for CreateBucket.
fn permission(action: &str) -> Result<Option<Permission>, Error> {
    let prefixed = format!("s3:{action}");
    let is_named = |name: &str| name.eq_ignore_ascii_case(action) || name.eq_ignore_ascii_case(&prefixed);
    let found = Permission::with_extensions().find(|permission| is_named(permission.name()));
    if found.is_none() && !is_named(CREATE_BUCKET) {
        return Err(invalid(format!(
            "unknown action {action:?}; name a policy action such as GetObject, PutObject, DeleteObject or ListBucket"
        )));
    }
    Ok(found)
}

/// A request over TLS 1.3 or plain HTTP. Unless it is anonymous, it has just been signed in a header.
pub(super) fn context(request: &ExplainAccessRequest) -> Result<RequestContext, Error> {
    let address = request.source_ip.as_deref().map(str::parse::<IpAddr>).transpose();
    let address =
        address.map_err(|_| invalid("the client address must be an IP address, such as 10.0.0.7"))?;
    let is_https = !request.plain_http;
    let mut context = RequestContext::of(Connection { address, is_https });
    context.bypasses_governance = request.bypass_governance;
    context.client.tls_version = is_https.then_some(TlsVersion::V1_3);
    if request.user.is_some() || request.access_key.is_some() || request.role.is_some() {
        context.client.auth_type = Some(AuthType::Header);
        context.client.signature_age = Some(Duration::ZERO);
    }
    Ok(context)
}

/// Sentences on the facts that the policies test and the request does not give. `permission` is `None` for CreateBucket.
pub(super) fn assumptions(
    request: &ExplainAccessRequest,
    policies: &[&Policy],
    permission: Option<Permission>,
) -> String {
    use ConditionKey as Key;
    let is_missing = |key: &Key| match key {
        Key::SourceIp => request.source_ip.is_none(),
        Key::UserId | Key::UserName => request.role.is_some(),
        Key::CurrentTime
        | Key::EpochTime
        | Key::SecureTransport
        | Key::Prefix
        | Key::ExistingTag
        | Key::VersionId => false,
        _ => true,
    };
    let is_alias = BucketName::or_alias(&request.bucket).is_ok_and(|name| name.alias().is_some());
    let mut tested = Vec::new();
    for policy in policies {
        match permission {
            Some(permission) => tested.extend(policy.tested_keys(permission)),
            None => tested.extend(policy.keys_tested_at_creation()),
        }
        if is_alias {
            tested.extend(policy.tested_keys(Permission::ReadHistory));
        }
    }
    let mut sentences = String::new();
    if !request.plain_http && tested.iter().any(|key| matches!(key, Key::SecureTransport)) {
        sentences.push_str(ASSUMED_TLS);
    }
    let missing = tested.into_iter().filter(is_missing);
    let names = Vec::from_iter(BTreeSet::from_iter(
        missing.map(|key| key.name().trim_end_matches('/')),
    ));
    if !names.is_empty() {
        sentences.push_str(&format!(
            " The policy also tests {}, which this check was not given, so a real request can differ.",
            names.join(", ")
        ));
    }
    sentences
}
