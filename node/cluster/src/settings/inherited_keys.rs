//! Access keys that an earlier file brought into the settings, and that the accepted file lacks.
//!
//! After a restore, a node's file may be older or newer than the backup's, and nothing shows which. Applying the
//! difference could revive a revoked key, so the file is accepted without a change. Its next rotation is certainly
//! newer than both, and ends the inherited keys, which would otherwise count as an admin's for good.

use node_config::{FileEdit, access_keys};
use serde_json::{Value as Json, json};

const ID: &str = "access_key_id";
const SECRET: &str = "secret_access_key";

/// Follows the stored document of the accepted file. It starts a YAML comment, so that release 0.5.0 can read the row.
const MARKER: &str = "\n# inherited keys: ";

/// How the accepted file's keys differ from an earlier file's. Secret.
#[derive(Default)]
pub(super) struct InheritedKeys {
    /// The inherited keys' entries in the earlier file.
    entries: Vec<Json>,
    /// The ids of the accepted file's keys that never took effect, as opposed to those that an admin has deleted.
    pending: Vec<Json>,
}

impl InheritedKeys {
    /// Splits a stored file into its document and its inherited keys.
    pub(super) fn split(stored: &str) -> (&str, Self) {
        let decode = || {
            let (document, encoded) = stored.rsplit_once(MARKER)?;
            let (entries, pending): (Vec<Json>, Vec<Json>) =
                serde_json::from_slice(&hex::decode(encoded).ok()?).ok()?;
            Some((document, Self { entries, pending }))
        };
        decode().unwrap_or_else(|| (stored, Self::default()))
    }

    /// The text to append to the stored document.
    pub(super) fn encode(&self) -> String {
        if self.entries.is_empty() {
            return String::new();
        }
        format!(
            "{MARKER}{}",
            hex::encode(json!([self.entries, self.pending]).to_string())
        )
    }

    pub(super) fn add(&mut self, earlier_file: &Json, file: &Json) {
        self.entries.extend(access_keys(earlier_file).cloned());
        let ids = access_keys(file).map(|key| &key[ID]);
        self.pending
            .extend(ids.filter(|id| !has_id(earlier_file, id)).cloned());
    }

    /// Keeps the inherited keys that only `settings` has, and the pending ones that only `file` has.
    pub(super) fn prune(&mut self, settings: &Json, file: &Json) {
        self.entries
            .retain(|key| has_id(settings, &key[ID]) && !has_id(file, &key[ID]));
        self.pending
            .retain(|id| has_id(file, id) && !has_id(settings, id));
    }

    /// Where `edit` removes or rotates a key that never took effect, makes it remove the inherited keys of that list too.
    pub(super) fn extend_edit(&self, edit: &mut FileEdit, settings: &Json) {
        if self.entries.is_empty() {
            return;
        }
        self.extend_list(edit.old.get_mut("users"), &edit.new["users"], &settings["users"]);
        let buckets = edit.old.get_mut("buckets").and_then(Json::as_array_mut);
        for bucket in buckets.into_iter().flatten() {
            let new = credentials(&edit.new, &bucket["name"]);
            let stored = credentials(settings, &bucket["name"]);
            self.extend_list(bucket.get_mut("credentials"), new, stored);
        }
    }

    fn extend_list(&self, old: Option<&mut Json>, new: &Json, stored: &Json) {
        let Some(Json::Array(old)) = old else {
            return;
        };
        let has = |list: &Json, key: &Json| list.as_array().is_some_and(|list| contains(list, key));
        if !self.entries.iter().any(|key| has(stored, key)) {
            return;
        }
        // Without its old entry, the merge adds a rotated key instead of treating it as deleted by an admin.
        let count = old.len();
        old.retain(|key| has(stored, key) || !self.pending.contains(&key[ID]) || !has_new_secret(new, key));
        if old.len() == count && old.iter().all(|key| has(new, key) || has(stored, key)) {
            return;
        }
        for key in &self.entries {
            if has(stored, key) && !contains(old, key) {
                old.push(key.clone());
            }
        }
    }
}

fn has_id(document: &Json, id: &Json) -> bool {
    access_keys(document).any(|key| key[ID] == *id)
}

fn has_new_secret(list: &Json, key: &Json) -> bool {
    let mut entries = list.as_array().into_iter().flatten();
    entries.any(|other| is_same(other, key) && other[SECRET] != key[SECRET])
}

fn contains(list: &[Json], key: &Json) -> bool {
    list.iter().any(|other| is_same(other, key))
}

/// The merge matches a named user whatever its key is.
fn is_same(one: &Json, other: &Json) -> bool {
    one[ID] == other[ID] || (one["name"].is_string() && one["name"] == other["name"])
}

fn credentials<'a>(document: &'a Json, name: &Json) -> &'a Json {
    let mut buckets = document["buckets"].as_array().into_iter().flatten();
    match buckets.find(|bucket| bucket["name"] == *name) {
        Some(bucket) => &bucket["credentials"],
        None => &Json::Null,
    }
}

#[cfg(test)]
mod tests {
    use node_config::{ClusterSettings, merge_changes};

    use super::*;

    #[test]
    fn a_new_secret_ends_the_inherited_key_and_revives_no_deleted_one() {
        let key = |id: &str, secret: &str| json!({"access_key_id": id, "secret_access_key": secret});
        let earlier = json!({"users": [key("first", "a"), key("deleted", "a")]});
        let accepted = json!({"users": [key("second", "a"), key("deleted", "a")]});
        for (secret, mut expected) in [("a", key("first", "a")), ("b", key("second", "b"))] {
            let mut settings = json!({"users": [key("first", "a")]});
            settings["users"][0]["actions"] = json!(["read"]);
            expected["actions"] = json!(["read"]);
            let mut inherited = InheritedKeys::default();
            inherited.add(&earlier, &accepted);
            inherited.prune(&settings, &accepted);

            let mut edit = FileEdit {
                old: accepted.clone(),
                new: json!({"users": [key("second", secret), key("deleted", "b")]}),
            };
            inherited.extend_edit(&mut edit, &settings);
            merge_changes(&mut settings, &edit.old, &edit.new);
            assert_eq!(settings, json!({"users": [expected]}));
        }
    }

    #[test]
    fn the_trailer_is_no_setting_and_no_setting_is_a_trailer() {
        let keys = InheritedKeys {
            entries: vec![json!({"access_key_id": "old"})],
            pending: vec![json!("new")],
        };
        let trailer = keys.encode();
        assert_eq!(
            trailer,
            "\n# inherited keys: 5b5b7b226163636573735f6b65795f6964223a226f6c64227d5d2c5b226e6577225d5d"
        );

        let document = "backends: [{name: disk, path: /srv}]\n";
        let stored = format!("{document}{trailer}");
        let (text, decoded) = InheritedKeys::split(&stored);
        assert_eq!(text, document);
        assert_eq!(decoded.entries, keys.entries);
        assert_eq!(decoded.pending, keys.pending);
        let [with, without] = [stored.as_str(), document].map(|text| ClusterSettings::read(text).unwrap());
        assert_eq!(with.document(), without.document());

        // A document ends with a newline, and a trailer does not.
        assert!(without.document().ends_with(b"\n"));
        assert!(InheritedKeys::split(&format!("{stored}\n")).1.entries.is_empty());
    }
}
