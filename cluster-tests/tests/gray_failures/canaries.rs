//! Clients of the healthy machines, which never retry and must never see an error.

use std::time::{Duration, Instant};

use bytes::Bytes;
use cluster_tests::{Client, Rng};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The size of each client's objects, and its pause between them.
const KINDS: [(usize, Duration); 2] = [
    (4 << 10, Duration::from_millis(50)),
    (8 << 20, Duration::from_secs(2)),
];

/// The longest request, for small and for large objects.
pub(crate) type Stalls = [Duration; 2];

pub(crate) struct Canaries {
    running: watch::Sender<()>,
    tasks: JoinSet<(usize, Duration)>,
}

impl Canaries {
    pub(crate) fn start(clients: &[Client], rng: &mut Rng) -> Self {
        let running = watch::Sender::new(());
        let mut tasks = JoinSet::new();
        for (node, s3) in clients.iter().enumerate() {
            for (kind, (size, pause)) in KINDS.into_iter().enumerate() {
                let path = format!("/bucket/{node}-{size}");
                let body = rng.bytes(4096).repeat(size / 4096).into();
                let requests = write_and_read(s3.clone(), path, body, pause, running.subscribe());
                tasks.spawn(async move { (kind, requests.await) });
            }
        }
        Self { running, tasks }
    }

    pub(crate) async fn finish(self) -> Stalls {
        drop(self.running);
        let mut stalls = Stalls::default();
        for (kind, longest) in self.tasks.join_all().await {
            stalls[kind] = stalls[kind].max(longest);
        }
        stalls
    }
}

async fn write_and_read(
    s3: Client,
    path: String,
    body: Bytes,
    pause: Duration,
    running: watch::Receiver<()>,
) -> Duration {
    let mut longest = Duration::ZERO;
    while running.has_changed().is_ok() {
        let began = Instant::now();
        s3.put(&path, body.clone()).await.expect(200);
        longest = longest.max(began.elapsed());
        // A fault that starts now meets a read of what was written before it.
        tokio::time::sleep(pause).await;
        let began = Instant::now();
        assert!(s3.get(&path).await.expect(200).body == body, "{path}");
        longest = longest.max(began.elapsed());
    }
    longest
}
