//! Another node's disk as a [`Backend`].

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use futures_util::future::BoxFuture;
use futures_util::{TryFutureExt, TryStreamExt};
use http::{Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Body as _, Incoming};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use raft_types::BackendName;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncWrite};

use super::batch::Batcher;
use super::wire::{self, BoxError, Call, Failure, Listed, SendRequest, Stat, WireBody};
use super::write_limit::WriteLimit;
use crate::body::Body;
use crate::capabilities::Capabilities;
use crate::download::{Download, ReadBody};
use crate::error::{Error, ErrorKind, Operation, Result};
use crate::key::{BackendKey, KeyPrefix};
use crate::listing::{
    Entry, EntryKind, IncompleteId, ListRequest, Listing, Page, Position, Target, TargetKind,
};
use crate::port::{Backend, GetOptions, Head, PutMode, PutOptions, Reply, Stored};

const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_IDLE: usize = 64;

/// A stream to the node that serves a disk.
pub trait DiskIo: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> DiskIo for T {}

impl Connection for Box<dyn DiskIo> {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

/// Opens such a stream.
pub type Connect = Arc<dyn Fn() -> BoxFuture<'static, io::Result<Box<dyn DiskIo>>> + Send + Sync>;

/// Another node's disk, with its own connection pool.
pub struct RemoteDisk {
    name: Arc<BackendName>,
    send: SendRequest,
    batcher: Batcher,
}

impl RemoteDisk {
    /// Does not connect yet.
    pub fn new(name: BackendName, connect: Connect) -> Self {
        let limited = |stream: Box<dyn DiskIo>| TokioIo::<Box<dyn DiskIo>>::new(Box::new(WriteLimit(stream)));
        let connector = tower::service_fn(move |_| connect().map_ok(limited));
        let mut pool = Client::builder(TokioExecutor::new());
        let pool = pool
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(MAX_IDLE)
            .build(connector);
        let name = Arc::new(name);
        let send: SendRequest = Arc::new(move |request| pool.request(request));
        let batcher = Batcher::new(Arc::clone(&name), Arc::clone(&send));
        Self { name, send, batcher }
    }

    fn unavailable(&self, operation: Operation, cause: impl Into<BoxError>) -> Error {
        Error::new(ErrorKind::Unavailable, operation, &self.name).with_source(cause)
    }

    async fn send(
        &self,
        operation: Operation,
        call: &Call,
        bytes: Option<WireBody>,
    ) -> Result<Response<Incoming>> {
        let mut request = Request::post(format!("http://node/{}", self.name));
        if let (Some(headers), Some(_)) = (request.headers_mut(), &bytes) {
            wire::to_header(call, headers);
        }
        let request = request
            .body(bytes.unwrap_or_else(|| wire::to_body(call)))
            .map_err(|error| self.unavailable(operation, error))?;
        let response = (self.send)(request).await.map_err(|error| {
            let is_unsent = error.is_connect();
            let error = self.unavailable(operation, error);
            if is_unsent { error.unsent() } else { error }
        })?;
        if response.status().is_success() {
            return Ok(response);
        }
        let failure: Failure = wire::from_body(response.into_body())
            .await
            .map_err(|error| self.unavailable(operation, error))?;
        Err(failure.into_error(operation, &self.name))
    }

    async fn call<T: DeserializeOwned>(
        &self,
        operation: Operation,
        call: Call,
        bytes: Option<WireBody>,
    ) -> Result<T> {
        let response = self.send(operation, &call, bytes).await?;
        wire::from_body(response.into_body())
            .await
            .map_err(|error| self.unavailable(operation, error))
    }
}

fn head(stat: &Stat) -> Head {
    Head {
        size: stat.size,
        evidence: stat.evidence(),
        version: None,
    }
}

fn stored(stat: &Stat) -> Stored {
    Stored {
        size: stat.size,
        evidence: stat.evidence(),
        version: None,
    }
}

impl Backend for RemoteDisk {
    fn name(&self) -> &Arc<BackendName> {
        &self.name
    }

    fn capabilities(&self) -> Capabilities {
        crate::fs::CAPABILITIES
    }

    fn put<'a>(&'a self, key: &'a BackendKey, body: Body, options: PutOptions) -> Reply<'a, Stored> {
        Box::pin(async move {
            let replace = options.mode == PutMode::Replace;
            let crc64 = options.checksum.map(|crc| crc.0);
            let call = Call::Put {
                key: key.as_str().to_owned(),
                length: body.length(),
                replace,
                crc64,
            };
            let failure = Arc::new(Mutex::new(None));
            let failed = Arc::clone(&failure);
            let bytes = match body.into_memory() {
                Ok(bytes) => {
                    if let Some(result) = self.batcher.call(&call, &bytes).await {
                        let (stat, _) = result.map_err(|error| error.with_key(key))?;
                        return Ok(stored(&stat));
                    }
                    wire::whole(bytes)
                }
                // A stream is chunked, so the other node sees its end only if it has not failed.
                Err(body) => {
                    let frames = body.map_ok(Frame::data).map_err(move |error| {
                        *failed.lock() = Some(error);
                        BoxError::from("the body has failed")
                    });
                    StreamBody::new(frames).boxed_unsync()
                }
            };
            let result = self.call::<Stat>(Operation::Put, call, Some(bytes)).await;
            let stat = result.map_err(|error| {
                let own = failure
                    .lock()
                    .take()
                    .map(|own| Error::new(ErrorKind::Body(own), Operation::Put, &self.name));
                own.unwrap_or(error).with_key(key)
            })?;
            Ok(stored(&stat))
        })
    }

    fn get<'a>(&'a self, key: &'a BackendKey, options: GetOptions) -> Reply<'a, Download> {
        Box::pin(async move {
            let call = Call::Get {
                key: key.as_str().to_owned(),
                range: options.range.map(|range| (range.offset(), range.length())),
            };
            if let Some(result) = self.batcher.call(&call, &[]).await {
                let (stat, data) = result.map_err(|error| error.with_key(key))?;
                return Ok(Download {
                    head: head(&stat),
                    body: ReadBody::from_bytes(data),
                });
            }
            let response = self
                .send(Operation::Get, &call, None)
                .await
                .map_err(|error| error.with_key(key))?;
            let stat: Stat = wire::from_header(response.headers())
                .map_err(|error| self.unavailable(Operation::Get, error))?;
            let length = response
                .body()
                .size_hint()
                .exact()
                .ok_or_else(|| self.unavailable(Operation::Get, "the response has no length"))?;
            let name = Arc::clone(&self.name);
            let pieces = response.into_body().into_data_stream().map_err(move |error| {
                Error::new(ErrorKind::Unavailable, Operation::Get, &name).with_source(error)
            });
            Ok(Download {
                head: head(&stat),
                body: ReadBody::from_stream(length, Box::pin(pieces), &self.name, key),
            })
        })
    }

    fn head<'a>(&'a self, key: &'a BackendKey) -> Reply<'a, Head> {
        Box::pin(async move {
            let call = Call::Head {
                key: key.as_str().to_owned(),
            };
            let batched = self.batcher.call(&call, &[]).await;
            let stat = match batched {
                Some(result) => result.map(|(stat, _)| stat),
                None => self.call::<Stat>(Operation::Head, call, None).await,
            };
            stat.map(|stat| head(&stat)).map_err(|error| error.with_key(key))
        })
    }

    fn delete<'a>(&'a self, targets: &'a [Target]) -> Reply<'a, Vec<Result<()>>> {
        Box::pin(async move {
            Target::check_batch(targets, &self.name)?;
            let write = |target: &Target| {
                if let TargetKind::Incomplete(id) = &target.kind {
                    Some(id.as_str().to_owned())
                } else {
                    None
                }
            };
            // A disk keeps no versions, so a version's target is not sent.
            let is_stored = |target: &&Target| !matches!(target.kind, TargetKind::Version(_));
            let sent = targets
                .iter()
                .filter(is_stored)
                .map(|target| (target.key.as_str().to_owned(), write(target)));
            let mut failures = self
                .call::<Vec<Option<Failure>>>(
                    Operation::Delete,
                    Call::Delete {
                        targets: sent.collect(),
                    },
                    None,
                )
                .await?
                .into_iter();
            let outcome = |target: &Target| match is_stored(&target).then(|| failures.next()) {
                None => Err(Error::new(
                    ErrorKind::invalid("a disk keeps no versions"),
                    Operation::Delete,
                    &self.name,
                )
                .with_key(&target.key)),
                Some(Some(None)) => Ok(()),
                Some(Some(Some(failure))) => Err(failure
                    .into_error(Operation::Delete, &self.name)
                    .with_key(&target.key)),
                Some(None) => Err(self.unavailable(Operation::Delete, "the response is too short")),
            };
            Ok(targets.iter().map(outcome).collect())
        })
    }

    fn list<'a>(&'a self, request: &'a ListRequest) -> Reply<'a, Page> {
        let incomplete = request.listing == Listing::Incomplete;
        let after = request.after.clone().map(|after| (after.key, after.id));
        let call = Call::List {
            incomplete,
            prefix: request.prefix.as_str().to_owned(),
            after,
            limit: request.limit,
        };
        Box::pin(
            self.call(Operation::List, call, None)
                .map_ok(|Listed { entries, next }| {
                    let kind = |write: Option<String>| {
                        write.map_or(EntryKind::Object(None), |id| {
                            EntryKind::Incomplete(IncompleteId::new(id))
                        })
                    };
                    Page {
                        entries: entries
                            .into_iter()
                            .map(|(key, write, size)| Entry {
                                key,
                                size,
                                kind: kind(write),
                            })
                            .collect(),
                        next: next.map(|(key, id)| Position { key, id }),
                    }
                }),
        )
    }

    fn tidy<'a>(&'a self, prefix: &'a KeyPrefix) -> Reply<'a, ()> {
        Box::pin(self.call(
            Operation::Tidy,
            Call::Tidy {
                prefix: prefix.as_str().to_owned(),
            },
            None,
        ))
    }
}

impl fmt::Debug for RemoteDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemoteDisk")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}
