//! Serves this node's disks to its peers.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use http::header::CONTENT_LENGTH;
use http::{Request, Response, StatusCode};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use raft_types::BackendName;
use raft_types::checksum::Crc64;
use tokio::sync::OnceCell;

use super::DiskIo;
use super::wire::{self, BoxError, Call, Failure, Listed, Stat, WireBody};
use crate::body::Body;
use crate::download::{ByteRange, Download};
use crate::fs::{FsBackend, FsOptions, Packing, RootPolicy};
use crate::key::{BackendKey, KeyPrefix};
use crate::listing::{IncompleteId, ListRequest, Listing, Position, Target, TargetKind};
use crate::port::{Backend, GetOptions, PutMode, PutOptions};
use crate::space::Reserve;

/// The directories that peers may use, by backend name.
#[derive(Debug, Default)]
pub struct DiskServer {
    disks: Mutex<BTreeMap<BackendName, Disk>>,
    reserve: Reserve,
    packing: Packing,
}

#[derive(Clone, Debug)]
struct Disk {
    path: PathBuf,
    opened: Arc<OnceCell<FsBackend>>,
}

fn invalid(cause: impl ToString) -> Failure {
    Failure::of("invalid", cause)
}

impl DiskServer {
    /// The reserve that puts leave free on these disks.
    pub fn reserve(&self) -> &Reserve {
        &self.reserve
    }

    /// Whether these disks pack small replicas.
    #[doc(hidden)]
    pub fn packing(&self) -> &Packing {
        &self.packing
    }

    /// Serves a directory from now on. It is opened, or opened again, at the next request.
    pub fn offer(&self, name: &BackendName, path: &Path) {
        self.disks.lock().insert(
            name.clone(),
            Disk {
                path: path.to_owned(),
                opened: Arc::default(),
            },
        );
    }

    /// Answers the requests on a stream until it ends.
    pub async fn serve(self: Arc<Self>, stream: impl DiskIo) {
        let service = hyper::service::service_fn(|request| async {
            Ok::<_, Infallible>(self.answer(request).await.unwrap_or_else(|failure| {
                let mut response = Response::new(wire::to_body(&failure));
                *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
                response
            }))
        });
        if let Err(error) = http1::Builder::new()
            .serve_connection(TokioIo::new(stream), service)
            .await
        {
            tracing::debug!(%error, "a disk connection has ended");
        }
    }

    async fn answer(&self, request: Request<Incoming>) -> Result<Response<WireBody>, Failure> {
        let name = BackendName::new(request.uri().path().trim_start_matches('/')).map_err(invalid)?;
        let disk = self.disks.lock().get(&name).cloned();
        let Disk { path, opened } =
            disk.ok_or_else(|| Failure::of("unavailable", "its node does not serve it yet"))?;
        let backend = opened
            .get_or_try_init(async || {
                let options = FsOptions {
                    path,
                    root: RootPolicy::MustExist,
                };
                let opened = FsBackend::open(name.clone(), options).await;
                opened.map(|backend| {
                    backend
                        .with_reserve(self.reserve.clone())
                        .with_packing(self.packing.clone())
                })
            })
            .await?;
        let is_put = request.headers().contains_key(wire::HEADER);
        let response = if is_put {
            put(backend, request).await
        } else {
            call(backend, request.into_body()).await
        };
        // The directory stays open, so a disk that was mounted again needs a new handle. A broken put says nothing of that.
        if !is_put
            && response.as_ref().is_err_and(Failure::is_unavailable)
            && let Some(disk) = self.disks.lock().get_mut(&name)
        {
            disk.opened = Arc::default();
        }
        response
    }
}

async fn put(backend: &FsBackend, request: Request<Incoming>) -> Result<Response<WireBody>, Failure> {
    let Call::Put {
        key,
        length,
        replace,
        crc64,
    } = wire::from_header(request.headers()).map_err(invalid)?
    else {
        return Err(invalid("only a put has a body"));
    };
    let options = PutOptions {
        mode: if replace {
            PutMode::Replace
        } else {
            PutMode::Create
        },
        checksum: crc64.map(Crc64),
    };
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

async fn call(backend: &FsBackend, body: Incoming) -> Result<Response<WireBody>, Failure> {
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
