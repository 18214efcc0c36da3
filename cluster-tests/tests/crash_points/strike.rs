//! The five fault modes: how each is injected while a task is paused, confirmed and healed.
//!
//! After a kill or a partition, the other nodes must accept a write, and a node that is cut off must serve no read.
//! While the backends fail, a write must fail, and a request must have hit the fault.

use std::sync::Arc;

use bytes::Bytes;
use cluster_tests::hooks::Held;
use cluster_tests::{Answer, wait};

use crate::providers::{ALL, Calls, Fault, Rule};
use crate::request::{Pending, Request};
use crate::rig::{PATIENCE, Rig, SMALL};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// SIGKILL of the node that is held; of a follower where that leads, as it does in jobs.
    KillGateway,
    /// SIGKILL of the leader.
    KillLeader,
    /// The node that is held is cut off from its peers, and still reaches clients and backends.
    Partition,
    /// All backends answer 500.
    BackendError,
    /// All backends do what they are asked, and never answer.
    BackendTimeout,
}

impl Mode {
    pub(crate) const ALL: [Self; 5] = [
        Self::KillGateway,
        Self::KillLeader,
        Self::Partition,
        Self::BackendError,
        Self::BackendTimeout,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::KillGateway => "kill-gateway",
            Self::KillLeader => "kill-leader",
            Self::Partition => "partition",
            Self::BackendError => "backend-500",
            Self::BackendTimeout => "backend-timeout",
        }
    }
}

/// What has struck, until it is healed.
#[must_use]
pub(crate) enum Blow {
    Killed(usize),
    /// With a read through that node, which must fail.
    CutOff(usize, Pending),
    Backends(Arc<Rule>),
}

/// What became of a request that was struck before its commit.
pub(crate) enum Fate {
    Answered(Answer),
    /// Its node died first.
    NeverSent,
    Unknown,
}

impl Fate {
    /// What a key may hold after a write that, if it is answered, is answered with `status`.
    #[track_caller]
    pub(crate) fn leaves<'a>(
        self,
        status: u16,
        old: Option<&'a Bytes>,
        new: Option<&'a Bytes>,
    ) -> Vec<Option<&'a Bytes>> {
        match self {
            Self::Answered(answer) => {
                answer.expect(status);
                vec![new]
            }
            Self::NeverSent => vec![old],
            Self::Unknown => vec![old, new],
        }
    }

    /// The outcome is this status, or is not known.
    #[track_caller]
    pub(crate) fn expect_if_answered(self, status: u16) {
        if let Self::Answered(answer) = self {
            answer.expect(status);
        }
    }
}

impl Rig {
    /// Strikes, lets a job go on, and heals.
    pub(crate) async fn strike_job(&mut self, held: Held) {
        let blow = self.strike(&held).await;
        drop(held);
        self.heal(blow).await;
    }

    /// Strikes, lets a request go on to its end, and heals.
    pub(crate) async fn strike_request(&mut self, (held, pending): (Held, Pending)) -> Fate {
        let blow = self.strike(&held).await;
        let has_died = matches!(blow, Blow::Killed(node) if node == held.node);
        drop(held);
        let answer = pending.await.unwrap();
        self.heal(blow).await;
        match answer {
            Some(answer) => Fate::Answered(answer),
            None if has_died => Fate::NeverSent,
            None => Fate::Unknown,
        }
    }

    /// The same for a request whose command was applied. The answer to that is lost, so its node sends it again.
    pub(crate) async fn strike_and_lose_answer(&mut self, (held, pending): (Held, Pending)) -> Fate {
        let blow = self.strike(&held).await;
        held.fail().await;
        let answer = pending.await.unwrap();
        self.heal(blow).await;
        answer.map_or(Fate::Unknown, Fate::Answered)
    }

    pub(crate) async fn strike(&mut self, held: &Held) -> Blow {
        let leader = self.leader().await;
        match self.mode {
            Mode::KillGateway => {
                let follower = [held.node, self.gateway, self.witness]
                    .into_iter()
                    .find(|node| *node != leader);
                self.kill(follower.unwrap())
            }
            Mode::KillLeader => self.kill(leader),
            Mode::Partition => {
                self.cluster.mesh().isolate(held.node);
                Blow::CutOff(held.node, Request::get("/").begin(self.cluster.client(held.node)))
            }
            Mode::BackendError => Blow::Backends(self.providers.always(ALL, Calls::All, Fault::Error)),
            Mode::BackendTimeout => Blow::Backends(self.providers.always(ALL, Calls::All, Fault::Silence)),
        }
    }

    fn kill(&mut self, node: usize) -> Blow {
        self.cluster.node_mut(node).kill();
        Blow::Killed(node)
    }

    /// Another client writes while the fault lasts: a majority takes that, failing backends do not. Then all is as before.
    pub(crate) async fn heal(&mut self, blow: Blow) {
        let body = self.body(SMALL);
        let path = format!("{}-beside-{}", self.key, hex::encode(&body[..4]));
        let write = Request::put(&path, &body);
        match blow {
            Blow::Killed(_) => {
                if self.serving().len() * 2 <= self.cluster.size() {
                    self.revive().await;
                }
                self.ask_through(self.serving()[0], &write).await.expect(200);
                self.expect_of(path, &[Some(&body)]);
            }
            Blow::CutOff(node, read) => {
                let other = self.serving().into_iter().find(|other| *other != node);
                self.ask_through(other.unwrap(), &write).await.expect(200);
                self.expect_of(path, &[Some(&body)]);
                assert!(
                    read.await.unwrap().is_none(),
                    "a node that is cut off has answered a read"
                );
                self.cluster.mesh().heal();
            }
            Blow::Backends(rule) => {
                wait::until_often("a request that meets the fault", PATIENCE, || async {
                    let sent = write.send(self.cluster.client(self.serving()[0])).await;
                    let why = sent.expect_err("no backend has confirmed this write");
                    (rule.fired() > 0).then_some(()).ok_or(why)
                })
                .await;
                self.expect_of(path, &[None]);
            }
        }
        self.revive().await;
    }

    /// Starts the nodes that are down, and waits until all are ready.
    pub(crate) async fn revive(&mut self) {
        for node in 0..self.cluster.size() {
            if self.excused != Some(node) && !self.cluster.node(node).is_started() {
                self.cluster.node_mut(node).run();
            }
        }
        for node in self.serving() {
            self.cluster.node_mut(node).ready().await;
        }
    }
}
