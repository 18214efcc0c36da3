//! Keeps the limits that an admin gave an access key when a file replaces the key.

use serde_json::Value as Json;

const ID: &str = "access_key_id";
const IDENTITY: [&str; 3] = ["name", ID, "secret_access_key"];
const LIMITS: [&str; 5] = ["actions", "prefix", "scopes", "allowed_buckets", "create_buckets"];

/// The id of a user's or bucket's key. A backend has an access key too, but also other fields.
fn key_id(entry: &Json) -> Option<&str> {
    let mut fields = entry.as_object()?.keys().map(String::as_str);
    let is_key = fields.all(|field| IDENTITY.contains(&field) || LIMITS.contains(&field));
    entry[ID].as_str().filter(|_| is_key)
}

/// A list entry that leaves the file.
pub(super) struct Removed<'a> {
    pub(super) in_file: &'a Json,
    pub(super) in_settings: Json,
}

/// If one key replaces one other, gives it the admin's limits. Returns warnings that name the kept and the lost ones.
pub(super) fn carry_over(removed: &[Removed<'_>], added: &mut [&mut Json]) -> Vec<String> {
    let mut warnings = Vec::new();
    for old in removed {
        let Some(id) = key_id(old.in_file) else {
            continue;
        };
        let successor = match &mut *added {
            [] => break,
            [new] if removed.len() == 1 && new["name"] == old.in_file["name"] => {
                keep(old.in_file, &old.in_settings, new);
                Some(&**new)
            }
            _ => None,
        };
        for limit in LIMITS {
            let value = &old.in_settings[limit];
            if *value == old.in_file[limit] {
                continue;
            }
            let outcome = if successor.is_some_and(|new| new[limit] == *value) {
                "the new key keeps that"
            } else {
                "that is not carried over, so check the new keys with `holdfast admin cluster settings show`"
            };
            warnings.push(format!(
                "key {id} is replaced, and an admin had set its `{limit}` to {value}; {outcome}"
            ));
        }
    }
    warnings
}

/// Narrows `new` by the limits of `stored` that the file leaves as they were in `old`. Rights that an admin has added
/// are not kept, because the new key may belong to another application.
pub(super) fn keep(old: &Json, stored: &Json, new: &mut Json) {
    if key_id(new).is_none() {
        return;
    }
    let given = new.clone();
    for limit in LIMITS {
        if new[limit] == old[limit]
            && stored[limit] != old[limit]
            && let Some(value) = narrowed(limit, &new[limit], &stored[limit])
        {
            new[limit] = value;
        }
    }
    // A user without any right is invalid, and a refusal would leave the old secret valid.
    let has_rights = |user: &Json| {
        user["allowed_buckets"][0].is_string() || user["create_buckets"].as_bool() == Some(true)
    };
    if has_rights(&given) && !has_rights(new) {
        // `*` includes the right to create buckets.
        if given["allowed_buckets"][0] == "*" && given["create_buckets"].is_null() {
            new["create_buckets"] = true.into();
        } else {
            for right in ["allowed_buckets", "create_buckets"] {
                new[right] = given[right].clone();
            }
        }
    }
}

/// The part of the admin's value that the file's value allows too.
fn narrowed(limit: &str, file: &Json, admin: &Json) -> Option<Json> {
    let covers = |wide: &Json, narrow: &Json| {
        wide.as_str()
            .zip(narrow.as_str())
            .is_some_and(|(wide, narrow)| match limit {
                "allowed_buckets" => wide == "*" || wide.eq_ignore_ascii_case(narrow),
                "prefix" => narrow.starts_with(wide),
                "scopes" if wide.contains('/') => narrow.starts_with(wide),
                "scopes" => narrow.split('/').next() == Some(wide),
                _ => wide == narrow,
            })
    };
    if let (Json::Array(allowed), Json::Array(wanted)) = (file, admin) {
        let mut common = wanted.clone();
        common.retain(|narrow| allowed.iter().any(|wide| covers(wide, narrow)));
        return (!common.is_empty() || wanted.is_empty()).then_some(Json::Array(common));
    }
    let is_narrower = match limit {
        "create_buckets" => file.as_bool() == Some(true) || admin.as_bool() == Some(false),
        // Without this field a user has no buckets, whereas the others default to no limit.
        "allowed_buckets" => admin.is_null(),
        _ => file.is_null() || covers(file, admin),
    };
    is_narrower.then(|| admin.clone())
}

/// The keys of a document's users and buckets.
pub fn access_keys(document: &Json) -> impl Iterator<Item = &Json> {
    let buckets = document["buckets"].as_array().into_iter().flatten();
    let lists = buckets
        .map(|bucket| &bucket["credentials"])
        .chain([&document["users"]]);
    lists.filter_map(Json::as_array).flatten()
}

/// Gives each key in `old` that `new` lacks the limits that it has in `current`.
pub(super) fn copy_to_removed(old: &mut Json, new: &Json, current: &Json) {
    if let Some(id) = key_id(old).map(Json::from) {
        if access_keys(new).all(|key| key[ID] != id)
            && let Some(stored) = access_keys(current).find(|key| key[ID] == id)
            && let Some(fields) = old.as_object_mut()
        {
            for limit in LIMITS {
                fields.insert(limit.to_owned(), stored[limit].clone());
            }
            fields.retain(|_, value| !value.is_null());
        }
        return;
    }
    match old {
        Json::Array(items) => items
            .iter_mut()
            .for_each(|item| copy_to_removed(item, new, current)),
        Json::Object(fields) => fields
            .values_mut()
            .for_each(|value| copy_to_removed(value, new, current)),
        _ => {}
    }
}
