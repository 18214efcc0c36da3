//! Pages in key order from SeaweedFS, which lists depth first: `docs/a` comes before `docs.zip`.
//!
//! This is a best-first search. The unread keys are split into one remainder per folder level, each with a lower bound
//! in key order. A page is complete once no remainder can hold one of its keys.

use std::collections::{BTreeMap, BTreeSet};

use super::listing::{Item, Listing};
use crate::error::Result;
use crate::plain::{ListQuery, Page, own_folder, past};
use crate::s3::S3Backend;

/// The most requests for one page. Each folder level and punctuation mark of its first and last key can take one.
const MAX_REQUESTS: usize = 2048;

/// The keys under `prefix` that the server lists after `after`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Remainder {
    /// All of them sort after this.
    bound: String,
    prefix: String,
    after: String,
    /// Continues after an empty page.
    token: String,
}

impl Remainder {
    fn new(bound: &str, prefix: &str, after: &str) -> Self {
        Self {
            bound: bound.to_owned(),
            prefix: prefix.to_owned(),
            after: after.to_owned(),
            token: String::new(),
        }
    }
}

impl S3Backend {
    pub(super) async fn page_of_tree(&self, query: &ListQuery) -> Result<Page> {
        let limit = query.limit.clamp(1, 1000);
        let delimiter = if query.delimiter == "/" { "/" } else { "" };
        let mut unread = later_keys(&query.prefix, &query.after);
        let mut visited = BTreeSet::new();
        let mut found: BTreeMap<String, Item> = BTreeMap::new();
        while let Some(remainder) = unread.pop_first() {
            let end = found.keys().nth(limit - 1);
            if end.is_some_and(|end| *end <= remainder.bound) {
                break;
            }
            if !visited.insert(remainder.clone()) {
                continue;
            }
            let request = ListQuery {
                prefix: remainder.prefix.clone(),
                delimiter: delimiter.to_owned(),
                after: remainder.after.clone(),
                limit: limit.max(2),
            };
            let mut listing = self.fetch_objects(&request, &remainder.token).await?;
            let mut items = take_items(&mut listing);
            if listing.is_truncated {
                match items
                    .keys()
                    .max_by(|one, other| one.split('/').cmp(other.split('/')))
                {
                    Some(last) if *last != request.after => {
                        unread.extend(listed_after(&request.prefix, last));
                    }
                    _ if listing.token.is_empty() || listing.token == remainder.token => {
                        return Err(self.stuck());
                    }
                    _ => {
                        let token = listing.token;
                        unread.insert(Remainder { token, ..remainder });
                    }
                }
            }
            if visited.len() > MAX_REQUESTS {
                return Err(self.stuck());
            }
            items.retain(|position, _| *position > query.after && position.starts_with(&query.prefix));
            found.append(&mut items);
            found = found.into_iter().take(limit).collect();
        }
        let next = found.keys().nth(limit - 1).cloned();
        let visible = found.into_values().filter(|item| own_folder(&item.key).is_none());
        let entries = visible.map(Item::into_entry).collect();
        Ok(Page { entries, next })
    }
}

/// Objects and common prefixes, by the `after` that continues behind each.
fn take_items(listing: &mut Listing) -> BTreeMap<String, Item> {
    let mut items = BTreeMap::new();
    for item in listing.items.drain(..) {
        let position = own_folder(&item.key).map_or_else(|| item.key.clone(), past);
        items.insert(position, item);
    }
    for item in listing.prefixes.drain(..) {
        items.insert(past(&item.key), item);
    }
    items
}

/// Covers the keys under `prefix` that sort after `after`.
fn later_keys(prefix: &str, after: &str) -> BTreeSet<Remainder> {
    if !after.starts_with(prefix) {
        let all = (after < prefix).then(|| Remainder::new("", prefix, ""));
        return all.into_iter().collect();
    }
    let mut remainders = listed_after(prefix, after);
    // `docs/` sorts after `docs` and `docs.zip`, but the server has passed it by then.
    let marks = after.match_indices(|mark: char| mark < '/');
    for end in marks.map(|(index, _)| index).chain([after.len()]) {
        let name = &after[..end];
        if end >= prefix.len().max(1) && !name.ends_with(['/', char::MAX]) {
            let bound = past(&format!("{name}."));
            remainders.insert(Remainder::new(&bound, &format!("{name}/"), ""));
        }
    }
    remainders
}

/// Covers the keys under `prefix` that the server lists after `last`.
fn listed_after(prefix: &str, last: &str) -> BTreeSet<Remainder> {
    let mut remainders = BTreeSet::new();
    let mut parent = prefix;
    for (slash, _) in last
        .match_indices('/')
        .filter(|(slash, _)| *slash >= prefix.len())
    {
        let folder = &last[..=slash];
        let after = past_namesake(parent, folder).unwrap_or_else(|| past(folder));
        remainders.insert(Remainder::new(&last[..slash], parent, &after));
        parent = folder;
    }
    if last != past(parent) {
        remainders.insert(Remainder::new(last, parent, last));
    }
    remainders
}

/// SeaweedFS 4.18 ends a listing of the prefix `docs` with the folder `docs/` if it resumes inside that folder. For such
/// a position, returns the `after` that lists the rest.
pub(super) fn past_namesake(prefix: &str, position: &str) -> Option<String> {
    let is_name = !prefix.is_empty() && !prefix.ends_with('/');
    let is_inside = position.strip_prefix(prefix)?.starts_with('/');
    (is_name && is_inside).then(|| format!("{prefix}\u{1}"))
}
