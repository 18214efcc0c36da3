//! Applies the bucket configuration that settings declare, in the command that accepts those settings.

use std::collections::BTreeMap;

use raft_types::commands::{
    BucketTarget, ConfigureBucket, DeclaredBucket, ProposeDeclarations, SetVersioning,
};
use raft_types::keys::{BucketKey, SettingsKey};
use raft_types::records::{BucketDocument, BucketDocumentKind, Declaration};
use raft_types::{BucketId, Feature, Outcome, Rejection, limits};

use super::context::Context;
use super::numbered::required;
use super::stop::Stop;
use super::{bucket, cluster, configuration};
use crate::port::ReadTables;
use crate::queries;

/// New texts by kind. An empty text deletes the document.
type Texts = BTreeMap<BucketDocumentKind, String>;

pub(super) fn propose<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: ProposeDeclarations,
) -> Result<Outcome, Stop> {
    context.require(Feature::Declarations)?;
    if command.buckets.len() > limits::DECLARED_BUCKETS {
        return Err(Stop::malformed("too many buckets are declared"));
    }
    if command.roles.len() > limits::ROLES {
        return Err(Stop::malformed("too many roles are declared"));
    }
    cluster::propose_settings(context, command.settings, command.buckets, &command.roles)
}

/// Configures `buckets`, and deletes the other documents that the current settings declare. Must precede every
/// replacement or deletion of the settings. Returns the declarations for the new row.
pub(super) fn replace<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    buckets: Vec<DeclaredBucket>,
) -> Result<Vec<Declaration>, Stop> {
    let mut changes: BTreeMap<BucketId, Texts> = BTreeMap::new();
    let current = context.get(&SettingsKey)?;
    for old in current.into_iter().flat_map(|row| row.declarations) {
        let deletions = old.kinds.iter().map(|kind| (*kind, String::new()));
        changes.insert(old.bucket, deletions.collect());
    }
    let mut declarations = Vec::new();
    for declared in buckets {
        let found = queries::bucket_by_name(&*context.tx, &declared.name)?;
        let (bucket, _) = required(found, Rejection::NoSuchBucket)?;
        if let Some(versioning) = declared.versioning {
            bucket::set_versioning(context, &SetVersioning { bucket, versioning })?;
        }
        let mut declaration = Declaration::empty(bucket);
        declaration.versioning = declared.versioning;
        for BucketDocument { kind, text } in declared.documents {
            declaration.kinds.push(kind);
            changes.entry(bucket).or_default().insert(kind, text);
        }
        declarations.push(declaration);
    }
    for (bucket, texts) in changes {
        write_changed(context, bucket, texts)?;
    }
    Ok(declarations)
}

/// Skips unchanged documents, because a new revision makes a running lifecycle scan skip the bucket.
fn write_changed<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    texts: Texts,
) -> Result<(), Stop> {
    let stored = queries::bucket_documents(&*context.tx, bucket)?;
    let documents: Vec<_> = texts
        .into_iter()
        .map(|(kind, text)| BucketDocument { kind, text })
        .filter(|document| !stored.contains(document))
        .collect();
    if documents.is_empty() || context.get(&BucketKey { bucket })?.is_none() {
        return Ok(());
    }
    let command = ConfigureBucket {
        bucket: BucketTarget::Existing(bucket),
        documents,
        lock: None,
    };
    configuration::configure_bucket(context, command).map(drop)
}
