//! Reconciles an edit of a configuration file with settings that an admin may have changed since.

use serde_json::{Value as Json, json};

use super::key_limits::copy_to_removed;
use super::revision::merge;
use super::three_way::merge_changes;
use crate::{ClusterSettings, FileSource, Problems};

/// The cluster keys in two versions of a file. Secret.
pub struct FileEdit {
    /// The version that the settings already reflect.
    pub old: Json,
    /// The current version.
    pub new: Json,
}

impl FileEdit {
    /// The edit of a managed `file` since its cluster keys were `old`. A demo's keys are complete, so deleting one
    /// restores its default.
    pub fn since(current: &ClusterSettings, old: &Json, file: &FileSource) -> Self {
        let stored = |keys: &Json| ClusterSettings::read(&keys.to_string())?.to_json();
        if file.is_demo
            && let (Ok(old), Ok(new)) = (stored(old), stored(&file.cluster_keys))
        {
            return Self { old, new };
        }
        Self::partial(current, old, &file.cluster_keys)
    }

    /// The edit of a file with `cluster.settings_file`, in which deleting a key changes nothing.
    pub(crate) fn partial(current: &ClusterSettings, old: &Json, keys: &Json) -> Self {
        let mut old = old.clone();
        let mut new = old.clone();
        merge(&mut new, keys);
        // A file's first `users` replace those in the settings, or the key from `init` would keep every bucket.
        if old["users"].is_null()
            && new["users"].is_array()
            && has_no_drift(current, &old)
            && let Ok(mut document) = current.to_json()
        {
            old["users"] = document["users"].take();
        }
        // An entry without a name is matched by its content, and the stored form omits defaults.
        let stored = |keys: &Json| current.with_keys(keys)?.to_json();
        if old != new
            && let (Ok(stored_old), Ok(stored_new)) = (stored(&old), stored(&new))
        {
            copy_lists(&mut old, &stored_old);
            copy_lists(&mut new, &stored_new);
        }
        Self { old, new }
    }

    /// The edit that adds `keys` to a file without cluster keys.
    pub(crate) fn adding(keys: &Json) -> Self {
        Self {
            old: json!({}),
            new: keys.clone(),
        }
    }

    /// Returns `current` with the edit's changes, and warnings about the admin's changes that it touches. An unchanged
    /// file changes nothing, so it is valid with any settings.
    ///
    /// # Errors
    /// The changes are invalid together with `current`.
    pub fn reconcile(&self, current: &ClusterSettings) -> Result<(ClusterSettings, Vec<String>), Problems> {
        let mut warnings = Vec::new();
        let settings = current.edited(|json| warnings = merge_changes(json, &self.old, &self.new))?;
        Ok((settings, warnings))
    }

    /// Whether `current` has all of the edit's changes.
    pub fn is_in_effect(&self, current: &ClusterSettings) -> bool {
        self.reconcile(current)
            .is_ok_and(|(settings, _)| settings.document() == current.document())
    }

    /// Whether `current` lacks values that the edit replaces. An admin's limits on a key that leaves the file do not
    /// count, or its secret would stay valid.
    ///
    /// # Errors
    /// This release cannot parse `current`.
    pub fn is_stale(&self, current: &ClusterSettings) -> Result<bool, Problems> {
        let mut old = self.old.clone();
        copy_to_removed(&mut old, &self.new, &current.to_json()?);
        let had_no_drift = has_no_drift(current, &old);
        let undo = Self {
            old: self.new.clone(),
            new: old,
        };
        Ok(!had_no_drift && !undo.is_in_effect(current))
    }
}

fn has_no_drift(current: &ClusterSettings, keys: &Json) -> bool {
    current
        .with_keys(keys)
        .is_ok_and(|settings| settings.document() == current.document())
}

/// Replaces each list in `keys` with the one at the same path in `document`.
fn copy_lists(keys: &mut Json, document: &Json) {
    if let Some(section) = keys.as_object_mut() {
        for (name, value) in section {
            copy_lists(value, &document[name]);
        }
    } else if document.is_array() {
        keys.clone_from(document);
    }
}
