//! AWS Signature Version 4 for S3. A *target* is a percent-encoded path with an optional query. Targets are signed
//! without normalization, so tests can sign malformed requests.

use hmac::{Hmac, KeyInit, Mac};
use http::{HeaderMap, HeaderName};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use sha2::{Digest, Sha256};

const QUERY: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~');
const PATH: &AsciiSet = &QUERY.remove(b'/');

/// Signs requests for one access key, region and point in time.
pub struct Signer {
    access_key: String,
    timestamp: String,
    scope: String,
    key: Vec<u8>,
}

impl Signer {
    /// Derives the signing key.
    pub fn new(access_key: &str, secret_key: &str, region: &str, time: jiff::Timestamp) -> Self {
        Self::for_service("s3", access_key, secret_key, region, time)
    }

    /// Derives the signing key of another service, such as `sts`.
    pub fn for_service(
        service: &str,
        access_key: &str,
        secret_key: &str,
        region: &str,
        time: jiff::Timestamp,
    ) -> Self {
        let timestamp = time.strftime("%Y%m%dT%H%M%SZ").to_string();
        let scope = format!("{}/{region}/{service}/aws4_request", &timestamp[..8]);
        let secret = format!("AWS4{secret_key}").into_bytes();
        Self {
            access_key: access_key.to_owned(),
            key: scope.split('/').fold(secret, |key, part| mac(&key, part)),
            timestamp,
            scope,
        }
    }

    /// Signs all `headers` and adds `x-amz-date`, `x-amz-content-sha256` and `authorization`. Returns the signature.
    pub fn sign(&self, method: &str, target: &str, headers: &mut HeaderMap, payload_hash: &str) -> String {
        headers.insert("x-amz-date", self.timestamp.parse().expect("a header value"));
        headers.insert(
            "x-amz-content-sha256",
            payload_hash.parse().expect("a header value"),
        );
        let signature = self.request_signature(method, target, headers, payload_hash);
        let names = sorted_names(headers).join(";");
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential={}/{},SignedHeaders={names},Signature={signature}",
            self.access_key, self.scope
        );
        headers.insert("authorization", authorization.parse().expect("a header value"));
        signature
    }

    /// Returns `target` with a signature in its query that covers all `headers` and lasts `expires` seconds.
    pub fn presign(&self, method: &str, target: &str, headers: &HeaderMap, expires: &str) -> String {
        let credential = format!("{}/{}", self.access_key, self.scope);
        let names = sorted_names(headers).join(";");
        let parameters = encode_query(&[
            ("X-Amz-Algorithm", "AWS4-HMAC-SHA256"),
            ("X-Amz-Credential", credential.as_str()),
            ("X-Amz-Date", self.timestamp.as_str()),
            ("X-Amz-Expires", expires),
            ("X-Amz-SignedHeaders", names.as_str()),
        ]);
        let separator = if target.contains('?') { '&' } else { '?' };
        let target = format!("{target}{separator}{parameters}");
        let signature = self.request_signature(method, &target, headers, "UNSIGNED-PAYLOAD");
        format!("{target}&X-Amz-Signature={signature}")
    }

    /// Returns the fields that authenticate a POST form. `policy` is in Base64.
    pub fn sign_form(&self, policy: &str) -> [(&'static str, String); 5] {
        [
            ("policy", policy.to_owned()),
            ("x-amz-algorithm", "AWS4-HMAC-SHA256".to_owned()),
            ("x-amz-credential", format!("{}/{}", self.access_key, self.scope)),
            ("x-amz-date", self.timestamp.clone()),
            ("x-amz-signature", hex::encode(mac(&self.key, policy))),
        ]
    }

    /// Signs an `aws-chunked` chunk. `previous` is the signature of the preceding chunk, or of the request.
    pub fn sign_chunk(&self, previous: &str, data: &[u8]) -> String {
        let hashes = format!("{previous}\n{}\n{}", sha256_hex(b""), sha256_hex(data));
        self.signature("AWS4-HMAC-SHA256-PAYLOAD", &hashes)
    }

    fn request_signature(
        &self,
        method: &str,
        target: &str,
        headers: &HeaderMap,
        payload_hash: &str,
    ) -> String {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let mut canonical = format!("{method}\n{path}\n{}\n", canonical_query(query)).into_bytes();
        let names = sorted_names(headers);
        for name in &names {
            let values = headers.get_all(*name).into_iter();
            let values: Vec<&[u8]> = values.map(|value| value.as_bytes().trim_ascii()).collect();
            canonical.extend([name.as_bytes(), b":", &values.join(&b","[..]), b"\n"].concat());
        }
        canonical.extend_from_slice(format!("\n{}\n{payload_hash}", names.join(";")).as_bytes());
        self.signature("AWS4-HMAC-SHA256", &sha256_hex(&canonical))
    }

    fn signature(&self, algorithm: &str, hashes: &str) -> String {
        let string_to_sign = format!("{algorithm}\n{}\n{}\n{hashes}", self.timestamp, self.scope);
        hex::encode(mac(&self.key, &string_to_sign))
    }
}

/// Percent-encodes a path and its query parameters.
pub fn target(path: &str, query: &[(&str, &str)]) -> String {
    let separator = if query.is_empty() { "" } else { "?" };
    format!(
        "{}{separator}{}",
        utf8_percent_encode(path, PATH),
        encode_query(query)
    )
}

/// Builds the headers to sign from names and values.
pub fn headers(pairs: &[(&str, &str)]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in pairs {
        let name: HeaderName = name.parse().expect("a header name");
        headers.append(name, value.parse().expect("a header value"));
    }
    headers
}

/// The SHA-256 of `data` in hexadecimal.
pub fn sha256_hex(data: &[u8]) -> String {
    hex::encode(Sha256::digest(data))
}

fn encode_query(query: &[(&str, &str)]) -> String {
    let encode = |text: &str| utf8_percent_encode(text, QUERY).to_string();
    let pairs = query
        .iter()
        .map(|&(name, value)| format!("{}={}", encode(name), encode(value)));
    pairs.collect::<Vec<_>>().join("&")
}

fn canonical_query(query: &str) -> String {
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    let mut pairs: Vec<_> = pairs
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
        .collect();
    pairs.sort_unstable();
    let pairs = pairs.iter().map(|(name, value)| format!("{name}={value}"));
    pairs.collect::<Vec<_>>().join("&")
}

fn sorted_names(headers: &HeaderMap) -> Vec<&str> {
    let mut names: Vec<&str> = headers.keys().map(HeaderName::as_str).collect();
    names.sort_unstable();
    names
}

fn mac(key: &[u8], message: &str) -> Vec<u8> {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("a key of any length");
    mac.update(message.as_bytes());
    mac.finalize().into_bytes().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of the S3 documentation, "Authenticating Requests: Using Query Parameters".
    #[test]
    fn presign_matches_the_published_example() {
        let secret_key = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";
        let time = "2013-05-24T00:00:00Z".parse().unwrap();
        let signer = Signer::new("AKIAIOSFODNN7EXAMPLE", secret_key, "us-east-1", time);
        let host = headers(&[("host", "examplebucket.s3.amazonaws.com")]);
        let target = signer.presign("GET", "/test.txt", &host, "86400");
        let signature = "aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404";
        assert!(target.ends_with(signature), "{target}");
    }
}
