//! Parses a page of ListObjectsV2 or ListObjectVersions, keeping the provider's order.

use aws_smithy_xml::decode::{Document, ScopedDecoder, try_data};
use base64::prelude::{BASE64_STANDARD, Engine};
use percent_encoding::percent_decode_str;

use super::headers::{millis, unquoted};
use super::request::Pairs;
use crate::error::{Operation, Result};
use crate::plain::{Entry, Version};
use crate::s3::S3Backend;
use crate::s3::direct::header;

/// The owner id that MinIO lists for every object.
const MINIO_OWNER: &str = "02d6176db174dc93cb1b899f7c6078f08654445fe8cf1b6ce98d8855f66bdbf4";
/// Follows the last key in MinIO's continuation tokens, which are in Base64.
const MINIO_TOKEN_TAG: &str = "[minio_cache:";

#[derive(Default)]
pub(super) struct Listing {
    /// False also if the provider has ignored `?versions`.
    pub(super) has_versions: bool,
    /// The `Server` header.
    pub(super) server: String,
    pub(super) items: Vec<Item>,
    pub(super) prefixes: Vec<Item>,
    pub(super) is_truncated: bool,
    /// The next continuation token or version id marker.
    pub(super) token: String,
    pub(super) key_marker: String,
}

impl Listing {
    /// Forks and proxies change the `Server` header, so the document counts too.
    pub(super) fn is_from_minio(&self) -> bool {
        let token = BASE64_STANDARD.decode(&self.token).unwrap_or_default();
        self.server.starts_with("MinIO")
            || self.items.iter().any(|item| item.has_minio_owner)
            || String::from_utf8_lossy(&token).contains(MINIO_TOKEN_TAG)
    }

    pub(super) fn is_from_seaweedfs(&self) -> bool {
        self.server.starts_with("SeaweedFS")
    }
}

/// An object, a version, a delete marker or a common prefix.
#[derive(Default)]
pub(super) struct Item {
    pub(super) key: String,
    /// Whether the real key is not UTF-8.
    pub(super) is_lossy: bool,
    pub(super) is_latest: bool,
    pub(super) version: Version,
    has_minio_owner: bool,
}

impl Item {
    pub(super) fn into_entry(self) -> Entry {
        Entry {
            key: self.key,
            size: self.version.size,
            tag: self.version.tag,
            modified_ms: self.version.modified_ms,
        }
    }
}

impl S3Backend {
    pub(super) async fn fetch_listing(&self, query: Pairs<'_>) -> Result<Listing> {
        let response = self.fetch_document(query).await?;
        let listing = parse(response.body()).ok_or_else(|| {
            self.garbled(
                Operation::List,
                "the response is not a valid S3 listing; check `endpoint`",
            )
        })?;
        Ok(Listing {
            server: header(response.headers(), "server")
                .unwrap_or_default()
                .to_owned(),
            ..listing
        })
    }
}

fn parse(body: &[u8]) -> Option<Listing> {
    let xml = str::from_utf8(body).ok()?.trim();
    // The decoder stops silently at an error, which would look like the end of the bucket.
    let is_complete = xml.ends_with("Result>");
    if !is_complete || Document::new(xml).any(|token| token.is_err()) {
        return None;
    }
    let mut document = Document::new(xml);
    let mut root = document.root_element().ok()?;
    let kind = root.start_el().local();
    if !kind.starts_with("ListBucket") && kind != "ListVersionsResult" {
        return None;
    }
    let mut listing = Listing {
        has_versions: kind == "ListVersionsResult",
        ..Listing::default()
    };
    let mut is_encoded = false;
    while let Some(mut element) = root.next_tag() {
        match element.start_el().local() {
            "Contents" => listing.items.push(parse_item(&mut element)?),
            "Version" | "DeleteMarker" => {
                listing.has_versions = true;
                listing.items.push(parse_item(&mut element)?);
            }
            "CommonPrefixes" => listing.prefixes.extend(parse_item(&mut element)),
            "IsTruncated" => listing.is_truncated = flag(&mut element)?,
            "NextContinuationToken" | "NextVersionIdMarker" => listing.token = text(&mut element)?,
            "NextKeyMarker" => listing.key_marker = text(&mut element)?,
            "EncodingType" => is_encoded = text(&mut element)? == "url",
            _ => {}
        }
    }
    if is_encoded {
        listing.key_marker = url_decoded(&listing.key_marker).0;
        for item in listing.items.iter_mut().chain(&mut listing.prefixes) {
            (item.key, item.is_lossy) = url_decoded(&item.key);
        }
    }
    Some(listing)
}

fn parse_item(element: &mut ScopedDecoder<'_, '_>) -> Option<Item> {
    let mut item = Item::default();
    item.version.is_delete_marker = element.start_el().matches("DeleteMarker");
    while let Some(mut field) = element.next_tag() {
        match field.start_el().local() {
            "Key" | "Prefix" => item.key = text(&mut field)?,
            "IsLatest" => item.is_latest = flag(&mut field)?,
            "VersionId" => item.version.id = text(&mut field).filter(|id| !id.is_empty()),
            "Owner" => item.has_minio_owner = owner_id(&mut field).as_deref() == Some(MINIO_OWNER),
            "Size" => item.version.size = text(&mut field)?.parse().unwrap_or(0),
            "ETag" => item.version.tag = unquoted(&text(&mut field)?),
            "LastModified" => item.version.modified_ms = millis(&text(&mut field)?).unwrap_or(0),
            _ => {}
        }
    }
    (!item.key.is_empty()).then_some(item)
}

fn owner_id(owner: &mut ScopedDecoder<'_, '_>) -> Option<String> {
    loop {
        let mut field = owner.next_tag()?;
        if field.start_el().matches("ID") {
            return text(&mut field);
        }
    }
}

fn text(element: &mut ScopedDecoder<'_, '_>) -> Option<String> {
    Some(try_data(element).ok()?.into_owned())
}

fn flag(element: &mut ScopedDecoder<'_, '_>) -> Option<bool> {
    text(element)?.trim().to_lowercase().parse().ok()
}

/// The decoded name, and whether it had bytes that are not UTF-8.
fn url_decoded(name: &str) -> (String, bool) {
    let bytes: Vec<u8> = percent_decode_str(&name.replace('+', " ")).collect();
    match String::from_utf8(bytes) {
        Ok(name) => (name, false),
        Err(invalid) => (String::from_utf8_lossy(invalid.as_bytes()).into_owned(), true),
    }
}
