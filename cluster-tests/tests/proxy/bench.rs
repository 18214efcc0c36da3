//! Test fixture: a link to an echo server.

use cluster_tests::proxy::Link;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::{connect, hears_nothing, listen, receive, send};

/// A link to a target that sends back what it gets, and a connection through it.
pub(crate) struct Bench {
    pub(crate) link: Link,
    pub(crate) client: TcpStream,
    _target: JoinSet<()>,
}

impl Bench {
    pub(crate) async fn start() -> Self {
        let listener = listen().await;
        let address = listener.local_addr().expect("its address");
        let mut target = JoinSet::new();
        target.spawn(echo(listener));
        let link = Link::open(address).await;
        let client = connect(&link).await;
        let mut bench = Self {
            link,
            client,
            _target: target,
        };
        bench.echoes("hello").await;
        bench
    }

    pub(crate) async fn send(&mut self, text: &str) {
        send(&mut self.client, text).await;
    }

    pub(crate) async fn receive(&mut self, text: &str) {
        receive(&mut self.client, text).await;
    }

    pub(crate) async fn echoes(&mut self, text: &str) {
        self.send(text).await;
        self.receive(text).await;
    }

    pub(crate) fn has_received_nothing(&self) -> bool {
        hears_nothing(&self.client)
    }
}

async fn echo(listener: TcpListener) {
    let mut connections = JoinSet::new();
    loop {
        let (mut stream, _) = listener.accept().await.expect("a connection");
        connections.spawn(async move {
            let (mut read, mut write) = stream.split();
            // Ends with the connection, in order or by a reset.
            let _ = tokio::io::copy(&mut read, &mut write).await;
            let _ = write.shutdown().await;
        });
    }
}
