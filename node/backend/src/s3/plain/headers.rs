//! Reads an object's metadata from response headers, whatever bytes they hold.

use std::collections::BTreeMap;

use aws_smithy_types::date_time::{DateTime, Format};
use http::HeaderMap;
use raft_types::{reserved, rfc2047};

use crate::error::ErrorKind;
use crate::plain::{Details, Head, Retention};
use crate::s3::direct::header;
use crate::s3::versions::VERSION_ID;

const STORED: [&str; 6] = [
    "content-type",
    "content-encoding",
    "content-disposition",
    "content-language",
    "cache-control",
    "expires",
];
/// The hex digits of a data key that s3proxy has wrapped.
const S3PROXY_KEY_LENGTH: usize = 80;

/// Everything but the tags, which need a request of their own.
pub(super) fn details(headers: &HeaderMap, size: u64) -> Result<Details, ErrorKind> {
    let tag = tag(headers).ok_or_else(|| {
        ErrorKind::invalid("the provider returns no ETag for it; copy it with an S3 client")
    })?;

    let metadata = user_metadata(headers);
    if is_ciphertext(&metadata) {
        return Err(ErrorKind::invalid(
            "it was encrypted by a pass-through gateway or s3proxy; migrate from that gateway's endpoint instead",
        ));
    }
    let mut stored: BTreeMap<String, String> = STORED
        .into_iter()
        .filter_map(|name| Some((name.to_owned(), text(headers, name)?)))
        .collect();
    if is_gzip(headers) {
        stored
            .entry("content-encoding".to_owned())
            .or_insert_with(|| "gzip".to_owned());
    }
    let is_opaque =
        header(headers, "x-amz-server-side-encryption").is_some_and(|kind| kind.starts_with("aws:kms"));
    let head = Head {
        size,
        etag: (!is_opaque).then(|| tag.clone()),
        tag,
        modified_ms: header(headers, "last-modified").and_then(millis).unwrap_or(0),
        headers: stored,
        metadata,
    };
    Ok(Details {
        head,
        version: version(headers).map(str::to_owned),
        tags: Vec::new(),
        retention: retention(headers)?,
        legal_hold: header(headers, "x-amz-object-lock-legal-hold")
            .is_some_and(|hold| hold.eq_ignore_ascii_case("on")),
    })
}

/// Whether AWS would refuse a GET. Other stores have such classes too, and serve them.
pub(super) fn may_be_archived(headers: &HeaderMap) -> bool {
    let is_cold = matches!(
        header(headers, "x-amz-storage-class"),
        Some("GLACIER" | "DEEP_ARCHIVE")
    );
    let is_restored = header(headers, "x-amz-restore").is_some_and(|status| status.contains("\"false\""));
    (is_cold || headers.contains_key("x-amz-archive-status")) && !is_restored
}

pub(super) fn tag(headers: &HeaderMap) -> Option<String> {
    header(headers, "etag").and_then(unquoted)
}

pub(super) fn version(headers: &HeaderMap) -> Option<&str> {
    header(headers, VERSION_ID).filter(|id| !id.is_empty())
}

pub(super) fn length(headers: &HeaderMap) -> Option<u64> {
    header(headers, "content-length")?.parse().ok()
}

/// The size according to a HEAD. Google Cloud Storage has its own header for an object that it would decompress.
pub(super) fn stored_length(headers: &HeaderMap) -> Option<u64> {
    let stored = header(headers, "x-goog-stored-content-length").and_then(|size| size.parse().ok());
    stored.or_else(|| length(headers))
}

pub(super) fn is_gzip(headers: &HeaderMap) -> bool {
    ["content-encoding", "x-goog-stored-content-encoding"]
        .into_iter()
        .any(|name| header(headers, name).is_some_and(|codings| codings.contains("gzip")))
}

/// `None` for an empty ETag.
pub(super) fn unquoted(etag: &str) -> Option<String> {
    let bare = etag.trim_start_matches("W/").trim_matches('"');
    (!bare.is_empty()).then(|| bare.to_owned())
}

/// Parses an RFC 3339 or HTTP date.
pub(super) fn millis(date: &str) -> Option<u64> {
    let time = DateTime::from_str(date, Format::DateTimeWithOffset)
        .or_else(|_| DateTime::from_str(date, Format::HttpDate));
    u64::try_from(time.ok()?.to_millis().ok()?).ok()
}

/// Joins the lines of a header. A line that is not UTF-8 is read as ISO 8859-1.
fn text(headers: &HeaderMap, name: &str) -> Option<String> {
    let lines: Vec<String> = headers
        .get_all(name)
        .iter()
        .map(|line| match str::from_utf8(line.as_bytes()) {
            Ok(line) => line.to_owned(),
            Err(_) => line.as_bytes().iter().copied().map(char::from).collect(),
        })
        .collect();
    (!lines.is_empty()).then(|| lines.join(","))
}

fn user_metadata(headers: &HeaderMap) -> BTreeMap<String, String> {
    let pairs = headers.keys().filter_map(|full| {
        let name = full.as_str().strip_prefix("x-amz-meta-")?;
        let value = text(headers, full.as_str())?;
        Some((name.to_owned(), rfc2047::decode(&value).into_owned()))
    });
    let redirect = text(headers, "x-amz-website-redirect-location");
    let redirect = redirect.map(|location| (reserved::WEBSITE_REDIRECT.to_owned(), location));
    pairs.chain(redirect).collect()
}

/// Whether the metadata holds a wrapped data key; see `docs/reference/pass-through-format.md`.
fn is_ciphertext(metadata: &BTreeMap<String, String>) -> bool {
    let has_s3proxy_key = metadata.iter().any(|(name, value)| {
        value.len() == S3PROXY_KEY_LENGTH
            && (name == "isec" || metadata.contains_key(&format!("{name}-kek-ver")))
    });
    has_s3proxy_key || metadata.contains_key("holdfast-key")
}

fn retention(headers: &HeaderMap) -> Result<Option<Retention>, ErrorKind> {
    let Some(mode) = header(headers, "x-amz-object-lock-mode").filter(|mode| !mode.is_empty()) else {
        return Ok(None);
    };
    let is_compliance = mode.eq_ignore_ascii_case("compliance");
    let is_known = is_compliance || mode.eq_ignore_ascii_case("governance");
    match header(headers, "x-amz-object-lock-retain-until-date").and_then(millis) {
        Some(until_ms) if is_known => Ok(Some(Retention {
            is_compliance,
            until_ms,
        })),
        _ => Err(ErrorKind::invalid(
            "its retention has no valid mode or date; set it again at the source",
        )),
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn parse(lines: &[(&'static str, &[u8])]) -> Result<Details, ErrorKind> {
        let mut headers = HeaderMap::new();
        headers.insert("etag", HeaderValue::from_static("\"e\""));
        for (name, value) in lines {
            headers.append(*name, HeaderValue::from_bytes(value).unwrap());
        }
        details(&headers, 0)
    }

    #[test]
    fn metadata_is_decoded_from_any_encoding() {
        let encodings: [&[u8]; 3] = [b"\xe9", b"\xc3\xa9", b"=?UTF-8?B?w6k=?="];
        for value in encodings {
            assert_eq!(parse(&[("x-amz-meta-a", value)]).unwrap().head.metadata["a"], "é");
        }
        let repeated = parse(&[("x-amz-meta-a", b"1"), ("x-amz-meta-a", b"2")]).unwrap();
        assert_eq!(repeated.head.metadata["a"], "1,2");
    }

    #[test]
    fn ciphertext_is_rejected() {
        parse(&[("x-amz-meta-holdfast-key", b"1s:00")]).unwrap_err();
        parse(&[("x-amz-meta-isec", &[b'0'; S3PROXY_KEY_LENGTH])]).unwrap_err();
        parse(&[("x-amz-meta-isec", b"a department")]).unwrap();
    }

    #[test]
    fn locks_are_read_or_rejected() {
        let locked = parse(&[
            ("x-amz-object-lock-mode", b"COMPLIANCE"),
            ("x-amz-object-lock-retain-until-date", b"1970-01-01T00:00:01.500Z"),
            ("x-amz-object-lock-legal-hold", b"ON"),
        ])
        .unwrap();
        let retention = locked.retention.unwrap();
        assert!(locked.legal_hold && retention.is_compliance);
        assert_eq!(retention.until_ms, 1500);
        parse(&[("x-amz-object-lock-mode", b"COMPLIANCE")]).unwrap_err();
    }
}
