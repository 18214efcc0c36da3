//! Pass-through buckets.

use raft_types::BucketName;

use super::{Diagnostics, invalid_name, s3};
use crate::schema::RootKeys;
use crate::{AccountConfig, PassThroughConfig};

/// Below this length a seed can probably be guessed from a stored object.
const SHORT_SEED: usize = 32;

pub(super) fn build(root: &RootKeys, findings: &mut Diagnostics) -> Option<PassThroughConfig> {
    let account = &root.master_credentials;
    let keys = &root.pass_through;
    if !account.is_given() {
        if keys.is_given() {
            findings.problem(keys.path(), "requires master_credentials");
        }
        return None;
    }
    if (root.backends.is_given() || root.is_managed()) && !keys.buckets.is_given() {
        findings.problem(
            keys.buckets.path(),
            "is required beside backends; list the buckets to pass through",
        );
    }
    if !(root.backends.is_given() || root.is_managed()) {
        let encryption = root.encryption.given_at().filter(|_| {
            root.encryption.mode.is_wrong() || *root.encryption.mode == crate::EncryptionMode::On
        });
        if let Some(path) = encryption {
            findings.problem(path, "applies to backends only; use pass_through.encryption_key");
        }
        if let Some(path) = root.cluster.given_at() {
            findings.problem(path, "requires backends; without them each process works alone");
        }
    }
    for name in keys.buckets.iter().flatten() {
        if let Err(invalid) = BucketName::new(name.as_str()) {
            findings.problem(keys.buckets.path(), invalid_name(&invalid));
        } else if (root.backends.is_given() || root.is_managed())
            && root
                .buckets
                .iter()
                .any(|bucket| bucket.name.as_ref() == Some(name))
        {
            findings.problem(
                keys.buckets.path(),
                format!("lists {name}, which is a managed bucket under `buckets`"),
            );
        }
    }
    for (path, tag) in [
        (keys.s3proxy_key_tag.path(), Some(&*keys.s3proxy_key_tag)),
        (keys.s3proxy_version_tag.path(), keys.s3proxy_version_tag.as_ref()),
    ] {
        if tag.is_some_and(|tag| {
            tag.len() > 128
                || !tag
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        }) {
            findings.problem(
                path,
                "must be at most 128 letters, digits, dots, hyphens and underscores",
            );
        }
    }
    match keys.encryption_key.as_ref().map(|seed| seed.expose()) {
        Some(seed) if seed.len() < SHORT_SEED => {
            findings.warning(
                keys.encryption_key.path(),
                "is short; rotate to the output of `openssl rand -base64 32`",
            );
        }
        None if keys.previous_keys.is_given() || *keys.refuse_unencrypted || *keys.s3proxy_zero_key => {
            findings.problem(
                keys.encryption_key.path(),
                "is required by the other encryption settings of this section",
            );
        }
        _ => {}
    }
    if *keys.allow_any_client {
        let why = "AUTHENTICATION IS OFF: anyone who reaches this port can read, change and delete the provider's objects";
        findings.warning(keys.allow_any_client.path(), why);
    }
    let endpoint = s3::endpoint(&account.endpoint, findings)?;
    Some(PassThroughConfig::from_keys(
        keys,
        AccountConfig::from_keys(account, endpoint),
    ))
}
