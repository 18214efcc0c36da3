//! Originals at other stores, and the external versions that refer to them. A client's write or delete always wins
//! over an import.

use raft_types::commands::FoundOriginal;
use raft_types::records::{
    Content, ObjectAttributes, ObjectRecord, Original, Tally, VersionEntry, VersionName,
};
use raft_types::{BucketId, Gone, ObjectKey, Outcome, Rejection, TransferId};

use super::object::{as_object, check_size};
use super::transfer::check_length;
use super::{Model, No};

impl Model {
    pub(super) fn import_originals(
        &mut self,
        bucket: BucketId,
        id: TransferId,
        list: &[FoundOriginal],
    ) -> Result<Outcome, No> {
        check_length(list.len())?;
        for found in list {
            let known = self.origins.get(&(bucket, found.key.clone()));
            let is_unchanged = known
                .into_iter()
                .flatten()
                .any(|original| original.transfer == id && original.tag == found.tag);
            if !is_unchanged {
                self.import(bucket, id, found)?;
            }
        }
        Ok(Outcome::Done)
    }

    /// An original becomes a version if its key is new, or if the current version refers to the original that it
    /// has overwritten. It counts as adopted then, and also if the current version has the same bytes from elsewhere.
    fn import(&mut self, bucket: BucketId, id: TransferId, found: &FoundOriginal) -> Result<(), No> {
        let versioning = self.bucket_or_none(bucket)?.versioning;
        let mut new = self.new_version(versioning, found.object.clone(), Content::External(id));
        new.modified = self.now.min(found.modified);

        let place = (bucket, found.key.clone());
        let current = self.current(bucket, &found.key);
        let own = self.imported_by(bucket, id, &found.key);
        let earlier = self.original(bucket, id, &found.key);
        let is_level_6 = self.has_live_transfers();
        let is_file = is_level_6 && new.etag.parts == Some(1);
        if let Some(touched) = own.as_ref().filter(|old| is_file && old.size == new.size) {
            new.version = touched.version;
            new.set_attributes(ObjectAttributes {
                tags: touched.tags().to_vec(),
                ..ObjectAttributes::default()
            });
        }
        let is_noncurrent = own.is_some() && own != current;
        if is_level_6 && (is_noncurrent || check_size(&new).is_err()) {
            return Ok(());
        }
        let is_new_key = !self.versions.contains_key(&place) && !self.origins.contains_key(&place);
        let is_update = own.is_some() && own == current && check_size(&new).is_ok();
        let is_duplicate = own.is_none()
            && !is_file
            && current.is_some_and(|object| object.etag == new.etag && object.size == new.size);
        let is_adopted = is_new_key || is_update || is_duplicate;

        let version = match earlier.as_ref().and_then(|earlier| earlier.version) {
            Some(kept) if is_level_6 && !is_update => Some(kept),
            _ if is_adopted => Some(new.version),
            _ => own.as_ref().map(|object| object.version),
        };
        if is_new_key || is_update {
            check_size(&new)?;
            if own.as_ref().is_none_or(|old| old.version != new.version) {
                self.note_change(bucket);
                if let Some(old) = &own {
                    self.remove_entry(bucket, &found.key, VersionName::of(old.version, old.is_null));
                }
            }
            new.is_null = own.map_or(new.is_null, |object| object.is_null);
            // An external version is the oldest of its key, so a current one is the only one.
            self.versions
                .insert(place.clone(), vec![VersionEntry::Object(Box::new(new))]);
        }
        let originals = self.origins.entry(place).or_default();
        originals.retain(|original| original.transfer != id);
        originals.push(Original {
            transfer: id,
            tag: found.tag.clone(),
            size: found.object.size,
            is_adopted,
            version,
            modified: earlier.as_ref().and_then(|earlier| earlier.modified),
            is_expired: earlier.as_ref().is_some_and(|earlier| earlier.is_expired),
            source_version: earlier.and_then(|earlier| earlier.source_version),
            is_deleted: false,
        });
        Ok(())
    }

    /// An original that a version needs is kept. The key of a forgotten one is still not imported again.
    pub(super) fn forget_originals(
        &mut self,
        bucket: BucketId,
        id: TransferId,
        keys: &[ObjectKey],
    ) -> Result<Outcome, No> {
        check_length(keys.len())?;
        for key in keys {
            if self.imported_by(bucket, id, key).is_none()
                && let Some(originals) = self.origins.get_mut(&(bucket, key.clone()))
            {
                originals.retain(|original| original.transfer != id);
            }
        }
        Ok(Outcome::Done)
    }

    /// Undoes the import of versions that are still external, as if no transfer had seen their keys.
    pub(super) fn remove_originals(
        &mut self,
        bucket: BucketId,
        id: TransferId,
        keys: &[ObjectKey],
    ) -> Result<Outcome, No> {
        self.forget_originals(bucket, id, keys)?;
        for key in keys {
            let Some(object) = self.imported_by(bucket, id, key) else {
                continue;
            };
            if self.is_locked(&object, false) {
                return Err(Rejection::Locked.into());
            }
            self.take_entry(bucket, key, VersionName::of(object.version, object.is_null));
            self.origins.remove(&(bucket, key.clone()));
        }
        Ok(Outcome::Done)
    }

    /// A running import must not bring a deleted key back. A delete by version id concerns only that version.
    pub(super) fn block_import(&mut self, bucket: BucketId, key: &ObjectKey, gone: &Gone) {
        let transfers = self.transfers_of(bucket);
        let is_covered = transfers
            .iter()
            .any(|(_, transfer)| transfer.may_import(key.as_str()));
        if is_covered && matches!(gone.removed, None | Some(VersionName::Null)) {
            self.origins.entry((bucket, key.clone())).or_default();
        }
    }

    pub(super) fn originals_of(&self, bucket: BucketId, id: TransferId) -> Tally {
        let mut tally = Tally::default();
        for ((of, _), originals) in &self.origins {
            for original in originals {
                if *of == bucket && original.transfer == id {
                    tally.add(original.size);
                }
            }
        }
        tally
    }

    pub(super) fn original(&self, bucket: BucketId, id: TransferId, key: &ObjectKey) -> Option<Original> {
        let originals = self.origins.get(&(bucket, key.clone()))?;
        originals.iter().find(|original| original.transfer == id).cloned()
    }

    pub(super) fn imported_by(
        &self,
        bucket: BucketId,
        id: TransferId,
        key: &ObjectKey,
    ) -> Option<ObjectRecord> {
        self.external_version(bucket, key)
            .filter(|object| object.content == Content::External(id))
    }

    /// The version of a key whose bytes are only at another store.
    pub fn external_version(&self, bucket: BucketId, key: &ObjectKey) -> Option<ObjectRecord> {
        let mut objects = self.entries(bucket, key).iter().filter_map(as_object);
        objects
            .find(|object| matches!(object.content, Content::External(_)))
            .cloned()
    }
}
