//! The value of each condition key in a request.

use std::borrow::Cow;

use http::HeaderValue;
use raft_types::records::{AclGrant, AclPermission, Grantee, MetadataPair};

use super::{ConditionKey as Key, DAY_MILLIS, mode_name};
use crate::context::{AuthType, KmsEncryption, RequestContext, TlsVersion, key_name};

/// What conditions can test of a request.
#[derive(Debug, Clone, Copy)]
pub struct Facts<'a> {
    /// `None` for an anonymous request.
    pub user: Option<&'a str>,
    /// The request.
    pub request: &'a RequestContext,
    /// The prefix of a listing.
    pub prefix: Option<&'a str>,
    /// The tags of the object that exists.
    pub existing_tags: &'a [MetadataPair],
}

fn header(value: Option<&HeaderValue>) -> Option<Cow<'_, str>> {
    value.map(|value| String::from_utf8_lossy(value.as_bytes()))
}

fn tag_value<'a>(tags: &'a [MetadataPair], name: &str) -> Option<&'a str> {
    tags.iter()
        .find(|pair| pair.name == name)
        .map(|pair| &*pair.value)
}

fn boolean(value: bool) -> &'static str {
    if value { "true" } else { "false" }
}

/// The ACL permission whose grantees are the values of a key.
fn granted(key: Key) -> Option<AclPermission> {
    match key {
        Key::GrantFullControl => Some(AclPermission::FullControl),
        Key::GrantRead => Some(AclPermission::Read),
        Key::GrantReadAcp => Some(AclPermission::ReadAcp),
        Key::GrantWrite => Some(AclPermission::Write),
        Key::GrantWriteAcp => Some(AclPermission::WriteAcp),
        _ => None,
    }
}

/// The canned ACLs that give a group what this grant does.
fn canned_equivalents(grant: &AclGrant) -> &'static [&'static str] {
    use AclPermission::{FullControl, Read, Write};
    match (&grant.grantee, grant.permission) {
        (Grantee::AllUsers, Read) => &["public-read"],
        (Grantee::AllUsers, Write) => &["public-read-write"],
        (Grantee::AllUsers, FullControl) => &["public-read", "public-read-write"],
        (Grantee::AuthenticatedUsers, Read | FullControl) => &["authenticated-read"],
        _ => &[],
    }
}

impl<'a> Facts<'a> {
    /// The values of a key; none if the request lacks it.
    pub(super) fn values(&self, key: Key, tag: &str) -> Vec<Cow<'a, str>> {
        let RequestContext {
            connection,
            client,
            operation,
            stated,
            attributes,
            ..
        } = self.request;
        let computed = |value: Option<String>| Vec::from_iter(value.map(Cow::Owned));
        let value = match key {
            Key::CurrentTime => return computed(Some(raft_time::timestamp().to_string())),
            Key::EpochTime => return computed(Some(raft_time::timestamp().as_second().to_string())),
            Key::SourceIp => return computed(connection.address.map(|address| address.to_string())),
            Key::SignatureAge => return computed(self.signature_age().map(|millis| millis.to_string())),
            Key::MaxKeys => return computed(operation.page_size.map(|size| size.to_string())),
            Key::RetentionDays => return computed(self.retention_days().map(|days| days.to_string())),
            Key::Referer => return Vec::from_iter(header(client.referer.as_ref())),
            Key::UserAgent => return Vec::from_iter(header(client.user_agent.as_ref())),
            Key::RequestTagKeys => return attributes.tags.iter().map(|pair| Cow::from(&pair.name)).collect(),
            Key::GrantFullControl
            | Key::GrantRead
            | Key::GrantReadAcp
            | Key::GrantWrite
            | Key::GrantWriteAcp => {
                let is_explicit = stated.canned_acl.is_none();
                return self
                    .grantees(granted(key).filter(|_| is_explicit))
                    .map(Cow::Borrowed)
                    .collect();
            }
            Key::SecureTransport => Some(boolean(connection.is_https)),
            Key::UserId | Key::UserName => self.user,
            Key::AuthType => client.auth_type.map(|auth_type| match auth_type {
                AuthType::Header => "REST-HEADER",
                AuthType::Query => "REST-QUERY-STRING",
                AuthType::Form => "POST",
            }),
            Key::TlsVersion => client.tls_version.map(|version| match version {
                TlsVersion::V1_2 => "1.2",
                TlsVersion::V1_3 => "1.3",
            }),
            Key::CreatesObject => Some(boolean(self.request.creates_object)),
            Key::Prefix => self.prefix,
            Key::Delimiter => operation.delimiter.as_deref(),
            Key::VersionId => operation.version.as_deref(),
            Key::ExistingTag => tag_value(self.existing_tags, tag),
            Key::RequestTag => tag_value(&attributes.tags, tag),
            Key::IfMatch => operation.if_match.as_deref(),
            Key::IfNoneMatch => operation.needs_absence.then_some("*"),
            Key::CopySource => operation.copy_source.as_deref(),
            Key::MetadataDirective => match operation.replaces_metadata {
                Some(true) => Some("REPLACE"),
                Some(false) => stated.metadata_directive.then_some("COPY"),
                None => None,
            },
            Key::StorageClass => self
                .request
                .storage_class
                .as_deref()
                .or(stated.storage_class.then_some("STANDARD")),
            Key::Encryption if self.request.kms.is_some() => Some("aws:kms"),
            Key::Encryption => stated.encryption.then_some("AES256"),
            Key::KmsKey => self
                .request
                .kms
                .as_ref()
                .and_then(|kms| kms.key_id.as_deref())
                .map(key_name),
            Key::CustomerAlgorithm => self.request.customer_key.as_ref().map(|_| "AES256"),
            Key::CannedAcl => stated.canned_acl.as_deref(),
            Key::LegalHold if attributes.legal_hold => Some("ON"),
            Key::LegalHold => (operation.lifts_legal_hold || stated.legal_hold).then_some("OFF"),
            Key::LockMode => attributes.retention.map(|retention| mode_name(retention.mode)),
        };
        Vec::from_iter(value.map(Cow::Borrowed))
    }

    /// Values whose effect the request has although it does not state them. They can only take access away.
    pub(super) fn implied_values(&self, key: Key) -> Vec<&'a str> {
        let request = self.request;
        let operation = &request.operation;
        let is_new_object = request.creates_object || operation.creates_upload;
        match key {
            Key::CannedAcl => request
                .attributes
                .grants
                .iter()
                .flat_map(canned_equivalents)
                .copied()
                .collect(),
            Key::MetadataDirective if operation.replaces_metadata == Some(false) => vec!["COPY"],
            Key::StorageClass if is_new_object && request.storage_class.is_none() => vec!["STANDARD"],
            Key::KmsKey => request.kms.iter().map(KmsEncryption::key_name).collect(),
            Key::RetentionDays if operation.removes_retention => vec!["0"],
            Key::TlsVersion if !request.connection.is_https => vec!["0"],
            // A proxy has ended the TLS connection, and does not report its version.
            Key::TlsVersion if request.client.tls_version.is_none() => vec!["1.2"],
            _ if granted(key).is_some() => {
                let with_full_control = self.grantees(Some(AclPermission::FullControl));
                self.grantees(granted(key)).chain(with_full_control).collect()
            }
            _ => Vec::new(),
        }
    }

    /// The implied values that give a group access.
    pub(super) fn implied_public_values(&self, key: Key) -> Vec<&'a str> {
        let mut values = self.implied_values(key);
        match key {
            Key::CannedAcl if self.request.stated.canned_acl.is_none() => {}
            _ => values.retain(|value| value.starts_with("uri=")),
        }
        values
    }

    fn grantees(&self, permission: Option<AclPermission>) -> impl Iterator<Item = &'a str> + use<'a> {
        let grants = self.request.operation.grants.iter();
        grants
            .filter(move |(granted, _)| Some(*granted) == permission)
            .map(|(_, grantee)| &**grantee)
    }

    /// In milliseconds. A signature without a time counts as older than any limit.
    fn signature_age(&self) -> Option<u128> {
        let client = &self.request.client;
        client.auth_type?;
        Some(
            client
                .signature_age
                .map_or(u64::MAX.into(), |age| age.as_millis()),
        )
    }

    fn retention_days(&self) -> Option<u64> {
        let until = self.request.attributes.retention?.until.0;
        let now = raft_time::timestamp().as_millisecond().unsigned_abs();
        Some(until.saturating_sub(now).div_ceil(DAY_MILLIS))
    }
}
