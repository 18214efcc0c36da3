//! Listings and scans of current objects. Neither assumes key order: SeaweedFS lists `docs/a` before `docs.zip`.

use serde::Deserialize;

use super::listing::{Item, Listing};
use super::tree_order::past_namesake;
use super::{given, unsafe_key};
use crate::error::{Error, ErrorKind, Operation, Result};
use crate::plain::{ListQuery, NOT_UTF8, Page, ScanPage, ScanQuery, Skipped, own_data, own_folder, past};
use crate::s3::S3Backend;
use crate::s3::failure::Refusal;

/// Where a scan resumes. It is stored as JSON.
#[derive(Clone, Default, PartialEq, Deserialize)]
struct Cursor {
    /// The provider's continuation token, which works in any order.
    token: String,
    /// Used if there is no token, or if it has expired.
    after: String,
    /// The last folder of Holdfast's data that was jumped over. Each is tried once, in case `start-after` is ignored.
    jumped: String,
    /// Whether the scan has gone on after an early end, which it does once.
    #[serde(default)]
    reopened: bool,
}

impl Cursor {
    fn decode(text: &str) -> Self {
        serde_json::from_str(text).unwrap_or_else(|_| Self {
            after: text.to_owned(),
            ..Self::default()
        })
    }

    fn encode(&self) -> String {
        serde_json::json!({"token": self.token, "after": self.after, "jumped": self.jumped, "reopened": self.reopened}).to_string()
    }

    /// Where to go on if SeaweedFS has ended the listing too early; see [`past_namesake`].
    fn after_early_end(&self, prefix: &str, listing: &Listing) -> Option<Self> {
        let after = past_namesake(prefix, &self.after)?;
        let is_confined = listing
            .items
            .iter()
            .all(|item| past_namesake(prefix, &item.key).is_some());
        (listing.is_from_seaweedfs() && is_confined && !self.reopened).then(|| Self {
            token: String::new(),
            after,
            jumped: self.jumped.clone(),
            reopened: true,
        })
    }

    fn advanced(&self, listing: &Listing) -> Self {
        let mut next = self.clone();
        next.token.clone_from(&listing.token);
        let Some(last) = listing.items.last() else {
            return next;
        };
        next.after.clone_from(&last.key);
        // A backend's blobs can outnumber the originals by far.
        if let Some(folder) = own_data(&last.key)
            && folder.ends_with('/')
            && folder > self.jumped.as_str()
            && listing.items.is_sorted_by(|one, other| one.key < other.key)
        {
            return Self {
                token: String::new(),
                after: past(folder),
                jumped: folder.to_owned(),
                reopened: self.reopened,
            };
        }
        next
    }
}

impl S3Backend {
    pub(super) async fn fetch_objects(&self, query: &ListQuery, token: &str) -> Result<Listing> {
        let limit = query.limit.clamp(1, 1000).to_string();
        let has_start = token.is_empty() && query.after >= query.prefix;
        let parameters = [
            ("list-type", Some("2")),
            ("encoding-type", Some("url")),
            ("max-keys", Some(limit.as_str())),
            ("prefix", given(&query.prefix)),
            ("delimiter", given(&query.delimiter)),
            ("start-after", given(&query.after).filter(|_| has_start)),
            ("continuation-token", given(token)),
        ];
        let mut listing = self.fetch_listing(&parameters).await?;
        // SeaweedFS repeats the `start-after` key in a versioned bucket.
        listing.items.retain(|item| !has_start || item.key != query.after);
        Ok(listing)
    }

    /// Whether the store is MinIO or a fork of it. This only reads, so `false` does not prove that every key is listed.
    pub(super) async fn is_minio(&self, prefix: &str) -> Result<bool> {
        let parameters = [
            ("list-type", Some("2")),
            ("encoding-type", Some("url")),
            ("max-keys", Some("1")),
            ("prefix", given(prefix)),
            ("fetch-owner", Some("true")),
        ];
        let listing = match self.fetch_listing(&parameters).await {
            // A store may refuse to list owners.
            Err(error) if is_denied(&error) => {
                self.fetch_listing(&parameters[..parameters.len() - 1]).await?
            }
            listing => listing?,
        };
        if listing.is_from_minio() || !listing.items.is_empty() {
            return Ok(listing.is_from_minio());
        }
        // An empty listing shows no owner. The key that hides the others may be deleted, or be above the prefix.
        for scope in given(prefix).into_iter().chain([""]) {
            match self.fetch_versions(&ScanQuery::new(scope, "", 2), "").await {
                Ok(Some(versions)) if versions.is_from_minio() => return Ok(true),
                Err(error) if !is_denied(&error) => return Err(error),
                _ => {}
            }
        }
        Ok(false)
    }

    pub(super) fn stuck(&self) -> Error {
        self.garbled(Operation::List, "the listing does not advance")
    }

    pub(super) async fn sorted_page(&self, query: &ListQuery) -> Result<Page> {
        let mut token = String::new();
        loop {
            let listing = self.fetch_objects(query, &token).await?;
            if listing.is_from_seaweedfs() {
                return Box::pin(self.page_of_tree(query)).await;
            }
            let next = last_name(&listing).filter(|next| listing.is_truncated && *next != query.after);
            if next.is_some() || !listing.is_truncated {
                return Ok(sorted(listing, &query.prefix, next));
            }
            // A page can be empty, and then only its token advances.
            if listing.token.is_empty() || listing.token == token {
                return Err(self.stuck());
            }
            token = listing.token;
        }
    }

    pub(super) async fn scan_objects(&self, query: &ScanQuery) -> Result<ScanPage> {
        let cursor = Cursor::decode(&query.cursor);
        let request = ListQuery {
            prefix: query.prefix.clone(),
            delimiter: String::new(),
            after: cursor.after.clone(),
            // With a limit of 1, MinIO ends the listing at an object whose key equals the prefix.
            limit: query.limit.max(2),
        };
        let listing = match self.fetch_objects(&request, &cursor.token).await {
            Err(error)
                if !cursor.token.is_empty()
                    && Refusal::of(&error).is_some_and(|refusal| refusal.status == 400) =>
            {
                self.fetch_objects(&request, "").await?
            }
            listing => listing?,
        };
        let next = if listing.is_truncated {
            Some(cursor.advanced(&listing))
        } else {
            cursor.after_early_end(&query.prefix, &listing)
        };
        if next.as_ref() == Some(&cursor) {
            return Err(self.stuck());
        }
        let mut page = ScanPage::new(Vec::new(), next.as_ref().map(Cursor::encode));
        for item in listing.items {
            if admit(&item, &query.prefix, &mut page.skipped) {
                page.entries.push(item.into_entry());
            }
        }
        Ok(page)
    }
}

/// Whether an item can be read as an object. Any other is added to `skipped`, unless it is Holdfast's own data.
pub(super) fn admit(item: &Item, prefix: &str, skipped: &mut Vec<Skipped>) -> bool {
    if own_data(&item.key).is_some() {
        return false;
    }
    let reason = if item.is_lossy {
        Some(NOT_UTF8)
    } else if item.key.starts_with(prefix) {
        unsafe_key(&item.key)
    } else {
        Some("the provider lists it outside the requested prefix; copy it with an S3 client")
    };
    skipped.extend(reason.map(|reason| Skipped::new(item.key.as_str(), reason)));
    reason.is_none()
}

/// Whether the provider itself has refused a request, and would refuse it again.
fn is_denied(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Denied) && Refusal::of(error).is_some()
}

fn last_name(listing: &Listing) -> Option<String> {
    let object = listing
        .items
        .last()
        .map(|last| own_folder(&last.key).map_or_else(|| last.key.clone(), past));
    object.max(listing.prefixes.last().map(|last| past(&last.key)))
}

fn sorted(listing: Listing, prefix: &str, next: Option<String>) -> Page {
    let items = listing.items.into_iter().chain(listing.prefixes);
    let mut entries: Vec<_> = items
        .filter(|item| item.key.starts_with(prefix) && own_folder(&item.key).is_none())
        .map(Item::into_entry)
        .collect();
    entries.sort_by(|one, other| one.key.cmp(&other.key));
    Page { entries, next }
}
