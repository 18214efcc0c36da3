//! Serves this node's disks to its peers.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use http::header::CONTENT_LENGTH;
use http::{Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use raft_types::BackendName;

use super::local::LocalDisk;
use super::wire::{self, BoxError, Call, Failure, Listed, Stat, WireBody, invalid};
use super::{DiskIo, batch};
use crate::body::Body;
use crate::download::{ByteRange, Download};
use crate::fs::Packing;
use crate::key::{BackendKey, KeyPrefix};
use crate::listing::{IncompleteId, ListRequest, Listing, Position, Target, TargetKind};
use crate::port::{Backend, GetOptions};
use crate::space::Reserve;

/// Limits the read buffer of a connection, and still lets it queue a second piece of a file.
const MAX_BUFFER: usize = 272 << 10;

/// The directories that peers may use, by backend name.
#[derive(Debug, Default)]
pub struct DiskServer {
    disks: Mutex<BTreeMap<BackendName, Disk>>,
    reserve: Reserve,
    packing: Packing,
}

#[derive(Clone, Debug)]
struct Disk {
    local: Arc<LocalDisk>,
    is_served: bool,
}

impl DiskServer {
    /// The reserve that puts leave free on these disks.
    pub fn reserve(&self) -> &Reserve {
        &self.reserve
    }

    /// Whether these disks pack small replicas.
    pub fn packing(&self) -> &Packing {
        &self.packing
    }

    /// Serves a directory from now on, whatever its identity. It is opened, or opened again, at the next request.
    pub fn offer(&self, name: &BackendName, path: &Path) {
        let local = LocalDisk::new(name, path, self.reserve.clone(), self.packing.clone());
        let disk = Disk {
            local: Arc::new(local.unguarded()),
            is_served: true,
        };
        self.disks.lock().insert(name.clone(), disk);
    }

    /// The directory of that name, which is added at `path` if it is new. Only one that `is_served` to peers packs replicas.
    pub fn register(&self, name: &BackendName, path: &Path, is_served: bool) -> Arc<LocalDisk> {
        let mut disks = self.disks.lock();
        let disk = disks.entry(name.clone()).or_insert_with(|| {
            let packing = if is_served {
                self.packing.clone()
            } else {
                Packing::default()
            };
            Disk {
                local: Arc::new(LocalDisk::new(name, path, self.reserve.clone(), packing)),
                is_served,
            }
        });
        Arc::clone(&disk.local)
    }

    /// A registered directory.
    pub fn get(&self, name: &BackendName) -> Option<Arc<LocalDisk>> {
        self.disks.lock().get(name).map(|disk| Arc::clone(&disk.local))
    }

    /// The names of the registered directories.
    pub fn names(&self) -> Vec<BackendName> {
        self.disks.lock().keys().cloned().collect()
    }

    /// Releases a directory after its last running request, even if adapters still refer to it.
    pub fn close(&self, name: &BackendName) {
        let removed = self.disks.lock().remove(name);
        if let Some(disk) = removed {
            disk.local.close();
        }
    }

    /// Answers the requests on a stream until it ends.
    pub async fn serve(self: Arc<Self>, stream: impl DiskIo) {
        let service = hyper::service::service_fn(|request| async {
            Ok::<_, Infallible>(self.answer(request).await.unwrap_or_else(Failure::into_response))
        });
        if let Err(error) = http1::Builder::new()
            .max_buf_size(MAX_BUFFER)
            .serve_connection(TokioIo::new(stream), service)
            .await
        {
            tracing::debug!(%error, "a disk connection has ended");
        }
    }

    async fn answer(&self, request: Request<Incoming>) -> Result<Response<WireBody>, Failure> {
        let name = BackendName::new(request.uri().path().trim_start_matches('/')).map_err(invalid)?;
        let disk = self.disks.lock().get(&name).cloned();
        let disk = disk
            .filter(|disk| disk.is_served)
            .ok_or_else(|| Failure::of("unavailable", "its node does not serve it yet"))?;
        dispatch(disk.local, request).await
    }
}

pub(super) async fn dispatch(
    backend: Arc<dyn Backend>,
    request: Request<Incoming>,
) -> Result<Response<WireBody>, Failure> {
    if request.headers().contains_key(batch::HEADER) {
        Ok(Response::new(batch::serve(backend, request.into_body()).await?))
    } else if request.headers().contains_key(wire::HEADER) {
        put(&*backend, request).await
    } else {
        call(&*backend, request.into_body()).await
    }
}

async fn put(backend: &dyn Backend, request: Request<Incoming>) -> Result<Response<WireBody>, Failure> {
    let Call::Put {
        key,
        length,
        replace,
        crc64,
    } = wire::from_header(request.headers()).map_err(invalid)?
    else {
        return Err(invalid("only a put has a body"));
    };
    let options = wire::put_options(replace, crc64);
    let source = Arc::new(Mutex::new(request.into_body().into_data_stream().fuse()));
    let pieces = || {
        let source = Arc::clone(&source);
        stream::poll_fn(move |context| source.lock().poll_next_unpin(context)).map_err(BoxError::from)
    };
    let stored = backend
        .put(
            &BackendKey::parse(&key).map_err(invalid)?,
            Body::from_stream(length, pieces()),
            options,
        )
        .await;
    // The sender would see a reset instead of the error if the rest were not read.
    let _ = pieces().try_for_each(async |_| Ok(())).await;
    let stored = stored?;
    Ok(Response::new(wire::to_body(&Stat::new(
        stored.size,
        stored.evidence,
    ))))
}

async fn call(backend: &dyn Backend, body: Incoming) -> Result<Response<WireBody>, Failure> {
    let parsed = |key: &str| BackendKey::parse(key).map_err(invalid);
    let folder = |prefix: &str| KeyPrefix::parse(prefix).map_err(invalid);
    let result = match wire::from_body(body).await.map_err(invalid)? {
        Call::Put { .. } => return Err(invalid("a put needs a body")),
        Call::Get { key, range } => {
            let range = range.map(|(offset, length)| {
                ByteRange::new(offset, length).ok_or_else(|| invalid("an empty range"))
            });
            let Download { head, body } = backend
                .get(
                    &parsed(&key)?,
                    GetOptions {
                        range: range.transpose()?,
                    },
                )
                .await?;
            let length = body.length();
            let frames = stream::unfold(body, |mut body| async {
                Some((body.next().await?.map(Frame::data).map_err(BoxError::from), body))
            });
            let mut response = Response::new(StreamBody::new(frames).boxed_unsync());
            response.headers_mut().insert(CONTENT_LENGTH, length.into());
            wire::to_header(&Stat::new(head.size, head.evidence), response.headers_mut());
            return Ok(response);
        }
        Call::Head { key } => {
            let head = backend.head(&parsed(&key)?).await?;
            wire::to_body(&Stat::new(head.size, head.evidence))
        }
        Call::Delete { targets } => {
            let kind = |write: Option<String>| {
                write.map_or(TargetKind::Current, |id| {
                    TargetKind::Incomplete(IncompleteId::new(id))
                })
            };
            let targets = targets.into_iter().map(|(key, write)| {
                Ok(Target {
                    key: parsed(&key)?,
                    kind: kind(write),
                })
            });
            let outcomes = backend
                .delete(&targets.collect::<Result<Vec<_>, Failure>>()?)
                .await?;
            wire::to_body(
                &outcomes
                    .into_iter()
                    .map(|outcome| outcome.err().map(Failure::from))
                    .collect::<Vec<_>>(),
            )
        }
        Call::List {
            incomplete,
            prefix,
            after,
            limit,
        } => {
            let listing = if incomplete {
                Listing::Incomplete
            } else {
                Listing::Objects
            };
            let request = ListRequest {
                listing,
                prefix: folder(&prefix)?,
                after: after.map(|(key, id)| Position { key, id }),
                limit,
            };
            let page = backend.list(&request).await?;
            let entries = page
                .entries
                .into_iter()
                .map(|entry| (entry.key.clone(), entry.position().id, entry.size));
            wire::to_body(&Listed {
                entries: entries.collect(),
                next: page.next.map(|next| (next.key, next.id)),
            })
        }
        Call::Tidy { prefix } => wire::to_body(&backend.tidy(&folder(&prefix)?).await?),
    };
    Ok(Response::new(result))
}
