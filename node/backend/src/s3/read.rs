//! Gets and heads.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryStreamExt;
use http::header::{CONTENT_LENGTH, CONTENT_RANGE};
use http::{HeaderMap, Method};
use http_body_util::BodyDataStream;

use super::S3Backend;
use super::direct::{Call, header};
use super::versions::VERSION_ID;
use crate::download::{ByteRange, Download, ReadBody};
use crate::error::{Error, ErrorKind, Operation, Result};
use crate::key::BackendKey;
use crate::port::{Evidence, Head};

/// Bodies up to this size are returned in one piece, because the reader needs a complete chunk before it can proceed.
const WHOLE: u64 = 64 << 10;

impl S3Backend {
    pub(super) async fn read(&self, key: &BackendKey, range: Option<ByteRange>) -> Result<Download> {
        let garbled = |what| self.garbled(Operation::Get, what);
        let short = |kind| self.error(kind, Operation::Get);
        let bounds = range.map(ByteRange::bounds);
        // Providers count in 63 bits, and would call the request malformed.
        if bounds
            .as_ref()
            .is_some_and(|bounds| i64::try_from(bounds.end).is_err())
        {
            return Err(short(ErrorKind::corrupt(
                "the requested range exceeds the maximum object size",
            )));
        }
        let wanted = bounds.map(|bounds| format!("bytes={}-{}", bounds.start, bounds.end - 1));
        let call = Call {
            method: Method::GET,
            key,
            headers: &[("range", wanted.as_deref())],
            body: Bytes::new(),
        };
        let (answer, body) = self.call(Operation::Get, call).await?.into_parts();

        let (given, size) = match header(&answer.headers, CONTENT_RANGE) {
            Some(text) => {
                content_range(text).ok_or_else(|| garbled("the response has no valid Content-Range"))?
            }
            None => {
                let size = self.size(Operation::Get, content_length(&answer.headers))?;
                (0..size, size)
            }
        };
        if given != ByteRange::resolve(range, size).map_err(short)? {
            return Err(garbled("the response range differs from the requested range"));
        }
        let head = Head {
            size,
            evidence: Evidence::None,
            version: self.version(header(&answer.headers, VERSION_ID)),
        };
        let name = Arc::clone(&self.name);
        let of = key.clone();
        let pieces = BodyDataStream::new(body).map_err(move |cause| {
            Error::new(ErrorKind::Unavailable, Operation::Get, &name)
                .with_key(&of)
                .with_source(cause)
        });
        let mut body = ReadBody::from_stream(given.end - given.start, Box::pin(pieces), &self.name, key);
        if body.length() <= WHOLE {
            body = ReadBody::from_bytes(body.collect().await?);
        }
        Ok(Download { head, body })
    }

    pub(super) async fn read_head(&self, key: &BackendKey) -> Result<Head> {
        let call = Call {
            method: Method::HEAD,
            key,
            headers: &[],
            body: Bytes::new(),
        };
        let answer = self.call_for_headers(Operation::Head, call).await?;
        Ok(Head {
            size: self.size(Operation::Head, content_length(&answer))?,
            evidence: Evidence::None,
            version: self.version(header(&answer, VERSION_ID)),
        })
    }

    pub(super) fn size(&self, operation: Operation, told: Option<i64>) -> Result<u64> {
        let size = told.and_then(|size| u64::try_from(size).ok());
        size.ok_or_else(|| self.garbled(operation, "the response has no valid Content-Length"))
    }
}

fn content_length(headers: &HeaderMap) -> Option<i64> {
    header(headers, CONTENT_LENGTH)?.parse().ok()
}

/// Parses the range and the total size from a value such as `bytes 0-9/100`.
fn content_range(text: &str) -> Option<(Range<u64>, u64)> {
    let (part, size) = text.strip_prefix("bytes ")?.split_once('/')?;
    let (first, last) = part.split_once('-')?;
    let end = last.parse::<u64>().ok()?.checked_add(1)?;
    Some((first.parse().ok()?..end, size.parse().ok()?))
}
