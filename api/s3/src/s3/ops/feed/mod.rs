//! GetBucketChanges: a long poll on the change feed.

mod listen;
mod reader;

use std::sync::Arc;
use std::time::Duration;

use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderValue, StatusCode};
use raft_types::MillisUtc;
use raft_types::history::Point;
use serde_json::json;
use tokio::time::Instant;

use self::reader::{Reader, expired};
use super::{Call, parameter};
use crate::port::ObjectGateway;
use crate::port::feed::FeedCursor;
use crate::s3::error::S3Error;
use crate::s3::reply::{Content, Reply};

pub(super) use listen::listen;
pub(crate) use reader::Waiters;

const DEFAULT_WAIT_SECONDS: u32 = 20;
const MAX_WAIT_SECONDS: u32 = 60;
/// Likely mistakes for `after`. Ignoring one would skip events without an error.
const MISNAMED_CURSORS: [&str; 5] = ["cursor", "Cursor", "continuation-token", "marker", "start-after"];

pub(super) async fn get_changes<G: ObjectGateway>(call: Call<'_, G>) -> Result<Reply<G::ReadBody>, S3Error> {
    for name in MISNAMED_CURSORS {
        if let Some(value) = call.query.get(name) {
            return Err(S3Error::invalid_argument(
                name,
                value,
                "Pass the cursor as `after`.",
            ));
        }
    }
    let wait = parameter::number(call.query, "wait")?.unwrap_or(DEFAULT_WAIT_SECONDS);
    let deadline = Instant::now() + Duration::from_secs(wait.min(MAX_WAIT_SECONDS).into());
    let limit = parameter::limit(call.query, "max-keys", parameter::MAX_PAGE)?.max(1);

    // A cursor proves that this user could list this prefix then, so no reader gets keys that were deleted earlier.
    let service = call.service;
    let tokens = &service.config.token_key;
    let user = Arc::clone(call.caller.user());
    let query = call.query;
    let scope = [
        "?changes",
        call.bucket()?.as_str(),
        query.get("prefix").unwrap_or_default(),
        &*user,
    ];
    let after = match query.get("after") {
        Some(token) => Some(
            tokens
                .open(&scope, token)
                .as_deref()
                .and_then(decode)
                .ok_or_else(expired)?,
        ),
        None => None,
    };

    let mut reader = Reader::open(call, after, limit).await?;
    while after.is_some() && reader.page.events.is_empty() && Instant::now() < deadline {
        reader.admit()?;
        if !reader.read_next(deadline).await? {
            break;
        }
    }
    let page = &reader.page;
    let records: Vec<_> = page
        .events
        .iter()
        .map(|(number, event)| reader.record(*number, event))
        .collect();
    let body = json!({
        "Records": records,
        "Cursor": tokens.seal(&scope, &encode(page.cursor)),
        "IsTruncated": page.is_truncated,
    });
    Ok(uncached(
        "application/json",
        Content::Whole(body.to_string().into()),
    ))
}

fn encode(cursor: FeedCursor) -> String {
    let mut text = format!("{}.{}.{}", cursor.incarnation, cursor.feed, cursor.next);
    text.extend(
        cursor
            .last
            .map(|last| format!(".{}.{}", last.position, last.time.0)),
    );
    text
}

fn decode(text: &str) -> Option<FeedCursor> {
    let mut parts = text.split('.');
    Some(FeedCursor {
        incarnation: parts.next()?.parse().ok()?,
        feed: parts.next()?.parse().ok()?,
        next: parts.next()?.parse().ok()?,
        last: match parts.next() {
            Some(position) => Some(Point {
                position: position.parse().ok()?,
                time: MillisUtc(parts.next()?.parse().ok()?),
            }),
            None => None,
        },
    })
}

fn uncached<R>(content_type: &'static str, content: Content<R>) -> Reply<R> {
    let mut reply = Reply::empty(StatusCode::OK);
    reply
        .headers
        .insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    reply
        .headers
        .insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    reply.content = content;
    reply
}
