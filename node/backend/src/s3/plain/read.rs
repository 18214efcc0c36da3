//! Reads objects and versions as they are stored.

use std::sync::Arc;

use futures_util::{TryStreamExt, stream};
use http::{HeaderMap, Response};
use http_body_util::BodyDataStream;
use hyper::body::Incoming;
use tokio::time::timeout;

use super::headers::{self, is_gzip, length, stored_length};
use super::request::Read;
use crate::download::{ByteRange, Download, ReadBody};
use crate::error::{Class, Error, ErrorKind, Operation, Result};
use crate::key::BackendKey;
use crate::plain::{Details, Opened};
use crate::port::{Evidence, Head};
use crate::s3::S3Backend;
use crate::s3::direct::header;

impl S3Backend {
    /// Everything but the tags.
    pub(super) fn parse_head(&self, head: &HeaderMap) -> Result<Details> {
        let size = stored_length(head)
            .ok_or_else(|| self.garbled(Operation::Head, "the response has no valid Content-Length"))?;
        headers::details(head, size).map_err(|kind| self.error(kind, Operation::Head))
    }

    pub(super) async fn read_details(&self, key: &str, version: Option<&str>) -> Result<Details> {
        let head = self.fetch_headers(key, &[("versionId", version)]).await?;
        let mut details = self.parse_head(&head)?;
        details.tags = self.read_tags(key, version, &head).await?;
        Ok(details)
    }

    /// Sends a request only if `head` counts any tags.
    async fn read_tags(
        &self,
        key: &str,
        version: Option<&str>,
        head: &HeaderMap,
    ) -> Result<Vec<(String, String)>> {
        if header(head, "x-amz-tagging-count").is_none_or(|count| count == "0") {
            return Ok(Vec::new());
        }
        let request = self
            .client
            .get_object_tagging()
            .bucket(&self.options.bucket)
            .key(key)
            .set_version_id(version.map(str::to_owned));
        let response = self.charged(Operation::Get, request.send()).await?;
        Ok(response
            .tag_set
            .into_iter()
            .map(|tag| (tag.key, tag.value))
            .collect())
    }

    pub(super) async fn read_part_size(&self, key: &str, version: Option<&str>) -> Result<Option<u64>> {
        let query = [("partNumber", Some("1")), ("versionId", version)];
        match self.fetch_headers(key, &query).await {
            Ok(head) => Ok(length(&head)),
            Err(error) if error.class() == Class::Retry || error.is_over_budget() => Err(error),
            Err(_) => Ok(None),
        }
    }

    pub(super) async fn read_whole(&self, key: &str, version: Option<&str>) -> Result<Opened> {
        // A budget is charged before a request is sent, which needs the size.
        if self.tab.meter.is_none()
            && let Some(opened) = self.read_in_one_request(key, version).await?
        {
            return Ok(opened);
        }
        let details = self.read_details(key, version).await?;
        let body = match ByteRange::new(0, details.head.size) {
            Some(range) => self.read_range(key, version, &details.head.tag, range).await?,
            None => ReadBody::from_bytes(bytes::Bytes::new()),
        };
        Ok(Opened { details, body })
    }

    /// `None` if the response has no length, or if a proxy has compressed it.
    async fn read_in_one_request(&self, key: &str, version: Option<&str>) -> Result<Option<Opened>> {
        let query = [("versionId", version)];
        let read = Read {
            key: self.safe(Operation::Get, key)?,
            query: &query,
            headers: &[],
            accepts_gzip: true,
        };
        let (response, body) = self.send_read(Operation::Get, read).await?.into_parts();
        let Some(size) = length(&response.headers) else {
            return Ok(None);
        };
        if is_gzip(&response.headers) {
            let stored = self.fetch_headers(key, &query).await?;
            if !is_gzip(&stored) && stored_length(&stored).is_some_and(|stored| stored != size) {
                return Ok(None);
            }
        }
        let mut details =
            headers::details(&response.headers, size).map_err(|kind| self.error(kind, Operation::Get))?;
        details.tags = self.read_tags(key, version, &response.headers).await?;
        let body = self.timed_body(body, size);
        Ok(Some(Opened { details, body }))
    }

    pub(super) async fn read_range(
        &self,
        key: &str,
        version: Option<&str>,
        tag: &str,
        range: ByteRange,
    ) -> Result<ReadBody> {
        let condition = format!("\"{tag}\"");
        let bytes = format!("bytes={}-{}", range.offset(), range.bounds().end - 1);
        let query = [("versionId", version)];
        let conditions = [
            ("if-match", Some(condition.as_str())),
            ("range", Some(bytes.as_str())),
        ];
        let mut read = Read {
            key: self.safe(Operation::Get, key)?,
            query: &query,
            headers: &conditions,
            accepts_gzip: true,
        };
        let download = Box::pin(async move {
            let mut response = self.send_read(Operation::Get, read).await?;
            if is_gzip(response.headers()) && length(response.headers()) != Some(range.length()) {
                // A proxy has compressed the response.
                read.accepts_gzip = false;
                response = self.send_read(Operation::Get, read).await?;
            }
            self.checked_range(response, tag, range)
        });
        let anonymous = BackendKey::anonymous();
        let download = self.tab.get(&anonymous, Some(range), download).await?;
        Ok(download.body)
    }

    fn checked_range(&self, response: Response<Incoming>, tag: &str, range: ByteRange) -> Result<Download> {
        if headers::tag(response.headers()).is_some_and(|found| found != tag) {
            return Err(self.changed(Operation::Get));
        }
        if length(response.headers()) != Some(range.length()) {
            return Err(self.garbled(
                Operation::Get,
                "the response range differs from the requested range",
            ));
        }
        Ok(Download {
            head: Head {
                size: range.length(),
                evidence: Evidence::None,
                version: None,
            },
            body: self.timed_body(response.into_body(), range.length()),
        })
    }

    /// Applies the timeout to each piece.
    fn timed_body(&self, body: Incoming, size: u64) -> ReadBody {
        let limit = self.timeout;
        let pieces = stream::try_unfold(
            (BodyDataStream::new(body), Arc::clone(&self.name)),
            move |(mut body, name)| async move {
                let failed = || Error::new(ErrorKind::Unavailable, Operation::Get, &name);
                let piece = timeout(limit, body.try_next())
                    .await
                    .map_err(|elapsed| failed().with_source(elapsed))?;
                let piece = piece.map_err(|cause| failed().with_source(cause))?;
                Ok(piece.map(|piece| (piece, (body, name))))
            },
        );
        ReadBody::from_stream(size, Box::pin(pieces), &self.name, &BackendKey::anonymous())
    }
}
