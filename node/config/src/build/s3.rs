//! Backends of type s3.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use node_backend::KeyPrefix;
use node_backend::s3::{
    AccessKey, Addressing, Checksums, Endpoint, KeySource, Payload, S3Options, SdkHeaders,
};
use raft_types::BackendName;
use raft_types::address::FOLDER;

use super::Diagnostics;
use super::storage::reject_fs_keys;
use crate::schema::field::Entry;
use crate::schema::storage::BackendKeys;
use crate::values::backend_secrets::{Connection, CredentialSource, Credentials};
use crate::values::provider::Profile;
use crate::values::storage::BackendType;
use crate::{BackendSecrets, Secret};

const REQUIRED: &str = "is required for a backend of type s3";
/// Leaves room for every key of ours within the 1,024 bytes of S3.
const LONGEST_PREFIX: usize = 255;

/// What all nodes know of the backend.
pub(super) fn options(section: &BackendKeys, findings: &mut Diagnostics) -> Option<S3Options> {
    for key in [section.endpoint.missing_at(), section.bucket.missing_at()]
        .into_iter()
        .flatten()
    {
        findings.problem(key, REQUIRED);
    }
    reject_fs_keys(section, findings);
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    for key in [&section.region, &section.bucket] {
        if key.as_deref().is_some_and(|text| !text.bytes().all(fits)) {
            findings.problem(
                key.path(),
                "must contain only letters, digits, dots, hyphens and underscores",
            );
        }
    }
    let prefix = prefix(section, findings);
    let endpoint = endpoint(&section.endpoint, findings)?;
    let profile = Profile::of(*section.provider);
    let is_unsigned = section.unsigned_payload.unwrap_or(!endpoint.is_plain());
    Some(S3Options {
        endpoint,
        region: section.region.as_deref().unwrap_or(profile.region).to_owned(),
        bucket: section.bucket.value()?,
        prefix: prefix?,
        addressing: if section.force_path_style.unwrap_or(profile.path_style) {
            Addressing::Path
        } else {
            Addressing::VirtualHost
        },
        payload: if is_unsigned {
            Payload::Unsigned
        } else {
            Payload::Signed
        },
        checksums: if section.disable_checksum.unwrap_or(profile.rejects_checksums) {
            Checksums::Disabled
        } else {
            Checksums::Probed
        },
        sdk_headers: if section.strip_sdk_headers.unwrap_or(profile.rejects_sdk_headers) {
            SdkHeaders::Stripped
        } else {
            SdkHeaders::Kept
        },
    })
}

pub(super) fn endpoint(entry: &Entry<Option<String>>, findings: &mut Diagnostics) -> Option<Endpoint> {
    let key = entry.path();
    let endpoint = entry.as_deref()?.parse::<Endpoint>();
    let endpoint = endpoint
        .map_err(|invalid| findings.problem(key, invalid.to_string()))
        .ok()?;
    if endpoint.is_plain() && !endpoint.is_loopback() {
        findings.warning(
            key,
            "uses plain HTTP: anyone on the network path can read requests and forge responses",
        );
    }
    Some(endpoint)
}

fn prefix(section: &BackendKeys, findings: &mut Diagnostics) -> Option<KeyPrefix> {
    let text = section.prefix.as_deref().unwrap_or_default();
    let is_allowed = text.len() <= LONGEST_PREFIX && text.split('/').all(|segment| segment != FOLDER);
    let prefix = KeyPrefix::parse(text).ok().filter(|_| is_allowed);
    if prefix.is_none() {
        findings.problem(
            section.prefix.path(),
            format!(
                "must be a path such as team/gateway, at most {LONGEST_PREFIX} bytes long, with no `.`, `..` \
             or `{FOLDER}` segment"
            ),
        );
    }
    prefix
}

/// Whether the backend has any key of [`Scope::Connection`](crate::schema::Scope::Connection).
pub(super) fn has_connection(section: &BackendKeys) -> bool {
    section.access_key_id.is_given()
        || section.secret_access_key.is_given()
        || section.session_token.is_given()
        || section.credential_source.is_given()
        || section.max_connections.is_given()
}

/// The credentials of the providers among `backends`, which must all have some.
pub(super) fn secrets<'a>(
    backends: impl Iterator<Item = &'a Entry<BackendKeys>>,
    findings: &mut Diagnostics,
) -> BackendSecrets {
    let is_s3 = |section: &&Entry<BackendKeys>| {
        section
            .kind
            .map_or(section.endpoint.is_given(), |kind| kind == BackendType::S3)
    };
    let mut secrets = BTreeMap::new();
    for section in backends.filter(is_s3) {
        let name = section
            .name
            .as_deref()
            .and_then(|name| BackendName::new(name).ok());
        let connection = credentials(section, findings).map(|credentials| Connection {
            credentials,
            max_connections: section
                .max_connections
                .or(Profile::of(*section.provider).max_connections)
                .and_then(NonZeroUsize::new),
        });
        secrets.extend(name.zip(connection));
    }
    BackendSecrets::new(secrets)
}

fn credentials(section: &BackendKeys, findings: &mut Diagnostics) -> Option<Credentials> {
    let id = &section.access_key_id;
    let secret = &section.secret_access_key;
    let token = &section.session_token;
    if *section.credential_source == Some(CredentialSource::DefaultChain) {
        for key in [id.given_at(), secret.given_at(), token.given_at()]
            .into_iter()
            .flatten()
        {
            findings.problem(
                key,
                "conflicts with `credential_source: default_chain`; remove one of them",
            );
        }
        let region = section
            .region
            .as_deref()
            .unwrap_or(Profile::of(*section.provider).region);
        return Some(Credentials::Chain(KeySource::default_chain(region)));
    }
    for key in [id.missing_at(), secret.missing_at()].into_iter().flatten() {
        findings.problem(key, REQUIRED);
    }
    let token_text = token.as_ref().map(Secret::expose);
    for (key, text) in [(id.path(), id.as_deref()), (token.path(), token_text)] {
        if text.is_some_and(|text| !text.bytes().all(|byte| byte.is_ascii_graphic())) {
            findings.problem(key, "must contain only printable ASCII characters and no spaces");
        }
    }
    let id = id.as_deref()?;
    let secret = secret.as_ref()?.expose();
    Some(Credentials::Key(match token_text {
        Some(token) => AccessKey::with_session_token(id, secret, token),
        None => AccessKey::new(id, secret),
    }))
}
