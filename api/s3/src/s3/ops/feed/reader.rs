//! Follows a feed for one request. Each page is authenticated and authorized again, and no view is held in between.

use std::future::pending;
use std::sync::{Arc, Weak};

use futures_util::FutureExt as _;
use http::StatusCode;
use parking_lot::Mutex;
use raft_types::feed::FeedEvent;
use serde_json::Value;
use tokio::time::{Instant, sleep_until};

use crate::port::feed::{ChangePage, FeedCursor, ReadChanges, SharedListener};
use crate::port::{Caller, ObjectGateway, Operation, RequestInfo};
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;
use crate::s3::event_record::event_record;
use crate::s3::ops::Call;
use crate::s3::service::Inner;

const MAX_WAITERS: usize = 512;
const MAX_WAITERS_PER_USER: usize = 64;

/// The user of each request that waits on this node.
#[derive(Default)]
pub(crate) struct Waiters(Mutex<Vec<Weak<str>>>);

impl Waiters {
    /// Counts a request until the result is dropped.
    fn enter(&self, user: &str) -> Result<Arc<str>, S3Error> {
        let mut waiters = self.0.lock();
        waiters.retain(|waiter| waiter.strong_count() > 0);
        let of_user = waiters
            .iter()
            .filter_map(Weak::upgrade)
            .filter(|other| **other == *user)
            .count();
        if waiters.len() >= MAX_WAITERS || of_user >= MAX_WAITERS_PER_USER {
            let message = format!(
                "At most {MAX_WAITERS} requests can wait for changes on a node, and {MAX_WAITERS_PER_USER} per user. \
                 Close some, or poll with wait=0."
            );
            return Err(S3Error::with_message(ErrorCode::SlowDown, message));
        }
        let permit = Arc::<str>::from(user);
        waiters.push(Arc::downgrade(&permit));
        Ok(permit)
    }
}

pub(super) fn expired() -> S3Error {
    let message = "The changes after this cursor are no longer available, or it is for another bucket, prefix or user. \
                   Get a new cursor, list the bucket, and continue from that cursor.";
    S3Error::with_message(ErrorCode::InvalidArgument, message)
        .named("ExpiredCursor")
        .with_status(StatusCode::GONE)
}

pub(super) struct Reader<G> {
    /// The latest page.
    pub(super) page: ChangePage,
    service: Arc<Inner<G>>,
    caller: Caller,
    info: RequestInfo,
    request: ReadChanges,
    listener: Option<SharedListener>,
    permit: Option<Arc<str>>,
}

impl<G: ObjectGateway> Reader<G> {
    /// Reads the first page.
    pub(super) async fn open(
        call: Call<'_, G>,
        after: Option<FeedCursor>,
        limit: u32,
    ) -> Result<Self, S3Error> {
        let request = ReadChanges {
            bucket: call.bucket()?.clone(),
            prefix: call.query.get("prefix").unwrap_or_default().to_owned(),
            after,
            limit,
        };
        let service = Arc::clone(call.service);
        let page = service
            .gateway
            .read_changes(call.view, call.caller.clone(), request.clone())
            .await?;
        Ok(Self {
            page: page.ok_or_else(expired)?,
            service,
            caller: call.caller,
            info: RequestInfo {
                id: call.id,
                operation: Operation::GetBucketChanges,
            },
            request,
            listener: call.parts.extensions.get::<SharedListener>().cloned(),
            permit: None,
        })
    }

    /// Moves the request from the listener's limit to that of the waiters.
    pub(super) fn admit(&mut self) -> Result<(), S3Error> {
        if self.permit.is_none() {
            self.permit = Some(self.service.waiters.enter(self.caller.user())?);
        }
        if let Some(listener) = &self.listener {
            listener.release_slot();
        }
        Ok(())
    }

    /// Waits for a change or the deadline, and reads the next page. Returns `false` instead if the node is stopping.
    pub(super) async fn read_next(&mut self, deadline: Instant) -> Result<bool, S3Error> {
        let gateway = &self.service.gateway;
        let draining = match &self.listener {
            Some(listener) => listener.draining(),
            None => pending::<()>().boxed(),
        };
        tokio::select! {
            biased;
            () = draining => return Ok(false),
            () = std::future::ready(()), if self.page.is_truncated => {}
            () = gateway.await_changes(self.page.bucket_id, self.page.cursor) => {}
            () = sleep_until(deadline) => {}
        }
        let caller = self.caller.clone();
        let (view, credential) = gateway
            .identify(gateway.begin(&self.info), caller.access_key())
            .await?;
        gateway.confirm_session(&view, &caller)?;
        let is_same_key = credential
            .is_some_and(|now| now.user == *caller.user() && now.secret.is(&caller.credential().secret));
        if !is_same_key && caller.session().is_none() {
            return Err(ErrorCode::AccessDenied.into());
        }
        self.request.after = Some(self.page.cursor);
        let page = gateway.read_changes(view, caller, self.request.clone()).await?;
        self.page = page.ok_or_else(expired)?;
        Ok(true)
    }

    pub(super) fn record(&self, number: u64, event: &FeedEvent) -> Value {
        event_record(
            &self.page.bucket,
            self.service.config.region.as_deref(),
            "",
            number,
            event,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiters_are_limited_per_user_and_node() {
        let waiters = Waiters::default();
        let mut permits = Vec::new();
        for index in 0..MAX_WAITERS / MAX_WAITERS_PER_USER {
            let user = index.to_string();
            permits.extend((0..MAX_WAITERS_PER_USER).map(|_| waiters.enter(&user).unwrap()));
            assert!(waiters.enter(&user).is_err());
        }
        assert!(waiters.enter("other").is_err());
        permits.pop();
        assert!(waiters.enter("other").is_ok());
    }
}
