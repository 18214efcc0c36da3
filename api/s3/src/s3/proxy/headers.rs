//! Selects the request headers outside `x-amz-` that are forwarded.
//!
//! A signature need not cover these, so the holder of a presigned URL can add any. Unsafe ones are therefore dropped
//! for access admins too.

use http::HeaderMap;
use http::header::CONNECTION;

/// Headers about the client's connection, framing or identity.
const LOCAL: &[&str] = &[
    "cdn-loop",
    "connection",
    "content-length",
    "content-range",
    "date",
    "expect",
    "http2-settings",
    "keep-alive",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "via",
];

/// Providers' extensions act with the rights of the master credentials. Only their preconditions are forwarded.
const NAMESPACES: &[&str] = &[
    "amzn",
    "bce",
    "bz",
    "cf",
    "container",
    "cos",
    "emc",
    "envoy",
    "gmt",
    "goog",
    "hcp",
    "ibm",
    "kss",
    "minio",
    "ms",
    "ntap",
    "object",
    "obs",
    "opc",
    "oss",
    "rgw",
    "rgwx",
    "scal",
    "seaweed",
    "seaweedfs",
    "tigris",
    "tos",
    "wasabi",
];

/// Words in the names of headers that identify a client, reroute a request, name another object, or change access,
/// retention or the stored bytes.
const UNSAFE_WORDS: &[&str] = &[
    "acl",
    "append",
    "auth",
    "authorization",
    "bucket",
    "bypass",
    "callback",
    "cert",
    "cookie",
    "copy",
    "delete",
    "destination",
    "digest",
    "force",
    "forwarded",
    "grant",
    "host",
    "ip",
    "jwt",
    "key",
    "meta",
    "method",
    "move",
    "original",
    "override",
    "policy",
    "proxy",
    "remote",
    "rename",
    "retention",
    "rewrite",
    "source",
    "symlink",
    "token",
    "uri",
    "url",
    "user",
];

/// Prefixes of the headers that S3 defines. An unsigned `Connection` header must not remove them.
const OF_S3: &[&str] = &["cache-control", "content-", "expires", "if-", "range"];

/// Whether a name has only one reading. Some servers take `x_amz_acl` for `x-amz-acl`.
pub(super) fn is_unambiguous(name: &str) -> bool {
    name.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

/// Whether the header `name` of a request with `headers` is forwarded as it is.
pub(super) fn is_forwarded(name: &str, headers: &HeaderMap) -> bool {
    if name.starts_with("x-amz-") || LOCAL.contains(&name) || !is_unambiguous(name) {
        return false;
    }
    let is_extension = name
        .trim_start_matches("x-")
        .split_once('-')
        .is_some_and(|(namespace, rest)| NAMESPACES.contains(&namespace) && !rest.starts_with("if-"));
    if is_extension || name.split('-').any(|word| UNSAFE_WORDS.contains(&word)) {
        return false;
    }
    let is_hop_by_hop = headers
        .get_all(CONNECTION)
        .iter()
        .flat_map(|names| names.to_str().unwrap_or_default().split(','))
        .any(|listed| listed.trim().eq_ignore_ascii_case(name));
    !is_hop_by_hop || OF_S3.iter().any(|prefix| name.starts_with(prefix))
}
