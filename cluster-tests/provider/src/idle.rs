//! Detects a request body that has stopped arriving.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::body::{Body as HttpBody, Bytes, Frame, SizeHint};
use s3s::{Body, StdError};
use tokio::sync::Notify;
use tokio::time::{Instant, Sleep};

/// Wraps `body` so that `expired` is notified when no frame arrives for `limit`.
pub(crate) fn watch(body: Body, limit: Duration, expired: Arc<Notify>) -> Body {
    Body::http_body_unsync(Watched {
        body,
        limit,
        deadline: Box::pin(tokio::time::sleep(limit)),
        expired,
    })
}

struct Watched {
    body: Body,
    limit: Duration,
    deadline: Pin<Box<Sleep>>,
    expired: Arc<Notify>,
}

impl HttpBody for Watched {
    type Data = Bytes;
    type Error = StdError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, StdError>>> {
        let this = self.get_mut();
        let frame = Pin::new(&mut this.body).poll_frame(cx);
        if frame.is_ready() {
            this.deadline.as_mut().reset(Instant::now() + this.limit);
        } else if this.deadline.as_mut().poll(cx).is_ready() {
            this.expired.notify_one();
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
