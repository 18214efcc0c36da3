//! The engine without the product. All durations are virtual.

use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::mpsc;
use std::time::{Duration, Instant, SystemTime};

use raft_time::host;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Builder;

use super::{
    Host, Wire, finish, jump, now, own_address, run, set_clock_offset, set_pool_delay, set_wire, sleep,
};

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_hours(24);

fn start_echo(address: SocketAddr) -> Host {
    let server = Host::new("server");
    let listener = server.block_on(TcpListener::bind(address)).unwrap();
    own_address("server", address);
    server.spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut from, mut to) = stream.into_split();
            tokio::spawn(async move { tokio::io::copy(&mut from, &mut to).await });
        }
    });
    server
}

/// The round trip in milliseconds.
async fn ping(stream: &mut TcpStream) -> io::Result<u64> {
    let begun = now();
    stream.write_u8(7).await?;
    assert_eq!(stream.read_u8().await?, 7);
    Ok(now() - begun)
}

#[test]
fn timers_fire_on_time_and_after_a_jump() {
    run(1, || {
        let host = Host::new("host");
        let begun = Instant::now();
        let [first, second] = [30, 70].map(|days| {
            host.spawn(async move {
                tokio::time::sleep(days * DAY).await;
                begun.elapsed()
            })
        });
        sleep(60 * DAY);
        jump(20 * DAY);
        assert_eq!(finish(first), Some(30 * DAY));
        assert_eq!(finish(second), Some(80 * DAY));
        host.block_on(async { tokio::time::sleep(SECOND).await });
        assert_eq!(begun.elapsed(), 80 * DAY + SECOND);
    });
}

#[test]
fn a_wrong_clock_affects_one_host() {
    run(1, || {
        set_clock_offset("ahead", 1000);
        let read = |name| finish(Host::new(name).spawn(async { SystemTime::now() })).unwrap();
        assert_eq!(read("ahead"), SystemTime::now() + SECOND);
        assert_eq!(read("right"), SystemTime::now());
    });
}

#[test]
fn a_kill_ends_further_runtimes() {
    run(1, || {
        let host = Host::new("host");
        let further =
            host.block_on(async { host::Runtime::build(&mut Builder::new_multi_thread()).unwrap() });
        let task = further.handle().spawn(pending::<()>());
        assert_eq!(
            further.block_on(async { host::spawn_blocking(|| 7).await.unwrap() }),
            7
        );
        drop(host);
        assert_eq!(finish(task), None);
    });
}

#[test]
fn a_task_may_stop_any_runtime() {
    run(1, || {
        let runtimes = [(); 2].map(|()| host::Runtime::build(&mut Builder::new_multi_thread()).unwrap());
        let handles = runtimes.each_ref().map(|runtime| runtime.handle().clone());
        let tasks = handles.each_ref().map(|handle| handle.spawn(pending::<()>()));
        handles[0].spawn(async move { drop(runtimes) });
        assert_eq!(tasks.map(finish), [None, None]);
    });
}

#[test]
fn a_killed_server_closes_its_connections_and_starts_again() {
    run(1, || {
        let address = "127.0.0.1:101".parse().unwrap();
        let client = Host::new("client");
        for _ in 0..2 {
            let server = start_echo(address);
            let mut stream = client.block_on(TcpStream::connect(address)).unwrap();
            let sent = vec![7; 2 << 20];
            let mut received = vec![0; sent.len()];
            let (mut from, mut to) = stream.split();
            let exchange = async { tokio::try_join!(to.write_all(&sent), from.read_exact(&mut received)) };
            client.block_on(exchange).unwrap();
            assert!(sent == received);
            drop(server);
            client.block_on(stream.write_all(&sent)).unwrap_err();
            client.block_on(TcpStream::connect(address)).unwrap_err();
        }
    });
}

#[test]
fn wires_delay_hold_and_refuse() {
    run(1, || {
        let address = "127.0.0.1:102".parse().unwrap();
        let _server = start_echo(address);
        Host::new("client").block_on(async {
            let mut stream = TcpStream::connect(address).await.unwrap();
            assert_eq!(ping(&mut stream).await.unwrap(), 0);
            set_wire("server", "client", Wire::Slow(SECOND));
            assert_eq!(ping(&mut stream).await.unwrap(), 1000);

            set_wire("server", "client", Wire::Silent);
            tokio::spawn(async {
                tokio::time::sleep(2 * SECOND).await;
                set_wire("server", "client", Wire::Open);
            });
            assert_eq!(ping(&mut stream).await.unwrap(), 2000);
            set_wire("client", "server", Wire::Silent);
            ping(&mut stream).await.unwrap_err();

            let mut stream = TcpStream::connect(address).await.unwrap();
            set_wire("client", "server", Wire::Refused);
            ping(&mut stream).await.unwrap_err();
            TcpStream::connect(address).await.unwrap_err();
        });
    });
}

#[test]
fn a_slow_pool_keeps_its_order() {
    run(1, || {
        let (sender, done) = mpsc::channel();
        let begun = now();
        for (job, pool, seconds) in [(1, "slow", 1), (2, "slow", 0), (3, "fast", 0)] {
            set_pool_delay(pool, seconds * SECOND);
            let sender = sender.clone();
            let work = move || sender.send((job, now() - begun)).unwrap();
            host::simulator().unwrap().defer(pool, Box::new(work));
        }
        sleep(DAY);
        assert_eq!(Vec::from_iter(done.try_iter()), [(3, 0), (1, 1000), (2, 1000)]);
    });
}

#[test]
fn spinning_takes_time() {
    run(1, || {
        let host = Host::new("host");
        let begun = Instant::now();
        let task = host.spawn(async move {
            while begun.elapsed() < SECOND / 100 {
                tokio::task::yield_now().await;
            }
            while begun.elapsed() < SECOND {}
        });
        finish(task).unwrap();
    });
}

#[test]
fn the_seed_decides_the_schedule() {
    let order = |seed| {
        run(seed, || {
            let (sender, done) = mpsc::channel();
            let hosts = [(); 8].map(|()| Host::new("host"));
            for (index, host) in hosts.iter().enumerate() {
                let sender = sender.clone();
                host.spawn(async move { sender.send(index) });
            }
            sleep(SECOND);
            Vec::from_iter(done.try_iter())
        })
    };
    assert_eq!(order(1), order(1));
    assert_ne!(order(1), order(2));
}

#[test]
#[should_panic(expected = "on host: panicked")]
fn a_panic_in_a_task_fails_the_test() {
    run(1, || {
        let host = Host::new("host");
        host.spawn(async { panic!("unobserved") });
        sleep(SECOND);
    });
}

#[test]
#[should_panic(expected = "a real thread")]
fn a_real_thread_fails_the_test() {
    run(1, || {
        Host::new("host").block_on(async { tokio::task::spawn_blocking(|| {}).await.unwrap() });
    });
}

#[test]
#[should_panic(expected = "still waiting")]
fn a_deadlock_fails_the_test() {
    run(1, || Host::new("host").block_on(pending::<()>()));
}
