//! Access keys that an earlier file brought into the settings, and that the accepted file lacks.
//!
//! After a restore, a node's file may be older or newer than the backup's, and nothing shows which. Applying the
//! difference could revive a revoked key, so the file is accepted without a change. Its next rotation is certainly
//! newer than both, and ends the inherited keys, which would otherwise count as an admin's for good.

use node_config::{FileEdit, access_keys};
use serde_json::Value as Json;

const ID: &str = "access_key_id";

/// Follows the stored document of the accepted file. It starts a YAML comment, so that release 0.5.0 can read the row.
const MARKER: &str = "\n# inherited keys: ";

/// The keys' entries in the earlier file. Secret.
#[derive(Default)]
pub(super) struct InheritedKeys(Vec<Json>);

impl InheritedKeys {
    /// Splits a stored file into its document and its inherited keys.
    pub(super) fn split(stored: &str) -> (&str, Self) {
        let decode = || {
            let (document, encoded) = stored.rsplit_once(MARKER)?;
            let keys: Vec<Json> = serde_json::from_slice(&hex::decode(encoded).ok()?).ok()?;
            Some((document, Self(keys)))
        };
        decode().unwrap_or((stored, Self(Vec::new())))
    }

    /// The text to append to the stored document.
    pub(super) fn encode(&self) -> String {
        if self.0.is_empty() {
            return String::new();
        }
        format!("{MARKER}{}", hex::encode(Json::Array(self.0.clone()).to_string()))
    }

    pub(super) fn add(&mut self, earlier_file: &Json) {
        self.0.extend(access_keys(earlier_file).cloned());
    }

    /// Keeps the keys that are in `settings` and not in `file`.
    pub(super) fn prune(&mut self, settings: &Json, file: &Json) {
        self.0.retain(|key| {
            let is_in = |document: &Json| access_keys(document).any(|other| other[ID] == key[ID]);
            !is_in(file) && is_in(settings)
        });
    }

    /// Where `edit` removes a key that never took effect, makes it remove the inherited keys of that list too.
    pub(super) fn extend_edit(&self, edit: &mut FileEdit, settings: &Json) {
        if self.0.is_empty() {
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
        if old.iter().all(|key| has(new, key) || has(stored, key)) {
            return;
        }
        for key in &self.0 {
            if has(stored, key) && !contains(old, key) {
                old.push(key.clone());
            }
        }
    }
}

/// The merge matches a named user whatever its key is.
fn contains(list: &[Json], key: &Json) -> bool {
    list.iter()
        .any(|other| other[ID] == key[ID] || (key["name"].is_string() && other["name"] == key["name"]))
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
    use node_config::ClusterSettings;
    use serde_json::json;

    use super::*;

    #[test]
    fn the_trailer_is_no_setting_and_no_setting_is_a_trailer() {
        let keys = InheritedKeys(vec![json!({"access_key_id": "old"})]);
        let trailer = keys.encode();
        assert_eq!(
            trailer,
            "\n# inherited keys: 5b7b226163636573735f6b65795f6964223a226f6c64227d5d"
        );

        let document = "backends: [{name: disk, path: /srv}]\n";
        let stored = format!("{document}{trailer}");
        let (text, decoded) = InheritedKeys::split(&stored);
        assert_eq!(text, document);
        assert_eq!(decoded.0, keys.0);
        let [with, without] = [stored.as_str(), document].map(|text| ClusterSettings::read(text).unwrap());
        assert_eq!(with.document(), without.document());

        // A document ends with a newline, and a trailer does not.
        assert!(without.document().ends_with(b"\n"));
        assert!(InheritedKeys::split(&format!("{stored}\n")).1.0.is_empty());
    }
}
