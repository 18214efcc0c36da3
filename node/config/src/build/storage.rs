//! Backends and encryption.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use raft_types::{BackendName, NodeName};

use super::node::overlap;
use super::{Diagnostics, climbs, invalid_name};
use crate::schema::RootKeys;
use crate::schema::field::Entry;
use crate::schema::storage::{BackendKeys, EncryptionKeys};
use crate::values::storage::BackendType;
use crate::{BackendKind, BackendSettings, EncryptionMode, EncryptionSettings};

/// `data_dir` is the folder of the node that is to use them.
pub(super) fn backends(
    root: &RootKeys,
    data_dir: Option<&Path>,
    findings: &mut Diagnostics,
) -> Vec<BackendSettings> {
    if root.backends.checked().is_some_and(Vec::is_empty) {
        findings.problem(root.backends.path(), "must list at least one backend");
    }
    let data_dir = data_dir.map(|path| ("data_dir".to_owned(), path.to_owned()));
    let mut folders: Vec<_> = data_dir.into_iter().collect();
    let mut built: Vec<BackendSettings> = Vec::new();
    for section in root.backends.iter() {
        let kind = kind(section, &mut folders, findings);
        if let Some(BackendKind::Node { node, path }) = &kind && !section.replaced_by.is_given()
            && built.iter().any(|other| matches!(&other.kind, BackendKind::Node { node: same, path: taken } if same == node && overlap(path, taken)))
        {
            findings.problem(section.path.path(), format!("overlaps with another disk of {node}; use separate directories"));
        }
        let Some(name) = section.name.as_deref() else {
            continue;
        };
        let quota = section.quota_bytes.filter(|bytes| *bytes > 0);
        match BackendName::new(name) {
            Ok(name) if built.iter().any(|other| other.name == name) => {
                findings.problem(section.name.path(), "duplicates the name of another backend");
            }
            Ok(name) => built.extend(kind.map(|kind| BackendSettings::from_keys(section, name, kind, quota))),
            Err(invalid) => findings.problem(section.name.path(), invalid_name(&invalid)),
        }
    }
    built
}

/// The backends to which a bucket or a class is limited.
pub(super) fn selected(
    key: &Entry<Option<Vec<String>>>,
    backends: &[BackendSettings],
    findings: &mut Diagnostics,
) -> Option<Vec<BackendName>> {
    let names = key.as_ref()?;
    let allowed: Vec<BackendName> = backends
        .iter()
        .filter(|backend| names.iter().any(|name| name == backend.name.as_str()))
        .map(|backend| backend.name.clone())
        .collect();
    let unknown = names
        .iter()
        .find(|name| !allowed.iter().any(|known| known.as_str() == name.as_str()));
    if let Some(name) = unknown {
        findings.problem(
            key.path(),
            format!(
                "lists {name:?}, which is not a valid entry of `backends`; remove it here, or define it there"
            ),
        );
    } else if allowed.is_empty() || allowed.len() < names.len() {
        findings.problem(
            key.path(),
            "must list one or more names from `backends`, each once",
        );
    }
    Some(allowed)
}

/// The lost disks, each with the backend that takes its place.
pub(super) fn replaced(root: &RootKeys, findings: &mut Diagnostics) -> BTreeMap<BackendName, BackendName> {
    let mut replaced = BTreeMap::new();
    for section in root.backends.iter() {
        let Some(successor) = section.replaced_by.as_deref() else {
            continue;
        };
        let name = section
            .name
            .as_deref()
            .and_then(|name| BackendName::new(name).ok());
        match BackendName::new(successor) {
            Ok(successor) => replaced.extend(name.zip(Some(successor))),
            Err(invalid) => findings.problem(section.replaced_by.path(), invalid_name(&invalid)),
        }
    }
    replaced
}

fn kind(
    section: &Entry<BackendKeys>,
    folders: &mut Vec<(String, PathBuf)>,
    findings: &mut Diagnostics,
) -> Option<BackendKind> {
    let kind = match *section.kind {
        Some(kind) => kind,
        None if section.kind.is_given() => return None,
        None if section.endpoint.is_given() => BackendType::S3,
        None if section.path.is_given() => BackendType::Fs,
        None => {
            findings.problem(section.kind.path(), "is required; use fs for a directory");
            return None;
        }
    };
    let node_key = section.node.given_at().or(section.replaced_by.given_at());
    if let Some(key) = node_key.filter(|_| kind != BackendType::Node) {
        findings.problem(key, "applies only to backends of type node");
    }
    if kind == BackendType::S3 {
        return super::s3::options(section, findings)
            .map(Box::new)
            .map(BackendKind::S3);
    }
    let s3_keys = [
        section.endpoint.given_at(),
        section.region.given_at(),
        section.bucket.given_at(),
        section.access_key_id.given_at(),
        section.secret_access_key.given_at(),
        section.provider.given_at(),
        section.session_token.given_at(),
        section.credential_source.given_at(),
        section.max_connections.given_at(),
        section.force_path_style.given_at(),
        section.unsigned_payload.given_at(),
        section.disable_checksum.given_at(),
        section.strip_sdk_headers.given_at(),
        section.prefix.given_at(),
    ];
    for key in s3_keys.into_iter().flatten() {
        findings.problem(key, "applies only to backends of type s3");
    }
    if kind == BackendType::Node {
        return node_disk(section, folders, findings);
    }
    if kind == BackendType::Fs {
        return fs(section, folders, findings);
    }
    reject_fs_keys(section, findings);
    findings.warning(
        section.path(),
        "stores objects in memory: they are lost when the process exits",
    );
    Some(BackendKind::Memory)
}

/// Reports the keys that only a backend of type fs has.
pub(super) fn reject_fs_keys(section: &BackendKeys, findings: &mut Diagnostics) {
    for key in [section.path.given_at(), section.shared.given_at()]
        .into_iter()
        .flatten()
    {
        findings.problem(key, "applies only to backends of type fs");
    }
}

fn node_disk(
    section: &BackendKeys,
    folders: &[(String, PathBuf)],
    findings: &mut Diagnostics,
) -> Option<BackendKind> {
    for key in [section.node.missing_at(), section.path.missing_at()]
        .into_iter()
        .flatten()
    {
        findings.problem(key, "is required for a backend of type node");
    }
    if let Some(key) = section.shared.given_at() {
        findings.problem(key, "applies only to backends of type fs");
    }
    let path = section.path.value()?;
    // Other nodes' disks may have the same path, so this one is not added to the list.
    fs(section, &mut folders.to_vec(), findings);
    let node = if section.replaced_by.is_given() {
        crate::NO_NODE
    } else {
        section.node.as_deref()?
    };
    let node = NodeName::new(node)
        .map_err(|invalid| findings.problem(section.node.path(), invalid_name(&invalid)))
        .ok()?;
    Some(BackendKind::Node { node, path })
}

fn fs(
    section: &BackendKeys,
    folders: &mut Vec<(String, PathBuf)>,
    findings: &mut Diagnostics,
) -> Option<BackendKind> {
    let Some(path) = section.path.value() else {
        if !section.path.is_given() {
            findings.problem(section.path.path(), "is required for a backend of type fs");
        }
        return None;
    };
    let key = section.path.path();
    if climbs(&path) {
        findings.problem(key, "must not contain `..`");
    } else if path == Path::new("/") {
        findings.problem(key, "must not be the root directory");
    } else if let Some((other, _)) = folders.iter().find(|(_, other)| overlap(&path, other)) {
        findings.problem(key, format!("overlaps with {other}; use separate directories"));
    }
    folders.push((key.to_owned(), path.clone()));
    Some(BackendKind::Fs {
        path,
        sharing: *section.shared,
    })
}

pub(super) fn encryption(
    section: &EncryptionKeys,
    has_key: bool,
    findings: &mut Diagnostics,
) -> EncryptionSettings {
    let names_key = section.master_key.is_given()
        || section.master_key_file.is_given()
        || section.master_key_seed.is_given()
        || section.vault.is_given();
    match section.mode.checked() {
        Some(EncryptionMode::On) if !names_key && !has_key => {
            findings.problem(
                section.mode.path(),
                "is true, but neither master_key_file nor master_key is set",
            );
        }
        // A key without a word about encryption may be meant either way, and one of them is plaintext.
        Some(EncryptionMode::Off) if names_key && !section.mode.is_given() => {
            findings.problem(
                section.mode.path(),
                "must be set explicitly to true or false when a master key is configured",
            );
        }
        _ => {}
    }
    let chunk_size = *section.chunk_size;
    if chunk_size != 0 && !chunk_size.is_power_of_two() {
        findings.problem(section.chunk_size.path(), "must be a power of two, such as 64KiB");
    }
    EncryptionSettings::from_keys(section)
}
