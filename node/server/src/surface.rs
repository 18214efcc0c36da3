//! The service that a node gives to the S3 listener.

use std::convert::Infallible;
use std::error::Error;

use bytes::Bytes;
use http_body::Body;
use hyper::body::Incoming;
use hyper::service::Service;

/// Any error.
pub(crate) type BoxError = Box<dyn Error + Send + Sync>;

/// What answers S3 requests: any hyper service over the bodies of this listener that never fails.
pub trait S3Surface:
    Service<
        http::Request<Incoming>,
        Response = http::Response<Self::Body>,
        Error = Infallible,
        Future: Send + 'static,
    > + Clone
    + Send
    + Sync
    + 'static
{
    /// The body of an answer. An error breaks the connection.
    type Body: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static;
}

impl<S, B> S3Surface for S
where
    S: Service<http::Request<Incoming>, Response = http::Response<B>, Error = Infallible>
        + Clone
        + Send
        + Sync
        + 'static,
    S::Future: Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    type Body = B;
}
