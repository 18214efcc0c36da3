//! Refuses request headers that ask for a feature which is not implemented.
//!
//! All other headers are either read by their operation or ignored, as on AWS. `docs/reference/s3-api.md` shows the
//! table to users.

use http::{HeaderName, Method};

use super::headers::Headers;
use crate::port::{ChecksumAlgorithm, Operation};
use crate::s3::config::ServerSideEncryption;
use crate::s3::error::S3Error;

/// Headers of writes that ask for a missing feature, with the values that ask for nothing. A trailing `*` matches any
/// suffix.
const FEATURES: &[(&str, &[&str])] = &[
    ("x-amz-if-match-*", &[]),
    // MinIO unpacks such an archive into objects.
    ("x-amz-meta-snowball-auto-extract", &["false"]),
    ("x-amz-rename-source*", &[]),
    ("x-amz-write-offset-bytes", &[]),
];

/// Makes MinIO delete everything under a key. On a bucket it is harmless: a non-empty bucket is never deleted.
const FORCE_DELETE: HeaderName = HeaderName::from_static("x-minio-force-delete");

/// Makes MinIO read or list the members of a ZIP file.
const EXTRACT: HeaderName = HeaderName::from_static("x-minio-extract");

/// Refuses a request whose headers ask for behavior that would not be delivered.
pub(crate) fn check_amz_headers(
    headers: &Headers<'_>,
    method: &Method,
    operation: Operation,
    encryption: ServerSideEncryption,
) -> Result<(), S3Error> {
    if operation == Operation::DeleteObject
        && headers
            .get(&FORCE_DELETE)?
            .is_some_and(|value| !value.eq_ignore_ascii_case("false"))
    {
        return Err(S3Error::header_not_implemented(FORCE_DELETE.as_str()));
    }
    if headers.get(&EXTRACT)? == Some("true") {
        return Err(S3Error::header_not_implemented(EXTRACT.as_str()));
    }
    super::encryption::check(headers, method, operation)?;
    let writes = !method.is_safe();
    for header in headers.all_amz() {
        let (name, value) = header?;
        let name = name.as_str();
        let refused = match name {
            _ if value.is_empty() => false,
            "x-amz-server-side-encryption" if writes && !matches!(value, "AES256" | "aws:kms") => {
                return Err(S3Error::header_not_implemented(name).with_hint("Use AES256 or aws:kms."));
            }
            "x-amz-server-side-encryption" if writes && encryption != ServerSideEncryption::Always => {
                return Err(S3Error::header_not_implemented(name)
                    .with_hint("An operator must set encryption.enabled."));
            }
            _ => writes && (is_unknown_checksum(name) || asks_for_feature(name, value)),
        };
        if refused {
            return Err(S3Error::header_not_implemented(name));
        }
    }
    Ok(())
}

fn is_unknown_checksum(name: &str) -> bool {
    name.strip_prefix("x-amz-checksum-").is_some_and(|suffix| {
        !["algorithm", "mode", "type"].contains(&suffix) && ChecksumAlgorithm::from_name(suffix).is_none()
    })
}

fn asks_for_feature(name: &str, value: &str) -> bool {
    let matches = |pattern: &str| {
        pattern
            .strip_suffix('*')
            .map_or(name == pattern, |prefix| name.starts_with(prefix))
    };
    FEATURES
        .iter()
        .find(|(pattern, ..)| matches(pattern))
        .is_some_and(|(_, harmless)| !harmless.iter().any(|known| known.eq_ignore_ascii_case(value)))
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, HeaderValue};

    use super::*;
    use crate::s3::code::ErrorCode;
    use crate::s3::request::Query;

    fn check(
        name: &str,
        value: &str,
        method: &Method,
        encryption: ServerSideEncryption,
    ) -> Option<ErrorCode> {
        let mut map = HeaderMap::new();
        map.insert(
            HeaderName::try_from(name).unwrap(),
            HeaderValue::try_from(value).unwrap(),
        );
        let query = Query::parse(None).unwrap();
        let headers = Headers::new(&map, &query).unwrap();
        let checked = check_amz_headers(&headers, method, Operation::PutObject, encryption);
        checked.err().map(|error| error.code())
    }

    fn put(name: &str, value: &str) -> Option<ErrorCode> {
        check(name, value, &Method::PUT, ServerSideEncryption::NotAlways)
    }

    #[test]
    fn the_reference_shows_the_table() {
        let page = include_str!("../../../../../docs/reference/s3-api.md");
        for (name, harmless) in FEATURES {
            let values: Vec<_> = harmless.iter().map(|value| format!(" `{value}`")).collect();
            let row = format!("| `{name}` |{} |", values.join(","));
            assert!(page.contains(&row), "{row}");
        }
    }

    #[test]
    fn headers_that_ask_for_nothing_are_accepted() {
        for (name, value) in [
            ("x-amz-api-version", "2006-03-01"),
            ("x-amz-storage-class", "STANDARD"),
            ("x-amz-storage-class", ""),
            ("x-amz-acl", "private"),
            ("x-amz-acl", "bucket-owner-full-control"),
            ("x-amz-acl", ""),
            ("x-amz-tagging", ""),
            ("x-amz-tagging-directive", "COPY"),
            ("x-amz-bucket-object-lock-enabled", "False"),
            ("x-amz-bypass-governance-retention", "true"),
            ("x-amz-object-lock-legal-hold", "OFF"),
            ("x-amz-server-side-encryption-bucket-key-enabled", "false"),
            ("x-amz-sdk-checksum-algorithm", "CRC32"),
            ("x-amz-object-ownership", "BucketOwnerEnforced"),
            ("x-amz-request-payer", "requester"),
            ("x-amz-checksum-crc64nvme", "x"),
            ("x-amz-checksum-mode", "DISABLED"),
            ("x-amz-checksum-type", "FULL_OBJECT"),
            ("x-amz-meta-x", "y"),
            ("x-amz-te", "append-md5"),
            ("x-amz-user-agent", "x"),
            ("x-amz-unheard-of", "x"),
        ] {
            assert_eq!(put(name, value), None, "{name}: {value}");
        }
    }

    #[test]
    fn missing_features_are_refused_where_they_apply() {
        for (name, value) in [
            ("x-amz-rename-source", "/b/k"),
            ("x-amz-write-offset-bytes", "0"),
            ("x-amz-server-side-encryption", "aws:kms"),
            ("x-amz-server-side-encryption", "AES256"),
            ("x-amz-if-match-size", "1"),
            ("x-amz-if-match-last-modified-time", "x"),
            ("x-amz-checksum-sha3", "x"),
        ] {
            assert_eq!(
                put(name, value),
                Some(ErrorCode::NotImplemented),
                "{name}: {value}"
            );
            assert_eq!(
                check(name, value, &Method::GET, ServerSideEncryption::NotAlways),
                None,
                "{name}: {value}"
            );
        }
    }

    #[test]
    fn invalid_encryption_headers_are_client_errors() {
        use ErrorCode::{InvalidArgument, NotImplemented};
        use Operation::{GetObject, HeadObject, PutObject};
        let aes = ("x-amz-server-side-encryption", "AES256");
        let kms = ("x-amz-server-side-encryption", "aws:kms");
        let dsse = ("x-amz-server-side-encryption", "aws:kms:dsse");
        let unknown = ("x-amz-server-side-encryption", "aes:kms");
        let kms_key = ("x-amz-server-side-encryption-aws-kms-key-id", "k");
        let customer_key = ("x-amz-server-side-encryption-customer-key", "k");
        for (method, operation, sent, code) in [
            (Method::GET, GetObject, vec![kms, kms_key], InvalidArgument),
            (Method::HEAD, HeadObject, vec![aes], InvalidArgument),
            (Method::PUT, PutObject, vec![unknown], InvalidArgument),
            (Method::PUT, PutObject, vec![kms_key], InvalidArgument),
            (Method::PUT, PutObject, vec![aes, kms_key], InvalidArgument),
            (Method::PUT, PutObject, vec![aes, customer_key], InvalidArgument),
            (Method::PUT, PutObject, vec![kms, customer_key], InvalidArgument),
            (Method::PUT, PutObject, vec![dsse, kms_key], NotImplemented),
        ] {
            let mut map = HeaderMap::new();
            for (name, value) in sent {
                map.insert(name, HeaderValue::from_static(value));
            }
            let query = Query::parse(None).unwrap();
            let headers = Headers::new(&map, &query).unwrap();
            let checked = check_amz_headers(&headers, &method, operation, ServerSideEncryption::Always);
            assert_eq!(checked.unwrap_err().code(), code, "{method} {map:?}");
        }
    }

    #[test]
    fn sse_s3_is_accepted_when_everything_is_encrypted() {
        let ask = |value| {
            check(
                "x-amz-server-side-encryption",
                value,
                &Method::PUT,
                ServerSideEncryption::Always,
            )
        };
        assert_eq!(ask("AES256"), None);
        assert_eq!(ask("aws:kms"), None);
    }
}
