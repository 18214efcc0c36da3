//! The gRPC service for peers.
//!
//! It only translates: a request is authorized by the gate, decoded and passed to the Raft core or the handle,
//! and the response is encoded. Until the node belongs to a cluster, only `Hello` is served. Raft core requests are
//! accepted from any potential member; all others except `Hello` and `Join` only from known members.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use raft_types::{DiskId, NodeName};
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};

use super::Peering;
use super::hello::Hello;
use super::incoming::{Caller, Incoming};
use super::member::Member;
use super::out_of_service::OutOfService;
use crate::network::PeerStream;
use crate::network::gate::CallerTrust;
use crate::network::links::{CONNECTION_WINDOW, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, STREAM_WINDOW};
use crate::network::wire::peer_server::{Peer, PeerServer};
use crate::network::wire::{self, Malformed};

/// How long a call may take to say who it is from.
const FIRST_MESSAGE_LIMIT: Duration = Duration::from_secs(5);

/// Concurrent calls per connection. A peer needs about ten.
const CALLS_PER_CONNECTION: u32 = 256;

/// Serves only `Hello` and `Probe` while `work` runs.
pub(crate) async fn serve_out_of_service<T>(
    peering: &mut Peering,
    out_of_service: Arc<OutOfService>,
    work: impl Future<Output = T>,
) -> T {
    let hello = Hello::new(
        peering.cluster_name.clone(),
        peering.address.clone(),
        DiskId(
            out_of_service
                .identity
                .disk_id
                .as_slice()
                .try_into()
                .unwrap_or_default(),
        ),
        Vec::new(),
        Arc::default(),
        crate::clock::inherited(),
        Some(out_of_service.membership.clone()),
    );
    let service = PeerService {
        out_of_service: Some(out_of_service),
        ..PeerService::new(Arc::new(hello), Arc::default())
    };
    let streams = stream::poll_fn(|context| peering.incoming.poll_recv(context));
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let work = async {
        let result = work.await;
        drop(stop);
        result
    };
    tokio::join!(
        work,
        service.serve(streams, async { stopped.await.unwrap_or_default() })
    )
    .0
}

/// The service. One per node, from its start to its end.
pub(crate) struct PeerService {
    hello: Arc<Hello>,
    member: Arc<OnceLock<Arc<Member>>>,
    out_of_service: Option<Arc<OutOfService>>,
}

impl PeerService {
    /// `member` is set once the node belongs to a cluster and its core runs.
    pub(crate) fn new(hello: Arc<Hello>, member: Arc<OnceLock<Arc<Member>>>) -> Self {
        Self {
            hello,
            member,
            out_of_service: None,
        }
    }

    /// Serves until `stopped` completes, then closes the connections.
    pub(super) async fn serve(
        self,
        streams: impl Stream<Item = PeerStream>,
        stopped: impl Future<Output = ()>,
    ) {
        let service = PeerServer::new(self)
            .max_decoding_message_size(wire::MESSAGE_BYTES)
            .max_encoding_message_size(wire::MESSAGE_BYTES);
        let streams = streams.map(|stream| Ok::<_, std::io::Error>(Incoming::from(stream)));
        let served = Server::builder()
            .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
            .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .max_concurrent_streams(CALLS_PER_CONNECTION)
            .add_service(service)
            .serve_with_incoming_shutdown(streams, stopped);
        if let Err(error) = served.await {
            tracing::error!(%error, "the peer server stopped");
        }
    }

    fn member(&self) -> Result<&Arc<Member>, Status> {
        self.member
            .get()
            .ok_or_else(|| Status::unavailable("this node does not belong to a cluster yet"))
    }

    /// The running member, for a caller that is what the call demands.
    async fn admit<T>(
        &self,
        demanded: CallerTrust,
        request: &Request<T>,
        header: Option<&wire::Header>,
    ) -> Result<&Arc<Member>, Status> {
        let member = self.member()?;
        let caller = caller(request)?;
        let from = member.gate.admit(caller, header, demanded).map_err(|refused| {
            tracing::warn!(peer = %caller, why = %refused, "rejected a peer request");
            Status::from(refused)
        })?;
        member.handle.shared().check_history(from).await?;
        Ok(member)
    }

    /// Admits a call by its first message, and says the rest.
    async fn admit_stream<T>(
        &self,
        demanded: CallerTrust,
        request: Request<Streaming<T>>,
        header: impl Fn(&T) -> Option<&wire::Header>,
    ) -> Result<(&Arc<Member>, T, Streaming<T>), Status> {
        let (metadata, extensions, mut messages) = request.into_parts();
        let first = tokio::time::timeout(FIRST_MESSAGE_LIMIT, messages.message())
            .await
            .map_err(|_| Status::deadline_exceeded("the request does not identify its sender"))??
            .ok_or_else(|| Status::invalid_argument("the request stream is empty"))?;
        let request = Request::from_parts(metadata, extensions, ());
        let member = self.admit(demanded, &request, header(&first)).await?;
        Ok((member, first, messages))
    }
}

fn caller<T>(request: &Request<T>) -> Result<&NodeName, Status> {
    let caller = request.extensions().get::<Caller>();
    caller
        .map(|Caller(name)| name)
        .ok_or_else(|| Status::unauthenticated("the connection has no authenticated peer name"))
}

impl From<Malformed> for Status {
    fn from(error: Malformed) -> Self {
        Self::invalid_argument(error.to_string())
    }
}

/// A stream of answers.
type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl Peer for PeerService {
    type AppendStream = Answers<wire::AppendReply>;
    type ProposeStream = Answers<wire::ProposeReply>;

    async fn hello(
        &self,
        request: Request<wire::HelloRequest>,
    ) -> Result<Response<wire::HelloReply>, Status> {
        let caller = caller(&request)?.clone();
        Ok(Response::new(self.hello.answer(&caller, &request.into_inner())))
    }

    async fn probe(
        &self,
        request: Request<wire::ProbeRequest>,
    ) -> Result<Response<wire::HealthReport>, Status> {
        if let Some(out_of_service) = &self.out_of_service {
            return out_of_service
                .answer_probe(request.into_inner())
                .map(Response::new);
        }
        let member = self.member()?;
        let from = member.gate.admit(
            caller(&request)?,
            request.get_ref().header.as_ref(),
            CallerTrust::Possible,
        )?;
        let report = request.into_inner().report.unwrap_or_default();
        Ok(Response::new(
            member.handle.shared().answer_probe(from, report).await,
        ))
    }

    async fn compare(
        &self,
        request: Request<wire::CompareRequest>,
    ) -> Result<Response<wire::CompareReply>, Status> {
        let member = self.member()?;
        member.gate.admit(
            caller(&request)?,
            request.get_ref().header.as_ref(),
            CallerTrust::Possible,
        )?;
        let position = request.into_inner().position.unwrap_or_default();
        let comparison = crate::monitor::compare(member.handle.shared(), position)
            .await
            .into();
        Ok(Response::new(wire::CompareReply { comparison }))
    }

    async fn append(
        &self,
        request: Request<Streaming<wire::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let (member, _, messages) = self
            .admit_stream(CallerTrust::Possible, request, |first: &wire::AppendRequest| {
                first.header.as_ref()
            })
            .await?;
        Ok(Response::new(member.append(messages).boxed()))
    }

    async fn vote(&self, request: Request<wire::VoteRequest>) -> Result<Response<wire::VoteReply>, Status> {
        let member = self
            .admit(CallerTrust::Possible, &request, request.get_ref().header.as_ref())
            .await?;
        Ok(Response::new(member.vote(request.into_inner()).await?))
    }

    async fn pre_vote(
        &self,
        request: Request<wire::VoteRequest>,
    ) -> Result<Response<wire::VoteReply>, Status> {
        let member = self
            .admit(CallerTrust::Possible, &request, request.get_ref().header.as_ref())
            .await?;
        Ok(Response::new(member.pre_vote(request.into_inner()).await?))
    }

    async fn transfer_leader(
        &self,
        request: Request<wire::TransferLeaderRequest>,
    ) -> Result<Response<wire::TransferLeaderReply>, Status> {
        let member = self
            .admit(CallerTrust::Possible, &request, request.get_ref().header.as_ref())
            .await?;
        Ok(Response::new(member.transfer_leader(request.into_inner()).await?))
    }

    async fn offer_snapshot(
        &self,
        request: Request<wire::OfferSnapshotRequest>,
    ) -> Result<Response<wire::OfferSnapshotReply>, Status> {
        let member = self
            .admit(CallerTrust::Possible, &request, request.get_ref().header.as_ref())
            .await?;
        Ok(Response::new(member.offer_snapshot(request.into_inner()).await?))
    }

    async fn send_snapshot(
        &self,
        request: Request<Streaming<wire::SnapshotPiece>>,
    ) -> Result<Response<wire::SendSnapshotReply>, Status> {
        let (member, first, messages) = self
            .admit_stream(CallerTrust::Possible, request, |first: &wire::SnapshotPiece| {
                first.header.as_ref()
            })
            .await?;
        Ok(Response::new(member.receive_snapshot(&first, messages).await?))
    }

    async fn propose(
        &self,
        request: Request<Streaming<wire::ProposeRequest>>,
    ) -> Result<Response<Self::ProposeStream>, Status> {
        let (member, first, messages) = self
            .admit_stream(CallerTrust::Member, request, |first: &wire::ProposeRequest| {
                first.header.as_ref()
            })
            .await?;
        let from = first.header.as_ref().map_or(0, |header| header.from);
        let messages = stream::iter([Ok(first)]).chain(messages);
        Ok(Response::new(member.propose(from, messages).boxed()))
    }

    async fn read_index(
        &self,
        request: Request<wire::ReadIndexRequest>,
    ) -> Result<Response<wire::ReadIndexReply>, Status> {
        let member = self
            .admit(CallerTrust::Member, &request, request.get_ref().header.as_ref())
            .await?;
        let from = request.get_ref().header.as_ref().map_or(0, |header| header.from);
        Ok(Response::new(member.read_index(from).await?))
    }

    async fn report(
        &self,
        request: Request<wire::ReportRequest>,
    ) -> Result<Response<wire::ReportReply>, Status> {
        let member = self
            .admit(CallerTrust::Member, &request, request.get_ref().header.as_ref())
            .await?;
        Ok(Response::new(member.report(request.into_inner())?))
    }

    async fn overview(
        &self,
        request: Request<wire::OverviewRequest>,
    ) -> Result<Response<wire::OverviewReply>, Status> {
        let member = self
            .admit(CallerTrust::Member, &request, request.get_ref().header.as_ref())
            .await?;
        Ok(Response::new(member.overview()))
    }

    async fn hand_over(
        &self,
        request: Request<wire::HandOverRequest>,
    ) -> Result<Response<wire::HandOverReply>, Status> {
        let member = self
            .admit(CallerTrust::Member, &request, request.get_ref().header.as_ref())
            .await?;
        Ok(Response::new(member.hand_over(request.into_inner()).await))
    }

    async fn join(&self, request: Request<wire::JoinRequest>) -> Result<Response<wire::JoinReply>, Status> {
        let caller = caller(&request)?.clone();
        let member = self.member()?;
        let reply = member.join(caller, self.hello.cluster_name(), request.into_inner());
        Ok(Response::new(reply.await?))
    }
}
