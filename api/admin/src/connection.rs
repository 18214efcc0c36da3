//! A client's connection to the admin API.

use std::future::{Ready, ready};
use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use crate::error::{CallError, with_causes};
use crate::proto::admin_client::AdminClient;

/// HTTP/2 requires an authority; the server ignores it.
const ORIGIN: &str = "http://admin.holdfast.internal";
/// Interval between keepalive pings to a silent node.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// Timeout for a keepalive response.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection to one node, over one stream.
#[derive(Clone, Debug)]
pub struct AdminConnection(Channel);

impl AdminConnection {
    /// Connects over a stream on which the node has authenticated the caller as an admin.
    ///
    /// # Errors
    /// The other end does not speak HTTP/2.
    pub async fn over(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> Result<Self, CallError> {
        let endpoint = Endpoint::from_static(ORIGIN)
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT);
        let connected = endpoint.connect_with_connector(Once(Some(stream))).await;
        match connected {
            Ok(channel) => Ok(Self(channel)),
            Err(error) => Err(CallError::Broken(with_causes(&Status::from_error(error.into())))),
        }
    }

    /// The channel for a client in [`proto`](crate::proto). The client's errors convert into [`CallError`].
    pub fn channel(&self) -> Channel {
        self.0.clone()
    }

    /// A client of the `Admin` service.
    pub fn admin(&self) -> AdminClient<Channel> {
        AdminClient::new(self.channel())
    }
}

/// A connector that yields a single stream and never reconnects.
struct Once<S>(Option<S>);

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> tower::Service<Uri> for Once<S> {
    type Response = TokioIo<S>;
    type Error = io::Error;
    type Future = Ready<io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let stream = self.0.take();
        let lost = || {
            io::Error::new(
                io::ErrorKind::NotConnected,
                "the node closed the connection; its log says why. It refuses a certificate that has expired, is not an \
                 admin's, or is from a CA that it does not trust, as after `keys shut-out`; `holdfast pki issue` makes a \
                 new one. If the certificate is valid, compare the address with `cluster.admin_addr`",
            )
        };
        ready(stream.map(TokioIo::new).ok_or_else(lost))
    }
}
