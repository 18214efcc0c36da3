//! Turns a client's request into a [`Forward`], and decides whether it is allowed.

use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method};

use super::document::{MALFORMED, elements, root};
use super::headers::{is_forwarded, is_unambiguous};
use super::{Failure, Forward};
use crate::port::{BucketName, ChecksumAlgorithm};
use crate::s3::ErrorCode;
use crate::s3::body::stored_content_encoding;
use crate::s3::error::S3Error;
use crate::s3::ops::{COPY_SOURCE, copy_source_target};
use crate::s3::request::{Headers, Query, Target};

/// Holdfast's own folder on a backend.
pub(super) const OWN_FOLDER: &str = ".holdfast";

/// The `x-amz-` headers that describe the client's signature and framing.
const OF_THE_CLIENT: [&str; 8] = [
    "x-amz-content-sha256",
    "x-amz-date",
    "x-amz-decoded-content-length",
    "x-amz-sdk-checksum-algorithm",
    "x-amz-security-token",
    "x-amz-trailer",
    "x-amz-user-agent",
    COPY_SOURCE,
];

/// The query parameters with which any user may change a bucket or an object. Others, such as `policy`, `acl`,
/// `replication`, `logging` and whatever a provider has added, could expose data.
const OF_BUCKET: [&str; 7] = [
    "x-id",
    "cors",
    "delete",
    "encryption",
    "object-lock",
    "tagging",
    "versioning",
];
const OF_OBJECT: [&str; 10] = [
    "x-id",
    "legal-hold",
    "partNumber",
    "retention",
    "select",
    "select-type",
    "tagging",
    "uploadId",
    "uploads",
    "versionId",
];

const OF_SERVICE: [&str; 5] = [
    "x-id",
    "bucket-region",
    "continuation-token",
    "max-buckets",
    "prefix",
];

const NEEDS_RIGHT: Failure = Failure::new(
    ErrorCode::AccessDenied,
    "This request could give others access. It requires a user listed in pass_through.access_admins.",
);
const NEEDS_RIGHT_TO_BYPASS: Failure = Failure::new(
    ErrorCode::AccessDenied,
    "Bypassing governance retention requires a user listed in pass_through.access_admins.",
);
pub(super) const NO_FORMS: Failure = Failure::new(
    ErrorCode::NotImplemented,
    "Form uploads are not passed through. Use a presigned PUT.",
);
const UNREACHABLE: Failure = Failure::new(
    ErrorCode::AccessDenied,
    "Keys with a path segment `.`, `..` or `.holdfast` are not passed through.",
);

/// Whether a key may be passed through. A provider or a proxy before it could resolve dot segments to another bucket.
pub fn is_reachable(key: &str) -> bool {
    key.split(['/', '\\'])
        .map(str::trim)
        .all(|segment| !matches!(segment, "." | ".." | OWN_FOLDER))
}

fn forward_to(method: Method, target: &Target) -> Forward {
    let bucket = target.bucket();
    let key = target.key();
    Forward::new(
        method,
        bucket.map_or("", |bucket| bucket.as_str()),
        key.map_or("", |key| key.as_str()),
    )
}

/// The request without its body and without the body's checksum.
pub(super) fn forward(parts: &Parts, target: &Target, query: &Query<'_>) -> Result<Forward, S3Error> {
    let mut forward = forward_to(parts.method.clone(), target);
    let headers = Headers::new(&parts.headers, query)?;
    forward.query = query
        .asked()
        // Presigned URLs of Signature Version 2 repeat these headers.
        .filter(|(name, _)| !["content-md5", "content-type"].contains(name))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    for (name, value) in parts
        .headers
        .iter()
        .filter(|(name, _)| is_forwarded(name.as_str(), &parts.headers))
    {
        let value = match value.to_str() {
            Ok(codings) if name == CONTENT_ENCODING => {
                stored_content_encoding(codings).and_then(|rest| rest.parse().ok())
            }
            _ => Some(value.clone()),
        };
        forward.headers.extend(value.map(|value| (name.clone(), value)));
    }
    // Other responses are edited, so they must not be compressed.
    if forward.key.is_empty() || !matches!(parts.method, Method::GET | Method::HEAD) {
        forward.headers.remove(ACCEPT_ENCODING);
    }
    // The checksum of a completion is that of the object.
    let is_completion = parts.method == Method::POST && query.has("uploadId");
    for header in headers.all_amz() {
        let (name, value) = header?;
        if !name.as_str().starts_with("x-amz-meta-") && !is_unambiguous(name.as_str()) {
            continue;
        }
        let is_checksum = ChecksumAlgorithm::ALL
            .iter()
            .any(|algorithm| name == algorithm.header());
        if !OF_THE_CLIENT.contains(&name.as_str()) && (is_completion || !is_checksum) {
            let value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| ErrorCode::InvalidArgument)?;
            forward.headers.append(name, value);
        }
    }
    if let Some(source) = headers.amz(COPY_SOURCE)? {
        let (bucket, key, version) = copy_source_target(source)?;
        refuse_alias(&bucket)?;
        let mut source = Forward::new(Method::GET, bucket.as_str(), key.as_str());
        source
            .query
            .extend(version.map(|version| ("versionId".to_owned(), version.as_str().to_owned())));
        forward.source = Some(Box::new(source));
    }
    Ok(forward)
}

/// The provider could take such a name for an access point of any of its buckets.
pub(super) fn refuse_alias(bucket: &BucketName) -> Result<(), S3Error> {
    if bucket.alias().is_some() {
        let message = "Pass-through buckets have no snapshots or history, and cannot copy from them.";
        return Err(S3Error::with_message(ErrorCode::InvalidBucketName, message));
    }
    Ok(())
}

/// A CORS preflight. It is not authenticated, so only its path and its CORS headers are kept.
pub(super) fn preflight(parts: &Parts, target: &Target) -> Forward {
    let mut forward = forward_to(Method::OPTIONS, target);
    for (name, value) in &parts.headers {
        if name == "origin" || name.as_str().starts_with("access-control-request-") {
            forward.headers.append(name, value.clone());
        }
    }
    forward
}

pub(super) fn is_form(headers: &HeaderMap) -> bool {
    headers.get_all(CONTENT_TYPE).iter().any(|kind| {
        kind.as_bytes()
            .trim_ascii()
            .to_ascii_lowercase()
            .starts_with(b"multipart/form-data")
    })
}

pub(super) fn authorize(
    request: &Forward,
    may_use: impl Fn(&str) -> bool,
    is_admin: bool,
) -> Result<(), Failure> {
    // Providers serve other APIs at their root, such as STS.
    if request.bucket.is_empty() {
        let is_listing = request.method == Method::GET
            && request.source.is_none()
            && request
                .query
                .iter()
                .all(|(name, _)| OF_SERVICE.contains(&name.as_str()));
        return if is_listing {
            Ok(())
        } else {
            Err(ErrorCode::MethodNotAllowed.into())
        };
    }
    for named in std::iter::once(request).chain(request.source.as_deref()) {
        // MinIO serves its admin API under this name.
        if !may_use(&named.bucket) || named.bucket == "minio" {
            return Err(ErrorCode::AccessDenied.into());
        }
        if !is_reachable(&named.key) {
            return Err(UNREACHABLE);
        }
    }
    // A form names its key and its ACL in the body, where they are not checked.
    let posts: &[&str] = if request.key.is_empty() {
        &["delete"]
    } else {
        &["restore", "select", "uploadId", "uploads"]
    };
    let has = |name: &&str| request.parameter(name).is_some();
    if request.method == Method::POST
        && (!posts.iter().any(has)
            || (is_form(&request.headers) && (request.key.is_empty() || !has(&"uploads"))))
    {
        return Err(NO_FORMS);
    }
    let known: &[&str] = if request.key.is_empty() {
        &OF_BUCKET
    } else {
        &OF_OBJECT
    };
    let is_ordinary = request
        .query
        .iter()
        .all(|(name, _)| known.contains(&name.as_str()))
        && request.headers.iter().all(|(name, value)| match name.as_str() {
            "x-amz-acl" => value == "private" || value == "bucket-owner-full-control",
            // MinIO would unpack the body into keys that were not checked.
            "x-amz-meta-snowball-auto-extract" => false,
            name => !name.starts_with("x-amz-grant-"),
        });
    let is_read = request.method == Method::GET || request.method == Method::HEAD;
    if is_read || is_admin {
        return Ok(());
    }
    if bypasses_governance(request) {
        return Err(NEEDS_RIGHT_TO_BYPASS);
    }
    if is_ordinary { Ok(()) } else { Err(NEEDS_RIGHT) }
}

/// The provider checks this right only for the master credentials. It may take any value but `false` for true.
fn bypasses_governance(request: &Forward) -> bool {
    let values = request.headers.get_all("x-amz-bypass-governance-retention");
    values
        .iter()
        .any(|value| !value.as_bytes().eq_ignore_ascii_case(b"false"))
}

/// Checks the body of a POST to a bucket. Only a DeleteObjects document of plain text is accepted, so that the
/// provider's parser cannot find other keys in it than this one.
pub(super) fn check_deletions(body: &[u8]) -> Result<(), Failure> {
    let document = str::from_utf8(body).map_err(|_| MALFORMED)?;
    for object in elements(root(document)?.content)? {
        for field in elements(object.content)? {
            if !is_reachable(&field.text().ok_or(MALFORMED)?) {
                return Err(UNREACHABLE);
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decide(line: &str, header: (&str, &str), is_admin: bool) -> Result<(), S3Error> {
        let (method, uri) = line.split_once(' ').unwrap();
        let request = http::Request::builder()
            .method(method)
            .uri(uri)
            .header(header.0, header.1);
        let (parts, ()) = request.body(()).unwrap().into_parts();
        let target = Target::parse(parts.uri.path(), "host", None)?;
        let query = Query::parse(parts.uri.query())?;
        Ok(authorize(
            &forward(&parts, &target, &query)?,
            |bucket| bucket != "theirs",
            is_admin,
        )?)
    }

    #[test]
    fn every_name_in_a_request_is_authorized() {
        let none = ("accept", "*");
        let copy = |source| (COPY_SOURCE, source);
        for (line, header, is_allowed) in [
            ("GET /", none, true),
            (
                "PUT /mine/a..b/%252e%252e/c?partNumber=1&uploadId=2",
                copy("/mine/x?versionId=1"),
                true,
            ),
            ("GET /mine?policy", none, true),
            ("PUT /mine/key", ("x-amz-acl", "private"), true),
            ("POST /", none, false),
            ("GET /?usage", none, false),
            ("POST /mine/key", none, false),
            (
                "POST /mine?delete",
                ("content-type", "multipart/form-data; boundary=a"),
                false,
            ),
            ("PUT /mine/key?content-type=a", none, true),
            ("GET /theirs/key", none, false),
            ("GET /Theirs/key", none, false),
            ("GET /mine%2F..%2Ftheirs/key", none, false),
            ("GET /mine/../theirs/key", none, false),
            ("GET /mine/%2e%2e%2ftheirs/key", none, false),
            ("GET /mine/..%5Ctheirs", none, false),
            ("GET /mine/prefix/.holdfast/identity", none, false),
            ("GET /minio/admin/v3/info", none, false),
            ("PUT /mine/key", copy("theirs%2Fkey"), false),
            ("PUT /mine/key", copy("mine/%2E%2E/theirs/key"), false),
            ("PUT /mine/key?X-Amz-Copy-Source=theirs/key", none, false),
            ("PUT /mine?policy", none, false),
            ("PUT /mine?tagging&replication", none, false),
            ("DELETE /mine?publicAccessBlock", none, false),
            ("PUT /mine/key?acl", none, false),
            ("PUT /mine/key?x-amz-acl=public-read", none, false),
            ("POST /mine/key?uploads", ("x-amz-grant-read", "id=1"), false),
        ] {
            assert_eq!(
                decide(line, header, false).is_ok(),
                is_allowed,
                "{line} {header:?}"
            );
        }
    }

    fn forwards(path: &str, name: &str) -> bool {
        let request = http::Request::get(path)
            .header("connection", "X-Hop, if-match")
            .header(name, "1");
        let (parts, ()) = request.body(()).unwrap().into_parts();
        let target = Target::parse(path, "host", None).unwrap();
        let request = forward(&parts, &target, &Query::parse(None).unwrap()).unwrap();
        request.headers.contains_key(name)
    }

    #[test]
    fn end_to_end_headers_are_forwarded() {
        for name in [
            "accept-encoding",
            "cache-control",
            "content-md5",
            "if-match",
            "if-range",
            "origin",
            "referer",
            "x-amz-meta-a_b",
            "x-goog-if-generation-match",
            "x-request-id",
        ] {
            assert!(forwards("/mine/key", name), "{name}");
        }
        assert!(!forwards("/mine", "accept-encoding"));
    }

    #[test]
    fn unsafe_headers_are_dropped() {
        for name in [
            "authorization",
            "cookie",
            "host",
            "x-amz-copy_source",
            "x-amz-security-token",
            "x-copy-from",
            "x-forwarded-for",
            "x-goog-acl",
            "x-goog-copy-source",
            "x-hop",
            "x-http-method-override",
            "x-minio-force-delete",
            "x-unknown-bypass-governance",
            "x-unknown-grant-read",
            "x_amz_acl",
        ] {
            assert!(!forwards("/mine/key", name), "{name}");
        }
    }

    #[test]
    fn only_admins_bypass_governance() {
        let bypass = |value| ("x-amz-bypass-governance-retention", value);
        for (line, header) in [
            ("DELETE /mine/key?versionId=1", bypass("true")),
            ("POST /mine?delete", bypass("True")),
            ("PUT /mine/key?retention", bypass("1")),
            (
                "DELETE /mine/key?X-Amz-Bypass-Governance-Retention=true",
                ("accept", "*"),
            ),
        ] {
            assert!(decide(line, header, false).is_err(), "{line}");
            assert!(decide(line, header, true).is_ok(), "{line}");
        }
        assert!(decide("DELETE /mine/key", bypass("false"), false).is_ok());
    }

    #[test]
    fn a_batch_delete_cannot_hide_a_key() {
        let check = |key| {
            check_deletions(
                format!("<Delete><Quiet>true</Quiet><Object><Key>{key}</Key></Object></Delete>").as_bytes(),
            )
        };
        check("a&amp;b").unwrap();
        check_deletions("<Delete>\u{feff}<Object><Key>.holdfast/a</Key></Object></Delete>".as_bytes())
            .unwrap_err();
        for key in [
            ".holdfast/a",
            "&#46;holdfast/a",
            "<![CDATA[.holdfast/a]]>",
            ".hold<x/>fast/a",
            ".hold<!---->fast/a",
        ] {
            check(key).unwrap_err();
        }
    }
}
