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

use crate::port::{Admin, AdminCaller, AdminGateway};
use crate::service::AdminService;
use crate::wire::admin_server::AdminServer;

/// Maximum concurrent calls per connection. An admin makes one at a time.
const CALLS_PER_CONNECTION: u32 = 16;
/// Interval between keepalive pings to a silent client.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(20);
/// Timeout for a keepalive response.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);

/// A stream whose peer is an authenticated admin.
#[derive(Debug)]
pub struct AdminStream<S> {
    /// The authenticated admin.
    pub admin: Admin,
    /// The stream.
    pub io: S,
}

/// Like [`AdminStream`], with the caller's role and credential.
#[derive(Debug)]
pub struct CallerStream<S> {
    /// The authenticated caller.
    pub caller: AdminCaller,
    /// The stream.
    pub io: S,
}

/// Serves calls on `streams` until `stopped` resolves, then lets in-flight calls finish.
pub async fn serve<G, S>(
    gateway: G,
    streams: impl Stream<Item = AdminStream<S>> + Send,
    stopped: impl Future<Output = ()> + Send,
) where
    G: AdminGateway,
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    serve_with_routes(gateway, Routes::default(), streams, stopped).await;
}

/// Like [`serve`], and also serves the services in `routes` on the same authenticated streams.
pub async fn serve_with_routes<G, S>(
    gateway: G,
    routes: Routes,
    streams: impl Stream<Item = AdminStream<S>> + Send,
    stopped: impl Future<Output = ()> + Send,
) where
    G: AdminGateway,
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    serve_routes(with_admin_service(gateway, routes), streams, stopped).await;
}

/// Like [`serve`], for exactly the services in `routes`.
pub async fn serve_routes<S>(
    routes: Routes,
    streams: impl Stream<Item = AdminStream<S>> + Send,
    stopped: impl Future<Output = ()> + Send,
) where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    serve_callers(routes, streams, stopped).await;
}

/// Like [`serve_routes`], for any stream that identifies its caller.
pub async fn serve_callers<S>(
    routes: Routes,
    streams: impl Stream<Item = S> + Send,
    stopped: impl Future<Output = ()> + Send,
) where
    S: Connected + AsyncRead + AsyncWrite + Send + Unpin + 'static,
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

/// Adds the `Admin` service to `routes`. Each request needs the authenticated [`Admin`] in its extensions.
pub fn with_admin_service<G: AdminGateway>(gateway: G, routes: Routes) -> Routes {
    routes.add_service(AdminServer::new(AdminService(gateway)))
}

impl<S> Connected for AdminStream<S> {
    type ConnectInfo = Admin;

    fn connect_info(&self) -> Admin {
        self.admin.clone()
    }
}

impl<S> Connected for CallerStream<S> {
    type ConnectInfo = AdminCaller;

    fn connect_info(&self) -> AdminCaller {
        self.caller.clone()
    }
}

/// Forwards reads and writes to the field `io`.
macro_rules! forward_io {
    ($stream:ident) => {
        impl<S: AsyncRead + Unpin> AsyncRead for $stream<S> {
            fn poll_read(
                mut self: Pin<&mut Self>,
                context: &mut Context<'_>,
                buffer: &mut ReadBuf<'_>,
            ) -> Poll<io::Result<()>> {
                Pin::new(&mut self.io).poll_read(context, buffer)
            }
        }

        impl<S: AsyncWrite + Unpin> AsyncWrite for $stream<S> {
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
    };
}

forward_io!(AdminStream);
forward_io!(CallerStream);
