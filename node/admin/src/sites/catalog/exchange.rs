//! Sends and receives single entries and revocations.

use std::collections::BTreeSet;

use api_admin::port::Error;
use node_common::audit;
use raft_machine::{Fault, queries, replication, teams};
use raft_types::pair::PairState;
use raft_types::pair::catalog::{CatalogRequest, Entry, MirroredRecord, Put, Verdict};
use raft_types::pair::peer::SiteRequest;
use raft_types::records::RevisionRecord;
use raft_types::secrets::{ChangeSecrets, Credential, Revoke};
use raft_types::{BucketId, MillisUtc, Record};

use super::super::channel::{Channel, internal};
use super::export::{Catalog, Item, Subject, key_ids, keys};
use super::levels::needs_level_9;
use super::narrow::{adopted, narrower};
use super::store::{Site, invalid, put_user};
use crate::service::fault;
use crate::users::validate::ensure;

const MAX_STAMPS: usize = 100;
pub(super) const CLASH: &str = "a site has its own of this name; delete one of the two";
pub(super) const DIFFERS: &str =
    "the sites disagree; make them equal, or run `holdfast admin site resolve --catalog`";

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

impl Site<'_> {
    pub(super) async fn read(self, name: &str) -> Result<(Box<Catalog>, Item), Error> {
        let agreement = self.service.agreement.clone();
        let name = name.to_owned();
        let read = self.service.query(move |view| {
            let catalog = Catalog::read(view, &agreement)?;
            let item = catalog.item(name).map_err(fault)?;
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
            && let Some(mut user) = queries::user(&catalog.view, name).map_err(fault)?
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

    async fn narrow(self, catalog: &Catalog, item: &mut Item, other: Option<&Entry>) -> Result<(), Error> {
        let narrowed = narrower(&teams::all(&catalog.view).map_err(fault)?, item, other);
        if narrowed != item.entry {
            let commands = Box::pin(self.prepare(catalog, item, narrowed.as_ref())).await?;
            self.commit(item, commands).await?;
            audit!(
                WARN,
                "site.catalog",
                entry = item.name,
                "kept the narrower rights of both sites"
            );
        }
        Ok(())
    }

    /// Completes `put` and sends it. Returns whether the other site has kept another entry.
    pub(super) async fn send(self, channel: &Channel, mut put: Put) -> Result<bool, Error> {
        let (catalog, mut item) = self.read(&put.name).await?;
        ensure(!item.is_local, CLASH)?;
        let sends = self.pair.state.sends();
        if sends {
            self.stamp(&mut item, put.replaces).await?;
        }
        if needs_level_9(&item) {
            Box::pin(require_level_9(channel)).await?;
        }
        put.stamps.clone_from(&item.row.stamps);
        put.entry.clone_from(&item.entry);
        let verdict: Verdict = call(channel, CatalogRequest::Put(put)).await?;
        if verdict.has_diverged {
            self.narrow(&catalog, &mut item, verdict.entry.as_ref()).await?;
        }
        let is_safe = match (&item.entry, &verdict.entry) {
            (Some(Entry::Bucket(own)), Some(Entry::Bucket(other))) => own.owner == other.owner,
            _ => !verdict.differs,
        };
        if sends && is_safe && verdict.failure.is_none() {
            self.announce(&mut item).await?;
        } else if sends && item.bucket.is_some() && item.is_announced() {
            // A restore brings back a row from when the sites agreed.
            item.row.documents_revision = u64::MAX;
            self.commit(&mut item, Vec::new()).await?;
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
        let adopts = may_adopt(&catalog, &item, new).map_err(fault)?;
        ensure(adopts || !item.is_local, CLASH)?;
        let is_known = item.stamp().is_none_or(|stamp| put.stamps.contains(&stamp));
        let had_rights = match item.bucket {
            Some(bucket) => was_replica(&catalog, bucket).map_err(fault)?,
            None => true,
        };
        let is_unedited = item.digest == item.row.digest;
        let follows = if gives_way {
            // A change of this site may be a revocation, so the sender must first narrow its entry to it.
            let is_merged = put.replaces == Some(item.content_id());
            is_merged || is_known && is_unedited || new.is_none() || item.is_local && !had_rights
        } else {
            is_known && (adopts || is_unedited)
        };
        if !follows && item.entry.as_ref() != new {
            // A restored primary has not deleted what it has never heard of.
            ensure(gives_way || !put.stamps.is_empty(), DIFFERS)?;
            let failure = self.narrow(&catalog, &mut item, new).await.err();
            if let Some(Entry::User(entry)) = &mut item.entry {
                entry.user.keys.iter_mut().for_each(|key| key.secret.clear());
            }
            return Ok(Verdict {
                differs: true,
                has_diverged: gives_way || !is_known,
                entry: item.entry,
                failure: failure.map(|error| error.to_string()),
            });
        }
        // What this site has withdrawn while unpaired stays withdrawn, and counts as its edit.
        let mut kept = put.entry.clone();
        if item.is_local && had_rights && !gives_way && kept != item.entry {
            let all = teams::all(&catalog.view).map_err(fault)?;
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
        Ok(Verdict::default())
    }
}
