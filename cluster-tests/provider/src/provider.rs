//! The listener, and the server behind it.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;

use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, Uri};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo};
use s3s::auth::SimpleAuth;
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{Body, HttpError};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Notify, oneshot};

use crate::front::{Front, Treatment, operation};
use crate::{ACCESS_KEY, BUCKET, SECRET_KEY, idle};

/// Connections that may wait to be accepted: tests open some hundreds at once.
const BACKLOG: u32 = 1_024;

/// A server on threads of its own, so that a test which blocks does not stop it. Dropping it closes the port and every
/// connection.
#[derive(Debug)]
pub struct Provider {
    address: SocketAddr,
    /// `None` if requests are forwarded.
    folder: Option<PathBuf>,
    connections: Arc<AtomicUsize>,
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Provider {
    /// Serves what lies in `root` on a free port of the loopback interface.
    ///
    /// # Errors
    /// The folder or the port cannot be had.
    pub fn start(root: &Path) -> io::Result<Self> {
        Self::start_at(root, (Ipv4Addr::LOCALHOST, 0).into(), Arc::new(()))
    }

    /// Serves what lies in `root` at `address`, behind `front`.
    ///
    /// # Errors
    /// The folder or the port cannot be had.
    pub fn start_at(root: &Path, address: SocketAddr, front: Arc<dyn Front>) -> io::Result<Self> {
        let folder = root.join(BUCKET);
        std::fs::create_dir_all(&folder)?;
        let files = s3s_fs::FileSystem::new(root).map_err(|error| io::Error::other(format!("{error:?}")))?;
        let mut service = S3ServiceBuilder::new(files);
        service.set_auth(SimpleAuth::from_single(ACCESS_KEY, SECRET_KEY));
        Self::listen(address, Upstream::Files(service.build()), Some(folder), front)
    }

    /// Forwards the requests that `front` passes from `address` to the S3 server at `server`. Headers are not changed,
    /// so signatures stay valid.
    ///
    /// # Errors
    /// The port cannot be bound.
    pub fn forward(server: SocketAddr, address: SocketAddr, front: Arc<dyn Front>) -> io::Result<Self> {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        let client = Client::builder(TokioExecutor::new()).build(connector);
        Self::listen(address, Upstream::Server(server, Arc::new(client)), None, front)
    }

    fn listen(
        address: SocketAddr,
        upstream: Upstream,
        folder: Option<PathBuf>,
        front: Arc<dyn Front>,
    ) -> io::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        let address = socket.local_addr()?;
        let runtime = tokio::runtime::Runtime::new()?;
        let listener = {
            let _inside = runtime.enter();
            socket.listen(BACKLOG)?
        };
        let connections = Arc::default();
        runtime.spawn(accept(listener, upstream, front, Arc::clone(&connections)));
        let (stop, stopped) = oneshot::channel();
        // A runtime cannot be dropped inside another one, where tests drop this.
        let thread = std::thread::spawn(move || {
            let _ = runtime.block_on(stopped);
        });
        Ok(Self {
            address,
            folder,
            connections,
            running: Some((stop, thread)),
        })
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The folder of its bucket: each key is a file in it.
    ///
    /// # Panics
    /// The provider forwards to another server.
    pub fn folder(&self) -> &Path {
        self.folder.as_deref().expect("a provider that serves a folder")
    }

    /// How many connections it has accepted.
    pub fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }
}

impl Drop for Provider {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

/// The server that handles the requests which a front passes.
#[derive(Clone)]
enum Upstream {
    Files(S3Service),
    Server(SocketAddr, Arc<Client<HttpConnector, Body>>),
}

impl Upstream {
    async fn call(self, mut request: Request<Body>) -> Result<Response<Body>, HttpError> {
        match self {
            Self::Files(service) => service.call(request).await,
            Self::Server(address, client) => {
                let uri = format!("http://{address}{}", request.uri());
                *request.uri_mut() = uri.parse::<Uri>().map_err(http_error)?;
                let response = client.request(request).await.map_err(http_error)?;
                Ok(response.map(Body::from))
            }
        }
    }
}

/// hyper closes the connection without a response when a service returns an error.
fn http_error(error: impl std::error::Error + Send + Sync + 'static) -> HttpError {
    HttpError::from_std_error(Box::new(error))
}

async fn accept(listener: TcpListener, upstream: Upstream, front: Arc<dyn Front>, count: Arc<AtomicUsize>) {
    loop {
        // A connection that failed before it was accepted is its client's to report.
        if let Ok((stream, _)) = listener.accept().await {
            count.fetch_add(1, Ordering::Relaxed);
            tokio::spawn(serve(stream, upstream.clone(), Arc::clone(&front)));
        }
    }
}

async fn serve(mut stream: TcpStream, upstream: Upstream, front: Arc<dyn Front>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let answers = service_fn(move |request| Box::pin(answer(request, upstream.clone(), Arc::clone(&front))));
    let connection = http1::Builder::new().serve_connection(TokioIo::new(&mut stream), answers);
    connection.await.map_err(io::Error::other)?;
    // Closing with a body unread would reset the connection, and an early answer with it.
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
    Ok(())
}

async fn answer(
    request: Request<Incoming>,
    upstream: Upstream,
    front: Arc<dyn Front>,
) -> Result<Response<Body>, HttpError> {
    let (head, mut body) = request.map(Body::from).into_parts();
    let metered = front.meter().map(|meter| meter.open(&head.method));
    if let Some(metered) = &metered {
        body = metered.count_request_body(body);
    }
    let operation = operation(&head);
    let treatment = front.before(&head);
    if let Treatment::Delay(delay) = treatment {
        tokio::time::sleep(delay).await;
    }
    let response = if let Treatment::Answer(status, text) = treatment {
        // Who waits to be asked for its body is not asked.
        if !head.headers.contains_key("expect") {
            while let Some(Ok(_)) = body.frame().await {}
        }
        let response = Response::builder().status(status).body(Body::from(text));
        response.map_err(http_error)?
    } else {
        let expired = Arc::new(Notify::new());
        if let Some(limit) = front.idle_timeout() {
            body = idle::watch(body, limit, Arc::clone(&expired));
        }
        let call = Box::pin(upstream.call(Request::from_parts(head, body)));
        tokio::select! {
            response = call => response?,
            () = expired.notified() => return Err(http_error(io::Error::from(io::ErrorKind::TimedOut))),
        }
    };
    let (mut head, mut body) = response.into_parts();
    front.after(operation, &mut head);
    if let Some(metered) = metered {
        body = metered.count_response_body(body);
    }
    Ok(Response::from_parts(head, body))
}
