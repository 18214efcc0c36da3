//! Buckets, users and their keys.

use std::collections::BTreeMap;

use raft_types::{BucketName, PrincipalName};

use super::{Diagnostics, invalid_name};
use crate::schema::RootKeys;
use crate::schema::access::{BucketKeys, BucketSettings, UserKeys, UserSettings};
use crate::schema::field::Entry;
use crate::settings::cluster::OPERATOR;
use crate::values::access::{AllowedBuckets, BucketCreation, CredentialSettings};
use crate::values::secret::Secret;

/// Stands for every bucket in `allowed_buckets`.
const EVERY_BUCKET: &str = "*";

/// Longest access key: that of AWS, which appears in every signature.
const MAX_ACCESS_KEY_BYTES: usize = 128;

/// Shortest secret. Anything shorter is guessed offline from one captured request.
const MIN_SECRET_BYTES: usize = 8;

/// Pairs that other programs ship with and everybody tries first.
const WELL_KNOWN: [(&str, &str); 2] = [("minioadmin", "minioadmin"), ("rustfsadmin", "rustfsadmin")];

const RESERVED: &str = "is reserved for the owner of the buckets defined in the configuration";

/// Where each access key and name was seen first.
#[derive(Default)]
struct Seen {
    access_keys: BTreeMap<String, String>,
    users: BTreeMap<String, String>,
}

pub(super) fn build(
    root: &RootKeys,
    reserved: &[String],
    findings: &mut Diagnostics,
) -> (Vec<BucketSettings>, Vec<UserSettings>) {
    let mut seen = Seen::default();
    let buckets = buckets(&root.buckets, reserved, &mut seen, findings);
    let users: Vec<_> = root
        .users
        .iter()
        .filter_map(|section| user(section, &mut seen, findings))
        .collect();
    own_names(&seen, findings);
    let has_other_clients = *root.pass_through.accept_master_credentials
        || *root.pass_through.allow_any_client
        || !root.oidc.roles.is_empty();
    if seen.access_keys.is_empty() && !has_other_clients && findings.problems.is_empty() {
        findings.warning(
            root.users.path(),
            "no users or bucket credentials are configured, so no request can be authenticated",
        );
    }
    (buckets, users)
}

fn buckets(
    sections: &[Entry<BucketKeys>],
    reserved: &[String],
    seen: &mut Seen,
    findings: &mut Diagnostics,
) -> Vec<BucketSettings> {
    let mut built: Vec<BucketSettings> = Vec::new();
    for section in sections {
        let credentials: Vec<_> = section
            .credentials
            .iter()
            .filter_map(|item| credential(&item.access_key_id, &item.secret_access_key, seen, findings))
            .collect();
        let Some(text) = section.name.as_deref() else {
            continue;
        };
        let path = section.name.path();
        match BucketName::new(text) {
            Err(invalid) => findings.problem(path, invalid_name(&invalid)),
            Ok(name) if reserved.iter().any(|reserved| reserved == name.as_str()) => findings.problem(
                path,
                "is reserved for a path served by the S3 listener; choose another name",
            ),
            Ok(name) if built.iter().any(|other| other.name == name) => {
                findings.problem(path, "duplicates the name of another bucket");
            }
            Ok(name) => built.push(BucketSettings::from_keys(section, name, credentials)),
        }
    }
    built
}

fn user(section: &UserKeys, seen: &mut Seen, findings: &mut Diagnostics) -> Option<UserSettings> {
    let allowed = allowed(&section.allowed_buckets, findings);
    let creation = match (*section.create_buckets, &allowed) {
        (Some(true), _) | (None, AllowedBuckets::All) => BucketCreation::Allowed,
        _ => BucketCreation::Denied,
    };
    let is_useless =
        |allowed: &AllowedBuckets| matches!(allowed, AllowedBuckets::Named(names) if names.is_empty());
    if is_useless(&allowed) && creation == BucketCreation::Denied && !has_problem_below(findings, section) {
        findings.problem(
            section.allowed_buckets.path(),
            "is empty and the user cannot create buckets; list a bucket, or `*` for all",
        );
    }
    if let (AllowedBuckets::Named(names), BucketCreation::Denied) = (&allowed, creation) {
        check_scopes(section, names, findings);
    }
    let credential = credential(&section.access_key_id, &section.secret_access_key, seen, findings)?;
    let (name, path) = match section.name.as_deref() {
        Some(name) => (name, section.name.path()),
        None if section.name.is_given() => return None,
        None => (credential.access_key_id.as_str(), section.access_key_id.path()),
    };
    if name == OPERATOR {
        findings.problem(path, RESERVED);
        return None;
    }
    if let Some(first) = seen.users.insert(name.to_owned(), path.to_owned()) {
        findings.problem(path, format!("duplicates the user name at {first}"));
        return None;
    }
    match PrincipalName::new(name) {
        Ok(name) => Some(UserSettings::from_keys(
            section, name, credential, allowed, creation,
        )),
        Err(invalid) => {
            findings.problem(path, invalid_name(&invalid));
            None
        }
    }
}

/// Only warns, because the cluster may hold a policy, an ACL or an ownership that gives the access.
fn check_scopes(section: &UserKeys, allowed: &[BucketName], findings: &mut Diagnostics) {
    for scope in section.scopes.value().unwrap_or_default() {
        let (bucket, _) = crate::split_scope(&scope);
        if allowed.iter().all(|name| name.as_str() != bucket) {
            let message = format!(
                "bucket {bucket} is not in allowed_buckets, and a scope grants no access; add it there, unless the \
                 user owns it or has access through a policy or ACL"
            );
            findings.warning(section.scopes.path(), message);
        }
    }
}

/// A name owns buckets. A key without a user bears its own text as name, so no user may bear that.
fn own_names(seen: &Seen, findings: &mut Diagnostics) {
    let given = |path: &&String| path.ends_with(".name");
    for (name, path) in seen.users.iter().filter(|(_, path)| given(path)) {
        let section = |path: &str| path.rsplit_once('.').map(|(section, _)| section.to_owned());
        if let Some(key) = seen.access_keys.get(name)
            && section(key) != section(path)
        {
            let message = format!("equals the access key at {key}; that key would own this user's buckets");
            findings.problem(path, message);
        }
    }
}

fn has_problem_below(findings: &Diagnostics, section: &UserKeys) -> bool {
    section.allowed_buckets.is_wrong()
        || findings
            .problems
            .iter()
            .any(|problem| problem.path.starts_with(section.allowed_buckets.path()))
}

pub(super) fn allowed(entry: &Entry<Option<Vec<String>>>, findings: &mut Diagnostics) -> AllowedBuckets {
    let texts = entry.as_deref().unwrap_or_default();
    if texts.iter().any(|text| text == EVERY_BUCKET) {
        return AllowedBuckets::All;
    }
    let mut names = Vec::new();
    for (index, text) in texts.iter().enumerate() {
        let path = format!("{}[{index}]", entry.path());
        if text.contains('*') {
            findings.problem(
                path,
                "patterns are not supported; use a bucket name, or `*` alone for all buckets",
            );
            continue;
        }
        match BucketName::new(text.to_ascii_lowercase()) {
            Ok(name) => names.push(name),
            Err(invalid) => findings.problem(path, invalid_name(&invalid)),
        }
    }
    AllowedBuckets::Named(names)
}

fn credential(
    id_entry: &Entry<Option<String>>,
    secret_entry: &Entry<Option<Secret>>,
    seen: &mut Seen,
    findings: &mut Diagnostics,
) -> Option<CredentialSettings> {
    let access_key = id_entry.as_deref();
    let secret = secret_entry.as_ref();
    if let Some(access_key) = access_key {
        let path = id_entry.path();
        if let Some(why) = wrong_access_key(access_key) {
            findings.problem(path, why);
        } else if access_key == OPERATOR {
            findings.problem(path, RESERVED);
        }
        if let Some(first) = seen.access_keys.get(access_key) {
            findings.problem(path, format!("duplicates the access key at {first}"));
        } else {
            seen.access_keys.insert(access_key.to_owned(), path.to_owned());
        }
    }
    if let Some(why) = secret.and_then(wrong_secret) {
        findings.problem(secret_entry.path(), why);
    }
    let access_key = access_key?;
    let secret = secret?;
    if WELL_KNOWN.contains(&(access_key, secret.expose())) {
        findings.problem(
            secret_entry.path(),
            "is a well-known default credential; generate your own",
        );
    }
    Some(CredentialSettings {
        access_key_id: access_key.to_owned(),
        secret_access_key: secret.clone(),
    })
}

/// An access key stands in headers and query strings, before a slash.
fn wrong_access_key(key: &str) -> Option<&'static str> {
    if key.len() > MAX_ACCESS_KEY_BYTES {
        return Some("must be at most 128 bytes");
    }
    let fine = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b'/' | b',' | b'=' | b'&');
    (!key.bytes().all(fine)).then_some("must contain only visible ASCII characters other than / , = &")
}

fn wrong_secret(secret: &Secret) -> Option<&'static str> {
    let text = secret.expose();
    if text.len() < MIN_SECRET_BYTES {
        return Some("must be at least 8 bytes; generate one with `openssl rand -base64 30`");
    }
    (text.trim() != text).then_some("must not begin or end with white space")
}
