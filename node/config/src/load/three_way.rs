//! Three-way merge: applies the difference between two versions of a file to the current settings.

use std::collections::BTreeSet;

use serde_json::Value as Json;

use super::key_limits::{self, Removed};
use super::revision::ITEM_NAMES;

/// If the file changes one key of a pair, both come from the file.
const PAIRS: [[&str; 2]; 3] = [
    ["access_key_id", "secret_access_key"],
    ["client_id", "client_secret"],
    ["username", "password"],
];

/// Makes the changes from `old` to `new` in `current`. Returns warnings about an admin's changes: deleted entries, which
/// stay deleted, and the limits of replaced keys.
pub fn merge_changes(current: &mut Json, old: &Json, new: &Json) -> Vec<String> {
    let has_entries = |list: &Json| list[0].is_object();
    if old == new {
        return Vec::new();
    }
    if current != old && (old.is_object() || new.is_object()) {
        return merge_section(current, old, new);
    }
    if current != old && [old, new, &*current].into_iter().any(has_entries) {
        return merge_list(current, items(old), items(new));
    }
    current.clone_from(new);
    Vec::new()
}

fn merge_section(current: &mut Json, old: &Json, new: &Json) -> Vec<String> {
    let mut section = current.as_object().cloned().unwrap_or_default();
    let versions = [old, new].into_iter().filter_map(Json::as_object);
    let keys: BTreeSet<_> = versions.flat_map(|version| version.keys()).collect();
    let mut warnings = Vec::new();
    for key in keys {
        let value = section.entry(key).or_insert(Json::Null);
        let below = merge_changes(value, &old[key], &new[key]);
        warnings.extend(below.iter().map(|warning| format!("{key}: {warning}")));
    }
    for pair in PAIRS {
        if pair.iter().any(|&key| old[key] != new[key]) {
            section.extend(pair.map(|key| (key.to_owned(), new[key].clone())));
        }
    }
    section.retain(|_, value| !value.is_null());
    *current = (!section.is_empty()).then_some(section).into();
    warnings
}

fn merge_list(current: &mut Json, old: &[Json], new: &[Json]) -> Vec<String> {
    let mut list = items(current).to_vec();
    let mut names = Vec::from_iter(ITEM_NAMES.into_iter().chain(["id"]));
    names.retain(|key| is_unique(old, key) && is_unique(new, key) && is_unique(&list, key));
    // An entry without a name is identified by its content.
    let is_same = |one: &Json, other: &Json| {
        let by_name = names
            .iter()
            .find_map(|&key| Some(one.get(key)? == other.get(key)?));
        by_name.unwrap_or_else(|| one == other)
    };
    let dropped: Vec<_> = old
        .iter()
        .filter(|before| !new.iter().any(|after| is_same(before, after)))
        .collect();
    let mut removed = Vec::new();
    for &in_file in &dropped {
        let stored = list.extract_if(.., |entry| is_same(in_file, &*entry));
        removed.extend(stored.map(|in_settings| Removed { in_file, in_settings }));
    }

    let mut new = new.to_vec();
    let mut added: Vec<_> = new
        .iter_mut()
        .filter(|after| !old.iter().any(|before| is_same(before, after)))
        .collect();
    let mut warnings = key_limits::carry_over(&removed, &mut added);

    for (index, mut after) in new
        .into_iter()
        .enumerate()
        .filter(|(_, after)| !old.contains(after))
    {
        let before = old.iter().find(|before| is_same(before, &after));
        let position = list
            .iter()
            .position(|entry| is_same(before.unwrap_or(&after), entry));
        match (before, position) {
            (Some(before), Some(at)) => warnings.extend(merge_changes(&mut list[at], before, &after)),
            // By position, because a URL can hold a secret.
            (Some(_), None) => warnings.push(format!(
                "an admin has deleted entry {}; it stays deleted",
                index + 1
            )),
            (None, Some(at)) => {
                // The rotation has reached the settings already, and repeating it must not lift the limits.
                for replaced in &dropped {
                    key_limits::keep(replaced, &list[at], &mut after);
                }
                list[at] = after;
            }
            (None, None) => list.insert(index.min(list.len()), after),
        }
    }
    *current = (!list.is_empty()).then_some(list).into();
    warnings
}

fn items(list: &Json) -> &[Json] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

fn is_unique(list: &[Json], key: &str) -> bool {
    let mut seen = BTreeSet::new();
    list.iter()
        .filter_map(|entry| entry[key].as_str())
        .all(|name| seen.insert(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_changes_of_the_file_are_applied() {
        // The old file, the new file, the settings, and the result.
        for case in [
            "[{a: 1, b: 1}, {a: 2, b: 1}, {a: 3, b: 3}, {a: 2, b: 3}]",
            "[{s: {a: 1}}, {}, {s: {a: 1, b: 1}}, {s: {b: 1}}]",
            "[[{name: a}], null, [{name: a, x: 1}, {name: b}], [{name: b}]]",
            "[null, [{name: a}], [{name: b}], [{name: a}, {name: b}]]",
            "[[{x: 1}], [{x: 2}], [{x: 1}, {x: 3}], [{x: 2}, {x: 3}]]",
            "[[{url: a}, {url: a, x: 1}], [{url: a}], [{url: a, x: 1}, {url: b}], [{url: b}]]",
            "[{username: a, password: p}, {username: a, password: q}, {username: b, password: r}, \
              {username: a, password: q}]",
        ] {
            let [old, new, mut current, expected]: [Json; 4] = yaml_serde::from_str(case).unwrap();
            assert!(merge_changes(&mut current, &old, &new).is_empty(), "{case}");
            assert_eq!(current, expected, "{case}");
        }
    }

    #[test]
    fn a_new_key_keeps_limits_and_gains_no_rights() {
        // The key's fields in the old file, the new file, the settings, and the result.
        for case in [
            "[{}, {}, {actions: [read], prefix: a}, {actions: [read], prefix: a}]",
            "[{}, {actions: [write]}, {actions: [read]}, {actions: [write]}]",
            "[&f {actions: [read, write]}, *f, {actions: [read, list]}, {actions: [read]}]",
            "[&f {allowed_buckets: ['*']}, *f, &s {allowed_buckets: [], create_buckets: true}, *s]",
            "[&f {prefix: a}, *f, {}, *f]",
            "[&f {scopes: [a]}, *f, {scopes: [a/x, ab]}, {scopes: [a/x]}]",
            "[&f {allowed_buckets: ['*']}, *f, &s {allowed_buckets: [a], create_buckets: false}, *s]",
            "[&f {allowed_buckets: [a]}, *f, {allowed_buckets: ['*'], create_buckets: true}, *f]",
        ] {
            let mut keys: [Json; 4] = yaml_serde::from_str(case).unwrap();
            for (key, id) in keys.iter_mut().zip(["one", "two", "one", "two"]) {
                key["access_key_id"] = id.into();
            }
            let [old, new, mut current, expected] = keys.map(|key| Json::Array(vec![key]));
            assert!(!merge_changes(&mut current, &old, &new).is_empty(), "{case}");
            assert_eq!(current, expected, "{case}");
            merge_changes(&mut current, &old, &new);
            assert_eq!(current, expected, "repeated {case}");
        }
    }

    #[test]
    fn an_unclear_rotation_ends_the_key_and_names_its_limits() {
        let case = "[[{access_key_id: a}], [{access_key_id: b}, {access_key_id: c}], [{access_key_id: a, prefix: p}]]";
        let [old, new, mut current]: [Json; 3] = yaml_serde::from_str(case).unwrap();
        let warnings = merge_changes(&mut current, &old, &new).concat();
        assert!(
            warnings.contains("`prefix`") && warnings.contains("not carried over"),
            "{warnings}"
        );
        assert_eq!(current, new);
    }

    #[test]
    fn a_deleted_entry_stays_deleted() {
        let case = "[{users: [{name: a, x: 1}]}, {users: [{name: a, x: 2}]}, {users: [{name: b}]}]";
        let [old, new, before]: [Json; 3] = yaml_serde::from_str(case).unwrap();
        let mut current = before.clone();
        assert_eq!(
            merge_changes(&mut current, &old, &new),
            ["users: an admin has deleted entry 1; it stays deleted"]
        );
        assert_eq!(current, before);
    }
}
