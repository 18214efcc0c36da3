//! Lists what `resolve --catalog` would take from each site. It changes nothing.

use api_s3::documents::Policy;
use node_identity::narrowing::{dropped_rights, is_deny};
use raft_machine::teams;
use raft_types::pair::PairRecord;
use raft_types::pair::catalog::{BucketEntry, CatalogRequest, Entry, Put};
use raft_types::records::{DocumentKind, UserRecord};
use raft_types::teams::{EntityKind, EntityRecord};
use serde_json::Value as Json;

use super::super::channel::Channel;
use super::exchange::{call, may_copy};
use super::export::{Catalog, Item, Subject, keys};
use super::narrow::narrower;
use super::store::Site;
use super::{disputed, problem};
use crate::base::error::Error;
use crate::base::service::AdminService;

pub(crate) async fn preview(
    service: &AdminService,
    pair: &PairRecord,
    channel: &Channel,
    keeps_primary: bool,
) -> Result<Vec<String>, Error> {
    let site = Site { service, pair };
    let mut lines = Vec::new();
    for other in Box::pin(disputed(site, channel, keeps_primary)).await? {
        let name = other.name;
        let request = CatalogRequest::Show(Put {
            name: name.clone(),
            ..Put::default()
        });
        match Box::pin(call::<Put>(channel, request)).await {
            Ok(chosen) => {
                let (catalog, item) = site.read(&name).await?;
                lines.extend(describe(&catalog, &item, chosen)?);
            }
            Err(Error::Refused(why)) => {
                let what =
                    format!("both sites may lose rights; the other site does not show its entry ({why})");
                lines.push(problem(&name, what));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(lines)
}

fn describe(catalog: &Catalog, item: &Item, mut chosen: Put) -> Result<Vec<String>, Error> {
    let own = item.entry.as_ref();
    // Responses have no secrets, so keys with one id count as having one secret.
    if let Some(Entry::User(entry)) = &mut chosen.entry {
        for key in &mut entry.user.keys {
            if let Some(same) = keys(own).iter().find(|same| same.id == key.id) {
                key.secret.clone_from(&same.secret);
            }
        }
    }
    let theirs = chosen.entry.as_ref();
    let result = if may_copy(catalog, item, &chosen)? {
        theirs.cloned()
    } else {
        let mut all = teams::all(&catalog.view)?;
        all.extend(match (&item.subject, theirs) {
            (Subject::User(name), Some(Entry::User(user))) => Some((
                EntityKind::User.key(name.as_str()),
                user.entity.clone().unwrap_or_default(),
            )),
            (Subject::Group(key) | Subject::Policy(key), Some(Entry::Entity(entity))) => {
                Some((key.clone(), (**entity).clone()))
            }
            _ => None,
        });
        narrower(&all, &item.subject, theirs, own)
    };
    let mut lines = Vec::new();
    for (site, before) in [("this site", own), ("the other site", theirs)] {
        let lost = losses(before, result.as_ref());
        if !lost.is_empty() {
            lines.push(problem(&item.name, format!("{site} loses {}", lost.join("; "))));
        }
    }
    Ok(lines)
}

fn losses(before: Option<&Entry>, after: Option<&Entry>) -> Vec<String> {
    match (before, after) {
        _ if before == after => Vec::new(),
        (None, _) | (Some(Entry::FormerName(_) | Entry::Key(_)), None) => Vec::new(),
        (_, None) => vec!["the whole entry".to_owned()],
        (Some(Entry::User(before)), Some(Entry::User(after))) => {
            let none = EntityRecord::default();
            let mut lost = of_user(&before.user, &after.user);
            lost.extend(of_entity(
                before.entity.as_ref().unwrap_or(&none),
                after.entity.as_ref().unwrap_or(&none),
            ));
            lost
        }
        (Some(Entry::Entity(before)), Some(Entry::Entity(after))) => of_entity(before, after),
        (Some(Entry::Bucket(before)), Some(Entry::Bucket(after))) => of_bucket(before, after),
        (Some(Entry::Key(before)), Some(Entry::Key(after))) => {
            let mut lost = missing("the grant to", &before.users, &after.users);
            lost.extend((before.is_enabled && !after.is_enabled).then(|| "all use of the key".to_owned()));
            lost
        }
        (_, Some(Entry::Role(after))) if is_disabled(after) => vec!["all use of the role".to_owned()],
        _ => vec!["its present settings".to_owned()],
    }
}

fn is_disabled(role: &str) -> bool {
    serde_json::from_str::<Json>(role).is_ok_and(|role| role[0]["disabled"] == true)
}

fn of_user(before: &UserRecord, after: &UserRecord) -> Vec<String> {
    let mut lost = Vec::new();
    for (is_lost, what) in [
        (after.disabled && !before.disabled, "all access"),
        (
            before.create_buckets && !after.create_buckets,
            "the right to create buckets",
        ),
        (before.quota_bytes != after.quota_bytes, "its present quota"),
        (
            before.request_rate != after.request_rate,
            "its present request rate",
        ),
    ] {
        lost.extend(is_lost.then(|| what.to_owned()));
    }
    if !after.buckets.iter().any(|bucket| bucket == "*") {
        lost.extend(missing("bucket", &before.buckets, &after.buckets));
    }
    for key in before.keys.iter().filter(|key| !key.disabled) {
        match after.keys.iter().find(|kept| kept.id == key.id && !kept.disabled) {
            Some(kept) if kept == key => {}
            Some(_) => lost.push(format!("the present settings of key {}", key.id)),
            None => lost.push(format!("key {}", key.id)),
        }
    }
    lost
}

fn of_entity(before: &EntityRecord, after: &EntityRecord) -> Vec<String> {
    let denies = |entity: &EntityRecord| {
        let texts = entity.active_documents().map(|document| document.text.as_str());
        Vec::from_iter(texts.flat_map(Policy::json_statements).filter(is_deny))
    };
    let mut lost = dropped_rights(before, after);
    lost.extend(missing("what is denied by", &denies(after), &denies(before)));
    lost
}

fn of_bucket(before: &BucketEntry, after: &BucketEntry) -> Vec<String> {
    let mut lost = Vec::new();
    for (is_lost, what) in [
        (before.owner != after.owner, "owner"),
        (before.versioning != after.versioning, "versioning"),
        (before.lock != after.lock, "Object Lock settings"),
    ] {
        lost.extend(is_lost.then(|| format!("its present {what}")));
    }
    for &kind in DocumentKind::ALL
        .iter()
        .filter(|kind| before.text(**kind) != after.text(**kind))
    {
        let what = kind.description();
        lost.push(match (before.text(kind), after.text(kind)) {
            (_, "") => format!("its {what}"),
            ("", _) => format!("the default of no {what}"),
            _ => format!("its present {what}"),
        });
    }
    lost.extend(missing("the host name", &before.hosts, &after.hosts));
    lost.extend(missing("the named key", &before.keys, &after.keys));
    lost
}

fn missing<T: PartialEq + std::fmt::Display>(label: &str, before: &[T], after: &[T]) -> Vec<String> {
    let gone = before.iter().filter(|one| !after.contains(one));
    gone.map(|one| format!("{label} {one}")).collect()
}
