//! The response body, and the cleanup that runs when it ends.

use std::pin::Pin;
use std::task::{Context, Poll};

use api_s3::port::RequestId;
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use http_body_util::Full;
use pin_project_lite::pin_project;
use raft_trace::Span;

use super::BoxError;
use super::activity::InFlight;
use super::request::RequestGuard;
use super::stream_stalls;
use crate::lifecycle::ConsoleBody;
use crate::telemetry::step_of_request;

pin_project! {
    /// The body of a response. The request counts as running until this is dropped.
    pub struct AnswerBody<B> {
        #[pin]
        content: Content<B>,
        // The part of the latest chunk that is not passed on yet.
        rest: Bytes,
        in_flight: InFlight,
        counted: Option<RequestGuard>,
    }
}

pin_project! {
    #[project = ContentProjection]
    enum Content<B> {
        Own { body: Full<Bytes> },
        Console { body: ConsoleBody },
        Surface { #[pin] body: B, request: RequestId, span: Span },
    }
}

impl<B> AnswerBody<B> {
    /// A response from one of the listener's own routes.
    pub(super) fn own(body: Full<Bytes>, in_flight: InFlight) -> Self {
        Self {
            content: Content::Own { body },
            rest: Bytes::new(),
            in_flight,
            counted: None,
        }
    }

    /// A response from the web console.
    pub(super) fn console(body: ConsoleBody, in_flight: InFlight, counted: RequestGuard) -> Self {
        Self {
            content: Content::Console { body },
            rest: Bytes::new(),
            in_flight,
            counted: Some(counted),
        }
    }

    /// A response from the S3 service.
    pub(super) fn surface(
        body: B,
        in_flight: InFlight,
        counted: RequestGuard,
        request: RequestId,
        span: Span,
    ) -> Self {
        Self {
            content: Content::Surface { body, request, span },
            rest: Bytes::new(),
            in_flight,
            counted: Some(counted),
        }
    }
}

impl<B> Body for AnswerBody<B>
where
    B: Body<Data = Bytes>,
    B::Error: Into<BoxError>,
{
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = self.project();
        stream_stalls::chunk_polled();
        let mut frame = match this.content.project() {
            _ if !this.rest.is_empty() => Poll::Ready(Some(Ok(Frame::data(std::mem::take(this.rest))))),
            ContentProjection::Own { body } => Pin::new(body)
                .poll_frame(context)
                .map(|frame| frame.map(|frame| frame.map_err(|never| match never {}))),
            ContentProjection::Console { body } => Pin::new(body).poll_frame(context).map_err(Into::into),
            ContentProjection::Surface { body, request, span } => step_of_request(*request, || {
                let _entered = span.enter();
                body.poll_frame(context)
                    .map(|frame| frame.map(|frame| frame.map_err(Into::into)))
            }),
        };
        if let Poll::Ready(Some(Ok(frame))) = &mut frame {
            let largest = stream_stalls::largest_chunk();
            if let Some(data) = frame.data_mut().filter(|data| data.len() > largest) {
                *this.rest = data.split_off(largest);
            }
            stream_stalls::chunk_sent();
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        match &self.content {
            _ if !self.rest.is_empty() => false,
            Content::Own { body } => body.is_end_stream(),
            Content::Console { body } => body.is_end_stream(),
            Content::Surface { body, .. } => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.content {
            _ if !self.rest.is_empty() => SizeHint::default(),
            Content::Own { body } => body.size_hint(),
            Content::Console { body } => body.size_hint(),
            Content::Surface { body, .. } => body.size_hint(),
        }
    }
}
