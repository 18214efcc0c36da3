//! How hosted providers differ from the server behind a double, according to their documentation and to bug reports.

use hyper::Method;
use hyper::header::HeaderValue;

use crate::BUCKET;
use crate::front::{RequestHead, ResponseHead, Treatment, operation};

/// The provider that a [`Double`](crate::Double) imitates.
///
/// A double stores nothing itself. For versions and retention, put it in front of a
/// [`RealServer`](crate::RealServer) that has them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// No quirks.
    Plain,
    /// Amazon S3.
    Aws,
    /// Amazon S3, in a bucket with Object Lock default retention.
    AwsRetention,
    /// Cloudflare R2.
    R2,
    /// Backblaze B2.
    B2,
    /// Backblaze B2, in a bucket with Object Lock default retention.
    B2Retention,
    /// Oracle Cloud Infrastructure Object Storage.
    Oci,
    /// Google Cloud Storage.
    Gcs,
    /// Google Cloud Storage, in a bucket with object versioning.
    GcsVersioned,
    /// Hetzner Object Storage.
    Hetzner,
    /// Wasabi.
    Wasabi,
}

impl Dialect {
    fn quirks(self) -> &'static [Quirk] {
        match self {
            Self::Plain => &[],
            Self::Aws => &[MISSING_BUCKET, BATCH_DELETE_NEEDS_CHECKSUM],
            Self::AwsRetention => &[
                BATCH_DELETE_NEEDS_CHECKSUM,
                PUT_NEEDS_CHECKSUM,
                VERSION_IS_RETAINED,
            ],
            Self::R2 => &[NO_VERSION_LISTING, VERSION_ID_ON_EVERY_OBJECT, NO_SIGNED_CHUNKS],
            Self::B2 => &[NO_CONDITIONAL_PUT],
            Self::B2Retention => &[NO_CONDITIONAL_PUT, PUT_NEEDS_CHECKSUM, VERSION_IS_RETAINED],
            Self::Oci => &[NO_AWS_CHUNKED, BATCH_DELETE_NEEDS_MD5],
            Self::Gcs => &[
                NO_BATCH_DELETE,
                NO_CRC64,
                GENERATION_HEADER,
                GENERATION_LISTING,
                VERSIONING_OFF,
            ],
            Self::GcsVersioned => &[
                NO_BATCH_DELETE,
                NO_CRC64,
                GENERATION_HEADER,
                GENERATION_LISTING,
                VERSIONING_ON,
            ],
            Self::Hetzner => &[NO_COPY, NO_CRC64],
            Self::Wasabi => &[NO_CRC64],
        }
    }

    /// The response that replaces the server's, if any.
    pub(crate) fn response(self, request: &RequestHead) -> Option<Treatment> {
        self.quirks().iter().find_map(|quirk| match *quirk {
            Quirk::Refuse {
                when,
                status,
                code,
                message,
            } if when(request) => Some(Treatment::error_with_message(status, code, message)),
            Quirk::Respond(name, body) if operation(request) == name => {
                Some(Treatment::Answer(200, body.to_owned()))
            }
            _ => None,
        })
    }

    /// Rewrites the headers of a successful PutObject, GetObject or HeadObject.
    pub(crate) fn rewrite_headers(self, operation: &str, response: &mut ResponseHead) {
        if !response.status.is_success() || !matches!(operation, "PutObject" | "GetObject" | "HeadObject") {
            return;
        }
        for quirk in self.quirks() {
            match *quirk {
                Quirk::SetHeader(name, value) => {
                    response.headers.insert(name, HeaderValue::from_static(value));
                }
                Quirk::RemoveHeader(name) => {
                    response.headers.remove(name);
                }
                Quirk::Refuse { .. } | Quirk::Respond(..) => {}
            }
        }
    }
}

enum Quirk {
    /// Matching requests fail with this error.
    Refuse {
        when: fn(&RequestHead) -> bool,
        status: u16,
        code: &'static str,
        message: &'static str,
    },
    /// An operation, and the body that it always returns.
    Respond(&'static str, &'static str),
    SetHeader(&'static str, &'static str),
    RemoveHeader(&'static str),
}

/// `s3s-fs` returns `NoSuchKey` for a GET in a missing bucket.
const MISSING_BUCKET: Quirk = Quirk::Refuse {
    when: |request| request.uri.path().split('/').nth(1) != Some(BUCKET),
    status: 404,
    code: "NoSuchBucket",
    message: "The specified bucket does not exist",
};

const PUT_NEEDS_CHECKSUM: Quirk = Quirk::Refuse {
    when: |request| operation(request) == "PutObject" && !has_checksum(request),
    status: 400,
    code: "InvalidRequest",
    message: "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters",
};

/// Single deletes only: the server behind the double decides the outcomes of a batch.
const VERSION_IS_RETAINED: Quirk = Quirk::Refuse {
    when: |request| {
        request.method == Method::DELETE
            && request
                .uri
                .query()
                .is_some_and(|query| query.contains("versionId="))
    },
    status: 403,
    code: "AccessDenied",
    message: "Access Denied because object protected by object lock.",
};

const NO_CONDITIONAL_PUT: Quirk = Quirk::Refuse {
    when: |request| request.method == Method::PUT && request.headers.contains_key("if-none-match"),
    status: 501,
    code: "NotImplemented",
    message: "A header you provided implies functionality that is not implemented",
};

const NO_AWS_CHUNKED: Quirk = Quirk::Refuse {
    when: |request| payload_hash(request).starts_with(b"STREAMING-"),
    status: 501,
    code: "NotImplemented",
    message: "AWS chunked encoding not supported",
};

const NO_SIGNED_CHUNKS: Quirk = Quirk::Refuse {
    when: |request| payload_hash(request).starts_with(b"STREAMING-AWS4-"),
    status: 501,
    code: "NotImplemented",
    message: "STREAMING-AWS4-HMAC-SHA256-PAYLOAD not implemented",
};

/// Assumed for providers that do not document CRC64-NVME.
const NO_CRC64: Quirk = Quirk::RemoveHeader("x-amz-checksum-crc64nvme");

/// Hetzner documents that CopyObject may fail, but not with which error.
const NO_COPY: Quirk = Quirk::Refuse {
    when: |request| operation(request) == "CopyObject",
    status: 501,
    code: "NotImplemented",
    message: "",
};

const BATCH_DELETE_NEEDS_CHECKSUM: Quirk = Quirk::Refuse {
    when: |request| operation(request) == "DeleteObjects" && !has_checksum(request),
    status: 400,
    code: "InvalidRequest",
    message: "Missing required header for this request: Content-MD5",
};

const BATCH_DELETE_NEEDS_MD5: Quirk = Quirk::Refuse {
    when: |request| operation(request) == "DeleteObjects" && !request.headers.contains_key("content-md5"),
    status: 400,
    code: "InvalidRequest",
    message: "Missing required header for this request: Content-MD5",
};

/// Neither the status nor the code indicates that the operation is unsupported.
const NO_BATCH_DELETE: Quirk = Quirk::Refuse {
    when: |request| operation(request) == "DeleteObjects",
    status: 400,
    code: "InvalidArgument",
    message: "Invalid argument.",
};

const NO_VERSION_LISTING: Quirk = Quirk::Refuse {
    when: |request| operation(request) == "ListObjectVersions",
    status: 501,
    code: "NotImplemented",
    message: "ListObjectVersions not implemented",
};

const VERSION_ID_ON_EVERY_OBJECT: Quirk = Quirk::SetHeader("x-amz-version-id", "7e6b1c0d9a8f4e3b");

const GENERATION_HEADER: Quirk = Quirk::SetHeader("x-goog-generation", "1700000000000001");

/// Only the format is imitated: the entry is not one of the bucket.
const GENERATION_LISTING: Quirk = Quirk::Respond(
    "ListObjectVersions",
    "<ListBucketResult><IsTruncated>false</IsTruncated><Version><Key>.holdfast/example</Key>\
     <Generation>1700000000000001</Generation><IsLatest>true</IsLatest><Size>1</Size></Version></ListBucketResult>",
);

const VERSIONING_OFF: Quirk = Quirk::Respond("GetBucketVersioning", "<VersioningConfiguration/>");

const VERSIONING_ON: Quirk = Quirk::Respond(
    "GetBucketVersioning",
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
);

fn has_checksum(request: &RequestHead) -> bool {
    request.headers.keys().any(|name| {
        let name = name.as_str();
        matches!(name, "content-md5" | "x-amz-trailer") || name.starts_with("x-amz-checksum-")
    })
}

fn payload_hash(request: &RequestHead) -> &[u8] {
    let value = request.headers.get("x-amz-content-sha256");
    value.map(HeaderValue::as_bytes).unwrap_or_default()
}
