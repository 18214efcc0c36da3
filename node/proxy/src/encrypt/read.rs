//! GetObject and HeadObject.

use std::ops::Range;
use std::sync::Arc;

use api_s3::s3::ErrorCode;
use api_s3::s3::proxy::document::document;
use api_s3::s3::proxy::{Body, Failure, Forward, Response, resolve_range};
use futures_util::{StreamExt, stream};
use http::header::{
    CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG, IF_MATCH, IF_RANGE, LAST_MODIFIED, RANGE,
};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use node_common::{CipherTime, names};
use node_crypto::envelope::{CHUNK, LEGACY_OVERHEAD, LegacyDerivation, PREFIX, Part};
use node_crypto::keys::WrappedKey;

use super::chunks::Chunks;
use super::layout::{Layout, ObjectId};
use super::{DAMAGED, Encrypting, Format, failure, text};

pub(super) const CHANGED: Failure = Failure::new(
    ErrorCode::ServiceUnavailable,
    "The object was replaced or could not be read. Please try again.",
);
pub(super) const PLAINTEXT: Failure = Failure::new(
    ErrorCode::AccessDenied,
    "The object is not encrypted, and pass_through.refuse_unencrypted is set.",
);
/// Clients get [`archived`] instead.
pub(super) const ARCHIVED: Failure = Failure::new(
    ErrorCode::AccessDenied,
    "The object is archived. Restore it first.",
);
/// Shorter than the read timeout of the AWS clients.
const MEMORY_WAIT: std::time::Duration = std::time::Duration::from_secs(45);
const TOO_LARGE: Failure = Failure::new(
    ErrorCode::InternalError,
    "An object of s3proxy must fit into memory to be verified. Raise server.body_memory.",
);

/// An object at the provider, pinned to the ETag that its metadata came with.
pub(super) struct Stored<'a> {
    bucket: &'a str,
    key: &'a str,
    query: &'a [(String, String)],
    headers: &'a HeaderMap,
    etag: HeaderValue,
    pub(super) size: u64,
}

impl<'a> Stored<'a> {
    pub(super) fn of(request: &'a Forward, response: &HeaderMap) -> Result<Self, Failure> {
        let size = text(response, "content-length").and_then(|length| length.parse().ok());
        let (etag, size) = response.get(ETAG).cloned().zip(size).ok_or(CHANGED)?;
        let Forward {
            bucket,
            key,
            query,
            headers,
            ..
        } = request;
        Ok(Self {
            bucket,
            key,
            query,
            headers,
            etag,
            size,
        })
    }

    pub(super) fn id(&self) -> ObjectId {
        ObjectId::new(
            self.bucket,
            self.key,
            self.etag.to_str().unwrap_or_default(),
            self.size,
        )
    }
}

/// The request for the whole object.
fn whole(
    method: Method,
    bucket: &str,
    key: &str,
    query: &[(String, String)],
    headers: &HeaderMap,
) -> Forward {
    let mut whole = Forward::new(method, bucket, key);
    whole.query = query
        .iter()
        .filter(|(name, _)| name != "partNumber")
        .cloned()
        .collect();
    whole.headers = headers.clone();
    whole.headers.remove(RANGE);
    whole.headers.remove(IF_RANGE);
    whole
}

/// The `InvalidObjectState` error, which only providers have.
pub(super) fn archived() -> Response {
    let error = format!("<Error><Code>InvalidObjectState</Code><Message>{ARCHIVED}</Message></Error>");
    let mut response = Response::new(document(&error).into());
    *response.status_mut() = StatusCode::FORBIDDEN;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    response
}

/// Whether `If-Range` names another version of the object, in which case the whole object is returned.
fn is_range_outdated(request: &HeaderMap, object: &HeaderMap) -> bool {
    let validator = request.get(IF_RANGE);
    validator.is_some() && validator != object.get(ETAG) && validator != object.get(LAST_MODIFIED)
}

/// The response to a HEAD has no error document.
pub(super) fn failure_of_head(status: StatusCode) -> Failure {
    match status {
        StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => ErrorCode::NoSuchKey.into(),
        StatusCode::FORBIDDEN => ErrorCode::AccessDenied.into(),
        StatusCode::PRECONDITION_FAILED | StatusCode::NOT_MODIFIED => ErrorCode::PreconditionFailed.into(),
        StatusCode::BAD_REQUEST => ErrorCode::InvalidRequest.into(),
        _ => ErrorCode::ServiceUnavailable.into(),
    }
}

impl Encrypting {
    /// A whole object takes one request. A range takes a HEAD first, because its stored position depends on the format.
    pub(super) async fn read(&self, mut request: Forward) -> Result<Response, Failure> {
        let is_get = request.method == Method::GET;
        let is_partial = request.headers.contains_key(RANGE) || request.parameter("partNumber").is_some();
        let method = if is_partial {
            Method::HEAD
        } else {
            request.method.clone()
        };
        let first = whole(
            method,
            &request.bucket,
            &request.key,
            &request.query,
            &request.headers,
        );
        let mut response = self.provider.send(first).await?;
        match response.status() {
            StatusCode::OK => {}
            status if is_get && is_partial && status != StatusCode::NOT_MODIFIED => {
                return Err(failure_of_head(status));
            }
            _ => return Ok(response),
        }
        let format = self.format(response.headers())?;
        let label = match format {
            None => "plaintext",
            Some(Format::Legacy(..)) => "s3proxy",
            Some(_) => "encrypted",
        };
        metrics::counter!(names::PASS_THROUGH_READS, "format" => label).increment(is_get.into());
        let Some(format) = format else {
            if self.options.refuses_plaintext {
                return Err(PLAINTEXT);
            }
            if is_partial {
                request
                    .headers
                    .insert(IF_MATCH, Stored::of(&request, response.headers())?.etag);
                response = self.provider.send(request).await?;
            }
            return if response.status() == StatusCode::PRECONDITION_FAILED {
                Err(CHANGED)
            } else {
                Ok(response)
            };
        };
        if is_range_outdated(&request.headers, response.headers()) {
            request.headers.remove(RANGE);
        }
        let stored = Stored::of(&request, response.headers())?;
        let layout = match self.layout(&stored, format).await {
            // Clients poll with HEAD until a restore has finished.
            Err(error) if error == ARCHIVED && !is_get && !is_partial => {
                Arc::new(Layout::estimate(stored.size))
            }
            layout => layout?,
        };
        let selected = select(&request, &layout)?;
        let range = selected.clone().unwrap_or(0..layout.size());
        if is_get {
            let opened = (!is_partial).then_some(response);
            response = self.decrypt(&stored, format, &layout, &range, opened).await?;
        }
        *response.status_mut() = if selected.is_some() {
            StatusCode::PARTIAL_CONTENT
        } else {
            StatusCode::OK
        };
        let headers = response.headers_mut();
        self.show_as_plaintext(headers);
        headers.insert(CONTENT_LENGTH, (range.end - range.start).into());
        headers.remove(CONTENT_RANGE);
        let shown = selected.and_then(|range| {
            format!("bytes {}-{}/{}", range.start, range.end - 1, layout.size())
                .try_into()
                .ok()
        });
        headers.extend(shown.map(|shown| (CONTENT_RANGE, shown)));
        if matches!(format, Format::Multipart(_)) && request.parameter("partNumber").is_some() {
            headers.insert("x-amz-mp-parts-count", layout.parts().count().into());
        }
        Ok(response)
    }

    pub(super) async fn layout(&self, stored: &Stored<'_>, format: Format) -> Result<Arc<Layout>, Failure> {
        let part = match format {
            Format::Single(_) => Part::stored_in(0, stored.size),
            Format::Legacy(..) => stored
                .size
                .checked_sub(LEGACY_OVERHEAD)
                .map(|length| Part { number: 0, length }),
            Format::Multipart(_) => return self.multipart_layout(stored).await,
        };
        Ok(Arc::new(Layout::single(part.ok_or(DAMAGED)?)))
    }

    async fn multipart_layout(&self, stored: &Stored<'_>) -> Result<Arc<Layout>, Failure> {
        if let Some(Some(layout)) = self.layouts.get(stored.id()) {
            return Ok(layout);
        }
        let probe = |offset: u64| async move {
            let response = self
                .fetch(stored, offset..stored.size.min(offset + PREFIX as u64))
                .await?;
            let prefix = response.into_body().collect(PREFIX).await?;
            Ok(Part::claimed_by(&prefix))
        };
        let layout = Arc::new(Layout::search(stored.size, probe).await?);
        self.layouts.insert(stored.id(), Some(Arc::clone(&layout)));
        Ok(layout)
    }

    /// `opened` is the response for the whole object, if that has been requested already.
    async fn decrypt(
        &self,
        stored: &Stored<'_>,
        format: Format,
        layout: &Arc<Layout>,
        range: &Range<u64>,
        opened: Option<Response>,
    ) -> Result<Response, Failure> {
        let first = layout.locate(range.start)?;
        let last = layout.locate(range.end.saturating_sub(1))?;
        // After an empty first part, the first byte is not in the first chunk.
        let opened = opened.filter(|_| first.chunk.start == 0);
        let response = match (opened, format) {
            (Some(response), _) => response,
            (None, Format::Legacy(..)) => self.fetch(stored, 0..stored.size).await?,
            (None, _) => self.fetch(stored, first.chunk.start..last.chunk.end).await?,
        };
        let (head, body) = response.into_parts();
        let body = match format {
            Format::Legacy(wrapped, derivation) => {
                self.open_legacy(body, stored.size, wrapped, derivation, range)
                    .await?
            }
            Format::Single(wrapped) | Format::Multipart(wrapped) => {
                let key = self.options.keys.data_key(&wrapped).map_err(failure)?;
                Chunks::decrypt(body, key, Arc::clone(layout), first, range.end - range.start).await?
            }
        };
        Ok(Response::from_parts(head, body))
    }

    async fn fetch(&self, stored: &Stored<'_>, range: Range<u64>) -> Result<Response, Failure> {
        let mut request = whole(
            Method::GET,
            stored.bucket,
            stored.key,
            stored.query,
            stored.headers,
        );
        let bytes = format!(
            "bytes={}-{}",
            range.start,
            range.end.checked_sub(1).ok_or(DAMAGED)?
        );
        request
            .headers
            .insert(RANGE, bytes.try_into().map_err(|_| DAMAGED)?);
        request.headers.insert(IF_MATCH, stored.etag.clone());
        let response = self.provider.send(request).await?;
        if response.status() == StatusCode::FORBIDDEN {
            let error = response.into_body().text().await?;
            let is_archived = error.contains("<Code>InvalidObjectState<");
            return Err(if is_archived { ARCHIVED } else { CHANGED });
        }
        let is_as_asked =
            response.status().is_success() && response.body().length == Some(range.end - range.start);
        if is_as_asked { Ok(response) } else { Err(CHANGED) }
    }

    async fn open_legacy(
        &self,
        body: Body,
        stored: u64,
        wrapped: WrappedKey,
        derivation: LegacyDerivation,
        range: &Range<u64>,
    ) -> Result<Body, Failure> {
        let size = Some(stored - LEGACY_OVERHEAD)
            .filter(|size| *size <= self.options.legacy_memory)
            .ok_or(TOO_LARGE)?;
        let memory = Arc::clone(&self.legacy_memory).acquire_many_owned((size >> 10) as u32);
        let memory = tokio::time::timeout(MEMORY_WAIT, memory)
            .await
            .map_err(|_| ErrorCode::SlowDown)?
            .map_err(|_| TOO_LARGE)?;
        let object = body.collect(stored as usize).await?;
        let options = Arc::clone(&self.options);
        let open = move || {
            CipherTime::decrypting(true).measure(|| options.keys.open_legacy(&wrapped, derivation, object))
        };
        let plaintext = raft_time::spawn_blocking(open)
            .await
            .map_err(|_| ErrorCode::InternalError)?
            .map_err(failure)?;
        // Small copies, so that nothing refers to the object once the stream has released its memory.
        let pieces = range
            .clone()
            .step_by(CHUNK as usize)
            .zip(std::iter::repeat(range.end))
            .map(move |(start, end)| {
                let _held = &memory;
                let piece = plaintext
                    .get(start as usize..end.min(start + CHUNK) as usize)
                    .ok_or(DAMAGED)?;
                Ok(piece.to_vec().into())
            });
        Ok(Body {
            length: Some(range.end - range.start),
            stream: stream::iter(pieces).boxed(),
        })
    }
}

/// The plaintext bytes that a request selects; `None` for all.
fn select(request: &Forward, layout: &Layout) -> Result<Option<Range<u64>>, Failure> {
    if let Some(number) = request.parameter("partNumber") {
        let nth = number
            .parse::<usize>()
            .ok()
            .and_then(|number| number.checked_sub(1));
        let (part, offset, _) = nth
            .and_then(|nth| layout.parts().nth(nth))
            .ok_or(ErrorCode::InvalidPartNumber)?;
        return match (part.length, offset) {
            (0, 0) => Ok(None),
            (0, _) => Err(ErrorCode::InvalidRange.into()),
            _ => Ok(Some(offset..offset + part.length)),
        };
    }
    let range = resolve_range(text(&request.headers, "range").unwrap_or_default(), layout.size())?;
    Ok(range.map(|range| range.offset..range.offset + range.length))
}
