//! Carries revocations into a restored state. Rows keep their revisions, which tell later restores their history.

use raft_types::commands::{ChangeObject, ObjectChange};
use raft_types::history::RemovedVersionKey;
use raft_types::keys::{
    BucketDocumentsKey, BucketKey, FormerNameKey, LogoutKey, PrincipalKey, SettingsKey, Table, TokenKey,
};
use raft_types::pair::PairRecord;
use raft_types::records::{
    BucketDocument, BucketDocumentsRecord, BucketRecord, DocumentKind, FormerNameRecord, LogoutRecord,
    SettingsRecord, UserRecord, VersionEntry,
};
use raft_types::replication::{Role, SiteKey};
use raft_types::secrets::{RevokedKey, RevokedRecord, SettingsFile, SettingsFileKey};
use raft_types::teams::{EntityKey, EntityRecord};
use raft_types::website::WebsiteHostKey;
use raft_types::{BucketId, PrincipalName, TokenId};

use super::context::Context;
use super::stop::Stop;
use crate::{ReadTables, history};

/// A row that takes access away.
#[derive(Debug)]
pub enum Revocation {
    /// Replaces a managed user.
    User(PrincipalName, UserRecord),
    /// Replaces the settings and the stamps of their roles.
    Settings(SettingsRecord),
    /// Reserves the name of a user that the settings have lost.
    FormerName(FormerNameKey, FormerNameRecord),
    /// Replaces the documents of a live or deleted bucket that has this record.
    Documents(BucketId, BucketRecord, Vec<BucketDocument>),
    /// Narrows the ACL of a live or removed version.
    Object(ChangeObject),
    /// Ends a console session.
    Logout(LogoutKey),
    /// Deletes a join token.
    Token(TokenId),
    /// Records a notification, replication or website document as dropped, and deletes it if it exists.
    Rules(BucketId, DocumentKind),
    /// Replaces a bucket's replication role and user.
    Role(BucketId, Option<Role>, Option<PrincipalName>),
    /// Frees a website's host name.
    Host(String),
    /// Revokes a credential.
    Credential(RevokedKey, RevokedRecord),
    /// Replaces or deletes a group, a named policy, or what a user has of them.
    Entity(EntityKey, Option<EntityRecord>),
    /// Replaces or ends the site pair.
    Pair(Option<Box<PairRecord>>),
    /// Records which configuration file the keys in the settings came from.
    AcceptedFile(SettingsFile),
}

pub(super) fn apply<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    revocation: Revocation,
) -> Result<(), Stop> {
    match revocation {
        Revocation::User(name, user) => {
            context.put(&PrincipalKey { name }, &user);
            context.changed(Table::Principals);
        }
        Revocation::Settings(settings) => {
            context.put(&SettingsKey, &settings);
            context.changed(Table::Settings);
        }
        Revocation::AcceptedFile(file) => context.put(&SettingsFileKey {}, &file),
        Revocation::FormerName(key, record) => context.put(&key, &record),
        Revocation::Documents(bucket, mut record, documents) => {
            let key = BucketDocumentsKey { bucket };
            if documents.is_empty() {
                record.documents_revision = 0;
                context.delete(&key);
            } else {
                record.documents_revision = record.documents_revision.max(1);
                context.put(&key, &BucketDocumentsRecord { documents });
            }
            if let Some(mut deleted) = history::record(&*context.tx, bucket)?.deleted {
                deleted.record = record;
                super::history::configure(context, bucket, |history| history.deleted = Some(deleted))?;
            } else {
                context.put(&BucketKey { bucket }, &record);
            }
            context.changed(Table::Buckets);
        }
        Revocation::Object(change) => {
            let key = RemovedVersionKey::new(change.bucket, &change.key, change.version);
            if let Some(mut row) = context.get(&key)?
                && let VersionEntry::Object(object) = &mut row.entry
                && let ObjectChange::Acl(acl) = &change.change
            {
                let mut attributes = object.attributes().cloned().unwrap_or_default();
                attributes.grants.clone_from(&acl.grants);
                object.set_attributes(attributes);
                context.put(&key, &row);
            } else {
                super::configuration::change_object(context, change)?;
            }
        }
        Revocation::Rules(bucket, kind) => {
            super::document::delete_where(context, bucket, |stored| stored == kind)?;
            super::dropped::record(context, bucket, &[kind])?;
        }
        Revocation::Role(bucket, role, user) => {
            let mut site = context.get(&SiteKey { bucket })?.unwrap_or_default();
            site.role = role;
            site.user = user;
            site.has_rule = crate::replication::has_document(&*context.tx, bucket)?;
            context.put(&SiteKey { bucket }, &site);
        }
        Revocation::Host(host) => context.delete(&WebsiteHostKey { host }),
        Revocation::Credential(key, record) => context.put(&key, &record),
        Revocation::Entity(key, entity) => super::entity::store(context, &key, entity.as_ref()),
        Revocation::Pair(pair) => super::pair::store(context, pair.as_deref()),
        Revocation::Logout(key) => context.put(&key, &LogoutRecord {}),
        Revocation::Token(token) => context.delete(&TokenKey { token }),
    }
    Ok(())
}
