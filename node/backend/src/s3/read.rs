//! Gets and heads.

use std::ops::Range;
use std::sync::Arc;

use futures_util::TryStreamExt;
use http_body_util::BodyDataStream;

use super::S3Backend;
use crate::download::{ByteRange, Download, ReadBody};
use crate::error::{Error, ErrorKind, Operation, Result};
use crate::key::BackendKey;
use crate::port::{Evidence, Head};

/// A body up to this length is handed out whole: its reader needs a whole chunk before it can do anything.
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
            return Err(short(ErrorKind::corrupt("no body is as long as the range wants")));
        }
        let request = self
            .client
            .get_object()
            .bucket(&self.options.bucket)
            .key(key.as_str());
        let request =
            request.set_range(bounds.map(|bounds| format!("bytes={}-{}", bounds.start, bounds.end - 1)));
        let answer = self.answer(Operation::Get, request.send()).await?;

        let (given, size) = match answer.content_range() {
            Some(text) => content_range(text).ok_or_else(|| garbled("the answer names no valid range"))?,
            None => {
                let size = self.size(Operation::Get, answer.content_length)?;
                (0..size, size)
            }
        };
        if given != ByteRange::resolve(range, size).map_err(short)? {
            return Err(garbled("the answer is of another range than was asked for"));
        }
        let head = Head {
            size,
            evidence: Evidence::None,
            version: self.version(answer.version_id()),
        };
        let (name, of) = (Arc::clone(&self.name), key.clone());
        let pieces = BodyDataStream::new(answer.body.into_inner()).map_err(move |cause| {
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
        let request = self
            .client
            .head_object()
            .bucket(&self.options.bucket)
            .key(key.as_str());
        let answer = self.answer(Operation::Head, request.send()).await?;
        Ok(Head {
            size: self.size(Operation::Head, answer.content_length)?,
            evidence: Evidence::None,
            version: self.version(answer.version_id()),
        })
    }

    pub(super) fn size(&self, operation: Operation, told: Option<i64>) -> Result<u64> {
        let size = told.and_then(|size| u64::try_from(size).ok());
        size.ok_or_else(|| self.garbled(operation, "the answer names no length"))
    }
}

/// The part and the size of the whole, from `bytes 0-9/100`.
fn content_range(text: &str) -> Option<(Range<u64>, u64)> {
    let (part, size) = text.strip_prefix("bytes ")?.split_once('/')?;
    let (first, last) = part.split_once('-')?;
    let end = last.parse::<u64>().ok()?.checked_add(1)?;
    Some((first.parse().ok()?..end, size.parse().ok()?))
}
