//! Encrypts objects on their way to the provider, and shows clients their plaintext and its size.

mod chunks;
mod layout;
mod listing;
mod read;
#[cfg(test)]
mod tests;
mod upload_keys;
mod write;

use std::sync::Arc;

use api_s3::s3::ErrorCode;
use api_s3::s3::proxy::{Failure, Forward, Provider, Response};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use node_crypto::envelope::{self, EnvelopeKeys, LegacyDerivation};
use node_crypto::keys::WrappedKey;
use tokio::sync::Semaphore;

use layout::Layouts;

/// The metadata that holds `1s:` for a single PUT or `1m:` for an upload in parts, then the wrapped key in hex.
const KEY_TAG: HeaderName = HeaderName::from_static("x-amz-meta-holdfast-key");
/// The metadata that holds the plaintext's `Content-Encoding`. Some providers decompress what is labelled `gzip`.
const ENCODING_TAG: HeaderName = HeaderName::from_static("x-amz-meta-holdfast-encoding");
/// Ends the ETag of an encrypted object. Clients take an ETag without a hyphen for the MD5 of the plaintext.
const ETAG_SUFFIX: &str = "-0";
const ETAG_CONDITIONS: [&str; 5] = [
    "if-match",
    "if-none-match",
    "if-range",
    "x-amz-copy-source-if-match",
    "x-amz-copy-source-if-none-match",
];

const DAMAGED: Failure = Failure::new(
    ErrorCode::InternalError,
    "The stored object is damaged: it fails authentication.",
);
const UNSUPPORTED: Failure = Failure::new(
    ErrorCode::NotImplemented,
    "This operation does not work on encrypted pass-through objects.",
);

/// What [`Encrypting`] works with.
pub struct EncryptionOptions {
    /// The key-encryption keys.
    pub keys: EnvelopeKeys,
    /// The metadata headers in which s3proxy may have stored the wrapped data key and the version of its key
    /// derivation. The first pair whose key is present applies.
    pub legacy_tags: Vec<[HeaderName; 2]>,
    /// Memory for objects of s3proxy, which can only be verified whole. Also the largest of them that can be read.
    pub legacy_memory: u64,
    /// Whether objects without a key tag are refused instead of served as they are.
    pub refuses_plaintext: bool,
}

/// Encrypts what is written through another provider.
pub struct Encrypting {
    provider: Arc<dyn Provider>,
    options: Arc<EncryptionOptions>,
    layouts: Layouts,
    /// In KiB.
    legacy_memory: Arc<Semaphore>,
}

/// How an object is encrypted, according to its metadata.
#[derive(Clone, Copy)]
enum Format {
    Single(WrappedKey),
    Multipart(WrappedKey),
    Legacy(WrappedKey, LegacyDerivation),
}

impl Encrypting {
    /// Wraps `provider`.
    pub fn new(provider: Arc<dyn Provider>, options: EncryptionOptions) -> Self {
        let legacy_memory = Arc::new(Semaphore::new((options.legacy_memory >> 10) as usize));
        Self {
            provider,
            options: Arc::new(options),
            layouts: Layouts::default(),
            legacy_memory,
        }
    }

    async fn dispatch(&self, mut request: Forward) -> Result<Response, Failure> {
        self.remove_tags(&mut request.headers);
        // Offsets and sizes must be those of the stored bytes.
        request.headers.remove(header::ACCEPT_ENCODING);
        let had_suffix =
            text(&request.headers, "if-none-match").is_some_and(|etag| etag != without_suffix(etag));
        for name in ETAG_CONDITIONS {
            if let Some(Ok(etags)) =
                text(&request.headers, name).map(|etags| without_suffix(etags).try_into())
            {
                request.headers.insert(name, etags);
            }
        }
        let [is_in_upload, begins_upload, is_subresource, is_unsupported] = [
            &["uploadId"][..],
            &["uploads"],
            &["acl", "legal-hold", "retention", "tagging"],
            &["attributes", "select", "torrent"],
        ]
        .map(|names| names.iter().any(|name| request.parameter(name).is_some()));
        if is_unsupported || request.headers.contains_key("x-amz-write-offset-bytes") {
            return Err(UNSUPPORTED);
        }
        if request.key.is_empty() && request.method == Method::DELETE && request.query.is_empty() {
            return self.delete_bucket(request).await;
        }
        if request.key.is_empty() {
            return self.on_bucket(request).await;
        }
        // A provider ignores parameters that it does not know, so anything else counts as the object's bytes.
        match (request.method.clone(), is_in_upload) {
            (Method::GET | Method::PUT, false) if is_subresource => self.provider.send(request).await,
            (Method::GET | Method::HEAD, false) => {
                let mut response = self.read(request).await?;
                if had_suffix && response.status() == http::StatusCode::NOT_MODIFIED {
                    self.show_as_plaintext(response.headers_mut());
                }
                Ok(response)
            }
            (Method::PUT, false) if request.source.is_some() => self.copy(request).await,
            (Method::PUT, false) => self.put(request).await,
            (Method::POST, false) if begins_upload => self.create_upload(request).await,
            (_, true) => self.on_upload(request).await,
            _ => self.provider.send(request).await,
        }
    }

    /// `None` for an object that is not encrypted.
    fn format(&self, headers: &HeaderMap) -> Result<Option<Format>, Failure> {
        let unknown = Failure::new(
            ErrorCode::InternalError,
            "The object's key metadata is damaged or of an unknown version.",
        );
        let mut legacy = self.options.legacy_tags.iter();
        let legacy = legacy.find_map(|[key, version]| Some((headers.get(key)?, headers.get(version))));
        let format = match (headers.get(KEY_TAG), legacy) {
            (None, None) => return Ok(None),
            (Some(tag), _) => match tag.as_bytes().split_at_checked(3) {
                Some((b"1s:", key)) => wrapped_key(key).map(Format::Single),
                Some((b"1m:", key)) => wrapped_key(key).map(Format::Multipart),
                _ => None,
            },
            (None, Some((key, version))) => {
                let derivation = match version.map(HeaderValue::as_bytes) {
                    None | Some(b"") => Some(LegacyDerivation::Sha256),
                    Some(b"1") => Some(LegacyDerivation::Hkdf),
                    Some(_) => None,
                };
                wrapped_key(key.as_bytes())
                    .zip(derivation)
                    .map(|(key, derivation)| Format::Legacy(key, derivation))
            }
        };
        format.map(Some).ok_or(unknown)
    }

    fn remove_tags(&self, headers: &mut HeaderMap) {
        for tag in self
            .options
            .legacy_tags
            .iter()
            .flatten()
            .chain([&KEY_TAG, &ENCODING_TAG])
        {
            headers.remove(tag);
        }
    }

    /// Removes from a response what describes the ciphertext.
    fn show_as_plaintext(&self, headers: &mut HeaderMap) {
        if let Some(encoding) = headers.remove(ENCODING_TAG) {
            // `response-content-encoding` takes precedence.
            headers.entry(header::CONTENT_ENCODING).or_insert(encoding);
        }
        self.remove_tags(headers);
        remove_checksums(headers);
        if let Some(Ok(etag)) = text(headers, "etag").map(|etag| with_suffix(etag).try_into()) {
            headers.insert(header::ETAG, etag);
        }
    }
}

impl Provider for Encrypting {
    fn send(&self, request: Forward) -> BoxFuture<'_, Result<Response, Failure>> {
        Box::pin(self.dispatch(request).map(|outcome| match outcome {
            Err(error) if error == read::ARCHIVED => Ok(read::archived()),
            outcome => outcome,
        }))
    }

    fn stores_plaintext(&self) -> bool {
        false
    }
}

fn failure(error: envelope::Error) -> Failure {
    match error {
        envelope::Error::Damaged => DAMAGED,
        envelope::Error::Refused => ErrorCode::InternalError.into(),
        envelope::Error::UnknownKey => Failure::new(
            ErrorCode::InternalError,
            "No configured key opens this object. Add the key that wrote it to pass_through.previous_keys.",
        ),
    }
}

fn wrapped_key(hex: &[u8]) -> Option<WrappedKey> {
    hex::FromHex::from_hex(hex).ok().map(WrappedKey)
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

fn remove_checksums(headers: &mut HeaderMap) {
    let is_checksum = |name: &&HeaderName| {
        name.as_str().starts_with("x-amz-checksum-")
            || ["content-md5", "x-amz-mp-object-size", "x-amz-object-size"].contains(&name.as_str())
    };
    for name in headers.keys().filter(is_checksum).cloned().collect::<Vec<_>>() {
        headers.remove(name);
    }
}

fn with_suffix(etag: &str) -> String {
    format!("\"{}{ETAG_SUFFIX}\"", etag.trim_matches('"'))
}

/// Takes one ETag or a list. No provider's ETag has this suffix, because an upload has at least one part.
fn without_suffix(etags: &str) -> String {
    etags
        .trim_end_matches(ETAG_SUFFIX)
        .replace(&format!("{ETAG_SUFFIX}\""), "\"")
}
