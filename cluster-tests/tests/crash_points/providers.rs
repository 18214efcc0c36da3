//! Three S3 providers, each behind a fault-injecting proxy.

use std::error::Error;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use cluster_tests::s3::etag_of;
use cluster_tests::{Store, wait};
use http::{Method, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo};
use percent_encoding::percent_decode_str;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::rig::PATIENCE;

/// The backends, in the order in which they are filled.
pub(crate) const ALL: &[&str] = &["a", "b", "c"];

type Reply = Result<Response<Full<Bytes>>, Box<dyn Error + Send + Sync>>;
/// The rules, oldest first. The newest that applies decides.
type Rules = Arc<Mutex<Vec<Weak<Rule>>>>;

/// Which requests a rule is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Calls {
    All,
    /// Of attempts, not of identities, keyrings and probes.
    Puts,
    /// Likewise.
    Gets,
    Deletes,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Fault {
    /// 500, without effect.
    Error,
    /// 404, whatever is there.
    NotFound,
    /// It has its effect, and no answer comes.
    Silence,
    /// 200, and nothing is stored.
    Lie,
    /// 200 with the ETag of the half that is stored.
    Truncate,
    /// A stored bit has changed before it is read.
    Rot,
    /// 500, and the bytes are kept for [`Rule::land`].
    Late,
}

/// A fault that happens until this is dropped.
pub(crate) struct Rule {
    backends: &'static [&'static str],
    calls: Calls,
    fault: Fault,
    times: u64,
    fired: AtomicU64,
    late: Mutex<Option<(PathBuf, Vec<u8>)>>,
}

impl Rule {
    pub(crate) fn fired(&self) -> u64 {
        self.fired.load(Ordering::SeqCst)
    }

    pub(crate) async fn until_fired(&self, times: u64) {
        wait::until("a fault of a provider", PATIENCE, || async {
            let fired = self.fired();
            (fired >= times)
                .then_some(())
                .ok_or(format!("{:?} fired {fired} times", self.fault))
        })
        .await;
    }

    /// Lets the put arrive that is late.
    pub(crate) fn land(&self) {
        let (file, bytes) = self.late.lock().unwrap().take().expect("a put that is late");
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, bytes).unwrap();
    }
}

pub(crate) struct Providers {
    _proxies: JoinSet<()>,
    stores: Vec<Store>,
    rules: Rules,
}

impl Providers {
    pub(crate) async fn start() -> Self {
        let (rules, mut proxies, mut stores) = (Rules::default(), JoinSet::new(), Vec::new());
        for name in ALL {
            let store = Store::s3(name);
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let proxy = Proxy {
                name,
                provider: store.address(),
                folder: store.folder().to_owned(),
                rules: Arc::clone(&rules),
                client: Client::builder(TokioExecutor::new()).build_http(),
            };
            stores.push(store.with("endpoint", format!("http://{}", listener.local_addr().unwrap())));
            proxies.spawn(Arc::new(proxy).serve(listener));
        }
        Self {
            _proxies: proxies,
            stores,
            rules,
        }
    }

    pub(crate) fn stores(&self) -> Vec<&Store> {
        self.stores.iter().collect()
    }

    pub(crate) fn folders(&self) -> Vec<&Path> {
        self.stores.iter().map(Store::folder).collect()
    }

    #[must_use]
    pub(crate) fn always(&self, backends: &'static [&str], calls: Calls, fault: Fault) -> Arc<Rule> {
        self.add(backends, calls, fault, u64::MAX)
    }

    /// Once in all, on whichever of the backends is asked first.
    #[must_use]
    pub(crate) fn once(&self, backends: &'static [&str], calls: Calls, fault: Fault) -> Arc<Rule> {
        self.add(backends, calls, fault, 1)
    }

    fn add(&self, backends: &'static [&str], calls: Calls, fault: Fault, times: u64) -> Arc<Rule> {
        let rule = Arc::new(Rule {
            backends,
            calls,
            fault,
            times,
            fired: AtomicU64::new(0),
            late: Mutex::default(),
        });
        self.rules.lock().unwrap().push(Arc::downgrade(&rule));
        rule
    }
}

struct Proxy {
    name: &'static str,
    provider: SocketAddr,
    folder: PathBuf,
    rules: Rules,
    client: Client<HttpConnector, Full<Bytes>>,
}

impl Proxy {
    async fn serve(self: Arc<Self>, listener: TcpListener) {
        let mut connections = JoinSet::new();
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let proxy = Arc::clone(&self);
            let service = service_fn(move |request| Arc::clone(&proxy).answer(request));
            connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            while connections.try_join_next().is_some() {}
        }
    }

    async fn answer(self: Arc<Self>, request: Request<Incoming>) -> Reply {
        let (head, body) = request.into_parts();
        let request = Request::from_parts(head, Full::new(body.collect().await?.to_bytes()));
        let path = percent_decode_str(request.uri().path()).decode_utf8_lossy();
        let key = path.splitn(3, '/').nth(2).unwrap_or_default().to_owned();
        let Some(rule) = self.fire(request.method(), &key) else {
            return self.forward(request).await;
        };
        let file = self.folder.join(key);
        match rule.fault {
            Fault::Error => error(500, "InternalError"),
            Fault::NotFound => error(404, "NoSuchKey"),
            Fault::Lie => Ok(Response::default()),
            Fault::Silence => {
                // Held here, the rule would outlast its owner.
                drop(rule);
                self.forward(request).await?;
                std::future::pending().await
            }
            Fault::Truncate => {
                self.forward(request).await?;
                let whole = std::fs::read(&file)?;
                let half = &whole[..whole.len() / 2];
                std::fs::write(file, half)?;
                Ok(Response::builder()
                    .header("etag", etag_of(half))
                    .body(Full::default())?)
            }
            Fault::Rot => {
                let mut bytes = std::fs::read(&file)?;
                let middle = bytes.len() / 2;
                bytes[middle] ^= 1;
                std::fs::write(file, bytes)?;
                self.forward(request).await
            }
            Fault::Late => {
                let bytes = request.into_body().collect().await?.to_bytes();
                *rule.late.lock().unwrap() = Some((file, bytes.into()));
                error(500, "InternalError")
            }
        }
    }

    fn fire(&self, method: &Method, key: &str) -> Option<Arc<Rule>> {
        let is_attempt = key.split('/').count() == 4 && !key.starts_with(".holdfast/probe/");
        let calls = match *method {
            Method::PUT if is_attempt => Calls::Puts,
            Method::GET if is_attempt => Calls::Gets,
            Method::DELETE if is_attempt => Calls::Deletes,
            Method::POST => Calls::Deletes,
            _ => Calls::All,
        };
        let rules = self.rules.lock().unwrap();
        let rule = rules.iter().rev().filter_map(Weak::upgrade).find(|rule| {
            rule.backends.contains(&self.name)
                && [Calls::All, calls].contains(&rule.calls)
                && rule.fired() < rule.times
        })?;
        rule.fired.fetch_add(1, Ordering::SeqCst);
        Some(rule)
    }

    /// The header `host` stays, since it is signed.
    async fn forward(&self, mut request: Request<Full<Bytes>>) -> Reply {
        *request.uri_mut() = format!("http://{}{}", self.provider, request.uri()).parse()?;
        let (head, body) = self.client.request(request).await?.into_parts();
        Ok(Response::from_parts(
            head,
            Full::new(body.collect().await?.to_bytes()),
        ))
    }
}

fn error(status: u16, code: &str) -> Reply {
    let body = format!("<Error><Code>{code}</Code><Message>a scripted fault</Message></Error>");
    Ok(Response::builder().status(status).body(body.into())?)
}
