//! gRPC server for the admin API.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::Connected;

use crate::caller::AdminCaller;

/// Maximum concurrent calls per connection. An admin makes one at a time.
const CALLS_PER_CONNECTION: u32 = 16;
/// Interval between keepalive pings to a silent client.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(20);
/// Timeout for a keepalive response.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);

/// A stream whose peer is an authenticated caller.
#[derive(Debug)]
pub struct CallerStream<S> {
    /// The authenticated caller.
    pub caller: AdminCaller,
    /// The stream.
    pub io: S,
}

/// Serves `routes` on `streams` until `stopped` resolves, then lets in-flight calls finish.
pub async fn serve<S>(
    routes: Routes,
    streams: impl Stream<Item = CallerStream<S>> + Send,
    stopped: impl Future<Output = ()> + Send,
) where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let served = Server::builder()
        .max_concurrent_streams(CALLS_PER_CONNECTION)
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .add_routes(routes)
        .serve_with_incoming_shutdown(streams.map(Ok::<_, io::Error>), stopped);
    if let Err(error) = served.await {
        tracing::error!(
            error = &error as &dyn std::error::Error,
            "the admin server stopped with an error"
        );
    }
}

impl<S> Connected for CallerStream<S> {
    type ConnectInfo = AdminCaller;

    fn connect_info(&self) -> AdminCaller {
        self.caller.clone()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CallerStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CallerStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
