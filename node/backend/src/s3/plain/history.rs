//! Scans of all versions and delete markers. The cursor is the last key whose history is complete.

use super::given;
use super::list::admit;
use super::listing::{Item, Listing};
use crate::error::Result;
use crate::plain::{History, MAX_VERSIONS, ScanPage, ScanQuery, Skipped};
use crate::s3::S3Backend;
use crate::s3::failure::Refusal;

/// SeaweedFS 4.18 omits `docs.zip` if a page ends inside `docs/`.
const UNRELIABLE: &str = "SeaweedFS can omit keys from a listing of more than 1,000 versions; migrate smaller prefixes, \
                          or without --versions";

impl S3Backend {
    /// The versions after the key `query.cursor`, or after its version `marker`; `None` if the provider lists none.
    pub(super) async fn fetch_versions(&self, query: &ScanQuery, marker: &str) -> Result<Option<Listing>> {
        let limit = query.limit.clamp(2, 1000).to_string();
        let parameters = [
            ("versions", Some("")),
            ("encoding-type", Some("url")),
            ("max-keys", Some(limit.as_str())),
            ("prefix", given(&query.prefix)),
            ("key-marker", given(&query.cursor)),
            ("version-id-marker", given(marker)),
        ];
        match self.fetch_listing(&parameters).await {
            Ok(listing) => Ok(listing.has_versions.then_some(listing)),
            Err(error) if Refusal::of(&error).is_some_and(Refusal::is_unsupported) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn scan_histories(&self, query: &ScanQuery) -> Result<ScanPage<History>> {
        let mut page = ScanPage::new(Vec::new(), None);
        let mut request = query.clone();
        let mut marker = String::new();
        let mut items: Vec<Item> = Vec::new();
        loop {
            let Some(listing) = self.fetch_versions(&request, &marker).await? else {
                return self.scan_objects(query).await.map(Into::into);
            };
            if listing.is_truncated && request.cursor.is_empty() && listing.is_from_seaweedfs() {
                if request.limit < 1000 {
                    request.limit = 1000;
                    continue;
                }
                page.skipped
                    .push(Skipped::new(format!("{}*", query.prefix), UNRELIABLE));
            }
            items.extend(grouped_by_key(listing.items, &query.cursor));
            if !listing.is_truncated {
                break;
            }
            if let Some(last) = last_complete(&items) {
                page.next = Some(items[last].key.clone());
                items.truncate(last + 1);
                break;
            }
            if items.len() > MAX_VERSIONS {
                let key = items.swap_remove(0).key;
                let reason = format!("it has more than {MAX_VERSIONS} versions; expire some at the source");
                page.skipped.push(Skipped::new(key.as_str(), reason));
                page.next = Some(key);
                return Ok(page);
            }
            if listing.key_marker.is_empty()
                || (listing.key_marker == request.cursor && listing.token == marker)
            {
                return Err(self.stuck());
            }
            request.cursor = listing.key_marker;
            marker = listing.token;
        }
        for versions in items.chunk_by_mut(|one, other| one.key == other.key) {
            if admit(&versions[0], &query.prefix, &mut page.skipped) {
                page.entries.push(history(versions));
            }
        }
        Ok(page)
    }
}

/// Drops the key `done`, and merges the versions and delete markers of a provider that lists them apart.
fn grouped_by_key(mut items: Vec<Item>, done: &str) -> Vec<Item> {
    items.retain(|item| item.key != done);
    let is_in_key_order = [false, true].into_iter().all(|is_marker| {
        let of_kind = items
            .iter()
            .filter(|item| item.version.is_delete_marker == is_marker);
        of_kind.map(|item| &item.key).is_sorted()
    });
    if is_in_key_order {
        items.sort_by(|one, other| one.key.cmp(&other.key));
    }
    items
}

/// The last item after which a scan can resume. The final key may have more versions on the next page.
fn last_complete(items: &[Item]) -> Option<usize> {
    let open = &items.last()?.key;
    items.iter().rposition(|item| item.key != *open && !item.is_lossy)
}

/// Takes the versions of one key, newest first.
fn history(items: &mut [Item]) -> History {
    items.reverse();
    // Only their times place delete markers that were listed apart. Equal times keep the listed order.
    if items.iter().any(|item| item.version.is_delete_marker) {
        items.sort_by_key(|item| (item.is_latest, item.version.modified_ms));
    }
    let versions = items.iter().map(|item| item.version.clone()).collect();
    History::new(items[0].key.clone(), versions)
}
