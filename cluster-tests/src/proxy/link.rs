//! One link from one process to another.

use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

use crate::proxy::connection;
use crate::proxy::{Counters, Direction, Flow};

/// A link from a port of its own to a target. Ends with all its connections when it is dropped.
///
/// It is a wire between sockets and not between hosts: also while it is cut, a connection to it is taken,
/// and who has made it hears nothing more. A process that bounds the making of a connection and not what
/// comes after is caught by that.
#[derive(Debug)]
pub struct Link {
    address: SocketAddr,
    pub(super) state: Arc<State>,
    accepting: JoinHandle<()>,
}

/// What the link and its connections share.
#[derive(Debug)]
pub(super) struct State {
    pub(super) target: SocketAddr,
    to_target: watch::Sender<Setting>,
    to_client: watch::Sender<Setting>,
    /// Counts resets: a connection ends when the count changes.
    resets: watch::Sender<u64>,
    counters: watch::Sender<Counters>,
    /// Told of every change of the counters.
    activity: Activity,
}

/// How what flows one way is treated at present.
#[derive(Debug, Clone, Copy)]
pub(super) struct Setting {
    pub(super) flow: Flow,
    /// Tells one cut from the next, also for who has slept through what was between.
    pub(super) number: u64,
}

/// Told when anything happens on one of several links.
pub(super) type Activity = Arc<watch::Sender<()>>;

impl Link {
    /// Opens a link to `target`, which need not listen yet.
    pub async fn open(target: SocketAddr) -> Self {
        Self::open_among(target, Activity::default()).await
    }

    /// The same as one of several.
    pub(super) async fn open_among(target: SocketAddr, activity: Activity) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
        let listener = listener.expect("a free port");
        let address = listener.local_addr().expect("its address");
        let state = Arc::new(State {
            target,
            to_target: watch::Sender::new(Setting::FREE),
            to_client: watch::Sender::new(Setting::FREE),
            resets: watch::Sender::new(0),
            counters: watch::Sender::default(),
            activity,
        });
        let accepting = tokio::spawn(accept(listener, Arc::clone(&state)));
        Self {
            address,
            state,
            accepting,
        }
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Treats what flows one way so from now on, in open connections, too.
    pub fn set(&self, direction: Direction, flow: Flow) {
        self.state.sender(direction).send_modify(|setting| {
            setting.flow = flow;
            setting.number += 1;
        });
    }

    /// Cuts it both ways.
    pub fn cut(&self) {
        self.set_both(Flow::Cut);
    }

    /// Cuts it one way; the other way passes.
    pub fn cut_one_way(&self, direction: Direction) {
        self.set(direction, Flow::Cut);
        self.set(direction.back(), Flow::Free);
    }

    /// Loses everything, both ways.
    pub fn black_hole(&self) {
        self.set_both(Flow::BlackHole);
    }

    /// Delays everything by this much each way.
    pub fn delay(&self, each_way: Duration) {
        self.set_both(Flow::Delayed(each_way));
    }

    /// Lets so much through each way and no more.
    pub fn trickle(&self, bytes_per_second: NonZeroU64) {
        self.set_both(Flow::Trickled { bytes_per_second });
    }

    /// Ends all open connections with a reset on both sides. New ones are as before.
    pub fn reset(&self) {
        self.state.resets.send_modify(|resets| *resets += 1);
    }

    /// Lets everything pass again.
    pub fn heal(&self) {
        self.set_both(Flow::Free);
    }

    /// What it has done so far.
    ///
    /// # Panics
    /// It has failed.
    pub fn counters(&self) -> Counters {
        assert!(
            !self.accepting.is_finished(),
            "the link to {} has failed",
            self.state.target
        );
        *self.state.counters.borrow()
    }

    /// Waits until what it has done is as `condition` wants it.
    pub async fn until(&self, condition: impl FnMut(&Counters) -> bool) -> Counters {
        let mut counters = self.state.counters.subscribe();
        let seen = counters.wait_for(condition).await;
        *seen.expect("the link counts as long as it is there")
    }

    fn set_both(&self, flow: Flow) {
        self.set(Direction::ToTarget, flow);
        self.set(Direction::ToClient, flow);
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

impl State {
    fn sender(&self, direction: Direction) -> &watch::Sender<Setting> {
        match direction {
            Direction::ToTarget => &self.to_target,
            Direction::ToClient => &self.to_client,
        }
    }

    pub(super) fn setting(&self, direction: Direction) -> watch::Receiver<Setting> {
        self.sender(direction).subscribe()
    }

    pub(super) fn flow(&self, direction: Direction) -> Flow {
        self.sender(direction).borrow().flow
    }

    pub(super) fn resets(&self) -> watch::Receiver<u64> {
        self.resets.subscribe()
    }

    pub(super) fn count(&self, change: impl FnOnce(&mut Counters)) {
        self.counters.send_modify(change);
        self.activity.send_replace(());
    }
}

impl Setting {
    const FREE: Self = Self {
        flow: Flow::Free,
        number: 0,
    };
}

async fn accept(listener: TcpListener, state: Arc<State>) {
    // Dropped with this task, and its connections with it.
    let mut connections = JoinSet::new();
    loop {
        let (client, _) = listener.accept().await.expect("a connection");
        while let Some(ended) = connections.try_join_next() {
            ended.expect("a connection that is served to its end");
        }
        connections.spawn(connection::serve(client, Arc::clone(&state)));
    }
}
