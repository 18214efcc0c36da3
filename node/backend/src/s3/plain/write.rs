//! Writes objects, in parts if they are large.

use std::collections::HashMap;

use aws_sdk_s3::config::http::HttpRequest;
use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::{Bytes, BytesMut};
use md5::{Digest, Md5};
use raft_types::limits::PARTS;
use raft_types::{reserved, rfc2047};

use crate::download::ReadBody;
use crate::error::{Operation, Result};
use crate::plain::Head;
use crate::s3::S3Backend;

/// The part size of aws-cli, so that its objects keep their ETags. One part is buffered at a time.
const PART_SIZE: u64 = 8 << 20;

/// Completes a PutObject or CreateMultipartUpload with an object's metadata.
macro_rules! with_metadata {
    ($request:expr, $head:expr) => {{
        let header = |name: &str| $head.headers.get(name).cloned();
        $request
            .set_content_type(header("content-type"))
            .set_content_encoding(header("content-encoding"))
            .set_content_disposition(header("content-disposition"))
            .set_content_language(header("content-language"))
            .set_cache_control(header("cache-control"))
            .set_website_redirect_location($head.metadata.get(reserved::WEBSITE_REDIRECT).cloned())
            .set_metadata(Some(encoded_metadata($head)))
            .customize()
            .mutate_request(set_expires(header("expires")))
    }};
}

fn encoded_metadata(head: &Head) -> HashMap<String, String> {
    let pairs = head.metadata.iter();
    pairs
        .filter(|(name, _)| !reserved::is_reserved(name))
        .map(|(name, value)| (name.clone(), rfc2047::encode(value).into_owned()))
        .collect()
}

/// The SDK takes only a date, but S3 stores any text, such as `0`.
fn set_expires(value: Option<String>) -> impl Fn(&mut HttpRequest) + Send + Sync + 'static {
    move |request: &mut HttpRequest| {
        if let Some(value) = &value {
            // Text that is no valid header value is not served to clients either.
            let _ = request.headers_mut().try_insert("expires", value.clone());
        }
    }
}

impl S3Backend {
    pub(super) async fn write_object(&self, key: &str, head: &Head, body: ReadBody) -> Result<()> {
        let bucket = &self.options.bucket;
        let key = self.safe(Operation::Put, key)?;
        let mut parts = Parts {
            body,
            size: PART_SIZE.max(head.size.div_ceil(PARTS as u64)),
            buffer: BytesMut::new(),
        };
        // A single PUT keeps the ETag of an object that was written in one piece, up to a size worth buffering.
        let was_whole = head.etag.as_ref().is_some_and(|etag| !etag.contains('-'));
        if head.size < PART_SIZE || (was_whole && head.size <= 4 * PART_SIZE) {
            parts.size = head.size;
            let (bytes, md5) = parts.next().await?;
            let request = self.client.put_object().bucket(bucket).key(key);
            let request = with_metadata!(request.content_md5(md5).body(bytes.into()), head);
            return self.charged(Operation::Put, request.send()).await.map(drop);
        }
        let request = with_metadata!(
            self.client.create_multipart_upload().bucket(bucket).key(key),
            head
        );
        let upload = self
            .charged(Operation::Put, request.send())
            .await?
            .upload_id
            .unwrap_or_default();
        let sent = self.put_parts(key, &upload, parts).await;
        if sent.is_err() {
            let abort = self
                .client
                .abort_multipart_upload()
                .bucket(bucket)
                .key(key)
                .upload_id(upload);
            // The first error is the one to report.
            let _ = self.charged(Operation::Delete, abort.send()).await;
        }
        sent
    }

    async fn put_parts(&self, key: &str, upload: &str, mut parts: Parts) -> Result<()> {
        let bucket = &self.options.bucket;
        let mut sent = Vec::new();
        for number in (1..).take(parts.body.length().div_ceil(parts.size) as usize) {
            let (bytes, md5) = parts.next().await?;
            let request = self
                .client
                .upload_part()
                .bucket(bucket)
                .key(key)
                .upload_id(upload)
                .part_number(number);
            let stored = self
                .charged(Operation::Put, request.content_md5(md5).body(bytes.into()).send())
                .await?;
            sent.push(
                CompletedPart::builder()
                    .part_number(number)
                    .set_e_tag(stored.e_tag)
                    .build(),
            );
        }
        let sent = CompletedMultipartUpload::builder().set_parts(Some(sent)).build();
        let request = self
            .client
            .complete_multipart_upload()
            .bucket(bucket)
            .key(key)
            .upload_id(upload);
        self.charged(Operation::Put, request.multipart_upload(sent).send())
            .await
            .map(drop)
    }
}

/// Cuts a body into parts.
struct Parts {
    body: ReadBody,
    size: u64,
    buffer: BytesMut,
}

impl Parts {
    /// The next part and its `Content-MD5`, with which the provider verifies it.
    async fn next(&mut self) -> Result<(Bytes, String)> {
        while (self.buffer.len() as u64) < self.size
            && let Some(piece) = self.body.next().await
        {
            self.buffer.extend_from_slice(&piece?);
        }
        let part = self
            .buffer
            .split_to(self.buffer.len().min(self.size as usize))
            .freeze();
        let md5 = BASE64_STANDARD.encode(Md5::digest(&part));
        Ok((part, md5))
    }
}
