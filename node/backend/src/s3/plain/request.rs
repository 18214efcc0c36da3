//! Read requests that bypass the SDK, which rejects headers that are not UTF-8 and reorders version listings.

use bytes::Bytes;
use http::header::ACCEPT_ENCODING;
use http::{HeaderMap, HeaderValue, Method, Response};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use percent_encoding::{AsciiSet, utf8_percent_encode};
use tokio::time::timeout;

use crate::error::{Operation, Result};
use crate::key::BackendKey;
use crate::s3::S3Backend;
use crate::s3::connector::MAX_DOCUMENT;
use crate::s3::direct::ESCAPED;

pub(super) const ESCAPED_IN_QUERY: &AsciiSet = &ESCAPED.add(b'/');

/// Query parameters or headers. Those without a value are omitted.
pub(super) type Pairs<'a> = &'a [(&'static str, Option<&'a str>)];

/// A GET or HEAD.
#[derive(Clone, Copy, Default)]
pub(super) struct Read<'a> {
    /// Empty for the bucket itself.
    pub(super) key: &'a str,
    pub(super) query: Pairs<'a>,
    pub(super) headers: Pairs<'a>,
    /// Without this, Google Cloud Storage and R2 decompress an object that is stored with `Content-Encoding: gzip`.
    pub(super) accepts_gzip: bool,
}

impl Read<'_> {
    fn target(&self) -> String {
        let mut target = utf8_percent_encode(self.key, ESCAPED).to_string();
        let mut separator = '?';
        for (name, value) in self.query {
            let Some(value) = value else { continue };
            target.push(separator);
            target.push_str(name);
            target.push('=');
            target.extend(utf8_percent_encode(value, ESCAPED_IN_QUERY));
            separator = '&';
        }
        target
    }
}

impl S3Backend {
    /// Awaits a successful response for a limited time, without charging it.
    pub(super) async fn send_read(&self, operation: Operation, read: Read<'_>) -> Result<Response<Incoming>> {
        self.require_bucket(operation)?;
        let method = if operation == Operation::Head {
            Method::HEAD
        } else {
            Method::GET
        };
        let target = read.target();
        let exchange = Box::pin(async {
            let request = self
                .signer
                .sign(method, &target, read.headers, Bytes::new())
                .await;
            let mut request = request.map_err(|cause| self.unanswered(operation, cause).unsent())?;
            if read.accepts_gzip {
                // Not signed, because Google's front end rewrites it.
                request
                    .headers_mut()
                    .insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
            }
            self.send_signed(operation, request).await
        });
        match timeout(self.timeout, exchange).await {
            Ok(response) => response.map_err(|error| self.explained(error)),
            Err(elapsed) => Err(self.unanswered(operation, elapsed.into())),
        }
    }

    /// Sends a HEAD for an object.
    pub(super) async fn fetch_headers(&self, key: &str, query: Pairs<'_>) -> Result<HeaderMap> {
        let read = Read {
            key: self.safe(Operation::Head, key)?,
            query,
            ..Read::default()
        };
        let anonymous = BackendKey::anonymous();
        let request = Box::pin(self.send_read(Operation::Head, read));
        let response = self
            .tab
            .send((Operation::Head, Some(&anonymous), 0), request)
            .await?;
        Ok(response.into_parts().0.headers)
    }

    /// Reads a listing or a configuration document of the bucket.
    pub(super) async fn fetch_document(&self, query: Pairs<'_>) -> Result<Response<Bytes>> {
        let read = Read {
            query,
            ..Read::default()
        };
        let anonymous = BackendKey::anonymous();
        let request = Box::pin(self.send_read(Operation::List, read));
        let response = self
            .tab
            .send((Operation::List, Some(&anonymous), 0), request)
            .await?;
        let (head, body) = response.into_parts();
        let body = timeout(self.timeout, Limited::new(body, MAX_DOCUMENT).collect())
            .await
            .map_err(|elapsed| self.unanswered(Operation::List, elapsed.into()))?
            .map_err(|cause| self.unanswered(Operation::List, cause))?;
        Ok(Response::from_parts(head, body.to_bytes()))
    }
}
