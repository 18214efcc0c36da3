//! A provider's bucket as a [`PlainStore`]. The backend's own `prefix` does not apply.

use std::collections::HashMap;
use std::error::Error as StdError;
use std::sync::Arc;

use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_s3::primitives::DateTime;
use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart, EncodingType};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::{Bytes, BytesMut};
use futures_util::stream;
use md5::{Digest, Md5};
use percent_encoding::percent_decode_str;
use raft_types::limits::PARTS;
use tokio::time::timeout;

use super::S3Backend;
use super::failure::Refusal;
use crate::download::{ByteRange, Download, ReadBody};
use crate::error::{Error, ErrorKind, Operation, Result};
use crate::key::BackendKey;
use crate::plain::{Entry, Head, ListQuery, Page, PlainStore, own_folder, past};
use crate::port::{self, Evidence, Reply};

/// The part size of aws-cli, so that its objects keep their ETags. One part is buffered at a time.
const PART_SIZE: u64 = 8 << 20;
/// Allowed for sending a part or completing an upload, in addition to the timeout.
const UPLOAD_TIME: std::time::Duration = std::time::Duration::from_secs(600);

/// Starts a PutObject or CreateMultipartUpload with an object's metadata.
macro_rules! with_metadata {
    ($request:expr, $head:expr) => {{
        let header = |name: &str| $head.headers.get(name).cloned();
        $request
            .set_content_type(header("content-type"))
            .set_content_encoding(header("content-encoding"))
            .set_content_disposition(header("content-disposition"))
            .set_content_language(header("content-language"))
            .set_cache_control(header("cache-control"))
            .set_expires(
                header("expires")
                    .and_then(|date| httpdate::parse_http_date(&date).ok())
                    .map(DateTime::from),
            )
            .set_metadata(Some(
                $head.metadata.clone().into_iter().collect::<HashMap<_, _>>(),
            ))
    }};
}

impl S3Backend {
    /// Awaits a response for a limited time, without charging it.
    async fn timed<T, E>(
        &self,
        operation: Operation,
        request: impl Future<Output = Result<T, SdkError<E>>>,
    ) -> Result<T>
    where
        E: ProvideErrorMetadata + StdError + Send + Sync + 'static,
    {
        let limit = if operation == Operation::Put {
            self.timeout + UPLOAD_TIME
        } else {
            self.timeout
        };
        match timeout(limit, self.unmetered_answer(operation, request)).await {
            Ok(Err(error)) if Refusal::of(&error).is_some_and(|refusal| refusal.status == 412) => {
                Err(self.changed(operation))
            }
            Ok(answer) => answer,
            Err(elapsed) => Err(self.unanswered(operation, elapsed.into())),
        }
    }

    fn charged<T, E>(
        &self,
        operation: Operation,
        request: impl Future<Output = Result<T, SdkError<E>>>,
    ) -> impl Future<Output = Result<T>>
    where
        E: ProvideErrorMetadata + StdError + Send + Sync + 'static,
    {
        let request = Box::pin(request);
        async move {
            self.tab
                .send(
                    (operation, Some(&BackendKey::anonymous()), 0),
                    self.timed(operation, request),
                )
                .await
        }
    }

    fn changed(&self, operation: Operation) -> Error {
        self.error(ErrorKind::NotFound, operation)
            .with_source("the object has changed")
    }

    /// The SDK sends dot segments as they are, and a server may resolve them to another key or bucket.
    fn safe<'a>(&self, operation: Operation, key: &'a str) -> Result<&'a str> {
        if key.split('/').any(|segment| matches!(segment, "." | "..")) || own_folder(key).is_some() {
            return Err(self.error(
                ErrorKind::invalid("the key has a `.`, `..` or `.holdfast` segment"),
                operation,
            ));
        }
        Ok(key)
    }

    async fn put_parts(&self, key: &str, upload: &str, mut parts: Parts) -> Result<()> {
        let (bucket, mut sent) = (&self.options.bucket, Vec::new());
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

impl PlainStore for S3Backend {
    fn list<'a>(&'a self, query: &'a ListQuery) -> Reply<'a, Page> {
        Box::pin(async move {
            let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
            let request = self
                .client
                .list_objects_v2()
                .bucket(&self.options.bucket)
                .prefix(&query.prefix);
            let request = request
                .set_delimiter(given(&query.delimiter))
                .set_start_after(given(&query.after).filter(|after| *after >= query.prefix));
            let request = request
                .encoding_type(EncodingType::Url)
                .max_keys(query.limit.clamp(1, 1000) as i32);
            let mut answer = self.charged(Operation::List, request.clone().send()).await?;
            // A page can be empty, and then only its token advances.
            while answer.is_truncated == Some(true)
                && answer.contents().is_empty()
                && answer.common_prefixes().is_empty()
            {
                let token = answer
                    .next_continuation_token
                    .ok_or_else(|| self.garbled(Operation::List, "the listing does not advance"))?;
                answer = self
                    .charged(Operation::List, request.clone().continuation_token(token).send())
                    .await?;
            }
            let decoded = |name: Option<&str>| match (name.unwrap_or_default(), &answer.encoding_type) {
                (name, Some(EncodingType::Url)) => percent_decode_str(&name.replace('+', " "))
                    .decode_utf8_lossy()
                    .into_owned(),
                (name, _) => name.to_owned(),
            };
            let objects = answer.contents().iter().map(|object| Entry {
                key: decoded(object.key()),
                size: object.size.unwrap_or(0).unsigned_abs(),
                tag: object.e_tag().map(unquoted).filter(|tag| !tag.is_empty()),
                modified_ms: millis(object.last_modified),
            });
            let mut entries: Vec<_> = objects.collect();
            if !entries.is_sorted_by(|one, other| one.key < other.key)
                || entries
                    .iter()
                    .any(|entry| entry.key <= query.after || !entry.key.starts_with(&query.prefix))
            {
                return Err(self.garbled(
                    Operation::List,
                    "the listing is not in key order, or ignores `start-after`",
                ));
            }
            let prefixes = answer
                .common_prefixes()
                .iter()
                .map(|common| decoded(common.prefix()));
            let last = entries
                .last()
                .map(|last| own_folder(&last.key).map_or(last.key.clone(), past));
            let next = last.max(prefixes.clone().map(|prefix| past(&prefix)).max());
            entries.extend(
                prefixes
                    .filter(|key| key.starts_with(&query.prefix))
                    .map(|key| Entry {
                        key,
                        ..Entry::default()
                    }),
            );
            entries.retain(|entry| own_folder(&entry.key).is_none());
            entries.sort_by(|one, other| one.key.cmp(&other.key));
            match next.filter(|_| answer.is_truncated == Some(true)) {
                Some(next) if next <= query.after => {
                    Err(self.garbled(Operation::List, "the listing does not advance"))
                }
                next => Ok(Page { entries, next }),
            }
        })
    }

    fn head<'a>(&'a self, key: &'a str) -> Reply<'a, Head> {
        Box::pin(async move {
            let request = self
                .client
                .head_object()
                .bucket(&self.options.bucket)
                .key(self.safe(Operation::Head, key)?);
            let head = self.charged(Operation::Head, request.send()).await?;
            let tag = head
                .e_tag()
                .map(unquoted)
                .ok_or_else(|| self.garbled(Operation::Head, "the response has no ETag"))?;
            let is_opaque = head
                .server_side_encryption()
                .is_some_and(|kind| kind.as_str().starts_with("aws:kms"));
            let headers = [
                ("content-type", head.content_type),
                ("content-encoding", head.content_encoding),
                ("content-disposition", head.content_disposition),
                ("content-language", head.content_language),
                ("cache-control", head.cache_control),
                ("expires", head.expires_string),
            ];
            Ok(Head {
                size: self.size(Operation::Head, head.content_length)?,
                etag: Some(tag.clone()).filter(|_| !is_opaque),
                tag,
                modified_ms: millis(head.last_modified),
                headers: headers
                    .into_iter()
                    .filter_map(|(name, value)| Some((name.to_owned(), value?)))
                    .collect(),
                metadata: head.metadata.into_iter().flatten().collect(),
            })
        })
    }

    fn part_size<'a>(&'a self, key: &'a str) -> Reply<'a, Option<u64>> {
        Box::pin(async move {
            let request = self
                .client
                .head_object()
                .bucket(&self.options.bucket)
                .key(self.safe(Operation::Head, key)?);
            let head = self.charged(Operation::Head, request.part_number(1).send()).await;
            Ok(head.ok().and_then(|head| head.content_length?.try_into().ok()))
        })
    }

    fn get<'a>(&'a self, key: &'a str, tag: &'a str, range: ByteRange) -> Reply<'a, ReadBody> {
        let (anonymous, bounds) = (BackendKey::anonymous(), range.bounds());
        let download = async move {
            let request = self
                .client
                .get_object()
                .bucket(&self.options.bucket)
                .key(self.safe(Operation::Get, key)?);
            let request = request.if_match(format!("\"{tag}\"")).range(format!(
                "bytes={}-{}",
                bounds.start,
                bounds.end - 1
            ));
            let object = self.timed(Operation::Get, request.send()).await?;
            if object.e_tag().is_some_and(|etag| unquoted(etag) != tag) {
                return Err(self.changed(Operation::Get));
            }
            if self.size(Operation::Get, object.content_length)? != range.length() {
                return Err(self.garbled(
                    Operation::Get,
                    "the response range differs from the requested range",
                ));
            }
            let limit = self.timeout;
            let pieces = stream::try_unfold(
                (object.body, Arc::clone(&self.name)),
                move |(mut body, name)| async move {
                    let failed = || Error::new(ErrorKind::Unavailable, Operation::Get, &name);
                    let piece = timeout(limit, body.try_next())
                        .await
                        .map_err(|elapsed| failed().with_source(elapsed))?;
                    let piece = piece.map_err(|cause| failed().with_source(cause))?;
                    Ok(piece.map(|piece| (piece, (body, name))))
                },
            );
            Ok(Download {
                head: port::Head {
                    size: range.length(),
                    evidence: Evidence::None,
                    version: None,
                },
                body: ReadBody::from_stream(
                    range.length(),
                    Box::pin(pieces),
                    &self.name,
                    &BackendKey::anonymous(),
                ),
            })
        };
        Box::pin(async move {
            Ok(self
                .tab
                .get(&anonymous, Some(range), Box::pin(download))
                .await?
                .body)
        })
    }

    fn put<'a>(&'a self, key: &'a str, head: &'a Head, body: ReadBody) -> Reply<'a, ()> {
        Box::pin(async move {
            let (bucket, key) = (&self.options.bucket, self.safe(Operation::Put, key)?);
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
                let request = with_metadata!(self.client.put_object().bucket(bucket).key(key), head);
                return self
                    .charged(Operation::Put, request.content_md5(md5).body(bytes.into()).send())
                    .await
                    .map(drop);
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
        })
    }

    fn delete<'a>(&'a self, key: &'a str, tag: &'a str) -> Reply<'a, ()> {
        Box::pin(async move {
            let request = self
                .client
                .delete_object()
                .bucket(&self.options.bucket)
                .key(self.safe(Operation::Delete, key)?);
            match self
                .charged(
                    Operation::Delete,
                    request.clone().if_match(format!("\"{tag}\"")).send(),
                )
                .await
            {
                Err(error) if Refusal::of(&error).is_some_and(Refusal::is_unsupported) => {
                    self.charged(Operation::Delete, request.send()).await
                }
                deleted => deleted,
            }
            .map(drop)
        })
    }
}

fn unquoted(etag: &str) -> String {
    etag.trim_matches('"').to_owned()
}

fn millis(time: Option<DateTime>) -> u64 {
    time.and_then(|time| time.to_millis().ok()?.try_into().ok())
        .unwrap_or(0)
}
