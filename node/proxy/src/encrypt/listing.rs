//! Shows plaintext sizes in listings.
//!
//! A listing does not tell which objects are encrypted, so each object that is not in the cache costs a HEAD.

use std::sync::Arc;

use api_s3::s3::proxy::document::{Element, document, root};
use api_s3::s3::proxy::{Failure, Forward, Response, is_reachable};
use futures_util::{StreamExt, TryStreamExt, stream};
use http::{Method, StatusCode};
use node_crypto::envelope::LEGACY_OVERHEAD;

use super::layout::{Layout, ObjectId};
use super::read::{ARCHIVED, CHANGED, Stored, failure_of_head};
use super::write::as_plaintext;
use super::{DAMAGED, Encrypting, Format};

/// Objects of one listing that are looked up at a time.
const CONCURRENCY: usize = 32;

impl Encrypting {
    pub(super) async fn on_bucket(&self, request: Forward) -> Result<Response, Failure> {
        let bucket = request.bucket.clone();
        let is_get = request.method == Method::GET;
        let response = self.provider.send(request).await?;
        if !is_get || response.status() != StatusCode::OK {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let mut text = body.text().await?;
        if let Ok(list) = root(&text)
            && matches!(list.name(), "ListBucketResult" | "ListVersionsResult")
        {
            let is_encoded = list
                .field("EncodingType")
                .is_some_and(|encoding| encoding == "url");
            let lookups: Vec<_> = list
                .children()
                .into_iter()
                .map(|entry| self.listed(&bucket, entry, is_encoded))
                .collect();
            let layouts: Vec<_> = stream::iter(lookups).buffered(CONCURRENCY).try_collect().await?;
            let mut layouts = layouts.into_iter();
            text = document(&list.edit(|entry| {
                let size = layouts.next()??.size();
                Some(entry.edit(|field| {
                    if field.name() == "Size" {
                        Some(field.with(size))
                    } else {
                        as_plaintext(field)
                    }
                }))
            }));
        }
        Ok(Response::from_parts(head, text.into()))
    }

    /// `None` unless the entry is an encrypted object that can be opened.
    async fn listed(
        &self,
        bucket: &str,
        entry: Element<'_>,
        is_encoded: bool,
    ) -> Result<Option<Arc<Layout>>, Failure> {
        let size = entry
            .field("Size")
            .and_then(|size| size.parse().ok())
            .filter(|size| *size >= LEGACY_OVERHEAD);
        let key = entry.listed_name(is_encoded).filter(|key| is_reachable(key));
        let (Some(size), Some(key), Some(etag)) = (size, key, entry.field("ETag")) else {
            return Ok(None);
        };
        if let Some(layout) = self.layouts.get(ObjectId::new(bucket, &key, &etag, size)) {
            return Ok(layout);
        }
        let request = || {
            let mut request = Forward::new(Method::HEAD, bucket, &key);
            request.query.extend(
                entry
                    .field("VersionId")
                    .map(|version| ("versionId".to_owned(), version.into_owned())),
            );
            request
        };
        let response = self.provider.send(request()).await?;
        let request = request();
        match response.status() {
            StatusCode::OK => {}
            // Deleted meanwhile, or protected by a customer key.
            status if status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS => return Ok(None),
            status => return Err(failure_of_head(status)),
        }
        let stored = Stored::of(&request, response.headers())?;
        let layout = match self.format(response.headers()) {
            Ok(None) | Err(_) => None,
            Ok(Some(Format::Multipart(wrapped))) if self.options.keys.data_key(&wrapped).is_err() => None,
            Ok(Some(format)) => match self.layout(&stored, format).await {
                Err(error) if error == DAMAGED => None,
                Err(error) if error == ARCHIVED => return Ok(Some(Arc::new(Layout::estimate(stored.size)))),
                // Replaced meanwhile.
                Err(error) if error == CHANGED => return Ok(None),
                layout => Some(layout?),
            },
        };
        self.layouts.insert(stored.id(), layout.clone());
        Ok(layout)
    }
}
