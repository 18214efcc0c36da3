//! Keeps the users, rights and bucket settings of paired sites equal. See `docs/reference/sites.md`.

mod baseline;
mod declared;
pub(super) mod deleted;
mod exchange;
mod export;
mod exposure;
mod levels;
mod narrow;
mod preview;
mod rejoining;
mod resolution;
mod store;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use exchange::{CLASH, DIFFERS, call, identity, is_empty, was_replica};
use export::{Catalog, Item, Subject, key_ids};
use node_crypto::{ClusterSecret, Purpose};
use raft_machine::{pair, replication, secrets};
use raft_types::pair::catalog::{CatalogRequest, Entry, Index, Indexed, Put, Verdict};
use raft_types::pair::{PairRecord, PairState};
use raft_types::records::{AccessKeyRecord, RevisionRecord};
use raft_types::{Digest, Feature, Record};
use store::{Site, invalid};
use tokio::time::{Duration, Instant};

pub(super) use self::preview::preview;
pub(super) use self::rejoining::{forget, rejoin, until_rejoined};
use super::channel::{Channel, cipher, decode, secret_of};
use crate::base::error::Error;
use crate::base::service::{AdminService, CatalogSync, require};
use crate::handlers::users::validate::ensure;

/// Equal catalogs are compared this often even without a new revision, because a restore can reuse one.
const RECHECK: Duration = Duration::from_secs(60);

/// Exchanges revocations and, at the primary, sends what has changed. Returns what still differs.
pub(super) async fn sync(
    service: &AdminService,
    pair: &PairRecord,
    channel: &Channel,
) -> Result<Vec<String>, Error> {
    Box::pin(levels::record_peer_level(service, pair, channel)).await?;
    let remote: RevisionRecord = call(channel, CatalogRequest::Revision).await?;
    let revisions = [pair.revision, revision(service).await?, remote.index];
    let last = service.last_catalog_sync.lock().clone();
    let since = match last.filter(|last| last.revisions == revisions) {
        Some(last) if Instant::now() < last.expires => return Ok(last.problems),
        Some(last) => last.since,
        None => Instant::now(),
    };
    let site = Site { service, pair };
    let retired = Box::pin(service.agreement.retire_duplicate_users()).await;
    retired.map_err(|error| Error::Unavailable(node_common::chain(&error)))?;
    let (catalog, mut items) = survey(service).await?;
    let mut gone = Vec::new();
    if pair.state.sends() {
        let present = BTreeSet::from_iter(items.iter().flat_map(|item| key_ids(item.entry.as_ref())));
        gone.extend(items.iter().flat_map(|item| item.row.keys.clone()));
        gone.retain(|id| !present.contains(id));
    }
    let mut revoked = Vec::from_iter(catalog.revoked.iter().chain(&gone).cloned());
    revoked.extend(exposure::notices(service, &items)?);
    let theirs = index(channel, revoked).await?;
    Box::pin(exposure::adopt(service, &items, &theirs.revoked)).await?;
    gone.extend_from_slice(&theirs.revoked);
    Box::pin(site.settle(&catalog, &mut items, gone)).await?;
    let mut problems = wider_settings(pair, &catalog, &theirs);
    let different = differing(&items, theirs);
    let names = BTreeSet::from_iter(different.iter().map(|other| other.name.clone()));
    items.retain(|item| !item.is_local && !item.is_rejoining() && !names.contains(&item.name));
    for other in different {
        if pair.state == PairState::Fenced
            && !other.keys.is_empty()
            && let Err(error) = Box::pin(site.disable(&other.name, &other.keys)).await
        {
            problems.push(problem(&other.name, error));
        }
        if !pair.state.sends() {
            problems.push(problem(&other.name, "it differs from the primary's"));
            continue;
        }
        if let Err(error) = Box::pin(site.follow_removal(&other)).await {
            problems.push(problem(&other.name, error));
            continue;
        }
        let put = Put {
            name: other.name.clone(),
            replaces: other.stamp,
            ..Put::default()
        };
        match Box::pin(site.send(channel, put)).await {
            Err(error @ Error::Unavailable(_)) => {
                // Only a broken link holds up the other entries.
                call::<RevisionRecord>(channel, CatalogRequest::Revision).await?;
                problems.push(problem(&other.name, error));
            }
            Err(error) => {
                Box::pin(site.offer_successor(channel, &other.name)).await?;
                problems.push(problem(&other.name, error));
            }
            Ok(true) => problems.push(problem(&other.name, DIFFERS)),
            Ok(false) => {}
        }
    }
    Box::pin(site.backfill(&catalog, &items)).await?;
    // Exponential backoff, because some problems end without a new revision.
    let wait = if problems.is_empty() {
        RECHECK
    } else {
        since.elapsed().min(RECHECK)
    };
    *service.last_catalog_sync.lock() = Some(CatalogSync {
        revisions,
        since,
        expires: Instant::now() + wait,
        problems: problems.clone(),
    });
    Ok(problems)
}

/// Precedes a demotion without a handover, at which unsent entries would become local. Sends no request.
pub(super) async fn keep_shared(service: &AdminService, pair: &PairRecord) -> Result<(), Error> {
    let mut fenced = pair.clone();
    fenced.state = PairState::Fenced;
    let pair = &fenced;
    let (catalog, mut items) = survey(service).await?;
    Box::pin(Site { service, pair }.settle(&catalog, &mut items, Vec::new())).await
}

pub(super) async fn differences(
    service: &AdminService,
    pair: &PairRecord,
    channel: &Channel,
) -> Result<Vec<String>, Error> {
    let (catalog, items) = survey(service).await?;
    let theirs = index(channel, Vec::new()).await?;
    let mut problems = wider_settings(pair, &catalog, &theirs);
    for other in differing(&items, theirs) {
        problems.push(problem(&other.name, "it differs between the sites"));
    }
    Ok(problems)
}

pub(super) async fn serve(service: &AdminService, pair: &PairRecord, request: Bytes) -> Result<Bytes, Error> {
    let site = Site { service, pair };
    match decode::<CatalogRequest>(request)? {
        CatalogRequest::Index(theirs) => {
            let (catalog, mut items) = survey(service).await?;
            Box::pin(exposure::adopt(service, &items, &theirs.revoked)).await?;
            let notices = exposure::notices(service, &items)?;
            // Any other site believes only responses, so that a stolen link key revokes nothing there.
            if pair.state.receives() {
                Box::pin(site.settle(&catalog, &mut items, theirs.revoked)).await?;
            }
            items.retain(|item| !item.is_local);
            let entries = items.iter().map(|item| {
                let mut entry = item.indexed();
                // A former primary sends such a bucket after the next switch, which must not wait for it.
                entry.exists &= pair.state.sends() || !item.is_unsent_bucket();
                entry
            });
            let index = Index {
                entries: entries.collect(),
                revoked: catalog.revoked.iter().cloned().chain(notices).collect(),
                blocks_public_access: catalog.settings.blocks_public_access,
            };
            Ok(index.encode())
        }
        CatalogRequest::Revision => {
            let index = revision(service).await?;
            Ok(RevisionRecord { index }.encode())
        }
        CatalogRequest::RequireLevel9 => {
            let index = revision(service).await?;
            require(&service.metadata.local(), Feature::ClientCompatibility)?;
            Ok(RevisionRecord { index }.encode())
        }
        CatalogRequest::CheckReuse(put) => Ok(Box::pin(site.check_reuse(put)).await?.encode()),
        CatalogRequest::Put(put) => Ok(Box::pin(site.receive(put)).await?.encode()),
        CatalogRequest::Show(mut put) => {
            let (catalog, item) = site.read(&put.name).await?;
            ensure(catalog.has_level_9, "it needs feature level 9")?;
            ensure(!item.is_local, CLASH)?;
            put.stamps.clone_from(&item.row.stamps);
            put.entry = item.into_shown();
            Ok(put.encode())
        }
        // Secrets travel only in requests to the stored endpoint.
        CatalogRequest::Resend(put) => {
            let (Some(peer), Some(key), Some(_)) = (&pair.peer, pair.link_key(), put.ticket) else {
                return Err(invalid("the request needs a pair and a ticket"));
            };
            let channel = Channel::open(service, peer, key).await?;
            let verdict = Verdict {
                differs: Box::pin(site.send(&channel, put)).await?,
                ..Verdict::default()
            };
            Ok(verdict.encode())
        }
    }
}

/// What this site would send, without secrets.
pub(super) async fn offer(service: &AdminService, key: &AccessKeyRecord) -> Result<Bytes, Error> {
    let cipher = cipher(&secret_of(&service.agreement.secret, key)?)?;
    let (_, items) = survey(service).await?;
    let mut offer = Index::default();
    for item in items
        .iter()
        .filter(|item| item.entry.is_some() && !item.row.is_local)
    {
        offer.entries.push(Indexed {
            identity: fingerprint(&cipher, item),
            keys: key_ids(item.entry.as_ref()),
            ..item.indexed()
        });
    }
    offer.entries.extend(rejoining::offered_stamps(&items));
    Ok(offer.encode())
}

/// Refuses clashes and this site's own buckets. Returns its own users and roles that may reach the offered buckets,
/// and the entries whose rights the primary will reset.
pub(super) async fn check_offer(
    service: &AdminService,
    key: &AccessKeyRecord,
    offer: Bytes,
    convert: bool,
) -> Result<Vec<String>, Error> {
    let cipher = cipher(&secret_of(&service.agreement.secret, key)?)?;
    let (catalog, items) = survey(service).await?;
    let offer = decode::<Index>(offer)?;
    let recognized = rejoining::recognized(&catalog, &items, &offer)?;
    let offered = by_name(offer);
    let ids = BTreeSet::from_iter(offered.values().flat_map(|other| &other.keys));
    let is_offered = |bucket: &String| bucket == "*" || offered.contains_key(&format!("bucket/{bucket}"));
    let mut clashes = Vec::new();
    let mut gainers = Vec::new();
    for item in items
        .iter()
        .filter(|item| item.entry.is_some() && (item.row.digest.is_none() || item.is_rejoining()))
    {
        let other = offered.get(&item.name);
        if convert && recognized.contains(&item.name) {
            if !catalog.matches_baseline(item) {
                gainers.push(format!(
                    "possibly through {}, whose changes since `unpair` are undone",
                    item.name
                ));
            }
        } else if let (Subject::Bucket(name), Some(bucket)) = (&item.subject, item.bucket) {
            let is_declared = catalog.settings.buckets.iter().any(|own| own.name == *name);
            let may_follow = is_declared && is_empty(&catalog, bucket)?
                || convert && replication::is_standby(&catalog.view, bucket)?
                || convert && was_replica(&catalog, bucket)?;
            let is_accepted = !item.is_local || item.row.is_local || may_follow && other.is_some();
            if !is_accepted {
                let why = "it is the standby's own; delete it, or invite with --convert if it is or was a replica of the primary's";
                clashes.push(problem(&item.name, why));
            }
        } else if let Some(other) = other {
            if other.identity != fingerprint(&cipher, item) {
                clashes.push(problem(&item.name, CLASH));
            }
        } else if key_ids(item.entry.as_ref()).iter().any(|id| ids.contains(id)) {
            clashes.push(problem(
                &item.name,
                "the primary uses one of its key ids; replace that key",
            ));
        } else if let (Subject::User(name), Some(Entry::User(own))) = (&item.subject, &item.entry) {
            if own.entity.is_some() || own.user.buckets.iter().any(is_offered) {
                gainers.push(name.to_string());
            }
        } else if matches!(item.subject, Subject::Role(_)) {
            gainers.push(item.name.clone());
        }
    }
    for name in offered.keys() {
        let own = catalog.item(name.clone())?;
        if own.is_some_and(|own| own.entry.is_none() && own.baseline.digest.is_some()) {
            gainers.push(format!(
                "possibly through {name}, whose deletion since `unpair` is undone"
            ));
        }
    }
    refuse_any(&clashes).map(|()| gainers)
}

/// Takes the other site's state of each entry on which the two disagree, without what this site has revoked.
pub(super) async fn resolve(
    service: &AdminService,
    pair: &PairRecord,
    channel: &Channel,
    keeps_primary: bool,
) -> Result<(), Error> {
    let site = Site { service, pair };
    let entries = Box::pin(disputed(site, channel, keeps_primary)).await?;
    let failures = Box::pin(site.give_way(channel, entries)).await?;
    let problems = Vec::from_iter(failures.iter().map(|(name, why)| problem(name, why)));
    refuse_any(&problems)
}

pub(super) fn check_gives_way(pair: &PairRecord, keeps_primary: bool) -> Result<(), Error> {
    if keeps_primary == pair.state.sends() {
        return Err(Error::Refused(
            "run this at the other site, which gives way".to_owned(),
        ));
    }
    Ok(())
}

/// The other site's state of each entry that `resolve` settles.
async fn disputed(site: Site<'_>, channel: &Channel, keeps_primary: bool) -> Result<Vec<Indexed>, Error> {
    check_gives_way(site.pair, keeps_primary)?;
    let theirs = index(channel, Vec::new()).await?;
    let (_, items) = survey(site.service).await?;
    let mut disputed = Vec::new();
    for other in differing(&items, theirs) {
        let (_, item) = site.read(&other.name).await?;
        let is_unsent = !other.is_edited && other.stamp.is_none_or(|stamp| item.row.stamps.contains(&stamp));
        if keeps_primary || !is_unsent {
            disputed.push(other);
        }
    }
    Ok(disputed)
}

async fn revision(service: &AdminService) -> Result<u64, Error> {
    let sum = service.query(|view| {
        // Marks change no revision. None is ever deleted, so their number serves as one.
        let marks = secrets::marks(view)?.len() as u64;
        Ok(pair::catalog_revision(view)? + marks)
    });
    sum.await
}

async fn survey(service: &AdminService) -> Result<(Box<Catalog>, Vec<Item>), Error> {
    let agreement = service.agreement.clone();
    let survey = service.query(move |view| {
        let catalog = Catalog::read(view, &agreement)?;
        let items = catalog.items()?;
        Ok((catalog, items))
    });
    survey.await
}

async fn index(channel: &Channel, revoked: Vec<String>) -> Result<Index, Error> {
    let own = Index {
        revoked,
        ..Index::default()
    };
    call(channel, CatalogRequest::Index(own)).await
}

fn by_name(index: Index) -> BTreeMap<String, Indexed> {
    let entries = index.entries.into_iter();
    entries.map(|entry| (entry.name.clone(), entry)).collect()
}

/// The other site's state of each entry that differs.
fn differing(items: &[Item], theirs: Index) -> Vec<Indexed> {
    let mut theirs = by_name(theirs);
    let mut found = Vec::new();
    for item in items {
        let own = item.indexed();
        let mut other = theirs.remove(&item.name).unwrap_or_default();
        other.name.clone_from(&item.name);
        let differs = if item.is_local {
            other.exists && (item.bucket.is_none() || !item.row.is_local)
        } else {
            own.is_edited || other.is_edited || (own.exists || other.exists) && own != other
        };
        found.extend(differs.then_some(other));
    }
    let mut unknown = Vec::from_iter(theirs.into_values().filter(|other| other.exists));
    unknown.sort_by_key(|other| Subject::parse(&other.name));
    unknown.extend(found);
    unknown
}

fn wider_settings(pair: &PairRecord, catalog: &Catalog, theirs: &Index) -> Vec<String> {
    let blocks = catalog.settings.blocks_public_access;
    let is_wider = blocks != theirs.blocks_public_access && blocks == pair.state.sends();
    let what = "only the primary blocks public access; set block_public_access at the standby too";
    Vec::from_iter(is_wider.then(|| what.to_owned()))
}

fn fingerprint(cipher: &ClusterSecret, item: &Item) -> Option<Digest> {
    let identity = identity(item.entry.as_ref()?);
    Some(Digest(cipher.mac(Purpose::Fingerprints, &identity)))
}

fn problem(name: &str, why: impl std::fmt::Display) -> String {
    format!("{name}: {why}").replace(char::is_control, " ")
}

fn refuse_any(problems: &[String]) -> Result<(), Error> {
    if problems.is_empty() {
        return Ok(());
    }
    Err(Error::Refused(problems.join(". ")))
}
