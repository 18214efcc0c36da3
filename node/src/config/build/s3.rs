//! Backends of type s3.

use std::collections::BTreeMap;

use node_backend::KeyPrefix;
use node_backend::s3::{AccessKey, Addressing, Checksums, Endpoint, Payload, S3Options, SdkHeaders};
use raft_types::BackendName;
use raft_types::address::FOLDER;

use super::Diagnostics;
use crate::config::BackendSecrets;
use crate::config::tree::Section;

const REQUIRED: &str = "is required for a backend of type s3";
/// What providers without regions accept.
const DEFAULT_REGION: &str = "us-east-1";
/// Leaves room for every key of ours within the 1,024 bytes of S3.
const LONGEST_PREFIX: usize = 255;

/// What all nodes know of the backend.
pub(super) fn options(section: &Section, findings: &mut Diagnostics) -> Option<S3Options> {
    for key in ["endpoint", "bucket"].iter().filter(|key| !section.gives(key)) {
        findings.problem(section.path_of(key), REQUIRED);
    }
    for key in ["path", "shared"].iter().filter(|key| section.gives(key)) {
        findings.problem(section.path_of(key), "applies only to backends of type fs");
    }
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    for key in ["region", "bucket"] {
        if section.text(key).is_some_and(|text| !text.bytes().all(fits)) {
            findings.problem(
                section.path_of(key),
                "must contain only letters, digits, dots, hyphens and underscores",
            );
        }
    }
    let prefix = prefix(section, findings);
    let endpoint = endpoint(section, findings)?;
    let is_set = |key| section.flag(key) == Some(true);
    let is_unsigned = section.flag("unsigned_payload").unwrap_or(!endpoint.is_plain());
    Some(S3Options {
        endpoint,
        region: section.text("region").unwrap_or(DEFAULT_REGION).to_owned(),
        bucket: section.text("bucket")?.to_owned(),
        prefix: prefix?,
        addressing: if is_set("force_path_style") {
            Addressing::Path
        } else {
            Addressing::VirtualHost
        },
        payload: if is_unsigned {
            Payload::Unsigned
        } else {
            Payload::Signed
        },
        checksums: if is_set("disable_checksum") {
            Checksums::Disabled
        } else {
            Checksums::Probed
        },
        sdk_headers: if is_set("strip_sdk_headers") {
            SdkHeaders::Stripped
        } else {
            SdkHeaders::Kept
        },
    })
}

fn endpoint(section: &Section, findings: &mut Diagnostics) -> Option<Endpoint> {
    let key = section.path_of("endpoint");
    let endpoint = section.text("endpoint")?.parse::<Endpoint>();
    let endpoint = endpoint
        .map_err(|invalid| findings.problem(&key, invalid.to_string()))
        .ok()?;
    if endpoint.is_plain() && !endpoint.is_loopback() {
        findings.warning(
            key,
            "uses plain HTTP: anyone on the network path can read requests and forge responses",
        );
    }
    Some(endpoint)
}

fn prefix(section: &Section, findings: &mut Diagnostics) -> Option<KeyPrefix> {
    let text = section.text("prefix").unwrap_or_default();
    let is_allowed = text.len() <= LONGEST_PREFIX && text.split('/').all(|segment| segment != FOLDER);
    let prefix = KeyPrefix::parse(text).ok().filter(|_| is_allowed);
    if prefix.is_none() {
        findings.problem(
            section.path_of("prefix"),
            format!(
                "must be a path such as team/gateway, at most {LONGEST_PREFIX} bytes long, with no `.`, `..` \
             or `{FOLDER}` segment"
            ),
        );
    }
    prefix
}

/// What only this node knows of its backends.
pub(super) fn secrets(root: &Section, findings: &mut Diagnostics) -> BackendSecrets {
    let is_s3 = |section: &&Section| {
        section
            .choice("type")
            .map_or(section.gives("endpoint"), |kind| kind == "s3")
    };
    let mut secrets = BTreeMap::new();
    for section in root.sections("backends").iter().filter(is_s3) {
        for key in ["access_key_id", "secret_access_key"]
            .iter()
            .filter(|key| !section.gives(key))
        {
            findings.problem(section.path_of(key), REQUIRED);
        }
        if section
            .text("access_key_id")
            .is_some_and(|text| !text.bytes().all(|byte| byte.is_ascii_graphic()))
        {
            findings.problem(
                section.path_of("access_key_id"),
                "must contain only printable ASCII characters and no spaces",
            );
        }
        let name = section.text("name").and_then(|name| BackendName::new(name).ok());
        let key = section
            .text("access_key_id")
            .zip(section.secret("secret_access_key"));
        secrets.extend(name.zip(key.map(|(id, secret)| AccessKey::new(id, secret.expose()))));
    }
    BackendSecrets::new(secrets)
}
