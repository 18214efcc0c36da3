//! The stores of migrations and exports.

use std::collections::BTreeMap;

use node_backend::s3::{AccessKey, Addressing, S3Options};
use raft_types::BackendName;

use super::node::overlap;
use super::{Diagnostics, climbs, invalid_name, s3};
use crate::Remote;
use crate::schema::RootKeys;
use crate::schema::field::Entry;
use crate::schema::storage::BackendKeys;
use crate::schema::transfers::RemoteKeys;

pub(super) fn build(root: &RootKeys, findings: &mut Diagnostics) -> BTreeMap<BackendName, Remote> {
    let mut remotes = BTreeMap::new();
    for section in root.remotes.iter() {
        let (Some(remote), Some(name)) = (remote(root, section, findings), section.name.as_deref()) else {
            continue;
        };
        match BackendName::new(name) {
            Err(invalid) => findings.problem(section.name.path(), invalid_name(&invalid)),
            Ok(_)
                if root
                    .backends
                    .iter()
                    .any(|backend| backend.name.as_deref() == Some(name)) =>
            {
                findings.problem(section.name.path(), "is the name of a backend");
            }
            Ok(name) if remotes.contains_key(&name) => {
                findings.problem(section.name.path(), "duplicates the name of another remote");
            }
            Ok(name) => drop(remotes.insert(name, remote)),
        }
    }
    remotes
}

fn remote(root: &RootKeys, section: &Entry<RemoteKeys>, findings: &mut Diagnostics) -> Option<Remote> {
    if section.path.is_given() == section.endpoint.is_given() {
        findings.problem(section.path(), "needs either `path` or `endpoint`");
        return None;
    }
    if let Some(path) = section.path.value() {
        let mut own = root
            .backends
            .iter()
            .filter_map(|backend| backend.path.value())
            .chain(root.data_directory());
        if climbs(&path) || own.any(|own| overlap(&path, &own)) {
            findings.problem(
                section.path.path(),
                "must not contain `..` or overlap with data_dir or a backend",
            );
        }
        return Some(Remote::Directory(path));
    }
    let required = [
        section.access_key_id.missing_at(),
        section.secret_access_key.missing_at(),
    ];
    for key in required.into_iter().flatten() {
        findings.problem(key, "is required with `endpoint`");
    }
    let is_same = |backend: &Entry<BackendKeys>| {
        let url = |text: &Option<String>| {
            text.as_deref()
                .map(|url| url.trim_end_matches('/').to_lowercase())
        };
        url(&backend.endpoint) == url(&section.endpoint) && *backend.bucket == *section.bucket
    };
    if root.backends.iter().any(is_same) {
        findings.problem(
            section.bucket.path(),
            "is the bucket of a backend; use `admin transfers import` for that, and another bucket for exports",
        );
    }
    let options = S3Options {
        region: section.region.value(),
        bucket: section.bucket.value().unwrap_or_default(),
        addressing: if *section.force_path_style {
            Addressing::Path
        } else {
            Addressing::VirtualHost
        },
        ..S3Options::of_account(s3::endpoint(&section.endpoint, findings)?)
    };
    let id = section.access_key_id.as_deref()?;
    let secret = section.secret_access_key.as_ref()?.expose();
    let key = match section.session_token.as_ref() {
        Some(token) => AccessKey::with_session_token(id, secret, token.expose()),
        None => AccessKey::new(id, secret),
    };
    Some(Remote::S3(Box::new(options), key))
}
