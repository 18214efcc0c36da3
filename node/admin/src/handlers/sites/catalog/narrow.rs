//! The narrower of two entries. The other site's entry is not trusted: the result gains no right from it.

use api_s3::documents::{BucketDocuments, Policy, PublicAccessBlock};
use node_identity::narrowing::{merge, merge_bucket_policies, narrow};
use raft_machine::teams::Entities;
use raft_types::MillisUtc;
use raft_types::pair::catalog::{BucketEntry, Document, Entry};
use raft_types::records::{BucketDocument, DocumentKind, UserRecord};
use raft_types::rules::recovery::DocumentOnRestore;
use raft_types::teams::{EntityKey, EntityKind, EntityRecord};
use serde_json::{Value as Json, json};

use super::baseline::rights;
use super::export::{Item, Subject};

/// `all` has the entities of the site that has `own`.
pub(super) fn narrower(
    all: &Entities,
    subject: &Subject,
    own: Option<&Entry>,
    other: Option<&Entry>,
) -> Option<Entry> {
    let mut entry = own?.clone();
    let has_equal_rights = own.map(rights) == other.map(rights);
    match (subject, &mut entry, other) {
        (Subject::User(name), Entry::User(own), Some(Entry::User(other))) => {
            own.user = user(&own.user, &other.user);
            let key = EntityKind::User.key(name.as_str());
            let merged = entity(all, &key, other.entity.as_ref());
            own.entity = (own.entity.is_some() || !merged.documents.is_empty()).then_some(merged);
        }
        (_, Entry::User(own), _) => own.user.disabled = true,
        (Subject::Policy(key) | Subject::Group(key), Entry::Entity(own), _) => {
            **own = match other {
                Some(Entry::Entity(other)) => entity(all, key, Some(&**other)),
                _ => entity(all, key, None),
            };
        }
        (_, Entry::Role(own), _) if !has_equal_rights => {
            let (mut role, url) = serde_json::from_str::<(Json, Json)>(own).unwrap_or_default();
            role["disabled"] = true.into();
            *own = json!([role, url]).to_string();
        }
        (_, Entry::FormerName(own), Some(Entry::FormerName(other))) => own.is_released &= other.is_released,
        (_, Entry::Key(own), Some(Entry::Key(other))) => {
            own.is_enabled &= other.is_enabled;
            own.users.retain(|user| other.users.contains(user));
        }
        (_, Entry::Bucket(own), Some(Entry::Bucket(other))) => bucket(own, Some(&**other)),
        (_, Entry::Bucket(own), _) => bucket(own, None),
        _ => {}
    }
    Some(entry)
}

/// `new` within the rights of the unshared entry that it replaces.
pub(super) fn adopted(all: &Entities, item: &Item, new: &Entry) -> Entry {
    let mut entry = new.clone();
    match (&item.subject, &mut entry, &item.entry) {
        (Subject::User(name), Entry::User(new), Some(Entry::User(own))) => {
            new.user = user(&new.user, &own.user);
            if new.entity != own.entity {
                let key = EntityKind::User.key(name.as_str());
                new.entity = Some(entity(all, &key, new.entity.as_ref()));
            }
        }
        (_, Entry::Bucket(new), Some(Entry::Bucket(own))) => bucket(new, Some(&**own)),
        (Subject::Key(_), ..) => {
            return narrower(all, &item.subject, item.entry.as_ref(), Some(new)).unwrap_or(entry);
        }
        _ => {}
    }
    entry
}

/// A key that the other site lacks stays, because deletions travel as revoked ids.
fn user(own: &UserRecord, other: &UserRecord) -> UserRecord {
    let mut keys = own.keys.clone();
    for key in &mut keys {
        if let Some(theirs) = other.keys.iter().find(|theirs| theirs.id == key.id) {
            key.disabled |= theirs.disabled || !theirs.secret.is_empty() && theirs.secret != key.secret;
            key.disabled |= !confine(&mut key.actions, &theirs.actions);
            key.disabled |= !confine(&mut key.scopes, &theirs.scopes);
            key.expires = theirs.expires;
        }
    }
    let mut limit = other.clone();
    limit.keys = keys;
    narrow(own.clone(), &limit, MillisUtc(0))
}

/// Intersects two filters, of which an empty one allows everything. Returns `false` if nothing would be allowed.
fn confine<T: Clone + PartialEq>(own: &mut Vec<T>, other: &[T]) -> bool {
    if own.is_empty() {
        own.extend_from_slice(other);
    }
    let overlaps = own.iter().any(|one| other.contains(one));
    own.retain(|one| !overlaps || other.contains(one));
    overlaps || other.is_empty()
}

fn entity(all: &Entities, key: &EntityKey, other: Option<&EntityRecord>) -> EntityRecord {
    let mut theirs = all.clone();
    theirs.insert(key.clone(), other.cloned().unwrap_or_default());
    let mut merged = merge(key, all, &theirs);
    merged.revision = 0;
    merged
}

fn bucket(own: &mut BucketEntry, other: Option<&BucketEntry>) {
    let mut documents = Vec::new();
    for &kind in DocumentKind::ALL.iter().filter(|kind| kind.follows_primary()) {
        let text = document(kind, own.text(kind), other.map_or("", |other| other.text(kind)));
        documents.extend((!text.is_empty()).then_some(Document { kind, text }));
    }
    own.documents = documents;
    own.hosts
        .retain(|host| other.is_some_and(|other| other.hosts.contains(host)));
    own.keys
        .retain(|key| other.is_some_and(|other| other.keys.contains(key)));
}

/// Whether such a document decides who has access. Notification rules reach only targets that the site itself grants.
pub(super) fn is_right(kind: DocumentKind) -> bool {
    kind != DocumentKind::Notification && kind.on_restore() != DocumentOnRestore::RolledBack
}

fn document(kind: DocumentKind, own: &str, other: &str) -> String {
    let parse = |text: &str| {
        let text = text.to_owned();
        let stored = kind
            .in_bucket_documents()
            .map(|kind| BucketDocument { kind, text });
        BucketDocuments::parse("", Vec::from_iter(stored)).unwrap_or_default()
    };
    match kind {
        _ if own == other || !is_right(kind) => own.to_owned(),
        DocumentKind::Policy => policy(own, other),
        DocumentKind::PublicAccessBlock if !parse(own).block.includes(parse(other).block) => {
            let is_by_admin = [own, other]
                .iter()
                .any(|text| PublicAccessBlock::is_by_admin(text));
            PublicAccessBlock::ALL.document()
                + if is_by_admin {
                    PublicAccessBlock::BY_ADMIN
                } else {
                    ""
                }
        }
        // Without the mark, the bucket's owner could lift the other site's block.
        DocumentKind::PublicAccessBlock
            if PublicAccessBlock::is_by_admin(other) && !PublicAccessBlock::is_by_admin(own) =>
        {
            parse(own).block.document() + PublicAccessBlock::BY_ADMIN
        }
        DocumentKind::Ownership if !parse(other).uses_acls() => other.to_owned(),
        DocumentKind::Encryption if own.is_empty() => other.to_owned(),
        DocumentKind::PublicAccessBlock | DocumentKind::Ownership | DocumentKind::Encryption => {
            own.to_owned()
        }
        _ => String::new(),
    }
}

/// Keeps the text unless the statements change.
fn policy(own: &str, other: &str) -> String {
    let merged = merge_bucket_policies(Some(own), Some(other)).unwrap_or_default();
    let before = Policy::json_statements(own);
    let after = Policy::json_statements(&merged);
    if before.len() == after.len() && before.iter().all(|one| after.contains(one)) {
        return own.to_owned();
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_admins_block_outranks_the_owners() {
        let by_owner = PublicAccessBlock::ALL.document();
        let by_admin = PublicAccessBlock::ALL.document() + PublicAccessBlock::BY_ADMIN;
        let kind = DocumentKind::PublicAccessBlock;
        assert_eq!(document(kind, &by_owner, &by_admin), by_admin);
        assert_eq!(document(kind, &by_admin, &by_owner), by_admin);
    }
}
