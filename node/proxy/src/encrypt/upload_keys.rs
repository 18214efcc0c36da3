//! Keeps the wrapped key of each open upload at the provider.
//!
//! The ids in ListMultipartUploads carry no key, and some clients, such as the Docker registry, resume with those.

use api_s3::s3::ErrorCode;
use api_s3::s3::proxy::document::root;
use api_s3::s3::proxy::{Failure, Forward, Provider, Response};
use http::{HeaderValue, Method, StatusCode};
use node_crypto::keys::WrappedKey;
use sha2::{Digest, Sha256};

use super::read::failure_of_head;
use super::{Encrypting, text, wrapped_key};

const FOLDER: &str = ".holdfast/upload-keys/";
const TAG: &str = "x-amz-meta-holdfast-upload-key";
const UNKNOWN_UPLOAD: Failure = Failure::new(
    ErrorCode::InvalidRequest,
    "No key is recorded for this upload. Use the upload id that CreateMultipartUpload returned, or start a new upload.",
);

/// An empty object with an upload's wrapped key in its metadata.
pub(super) struct KeyRecord {
    bucket: String,
    key: String,
}

impl KeyRecord {
    /// `upload_id` is the provider's.
    pub(super) fn new(bucket: &str, upload_id: &str) -> Self {
        Self {
            bucket: bucket.to_owned(),
            key: format!("{FOLDER}{}", hex::encode(Sha256::digest(upload_id))),
        }
    }

    fn request(&self, method: Method) -> Forward {
        Forward::new(method, &self.bucket, &self.key)
    }

    /// A failure is only logged, because most clients never need the record.
    pub(super) async fn save(&self, provider: &dyn Provider, wrapped_hex: &str) {
        let mut request = self.request(Method::PUT);
        if let Ok(value) = HeaderValue::from_str(wrapped_hex) {
            request.headers.insert(TAG, value);
        }
        if !succeeds(provider, request).await {
            tracing::warn!(
                bucket = self.bucket,
                key = self.key,
                "cannot record an upload's key; its listed id will not accept parts"
            );
        }
    }

    pub(super) async fn load(&self, provider: &dyn Provider) -> Result<WrappedKey, Failure> {
        let response = provider.send(self.request(Method::HEAD)).await?;
        match response.status() {
            StatusCode::OK | StatusCode::NOT_FOUND => text(response.headers(), TAG)
                .and_then(|hex| wrapped_key(hex.as_bytes()))
                .ok_or(UNKNOWN_UPLOAD),
            status => Err(failure_of_head(status)),
        }
    }

    /// Deletes by version id, so that nothing remains in a versioned bucket.
    pub(super) async fn remove(&self, provider: &dyn Provider) {
        let mut request = self.request(Method::DELETE);
        if let Ok(response) = provider.send(self.request(Method::HEAD)).await {
            if response.status() == StatusCode::NOT_FOUND {
                return;
            }
            if let Some(version) = text(response.headers(), "x-amz-version-id") {
                request.query.push(("versionId".to_owned(), version.to_owned()));
            }
        }
        if !succeeds(provider, request).await {
            tracing::warn!(
                bucket = self.bucket,
                key = self.key,
                "cannot delete the key record of a finished upload"
            );
        }
    }
}

async fn succeeds(provider: &dyn Provider, request: Forward) -> bool {
    provider
        .send(request)
        .await
        .is_ok_and(|response| response.status().is_success())
}

impl Encrypting {
    /// Clients cannot see the records of abandoned uploads, so those must not keep a bucket from being deleted.
    pub(super) async fn delete_bucket(&self, request: Forward) -> Result<Response, Failure> {
        let listing = self
            .provider
            .send(Forward::new(Method::GET, &request.bucket, ""))
            .await?;
        if listing.status() == StatusCode::OK {
            let listing = listing.into_body().text().await?;
            for key in only_records(&listing).unwrap_or_default() {
                let record = KeyRecord {
                    bucket: request.bucket.clone(),
                    key,
                };
                record.remove(&*self.provider).await;
            }
        }
        self.provider.send(request).await
    }
}

/// The keys of a listing, if they are all records.
fn only_records(listing: &str) -> Option<Vec<String>> {
    let entries = root(listing).ok()?.children();
    entries
        .into_iter()
        .filter(|entry| entry.name() == "Contents")
        .map(|entry| entry.listed_name(false).filter(|key| key.starts_with(FOLDER)))
        .collect()
}
