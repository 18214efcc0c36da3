//! What a blob's footer tells a rebuild about the write, in the entries of its system metadata.
//!
//! Records are taken apart without `..`, so a new field does not compile until it is carried or left out on purpose.

use base64::prelude::{BASE64_STANDARD, Engine};
use raft_types::checksum::Checksum;
use raft_types::records::{
    BucketLock, BucketRecord, CustomerKeyCheck, ObjectAttributes, ObjectRecord, SystemHeaders, Versioning,
};
use raft_types::{BlobId, ETag, MillisUtc, PrincipalName, Record, VersionId, limits};

const VERSIONING: &str = "x-holdfast-versioning";
const CUSTOMER_KEY: &str = "x-holdfast-customer-key";
const ATTRIBUTES: &str = "x-holdfast-attributes";
const STORAGE_CLASS: &str = "x-holdfast-class";
const OWNER: &str = "x-holdfast-owner";
const LOCK: &str = "x-holdfast-lock";
const REWRITTEN: &str = "x-holdfast-rewritten";
const REPLACES: &str = "x-holdfast-replaces";
const REMOVED: &str = "x-holdfast-removed";
const ETAG: &str = "x-holdfast-etag";
const CHECKSUM: &str = "x-holdfast-checksum";
const LATE: &str = "x-holdfast-late";
const NEWER_BLOB: &str = "x-holdfast-newer-blob";
const CURRENT_BLOB: &str = "x-holdfast-current-blob";
const NEWER_TIME: &str = "x-holdfast-newer-time";

type Entries = [(String, String)];

#[derive(Clone, Debug, PartialEq)]
pub struct WriteFacts {
    pub headers: SystemHeaders,
    pub storage_class: Option<String>,
    pub owner: Option<PrincipalName>,
    /// `Enabled` unless the write replaces the version `null` or a part.
    pub versioning: Versioning,
    /// The bucket's Object Lock configuration.
    pub lock: Option<BucketLock>,
    pub rewrite: Option<Rewrite>,
    pub late: Option<LatePlace>,
}

/// The place of a late replica: a replicated version that has arrived after a newer version of its key.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LatePlace {
    /// Its id, from [`VersionId::beneath`]. A PUT records the id that it would have got when it began.
    pub version: VersionId,
    /// The first blob of the next newer version, if that is stored as one body.
    pub newer_blob: Option<BlobId>,
    /// The same for the current version, whose write may have begun before the next newer one was committed.
    pub current_blob: Option<BlobId>,
    /// The earliest date of a newer version.
    pub newer_time: MillisUtc,
}

/// Marks blobs that store an existing version or part again.
#[derive(Clone, Debug, PartialEq)]
pub struct Rewrite {
    /// The log index at which the rewrite began.
    pub index: u64,
    /// The first of the earlier blobs; external content has none.
    pub replaces: Option<BlobId>,
    /// The version's ETag, if that is not the MD5 of the bytes.
    pub etag: Option<ETag>,
    pub checksum: Option<Checksum>,
    /// Whether the version had been deleted or overwritten, and only the history held it.
    pub is_removed: bool,
}

impl WriteFacts {
    pub(crate) fn of_rewrite(
        object: &ObjectRecord,
        bucket: &BucketRecord,
        is_part: bool,
        index: u64,
        replaces: Option<BlobId>,
        is_removed: bool,
        late: Option<LatePlace>,
    ) -> Self {
        let ObjectRecord {
            is_null,
            etag,
            headers,
            checksums,
            storage_class,
            owner,
            // The footer has fields of its own for these.
            version: _,
            size: _,
            modified: _,
            metadata: _,
            // This is what the rewrite changes.
            content: _,
            // A transition changes it without rewriting the footer.
            placement: _,
        } = object.clone();
        Self {
            headers: headers.unwrap_or_default(),
            storage_class,
            owner,
            versioning: match bucket.versioning {
                _ if is_part => Versioning::Off,
                _ if !is_null => Versioning::Enabled,
                Versioning::Off => Versioning::Off,
                Versioning::Enabled | Versioning::Suspended => Versioning::Suspended,
            },
            lock: bucket.lock,
            rewrite: Some(Rewrite {
                index,
                replaces,
                etag: (!is_part && etag.parts.is_some()).then_some(etag),
                checksum: checksums.into_iter().next().filter(|_| !is_part),
                // A live copy may share a part.
                is_removed: is_removed && !is_part,
            }),
            late: late.filter(|_| !is_part),
        }
    }

    pub(crate) fn entries(self) -> Vec<(String, String)> {
        let Self {
            mut headers,
            storage_class,
            owner,
            versioning,
            lock,
            rewrite,
            late,
        } = self;
        let mut attributes = headers.attributes.take().unwrap_or_default();
        // In an entry of its own, which release 0.2.0 reads too.
        let customer_key = attributes.customer_key.take();
        // Longer attributes would not fit the footer, and the commit rejects them with a better message.
        let attributes = attributes
            .stored()
            .filter(|attributes| attributes.encoded_len() <= limits::OBJECT_RECORD);
        let mut entries = vec![
            (VERSIONING, versioning_name(versioning).map(str::to_owned)),
            (
                CUSTOMER_KEY,
                customer_key.map(|check| hex::encode(check.encode())),
            ),
            (ATTRIBUTES, attributes.as_deref().map(encode)),
            (STORAGE_CLASS, storage_class),
            (OWNER, owner.map(|owner| owner.to_string())),
            (LOCK, lock.as_ref().map(encode)),
        ];
        if let Some(Rewrite {
            index,
            replaces,
            etag,
            checksum,
            is_removed,
        }) = rewrite
        {
            entries.extend([
                (REWRITTEN, Some(index.to_string())),
                (REPLACES, replaces.map(|blob| blob.to_string())),
                (REMOVED, is_removed.then(|| true.to_string())),
                (ETAG, etag.map(|etag| etag.to_string())),
                (CHECKSUM, checksum.as_ref().map(encode)),
            ]);
        }
        if let Some(LatePlace {
            version,
            newer_blob,
            current_blob,
            newer_time,
        }) = late
        {
            entries.extend([
                (LATE, Some(version.to_string())),
                (NEWER_BLOB, newer_blob.map(|blob| blob.to_string())),
                (CURRENT_BLOB, current_blob.map(|blob| blob.to_string())),
                (NEWER_TIME, Some(newer_time.0.to_string())),
            ]);
        }
        http_headers(headers).chain(present(entries)).collect()
    }

    pub fn parse(entries: &Entries) -> Self {
        let rewrite = parse(entries, REWRITTEN).map(|index| Rewrite {
            index,
            replaces: parse(entries, REPLACES),
            etag: parse(entries, ETAG),
            checksum: decode(entries, CHECKSUM),
            is_removed: parse(entries, REMOVED).unwrap_or(false),
        });
        let late = parse(entries, LATE).map(|version| LatePlace {
            version,
            newer_blob: parse(entries, NEWER_BLOB),
            current_blob: parse(entries, CURRENT_BLOB),
            newer_time: MillisUtc(parse(entries, NEWER_TIME).unwrap_or(0)),
        });
        Self {
            headers: headers_of_footer(entries),
            storage_class: parse(entries, STORAGE_CLASS),
            owner: parse(entries, OWNER),
            versioning: versioning_of_footer(entries),
            lock: decode(entries, LOCK),
            rewrite,
            late,
        }
    }
}

/// The standard HTTP headers, by their lower-case names.
pub(crate) fn http_headers(headers: SystemHeaders) -> impl Iterator<Item = (String, String)> {
    let SystemHeaders {
        content_type,
        content_encoding,
        content_disposition,
        content_language,
        cache_control,
        expires,
        attributes: _,
    } = headers;
    present([
        ("content-type", content_type),
        ("content-encoding", content_encoding),
        ("content-disposition", content_disposition),
        ("content-language", content_language),
        ("cache-control", cache_control),
        ("expires", expires),
    ])
}

pub(crate) fn headers_of_footer(entries: &Entries) -> SystemHeaders {
    let mut attributes: ObjectAttributes = decode(entries, ATTRIBUTES).unwrap_or_default();
    attributes.customer_key = find(entries, CUSTOMER_KEY)
        .and_then(|text| CustomerKeyCheck::decode(hex::decode(text).ok()?.into()).ok());
    SystemHeaders {
        content_type: parse(entries, "content-type"),
        content_encoding: parse(entries, "content-encoding"),
        content_disposition: parse(entries, "content-disposition"),
        content_language: parse(entries, "content-language"),
        cache_control: parse(entries, "cache-control"),
        expires: parse(entries, "expires"),
        attributes: attributes.stored(),
    }
}

pub(crate) fn versioning_of_footer(entries: &Entries) -> Versioning {
    let mut states = [Versioning::Enabled, Versioning::Suspended].into_iter();
    states
        .find(|state| versioning_name(*state) == find(entries, VERSIONING))
        .unwrap_or(Versioning::Off)
}

fn versioning_name(versioning: Versioning) -> Option<&'static str> {
    match versioning {
        Versioning::Off => None,
        Versioning::Enabled => Some("enabled"),
        Versioning::Suspended => Some("suspended"),
    }
}

fn present(
    entries: impl IntoIterator<Item = (&'static str, Option<String>)>,
) -> impl Iterator<Item = (String, String)> {
    entries
        .into_iter()
        .filter_map(|(name, value)| Some((name.to_owned(), value?)))
}

fn find<'a>(entries: &'a Entries, wanted: &str) -> Option<&'a str> {
    entries
        .iter()
        .find(|(name, _)| name == wanted)
        .map(|(_, value)| value.as_str())
}

fn parse<T: std::str::FromStr>(entries: &Entries, name: &str) -> Option<T> {
    find(entries, name)?.parse().ok()
}

fn encode(record: &impl Record) -> String {
    BASE64_STANDARD.encode(record.encode())
}

fn decode<T: Record>(entries: &Entries, name: &str) -> Option<T> {
    T::decode(BASE64_STANDARD.decode(find(entries, name)?).ok()?.into()).ok()
}
