//! Lists every backend, reads the replicas that are not in the backup, and adds them to the catalog.

use futures_util::{StreamExt, stream};
use node_backend::BackendKey;
use node_common::chain;
use node_config::EncryptionMode;
use node_crypto::footer::Footer;
use node_crypto::frame::Protection;
use node_crypto::keys::Keyring;
use node_crypto::shard::ShardTrailer;
use node_storage::keys::deleted_bucket_name;
use node_storage::replicas::StoragePolicy;
use raft_machine::{history, queries};
use raft_types::checksum::Crc64;
use raft_types::commands::{NewBlob, NewReplica, NewShard};
use raft_types::records::{FindingKind, FindingRecord};
use raft_types::{BucketId, BucketName, Feature};

use super::backup::{AttemptInBackup, Backup, listed_replica};
use super::catalog::{Catalog, Listed};
use super::draft::Draft;
use super::inspect::{Flaw, Inspected, inspect, open_footer, read_footer};
use super::shards::shard_of;
use super::write::{describe, frame_of};
use super::{Progress, Rebuild, RebuildError, Source, Unencrypted, buckets, trial};

/// Concurrent replica reads, to hide provider latency. Each holds at most a few MiB.
const READS_AT_ONCE: usize = 32;
/// Blobs that are decoded at once, each from k backends.
const DECODES_AT_ONCE: usize = 8;

/// The context of a backend scan.
pub(super) struct Scan<'a> {
    pub(super) rebuild: &'a Rebuild<'a>,
    pub(super) keyring: &'a Keyring,
    /// The keyrings of both histories after a fork. They name the writes whose keys clash with those in `keyring`.
    pub(super) forked_keyrings: &'a [Keyring],
    /// The keyrings of the incarnations in quarantine. They name the writes that an earlier recovery has left out.
    pub(super) quarantined_keyrings: &'a [Keyring],
    pub(super) catalog: &'a Catalog,
    pub(super) backup: &'a Backup,
    /// The settings that the rebuilt cluster starts with.
    pub(super) policy: &'a StoragePolicy,
    /// The state whose deleted objects are brought back.
    pub(super) earlier: Option<&'a Backup>,
}

/// How much of a listed file a rebuild reads.
enum Reading {
    Nothing,
    /// Only to name a write in quarantine, which may have been acknowledged.
    Footer,
    Whole,
}

/// A replica under inspection.
struct Sighting<'a> {
    source: &'a Source,
    listed: Listed,
}

impl Sighting<'_> {
    fn place(&self) -> String {
        format!("{} on backend {}", self.listed.key, self.source.name())
    }

    fn finding(&self, footer: Option<&Footer>, why: &str) -> FindingRecord {
        FindingRecord {
            detail: format!("{}: {why}", self.place()),
            ..footer.map(describe).unwrap_or_default()
        }
    }
}

impl Scan<'_> {
    pub(super) async fn read_backends(&self, draft: &mut Draft) -> Result<(), RebuildError> {
        let mut progress = Progress::default();
        let mut count = |listed: &Listed| {
            progress.copies += 1;
            progress.bytes = progress.bytes.saturating_add(listed.size);
            (self.rebuild.progress)(progress);
        };
        for source in &self.rebuild.remains.sources {
            let mut pages = source.list(source.prefix.home());
            while let Some(page) = pages.next().await? {
                let mut unknown = Vec::new();
                let mut quarantined = Vec::new();
                for seen in page
                    .iter()
                    .filter_map(|entry| source.attempt(entry))
                    .map(|listed| Sighting { source, listed })
                {
                    match self.reading_of(draft, &seen)? {
                        Reading::Nothing => count(&seen.listed),
                        Reading::Footer => {
                            count(&seen.listed);
                            quarantined.push(seen);
                        }
                        Reading::Whole => unknown.push(seen),
                    }
                }
                self.note_quarantined(draft, &quarantined).await?;
                let reads = unknown
                    .iter()
                    .map(|seen| async move { (seen, self.read(seen).await) });
                let mut reads = stream::iter(reads).buffer_unordered(READS_AT_ONCE);
                while let Some((seen, read)) = reads.next().await {
                    let (inspected, flaw) = read?;
                    if let Some(footer) = self.clashing_footer(seen, &inspected).await? {
                        let why = "both histories have created a bucket or a key with its id, and it belongs to the other one";
                        draft.note(FindingKind::Skipped, seen.finding(Some(&footer), why))?;
                    } else {
                        self.enter(draft, seen, &inspected, flaw.as_ref())?;
                    }
                    count(&seen.listed);
                }
            }
        }
        Ok(())
    }

    /// Records the shards that were read, except those that fail a trial decode.
    pub(super) async fn decode_shards(&self, draft: &mut Draft) -> Result<(), RebuildError> {
        let blobs = self.catalog.undecoded();
        let trials = blobs.map(|files| async move { trial::check(self, files?).await });
        let mut trials = stream::iter(trials).buffer_unordered(DECODES_AT_ONCE);
        while let Some(shards) = trials.next().await {
            for shard in shards? {
                let seen = Sighting {
                    source: shard.source,
                    listed: shard.listed,
                };
                let opened = open_footer(&shard.inspected.footer, self.keyring);
                let (footer, _) = opened.map_err(|_| RebuildError::Lost("a footer"))?;
                match shard.flaw {
                    Some(why) => draft.note(FindingKind::Unreadable, seen.finding(Some(&footer), why))?,
                    None => self.add_usable(draft, &seen, &shard.inspected, &footer)?,
                }
            }
        }
        Ok(())
    }

    async fn note_quarantined(&self, draft: &mut Draft, files: &[Sighting<'_>]) -> Result<(), RebuildError> {
        let reads = files.iter().map(|seen| async move {
            (
                seen,
                read_footer(seen.source, &seen.listed, self.quarantined_keyrings).await,
            )
        });
        let mut reads = stream::iter(reads).buffer_unordered(READS_AT_ONCE);
        while let Some((seen, read)) = reads.next().await {
            let footer = read?.map(|(footer, _)| footer);
            let why = "an earlier recovery has left it out, and it is in quarantine";
            draft.note(FindingKind::Skipped, seen.finding(footer.as_ref(), why))?;
        }
        Ok(())
    }

    /// Also handles the cases that a replica's key and the backup alone decide.
    fn reading_of(&self, draft: &mut Draft, seen: &Sighting<'_>) -> Result<Reading, RebuildError> {
        if !draft.adopt_incarnation(seen.listed.key.incarnation)? {
            let why = "it was written by a conflicting incarnation of the cluster, such as another restore of the same backup";
            draft.note(FindingKind::Skipped, seen.finding(None, why))?;
            return Ok(Reading::Nothing);
        }
        let is_quarantined = seen.listed.key.incarnation.counter < self.backup.incarnation
            && !self.quarantined_keyrings.is_empty();
        match self.standing(&seen.listed)? {
            AttemptInBackup::Unknown => return Ok(Reading::Whole),
            AttemptInBackup::Orphan if is_quarantined => return Ok(Reading::Footer),
            AttemptInBackup::Replica => self.catalog.add_listed(&seen.listed)?,
            AttemptInBackup::Garbage => {}
            AttemptInBackup::Orphan => {
                let why =
                    "it was unreferenced at the time of the backup, and its write could no longer commit";
                draft.note(FindingKind::Skipped, seen.finding(None, why))?;
            }
        }
        Ok(Reading::Nothing)
    }

    fn standing(&self, listed: &Listed) -> Result<AttemptInBackup, RebuildError> {
        let standing = self.backup.standing(listed)?;
        let Some(earlier) = self.earlier else {
            return Ok(standing);
        };
        if self.backup.has_blob(listed.key.blob)? {
            return Ok(standing);
        }
        Ok(match earlier.standing(listed)? {
            AttemptInBackup::Garbage | AttemptInBackup::Orphan => standing,
            wanted => wanted,
        })
    }

    async fn read(&self, seen: &Sighting<'_>) -> Result<(Inspected, Option<Flaw>), RebuildError> {
        let Sighting { source, listed } = seen;
        // An earlier run may have had keys from a backup that this one lacks.
        if let Some(known) = self.catalog.verified(listed)?
            && open_footer(&known.footer, self.keyring).is_ok()
        {
            return Ok((known, None));
        }
        let key = BackendKey::attempt(&source.prefix, &listed.key)?;
        let (inspected, flaw) = inspect(&*source.backend, &key, listed.size, self.keyring).await?;
        if flaw.is_none() {
            self.catalog.add_verified(listed, &inspected)?;
        }
        Ok((inspected, flaw))
    }

    /// The footer of a replica that only the other history's keyring opens.
    async fn clashing_footer(
        &self,
        seen: &Sighting<'_>,
        inspected: &Inspected,
    ) -> Result<Option<Footer>, RebuildError> {
        if self.forked_keyrings.is_empty()
            || !inspected.footer.is_empty()
            || self.backup.has_blob(seen.listed.key.blob)?
        {
            return Ok(None);
        }
        let found = read_footer(seen.source, &seen.listed, self.forked_keyrings).await?;
        Ok(found.map(|(footer, _)| footer))
    }

    fn enter(
        &self,
        draft: &mut Draft,
        seen: &Sighting<'_>,
        inspected: &Inspected,
        flaw: Option<&Flaw>,
    ) -> Result<(), RebuildError> {
        let footer = open_footer(&inspected.footer, self.keyring)
            .ok()
            .map(|(footer, _)| footer);
        if let Some(flaw) = flaw {
            if matches!(flaw, Flaw::Key(_) | Flaw::NamedKey) && self.rebuild.remains.keyring.is_none() {
                return Err(RebuildError::NoKeyring(seen.place()));
            }
            if matches!(flaw, Flaw::NamedKey) {
                return self.add_without_key(draft, seen, inspected);
            }
            draft.note(
                FindingKind::Unreadable,
                seen.finding(footer.as_ref(), &chain(flaw)),
            )?;
        }
        // Record the footer even of a damaged replica: it still shows that older writes were overwritten.
        let Some(footer) = footer else {
            return Ok(());
        };
        let key = seen.listed.key;
        if footer.trailer().header().blob.0 != key.blob.0 || footer.facts().cluster.0 != key.cluster.0 {
            return draft.note(
                FindingKind::Unreadable,
                seen.finding(None, "it holds another blob"),
            );
        }
        if !self.backup.has_blob(key.blob)? && !self.earlier.unwrap_or(self.backup).has_blob(key.blob)? {
            let Some(bucket) = self.bucket_of(draft, seen, &footer)? else {
                let why = "no key vouches for it";
                return draft.note(FindingKind::Skipped, seen.finding(Some(&footer), why));
            };
            self.catalog
                .add_footer(bucket, footer.facts(), &self.backup.forks, &inspected.footer)?;
        }
        if matches!(flaw, Some(Flaw::ShardChecksum)) {
            self.catalog.add_corrupt(&seen.listed, inspected)?;
        } else if flaw.is_some() {
            return Ok(());
        }
        if !inspected.shard_trailer.is_empty() {
            return self.catalog.add_undecoded(&seen.listed);
        }
        self.add_usable(draft, seen, inspected, &footer)
    }

    /// Without its named key, a file counts only for a blob of the backup, and is matched by length as in a restore.
    fn add_without_key(
        &self,
        draft: &mut Draft,
        seen: &Sighting<'_>,
        inspected: &Inspected,
    ) -> Result<(), RebuildError> {
        let listed = &seen.listed;
        let row = queries::blob(&self.backup.view, listed.key.blob)?;
        let Some(content) = row.and_then(|row| row.content) else {
            return draft.note(
                FindingKind::Skipped,
                seen.finding(None, &Flaw::NamedKey.to_string()),
            );
        };
        let replica = NewReplica {
            provider_version: inspected.version.clone(),
            ..listed_replica(listed.address())
        };
        let mut blob = NewBlob {
            blob: listed.key.blob,
            size: content.size,
            stored: content.stored,
            crc: content.crc,
            frame: content.frame,
            replicas: Vec::new(),
        };
        match ShardTrailer::parse(&inspected.shard_trailer) {
            Ok(trailer)
                if trailer.blob_crc() == blob.crc.0 && trailer.layout().shard_len() == listed.size =>
            {
                let shard = shard_of(&trailer);
                self.catalog.add_shard(&blob, &NewShard { replica, shard })
            }
            Err(_) if listed.size == blob.stored => {
                blob.replicas.push(replica);
                self.catalog.add_replica(listed, &blob)
            }
            _ => draft.note(
                FindingKind::Unreadable,
                seen.finding(None, "it does not match its blob"),
            ),
        }
    }

    fn add_usable(
        &self,
        draft: &mut Draft,
        seen: &Sighting<'_>,
        inspected: &Inspected,
        footer: &Footer,
    ) -> Result<(), RebuildError> {
        let key = seen.listed.key;
        let replica = NewReplica {
            backend: seen.listed.backend,
            incarnation: key.incarnation.counter,
            epoch: key.epoch,
            attempt: key.attempt,
            provider_version: inspected.version.clone(),
        };
        let mut copy = NewBlob {
            blob: key.blob,
            size: footer.size(),
            stored: footer.trailer().stored_len(),
            crc: Crc64(inspected.crc),
            frame: frame_of(footer),
            replicas: Vec::new(),
        };
        if copy.frame.compression.is_some() {
            draft.enable(Feature::Compression)?;
        }
        if inspected.shard_trailer.is_empty() {
            copy.replicas.push(replica);
            return self.catalog.add_replica(&seen.listed, &copy);
        }
        draft.enable(Feature::ErasureCoding)?;
        let trailer =
            ShardTrailer::parse(&inspected.shard_trailer).map_err(|_| RebuildError::Lost("a shard"))?;
        let shard = shard_of(&trailer);
        self.catalog.add_shard(&copy, &NewShard { replica, shard })
    }

    /// The bucket that a blob belongs to; `None` if its footer is not trusted.
    fn bucket_of(
        &self,
        draft: &mut Draft,
        seen: &Sighting<'_>,
        footer: &Footer,
    ) -> Result<Option<BucketId>, RebuildError> {
        let facts = footer.facts();
        let id = BucketId(facts.bucket.0);
        if *footer.trailer().protection() != Protection::Clear {
            buckets::restore_deleted(draft, id, &facts.bucket_name)?;
            return Ok(Some(id));
        }
        let Ok(name) = BucketName::new(facts.bucket_name.as_str()) else {
            return Ok(None);
        };
        let view = draft.view();
        // The data of a deleted bucket must not enter a later one of its name.
        let by_id = history::live_or_deleted_bucket(&view, id)?
            .filter(|record| record.name == name || record.name.as_str() == deleted_bucket_name(id));
        let by_name = queries::bucket_by_name(&view, &name)?.map(|(_, record)| record);
        let has_key = by_id
            .iter()
            .chain(&by_name)
            .any(|bucket| bucket.key_version.is_some());
        if has_key || matches!(self.rebuild.encryption, EncryptionMode::On) {
            match self.rebuild.choices.unencrypted {
                None => return Err(RebuildError::Unencrypted(seen.place())),
                Some(Unencrypted::Skip) => return Ok(None),
                Some(Unencrypted::Adopt) => {}
            }
        }
        if by_id.is_some() {
            // If its name is taken, it returns under the one by which its other blobs find it.
            let free = by_name.map_or_else(|| name.to_string(), |_| deleted_bucket_name(id));
            buckets::restore_deleted(draft, id, &free)?;
            return Ok(Some(id));
        }
        buckets::named(draft, &name, self.rebuild.choices).map(Some)
    }
}
