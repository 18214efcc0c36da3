//! Managed users, and logouts of the console.

use std::collections::BTreeMap;

use raft_types::history::RemovedVersionKey;
use raft_types::keys::{
    CurrentKey, FormerNameKey, KeyRange, LogoutKey, PersonKey, PrincipalKey, RowKey, Table, UploadKey,
    VersionKey,
};
use raft_types::records::{
    FormerNameRecord, Grantee, NameKind, ObjectAttributes, PersonRecord, UserRecord, VersionEntry,
};
use raft_types::{BucketId, MillisUtc, ObjectKey, PrincipalName};

use crate::fault::Fault;
use crate::port::ReadTables;
use crate::rows;

/// A managed user.
pub fn user(tables: &impl ReadTables, name: &PrincipalName) -> Result<Option<UserRecord>, Fault> {
    rows::get(tables, &PrincipalKey { name: name.clone() })
}

/// All managed users, in the order of their names.
pub fn users(tables: &impl ReadTables) -> Result<Vec<(PrincipalName, UserRecord)>, Fault> {
    let rows = rows::page::<PrincipalKey>(tables, &KeyRange::of_table(Table::Principals), None, usize::MAX)?;
    Ok(rows.into_iter().map(|(key, user)| (key.name, user)).collect())
}

/// A person who has signed on.
pub fn person(tables: &impl ReadTables, name: &PrincipalName) -> Result<Option<PersonRecord>, Fault> {
    rows::get(tables, &PersonKey { name: name.clone() })
}

/// All people who have signed on, in the order of their user names.
pub fn people(tables: &impl ReadTables) -> Result<Vec<(PrincipalName, PersonRecord)>, Fault> {
    let rows = rows::page::<PersonKey>(tables, &KeyRange::of_table(PersonKey::TABLE), None, usize::MAX)?;
    Ok(rows.into_iter().map(|(key, person)| (key.name, person)).collect())
}

/// Whether a console session was logged out.
pub fn is_logged_out(tables: &impl ReadTables, expires: MillisUtc, id: u64) -> Result<bool, Fault> {
    Ok(rows::get(tables, &LogoutKey { expires, id })?.is_some())
}

/// What is recorded of a deleted user's or bucket's name.
pub fn former_name(
    tables: &impl ReadTables,
    kind: NameKind,
    name: &str,
) -> Result<Option<FormerNameRecord>, Fault> {
    rows::get(
        tables,
        &FormerNameKey {
            kind,
            name: name.to_owned(),
        },
    )
}

/// Each user that the ACL of a live or removed version or an upload names, with one such object. Reads every version.
pub fn object_grantees(tables: &impl ReadTables) -> Result<BTreeMap<String, (BucketId, ObjectKey)>, Fault> {
    let mut found = BTreeMap::new();
    let mut note = |bucket, key: ObjectKey, attributes: Option<&ObjectAttributes>| {
        for grant in attributes.iter().flat_map(|attributes| &attributes.grants) {
            if let Grantee::User(name) = &grant.grantee {
                found.entry(name.clone()).or_insert_with(|| (bucket, key.clone()));
            }
        }
    };
    let mut current = rows::scan::<_, CurrentKey>(tables, &KeyRange::of_table(Table::Current))?;
    while let Some((row, object)) = current.take()? {
        note(row.bucket, row.key, object.attributes());
    }
    let mut versions = rows::scan::<_, VersionKey>(tables, &KeyRange::of_table(Table::Versions))?;
    while let Some((row, entry)) = versions.take()? {
        if let VersionEntry::Object(object) = entry {
            note(row.bucket, row.key, object.attributes());
        }
    }
    let mut removed =
        rows::scan::<_, RemovedVersionKey>(tables, &KeyRange::of_table(RemovedVersionKey::TABLE))?;
    while let Some((RemovedVersionKey(row), version)) = removed.take()? {
        if let VersionEntry::Object(object) = version.entry {
            note(row.bucket, row.key, object.attributes());
        }
    }
    let mut uploads = rows::scan::<_, UploadKey>(tables, &KeyRange::of_table(Table::Uploads))?;
    while let Some((row, upload)) = uploads.take()? {
        note(
            row.bucket,
            row.key,
            upload.headers.and_then(|headers| headers.attributes).as_deref(),
        );
    }
    Ok(found)
}

/// Whether a live or removed version, or an upload, has a key with this prefix.
pub fn is_prefix_used(tables: &impl ReadTables, bucket: BucketId, prefix: &[u8]) -> Result<bool, Fault> {
    Ok(
        has_row::<CurrentKey>(tables, &CurrentKey::with_prefix(bucket, prefix))?
            || has_row::<VersionKey>(tables, &VersionKey::with_prefix(bucket, prefix))?
            || has_row::<RemovedVersionKey>(tables, &RemovedVersionKey::with_prefix(bucket, prefix))?
            || has_row::<UploadKey>(tables, &UploadKey::with_prefix(bucket, prefix))?,
    )
}

fn has_row<K: RowKey>(tables: &impl ReadTables, range: &KeyRange) -> Result<bool, Fault> {
    Ok(!rows::page::<K>(tables, range, None, 1)?.is_empty())
}

/// The console sessions that were logged out.
pub fn logouts(tables: &impl ReadTables) -> Result<Vec<LogoutKey>, Fault> {
    let rows = rows::page(tables, &KeyRange::of_table(Table::Logouts), None, usize::MAX)?;
    Ok(rows.into_iter().map(|(key, _)| key).collect())
}

/// The names of all deleted users and buckets.
pub fn former_names(tables: &impl ReadTables) -> Result<Vec<(FormerNameKey, FormerNameRecord)>, Fault> {
    rows::page(tables, &KeyRange::of_table(Table::FormerNames), None, usize::MAX)
}
