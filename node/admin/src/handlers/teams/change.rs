//! Applies an `EntityChange` to one record.

use api_admin::proto::EntityChange;
use api_s3::documents::SessionPolicy;
use node_cluster::warnings;
use node_identity::grants::teams::check_place;
use raft_time::{Clock, SystemClock};
use raft_types::teams::{EntityKind, EntityRecord, NamedText, PlaceGrant};

use crate::base::error::Error;
use crate::handlers::entities::{check_name, new_entity};
use crate::handlers::users::validate::ensure;

const CREATOR_OWNS: &str = "this policy allows s3:CreateBucket; a bucket's creator owns it, and has every right to it \
    even without the policy, until you run `holdfast admin buckets set-owner`";

pub(super) fn apply(
    change: &EntityChange,
    kind: EntityKind,
    old: Option<&EntityRecord>,
) -> Result<EntityRecord, Error> {
    let mut entity = old.cloned().unwrap_or_else(new_entity);
    ensure(
        kind == EntityKind::User || change.join.is_empty(),
        "only a user can join a group",
    )?;
    set_attributes(change, &mut entity)?;
    remove(change, &mut entity.groups, &change.leave, "group", |name| name)?;
    remove(
        change,
        &mut entity.attached,
        &change.detach,
        "attached policy",
        |name| name,
    )?;
    remove(change, &mut entity.grants, &change.revoke, "grant of", |grant| {
        &grant.place
    })?;
    remove(
        change,
        &mut entity.documents,
        &change.remove_documents,
        "document",
        |document| &document.name,
    )?;
    if kind == EntityKind::Policy {
        set_versions(change, &mut entity)?;
    } else {
        add_rights(change, &mut entity)?;
    }
    Ok(entity)
}

fn set_attributes(change: &EntityChange, entity: &mut EntityRecord) -> Result<(), Error> {
    if let Some(path) = &change.path {
        let is_plain = path.len() <= 512 && path.bytes().all(|byte| byte.is_ascii_graphic());
        let rule = "a path must start and end with /, and have at most 512 visible ASCII characters";
        ensure(is_plain && path.starts_with('/') && path.ends_with('/'), rule)?;
        entity.path.clone_from(path);
    }
    if let Some(description) = &change.description {
        ensure(description.len() <= 1000, "a description can have 1000 bytes")?;
        entity.description.clone_from(description);
    }
    entity.tags.retain(|tag| !change.remove_tags.contains(&tag.name));
    for tag in &change.put_tags {
        let fits = (1..=128).contains(&tag.name.chars().count()) && tag.text.chars().count() <= 256;
        ensure(
            fits,
            "a tag's key must have 1 to 128 characters, and its value at most 256",
        )?;
        put_text(&mut entity.tags, &tag.name, &tag.text);
    }
    Ok(())
}

fn add_rights(change: &EntityChange, entity: &mut EntityRecord) -> Result<(), Error> {
    let has_version = change.new_version.is_some() || change.default_version.is_some();
    ensure(!has_version, "only a named policy has versions")?;
    for group in &change.join {
        put(&mut entity.groups, group.clone(), |name| name);
    }
    for policy in &change.attach {
        put(&mut entity.attached, policy.clone(), |name| name);
    }
    for grant in &change.grant {
        check_place(&grant.place).map_err(Error::Invalid)?;
        let grant = PlaceGrant {
            place: grant.place.clone(),
            write: grant.write,
        };
        put(&mut entity.grants, grant, |grant| &grant.place);
    }
    for document in &change.put_documents {
        check_name(&document.name)?;
        check_document(&document.text)?;
        put_text(&mut entity.documents, &document.name, &document.text);
    }
    Ok(())
}

fn set_versions(change: &EntityChange, entity: &mut EntityRecord) -> Result<(), Error> {
    let fits = change.attach.is_empty() && change.grant.is_empty() && change.put_documents.is_empty();
    ensure(fits, "only users and groups have grants and policies")?;
    if change.remove_documents.contains(&entity.default_version) {
        let why = "the default version cannot be deleted; make another one the default first";
        return Err(Error::Refused(why.to_owned()));
    }
    if let Some(text) = &change.new_version {
        check_document(text)?;
        entity.last_version += 1;
        let version = format!("v{}", entity.last_version);
        put_text(&mut entity.documents, &version, text);
        if change.create || !change.keep_default {
            entity.default_version = version;
        }
    }
    if let Some(version) = &change.default_version {
        if !entity.documents.iter().any(|document| document.name == *version) {
            return Err(Error::NotFound(format!("the policy has no version {version:?}")));
        }
        entity.default_version.clone_from(version);
    }
    ensure(
        !entity.default_version.is_empty(),
        "a new policy needs a document",
    )?;
    Ok(())
}

fn check_document(text: &str) -> Result<(), Error> {
    SessionPolicy::check_identity(text).map_err(|error| Error::MalformedPolicy(error.message))?;
    if SessionPolicy::parse_identity(text).is_ok_and(|parsed| parsed.as_policy().may_create_buckets()) {
        warnings::add([CREATOR_OWNS.to_owned()]);
    }
    let withheld = SessionPolicy::withheld_actions(text).join(", ");
    if !withheld.is_empty() {
        warnings::add([format!(
            "wildcards do not allow an owner's actions; name those that you need: {withheld}"
        )]);
    }
    Ok(())
}

fn remove<T>(
    change: &EntityChange,
    items: &mut Vec<T>,
    names: &[String],
    what: &str,
    id: fn(&T) -> &String,
) -> Result<(), Error> {
    for name in names {
        let index = items.iter().position(|item| id(item) == name);
        items.remove(index.ok_or_else(|| missing(change, what, name))?);
    }
    Ok(())
}

/// A user may have the access in another way, such as through a group or a membership.
fn missing(change: &EntityChange, what: &str, name: &str) -> Error {
    let holder = &change.name;
    let fact = format!("{} {holder} has no {what} {name:?}", change.kind);
    if change.kind != EntityKind::User.name() {
        return Error::NotFound(fact);
    }
    Error::NotFound(format!(
        "{fact}; to see where its access comes from, run `holdfast admin access users show {holder}`"
    ))
}

fn put<T>(items: &mut Vec<T>, new: T, id: fn(&T) -> &String) {
    match items.iter().position(|item| id(item) == id(&new)) {
        Some(index) => items[index] = new,
        None => items.push(new),
    }
}

/// An equal text keeps its time, so that repeating a change writes nothing.
fn put_text(items: &mut Vec<NamedText>, name: &str, text: &str) {
    if !items.iter().any(|item| item.name == name && item.text == text) {
        let new = NamedText {
            name: name.to_owned(),
            text: text.to_owned(),
            created: SystemClock.now(),
        };
        put(items, new, |item| &item.name);
    }
}
