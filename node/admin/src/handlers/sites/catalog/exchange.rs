//! Sends and receives single entries and revocations.

use std::collections::BTreeSet;

use node_common::audit;
use raft_machine::{Fault, queries, replication, teams};
use raft_types::pair::PairState;
use raft_types::pair::catalog::{CatalogRequest, Entry, MirroredRecord, Put, Verdict};
use raft_types::pair::peer::SiteRequest;
use raft_types::records::{AccessKeyRecord, RevisionRecord};
use raft_types::secrets::{ChangeSecrets, Credential, Revoke};
use raft_types::{BucketId, MillisUtc, Record};

use super::super::channel::{Channel, internal};
use super::declared::{DECLARED, has_replaced_key, is_ahead};
use super::export::{Catalog, Item, Subject, key_ids, keys};
use super::levels::needs_level_9;
use super::narrow::{adopted, narrower};
use super::store::{Site, invalid, put_user};
use crate::base::error::Error;
use crate::handlers::users::validate::ensure;

const MAX_STAMPS: usize = 100;
pub(super) const CLASH: &str = "a site has its own of this name; delete one of the two";
pub(super) const DIFFERS: &str =
    "the sites disagree; make them equal, or run `holdfast admin cluster site resolve --catalog`";

pub(super) async fn call<R: Record>(channel: &Channel, request: CatalogRequest) -> Result<R, Error> {
    channel.call(SiteRequest::Catalog(request.encode())).await
}

/// The sender must check this. An earlier release stores a policy that it cannot parse, and then denies everything to
/// its holders.
async fn require_level_9(channel: &Channel) -> Result<(), Error> {
    match call::<RevisionRecord>(channel, CatalogRequest::RequireLevel9).await {
        Err(Error::Refused(_)) => Err(invalid(
            "it has an unknown action in an Allow, or a new rule with a MinIO ARN, so both sites need feature level 9; \
             remove that, or upgrade the older site and see `holdfast admin cluster upgrade` there",
        )),
        other => other.map(drop),
    }
}

/// Two entries that the sites created separately are the same if this is equal.
pub(super) fn identity(entry: &Entry) -> Vec<u8> {
    match entry.clone() {
        Entry::User(entry) => {
            let keys = entry.user.keys.iter().map(|key| (&key.id, &key.secret[..]));
            serde_json::json!(BTreeSet::from_iter(keys))
                .to_string()
                .into_bytes()
        }
        Entry::Entity(entity) => {
            let mut entity = *entity;
            entity.created = MillisUtc(0);
            for text in entity.tags.iter_mut().chain(&mut entity.documents) {
                text.created = MillisUtc(0);
            }
            entity.encode().to_vec()
        }
        Entry::Role(text) => text.into_bytes(),
        Entry::FormerName(_) | Entry::Key(_) | Entry::Bucket(_) => Vec::new(),
    }
}

pub(super) fn is_empty(catalog: &Catalog, bucket: BucketId) -> Result<bool, Fault> {
    let counters = queries::bucket_counters(&catalog.view, bucket)?;
    Ok(counters.objects == 0 && counters.versions == 0)
}

/// Whether a bucket has received from a site pair. `unpair` leaves that mark.
pub(super) fn was_replica(catalog: &Catalog, bucket: BucketId) -> Result<bool, Fault> {
    Ok(replication::site(&catalog.view, bucket)?.is_some_and(|site| site.is_protected))
}

/// Whether the other site's entry may replace one that was never shared.
fn may_adopt(catalog: &Catalog, item: &Item, new: Option<&Entry>) -> Result<bool, Fault> {
    let (Some(own), Some(new), None) = (&item.entry, new, item.row.digest) else {
        return Ok(false);
    };
    let (Some(bucket), Entry::Bucket(own), Entry::Bucket(new)) = (item.bucket, own, new) else {
        return Ok(identity(own) == identity(new));
    };
    // A demoted primary's unsent bucket is a standby too, but may be another tenant's.
    let is_replica = replication::is_standby(&catalog.view, bucket)?
        && (item.is_local || own.owner == new.owner)
        || was_replica(catalog, bucket)? && own.owner == new.owner;
    Ok(!item.row.is_local && (is_replica || is_empty(catalog, bucket)?))
}

/// Whether the entry can have lost rights here. A bucket that never followed cannot.
fn had_rights(catalog: &Catalog, item: &Item) -> Result<bool, Fault> {
    item.bucket
        .map_or(Ok(true), |bucket| was_replica(catalog, bucket))
}

/// Whether a site that gives way can take the chosen entry as it is, and undo none of its own revocations.
pub(super) fn may_copy(catalog: &Catalog, item: &Item, chosen: &Put) -> Result<bool, Fault> {
    Ok(chosen.entry.is_none()
        || chosen.entry == item.entry
        || item.is_known_to(&chosen.stamps) && item.digest == item.row.digest
        || catalog.is_reflected(item, &chosen.stamps, chosen.entry.as_ref())
        || item.is_local && !had_rights(catalog, item)?)
}

impl Site<'_> {
    pub(super) async fn read(self, name: &str) -> Result<(Box<Catalog>, Item), Error> {
        let agreement = self.service.agreement.clone();
        let name = name.to_owned();
        let read = self.service.query(move |view| {
            let catalog = Catalog::read(view, &agreement)?;
            let item = catalog.item(name)?;
            Ok((catalog, item.ok_or_else(|| invalid("its name is invalid"))?))
        });
        read.await
    }

    /// Records which entries are this site's own, which must outlast a switch, and revokes the shared keys in `ids`.
    pub(super) async fn settle(
        self,
        catalog: &Catalog,
        items: &mut [Item],
        ids: Vec<String>,
    ) -> Result<(), Error> {
        let ids = &BTreeSet::from_iter(ids) - &catalog.revoked;
        for item in items {
            let is_marked = item.is_local
                && match item.subject {
                    Subject::Bucket(_) => item.row.is_local || !self.pair.state.receives(),
                    Subject::FormerName(..) | Subject::Key(_) => false,
                    _ => true,
                };
            let settled = if is_marked != item.row.is_local {
                item.row.is_local = is_marked;
                item.row.digest = None;
                item.row.bucket = None;
                self.commit(item, Vec::new()).await.map(drop)
            } else if item.is_local {
                continue;
            } else if item.row.digest.is_none() && self.pair.state == PairState::Fenced {
                // Without a stamp, it would become local at the demotion.
                self.stamp(item, None).await
            } else {
                self.revoke(catalog, item, &ids).await
            };
            // The next round repeats what has lost against a concurrent change.
            if !matches!(settled, Err(Error::Changed(_))) {
                settled?;
            }
        }
        Ok(())
    }

    async fn revoke(
        self,
        catalog: &Catalog,
        item: &mut Item,
        revoked: &BTreeSet<String>,
    ) -> Result<(), Error> {
        let mut held = BTreeSet::from_iter(key_ids(item.entry.as_ref()));
        if self.pair.state.sends() {
            held.extend(item.row.keys.iter().cloned());
        }
        let ids = Vec::from_iter(
            held.intersection(revoked)
                .map(|id| Credential::AccessKey(id).id()),
        );
        if ids.is_empty() {
            return Ok(());
        }
        let mut commands = vec![ChangeSecrets::Revoke(Revoke { ids }).command()];
        if let Subject::User(name) = &item.subject
            && let Some(mut user) = queries::user(&catalog.view, name)?
        {
            user.keys.retain(|key| !revoked.contains(&key.id));
            commands.push(put_user(name, user.revision, Some(user)));
        }
        if let Some(Entry::User(entry)) = &mut item.entry {
            entry.user.keys.retain(|key| !revoked.contains(&key.id));
        }
        let digest = catalog.digest(item.entry.as_ref());
        // As a local edit, it would keep out the key's replacement.
        if !self.pair.state.sends() && item.row.digest == item.digest {
            item.row.digest = digest;
        }
        item.digest = digest;
        self.commit(item, commands).await?;
        audit!(
            WARN,
            "site.catalog",
            entry = item.name,
            "revoked access keys that a site has deleted"
        );
        Ok(())
    }

    /// Disables these keys of a shared user.
    pub(super) async fn disable(self, name: &str, ids: &[String]) -> Result<(), Error> {
        let (catalog, mut item) = self.read(name).await?;
        let mut new = item.entry.clone();
        if let Some(Entry::User(entry)) = &mut new {
            for key in &mut entry.user.keys {
                key.disabled |= ids.contains(&key.id);
            }
        }
        if item.is_local || new == item.entry {
            return Ok(());
        }
        let commands = Box::pin(self.prepare(&catalog, &mut item, new.as_ref())).await?;
        // As a local edit, it would keep out the primary's entry after the demotion.
        if item.row.digest == item.digest {
            item.row.digest = catalog.digest(new.as_ref());
        }
        self.commit(&mut item, commands).await?;
        audit!(WARN, "site.catalog", entry = item.name, "disabled access keys");
        Ok(())
    }

    /// Gives a changed entry a new stamp. The other site's stamp is never forgotten.
    async fn stamp(self, item: &mut Item, theirs: Option<u64>) -> Result<(), Error> {
        let row = &mut item.row;
        if row.digest == item.digest {
            return Ok(());
        }
        if row.stamps.len() >= MAX_STAMPS {
            let oldest = usize::from(row.stamps.first().copied() == theirs);
            row.stamps.remove(oldest);
        }
        row.stamps.push(getrandom::u64().map_err(internal)?);
        row.digest = item.digest;
        row.keys = key_ids(item.entry.as_ref());
        if row.bucket.is_none() && item.bucket.is_some() {
            row.bucket = item.bucket;
            row.documents_revision = u64::MAX;
        }
        self.commit(item, Vec::new()).await.map(drop)
    }

    async fn announce(self, item: &mut Item) -> Result<(), Error> {
        if !item.is_announced() {
            item.row.bucket = item.bucket;
            item.row.documents_revision = item.documents_revision;
            self.commit(item, Vec::new()).await?;
        }
        Ok(())
    }

    /// Makes a bucket's versions wait until it is announced again.
    async fn hold_versions(self, item: &mut Item) -> Result<(), Error> {
        if item.bucket.is_some() && item.is_announced() {
            item.row.documents_revision = u64::MAX;
            self.commit(item, Vec::new()).await?;
        }
        Ok(())
    }

    /// Stores and returns the narrower entry, with the keys in `added`.
    async fn narrow(
        self,
        catalog: &Catalog,
        item: &mut Item,
        other: Option<&Entry>,
        added: &[AccessKeyRecord],
    ) -> Result<Option<Entry>, Error> {
        ensure(!has_replaced_key(catalog, item, other), DECLARED)?;
        let all = teams::all(&catalog.view)?;
        let mut narrowed = narrower(&all, &item.subject, item.entry.as_ref(), other);
        if let Some(Entry::User(entry)) = &mut narrowed {
            entry.user.keys.extend_from_slice(added);
        }
        if narrowed != item.entry {
            let commands = Box::pin(self.prepare(catalog, item, narrowed.as_ref())).await?;
            item.row.keys.extend(added.iter().map(|key| key.id.clone()));
            self.commit(item, commands).await?;
            audit!(
                WARN,
                "site.catalog",
                entry = item.name,
                "kept the narrower rights of both sites"
            );
        }
        Ok(narrowed)
    }

    /// Keeps this site's entry, within the rights of the one that was sent.
    async fn keep_own(self, catalog: &Catalog, mut item: Item, put: &Put) -> Result<Verdict, Error> {
        let new = put.entry.as_ref();
        let gives_way = put.ticket.is_some();
        // A restored primary has not deleted what it has never heard of.
        ensure(gives_way || !put.stamps.is_empty(), DIFFERS)?;
        ensure(!is_ahead(catalog, &item, put), DECLARED)?;
        let is_known = item.is_known_to(&put.stamps);
        let is_reflected = catalog.is_reflected(&item, &put.stamps, new);
        let mut added = Vec::new();
        if catalog.has_level_9 && !gives_way && (is_known || item.shares_baseline(&put.stamps)) {
            let held = key_ids(item.entry.as_ref());
            added.extend_from_slice(keys(new));
            added.retain(|key| !held.contains(&key.id) && !item.row.keys.contains(&key.id));
        }
        let mut narrowed = Box::pin(self.narrow(catalog, &mut item, new, &added)).await;
        // A key that cannot be stored must not hold up a revocation.
        if narrowed.is_err() && !added.is_empty() {
            let (latest, mut again) = self.read(&put.name).await?;
            narrowed = Box::pin(self.narrow(&latest, &mut again, new, &[]))
                .await
                .and(narrowed);
        }
        if is_reflected && let Ok(narrowed) = &narrowed {
            // These revocations are the primary's own, for as long as it knows their stamp.
            let agreed = item.baseline.stamps.first();
            let stamps = Vec::from_iter(agreed.into_iter().chain(put.stamps.last()).copied());
            Box::pin(self.store_baseline(catalog, &item, stamps, narrowed.as_ref())).await?;
        }
        Ok(Verdict {
            differs: true,
            has_diverged: gives_way || !(is_known || is_reflected),
            entry: item.into_shown(),
            failure: narrowed.err().map(|error| error.to_string()),
        })
    }

    /// Completes `put` and sends it. Returns whether the other site has kept another entry.
    pub(super) async fn send(self, channel: &Channel, mut put: Put) -> Result<bool, Error> {
        let (catalog, mut item) = self.read(&put.name).await?;
        ensure(!item.is_local, CLASH)?;
        let sends = self.pair.state.sends();
        if sends {
            self.stamp(&mut item, put.replaces).await?;
            // A standby that has left the pair for a while may have given the bucket any policy.
            if put.replaces.is_none() && put.ticket.is_none() {
                self.hold_versions(&mut item).await?;
            }
        }
        if needs_level_9(&item) {
            Box::pin(require_level_9(channel)).await?;
        }
        put.stamps.clone_from(&item.row.stamps);
        put.entry.clone_from(&item.entry);
        let verdict: Verdict = call(channel, CatalogRequest::Put(put)).await?;
        if verdict.has_diverged {
            Box::pin(self.narrow(&catalog, &mut item, verdict.entry.as_ref(), &[])).await?;
        }
        if sends && !verdict.differs {
            self.agree(&catalog, &item, item.entry.as_ref()).await?;
        }
        let is_safe = match (&item.entry, &verdict.entry) {
            (Some(Entry::Bucket(own)), Some(Entry::Bucket(other))) => own.owner == other.owner,
            _ => !verdict.differs,
        };
        if sends && is_safe && verdict.failure.is_none() {
            self.announce(&mut item).await?;
        } else if sends {
            // A restore brings back a row from when the sites agreed.
            self.hold_versions(&mut item).await?;
        }
        if let Some(why) = verdict.failure {
            return Err(invalid(why));
        }
        Ok(verdict.differs)
    }

    pub(super) async fn receive(self, put: Put) -> Result<Verdict, Error> {
        let (catalog, mut item) = self.read(&put.name).await?;
        let new = put.entry.as_ref();
        let gives_way = put.ticket.is_some();
        if gives_way {
            ensure(put.ticket == item.row.ticket, "the site has not asked for it")?;
        } else {
            ensure(self.pair.state.receives(), "the other site is not a standby")?;
            ensure(put.replaces == item.stamp(), "it has just changed")?;
        }
        ensure(put.stamps.len() <= MAX_STAMPS, "it has too many stamps")?;
        if new.is_none() && !gives_way && item.bucket.is_some() && item.is_local && item.row.is_local {
            // This site has kept the bucket as its own. With these stamps, it can send it after a switch.
            item.row.stamps = put.stamps;
            self.commit(&mut item, Vec::new()).await?;
            return Ok(Verdict::default());
        }
        let has_revoked_key = keys(new).iter().any(|key| catalog.revoked.contains(&key.id));
        ensure(!has_revoked_key, "it has a key that the other site has revoked")?;
        let adopts = may_adopt(&catalog, &item, new)?;
        let rejoins = item.is_rejoining() && new.is_some();
        ensure(adopts || rejoins || !item.is_local, CLASH)?;
        let follows = if gives_way {
            // Where this site may have revoked a right, the sender must first narrow its entry.
            let is_merged = put.replaces == Some(item.content_id());
            is_merged || may_copy(&catalog, &item, &put)?
        } else {
            item.is_known_to(&put.stamps) && (adopts || item.digest == item.row.digest)
        };
        if !follows && item.entry.as_ref() != new {
            return Box::pin(self.keep_own(&catalog, item, &put)).await;
        }
        // What this site has withdrawn from an unrecognized entry stays withdrawn, and counts as its edit.
        let mut kept = put.entry.clone();
        let is_own = item.is_local && !rejoins && !gives_way;
        if is_own && kept != item.entry && had_rights(&catalog, &item)? {
            let all = teams::all(&catalog.view)?;
            kept = new.map(|new| adopted(&all, &item, new));
        }
        let commands = Box::pin(self.prepare(&catalog, &mut item, kept.as_ref())).await?;
        item.row = MirroredRecord {
            stamps: put.stamps,
            digest: catalog.digest(new),
            revision: item.row.revision,
            keys: key_ids(new),
            ..MirroredRecord::default()
        };
        self.commit(&mut item, commands).await?;
        audit!(
            INFO,
            "site.catalog",
            entry = item.name,
            "stored an entry of the other site"
        );
        if matches!(new, Some(Entry::Bucket(_))) {
            let (_, mut stored) = self.read(&put.name).await?;
            self.announce(&mut stored).await?;
        }
        self.agree(&catalog, &item, new).await?;
        Ok(Verdict::default())
    }
}
