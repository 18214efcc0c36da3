//! Non-members that hold a certificate from the cluster's CA.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, stream};
use http::Uri;
use hyper_util::rt::TokioIo;
use raft::{Dial, PeerIo};
use raft_types::commands::OpenSession;
use raft_types::{BootNonce, Envelope, NodeName, Proposal, Record};
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

use crate::peers::cluster::{Cluster, create, exists};

#[rustfmt::skip]
#[allow(
    clippy::all,
    missing_docs,
    unreachable_pub,
    dead_code,
    rustdoc::all,
    reason = "written by a generator"
)]
mod wire {
    include!("../../../src/network/wire/holdfast.peer.v1.rs");
}

/// What the protocol is spoken with by one who has not built it into a node.
#[derive(Clone)]
struct Connector {
    dial: Arc<dyn Dial>,
    address: String,
}

impl tower::Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn PeerIo>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let dialled = self.dial.dial(&self.address);
        async move { Ok(TokioIo::new(dialled.await?.io)) }.boxed()
    }
}

fn link(cluster: &Cluster, own: &NodeName, to: usize) -> wire::peer_client::PeerClient<Channel> {
    let connector = Connector {
        dial: cluster.net.dialer(own),
        address: cluster.address(to).to_owned(),
    };
    let endpoint = Endpoint::from_static("http://peer.holdfast.internal");
    wire::peer_client::PeerClient::new(endpoint.connect_with_connector_lazy(connector))
}

#[tokio::test(flavor = "multi_thread")]
async fn non_member_certificate_allows_only_hello() {
    let cluster = Cluster::found().await;
    let leader = cluster.leader(0).await;
    let session = cluster.session(leader).await;
    let mut link = link(&cluster, &NodeName::new("stranger").unwrap(), leader);

    // It is told all that the header of a member says.
    let greeted = link.hello(wire::HelloRequest::default()).await.unwrap();
    let known = greeted.into_inner().membership.unwrap();
    let own = cluster.handle(leader).identity().node;
    let header = Some(wire::Header {
        cluster: known.cluster,
        incarnation: known.incarnation,
        tag: known.tag,
        group: 0,
        from: 1_000,
        to: own.0,
    });

    // Would end the session of a node, and with it all that the node is doing.
    let open = OpenSession {
        node: own,
        boot: 1_000,
        nonce: BootNonce([9; 16]),
    };
    let command = wire::Command {
        traceparent: String::new(),
        ticket: 1,
        envelope: Envelope::new(Proposal::OpenSession(open)).encode(),
    };
    let request = wire::ProposeRequest {
        header: header.clone(),
        commands: vec![command],
    };
    let proposed = link.propose(stream::iter([request])).await;
    assert_eq!(proposed.unwrap_err().code(), Code::Unavailable);

    let request = wire::ReadIndexRequest {
        header: header.clone(),
    };
    let asked = link.read_index(request).await;
    assert_eq!(asked.unwrap_err().code(), Code::Unavailable);
    let request = wire::ReportRequest {
        header: header.clone(),
        ..wire::ReportRequest::default()
    };
    let reported = link.report(request).await;
    assert_eq!(reported.unwrap_err().code(), Code::Unavailable);
    let request = wire::OverviewRequest {
        header: header.clone(),
    };
    let asked = link.overview(request).await;
    assert_eq!(asked.unwrap_err().code(), Code::Unavailable);
    let request = wire::HandOverRequest {
        header,
        to: 0,
        limit_millis: 1_000,
    };
    let asked = link.hand_over(request).await;
    assert_eq!(asked.unwrap_err().code(), Code::Unavailable);

    create(&session, "still-open").await;
    assert!(exists(&cluster.handle(leader), "still-open").await);
}
