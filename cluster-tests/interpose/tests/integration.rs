//! The replacements take effect in an executable that links the crate as a library.

use std::cell::Cell;
use std::collections::HashSet;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::RawFd;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use cluster_tests_interpose::{Kernel, install, ready};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::{Builder, Runtime};

const DAY: Duration = Duration::from_secs(86_400);

/// Skips idle time.
#[derive(Default)]
struct Fake {
    random: Cell<u8>,
    now: Cell<Duration>,
    epoll: Cell<RawFd>,
    route: Cell<Option<SocketAddr>>,
}

impl Kernel for Fake {
    fn fill_random(&self, bytes: &mut [u8]) {
        bytes.fill(self.random.get());
    }

    fn monotonic(&self) -> Duration {
        self.now.get()
    }

    fn wall(&self) -> Duration {
        self.now.get() + DAY
    }

    fn idle(&self, epoll: RawFd, timeout: Option<Duration>) {
        self.epoll.set(epoll);
        self.now.set(self.now.get() + timeout.expect("deadlock"));
    }

    fn busy(&self) {}

    fn route(&self, _: SocketAddr) -> Option<SocketAddr> {
        self.route.get()
    }
}

fn simulate<T: Send + 'static>(seed: u8, test: impl FnOnce(&Fake) -> T + Send + 'static) -> T {
    let thread = thread::spawn(move || {
        let kernel: &Fake = Box::leak(Box::default());
        kernel.random.set(seed);
        install(kernel);
        test(kernel)
    });
    thread.join().unwrap()
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

fn random_bytes() -> [u8; 16] {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).unwrap();
    bytes
}

#[test]
fn the_seed_decides_the_order_of_hash_maps() {
    let order = |seed| simulate(seed, |_| Vec::from_iter((0..100).collect::<HashSet<u8>>()));
    assert_eq!(order(1), order(1));
    assert_ne!(order(1), order(2));
}

#[test]
fn the_getrandom_crate_is_seeded() {
    assert_eq!(simulate(7, |_| random_bytes()), [7; 16]);
}

#[test]
fn other_threads_are_unaffected() {
    simulate(7, |_| {
        let other = thread::spawn(|| {
            assert_ne!(random_bytes(), random_bytes());
            assert!(SystemTime::now() > UNIX_EPOCH + 1000 * DAY);
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            assert!(!client.nodelay().unwrap());
        });
        other.join().unwrap();
    });
}

#[test]
fn an_idle_runtime_reports_its_next_timer() {
    simulate(0, |kernel| {
        let began = Instant::now();
        let runtime = runtime();
        runtime.block_on(async { tokio::time::sleep(90 * DAY).await });
        assert_eq!(began.elapsed(), 90 * DAY);
        assert_eq!(SystemTime::now(), UNIX_EPOCH + 91 * DAY);
        assert_eq!(ready(&[kernel.epoll.get()]), [false]);
        runtime.spawn(async {});
        // The simulator finds a task from outside there.
        assert_eq!(runtime.metrics().global_queue_depth(), 1);
    });
}

#[test]
fn tcp_echoes_without_idle_time() {
    simulate(0, |kernel| {
        runtime().block_on(async {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            kernel.route.set(Some(address));
            let mut client = tokio::net::TcpStream::connect(address).await.unwrap();
            client.set_nodelay(true).unwrap();
            let (server, peer) = listener.accept().await.unwrap();
            assert_eq!(client.local_addr().unwrap(), peer);
            assert_eq!(client.peer_addr().unwrap(), address);
            let (mut reader, mut writer) = server.into_split();
            tokio::spawn(async move { tokio::io::copy(&mut reader, &mut writer).await });
            client.write_all(b"hello").await.unwrap();
            client.shutdown().await.unwrap();
            let mut echo = String::new();
            client.read_to_string(&mut echo).await.unwrap();
            assert_eq!(echo, "hello");
        });
    });
}

#[test]
fn connections_are_routed_or_refused() {
    simulate(0, |kernel| {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let relay = TcpListener::bind("127.0.0.1:0").unwrap();
        let connect = || TcpStream::connect(server.local_addr().unwrap());
        assert_eq!(connect().unwrap_err().kind(), ErrorKind::ConnectionRefused);
        kernel.route.set(relay.local_addr().ok());
        assert_eq!(connect().unwrap().peer_addr().ok(), kernel.route.get());
        drop(relay);
        assert_eq!(connect().unwrap_err().kind(), ErrorKind::ConnectionRefused);
    });
}

#[test]
fn each_simulation_has_its_own_tcp_only_network() {
    simulate(0, |_| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        assert_eq!(
            TcpListener::bind(address).unwrap_err().kind(),
            ErrorKind::AddrInUse
        );
        simulate(0, move |_| TcpListener::bind(address)).unwrap();
        assert!(UdpSocket::bind("127.0.0.1:0").is_err());
        assert!(TcpListener::bind("[::1]:0").is_err());
    });
}
