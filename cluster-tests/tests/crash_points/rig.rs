//! The crash point fixture: a cluster over three providers, the values allowed for each key, and the checks run
//! after each cell (one crash point in one fault mode).

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use cluster_tests::audit::{Inventory, Layout};
use cluster_tests::hooks::{Failpoint, Held};
use cluster_tests::s3::etag_of;
use cluster_tests::{Answer, Cluster, Rng, backend, wait};
use serde_json::Value;

use crate::providers::Providers;
use crate::request::{Pending, Request};
use crate::strike::Mode;
use crate::table::Point;

/// How long a step may take. Debug builds on a busy machine are slow.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
/// Between two looks at a cluster. Each is a request or a process, and takes its time from the nodes.
const PAUSE: Duration = Duration::from_millis(200);
pub(crate) const BUCKET: &str = "/crash";
/// A body that is held whole, so that another backend can take the place of one that fails.
pub(crate) const SMALL: usize = 3_000;
/// A body that is large enough for encoding and for transitions.
pub(crate) const MEDIUM: usize = 200_000;
/// A body that is streamed.
pub(crate) const LARGE: usize = 3 << 20;
/// The shards of an erasure-coded object: one per provider.
pub(crate) const SHARDS: u8 = 3;

pub(crate) struct Rig {
    pub(crate) cluster: Cluster,
    pub(crate) providers: Providers,
    pub(crate) mode: Mode,
    /// The follower that takes the request which is held.
    pub(crate) gateway: usize,
    /// The node that takes all other requests.
    pub(crate) witness: usize,
    /// A node that the scenario has taken out of service. Nobody asks it, or starts it again.
    pub(crate) excused: Option<usize>,
    /// The path of the object that this cell is about.
    pub(crate) key: String,
    /// How many of the objects must be stored as shards.
    pub(crate) coded: usize,
    point: &'static Point,
    /// The ETags that each path may have; `None` for no object.
    possible: BTreeMap<String, Vec<Option<String>>>,
    bodies: Rng,
}

impl Rig {
    pub(crate) async fn start(point: &'static Point) -> Self {
        let setup = &point.setup;
        let providers = Providers::start().await;
        let extra = format!(
            "  leader_wait: 3s\nrouting_strategy: pack\n\
             replication: {{factor: {copies}, write_copies: {copies}}}\n\
             backend_circuit_breaker: {{open_timeout: 200ms}}\n{}",
            setup.extra,
            copies = setup.copies,
        );
        let mut cluster = Cluster::prepare_over(setup.nodes, &providers.stores(), &extra).await;
        let sessions = format!(
            "second_sweep_after: 500ms\n  epoch_max_age: 500ms\n  epoch_close_timeout: {}",
            setup.epoch_close_timeout
        );
        for number in 0..setup.nodes {
            let node = cluster.node(number);
            node.configure("server:\n", "server:\n  backend_timeout: 2s\n");
            node.configure("second_sweep_after: 1ms", &sessions);
        }
        cluster.run_all().await;
        let rig = Self {
            cluster,
            providers,
            mode: Mode::KillGateway,
            gateway: 0,
            witness: 0,
            excused: None,
            key: String::new(),
            coded: 0,
            point,
            possible: BTreeMap::new(),
            bodies: Rng::new(1),
        };
        rig.ask(&Request::put(BUCKET, &Bytes::new())).await;
        rig
    }

    pub(crate) async fn begin_cell(&mut self, mode: Mode) {
        // It succeeds once every node is there and can use every backend.
        self.admin(&["status"]).await;
        let leader = self.leader().await;
        self.gateway = (leader + 1) % self.cluster.size();
        self.witness = (leader + 2) % self.cluster.size();
        self.mode = mode;
        self.key = format!("{BUCKET}/{}", mode.name());
    }

    /// Objects are read after garbage and sweeps are through: bytes that died by mistake can be read until then.
    pub(crate) async fn end_cell(&mut self) {
        self.settle().await;
        let mut existing = Vec::new();
        for (path, possible) in &self.possible {
            let found = self.read(self.witness, path).await;
            assert!(
                possible.contains(&found),
                "{path} is {found:?}, and may be {possible:?}"
            );
            for node in self.serving() {
                assert_eq!(self.read(node, path).await, found, "{path} through node {node}");
            }
            existing.extend(found.map(|_| path[BUCKET.len() + 1..].to_owned()));
        }
        assert_eq!(self.ask(&Request::get(BUCKET)).await.elements("Key"), existing);
        self.until_copies_of(existing.len()).await;
        assert_eq!(
            self.inventory().await.incidents,
            0,
            "{}",
            self.admin(&["incidents"]).await
        );
        self.cluster.assert_running();
        self.cluster.assert_equal_states_of(&self.serving()).await;
        self.cluster
            .node(self.witness)
            .waive_audit("`settle` has made a stricter one");
    }

    /// Waits until no job has anything left to do, and the audit finds nothing.
    pub(crate) async fn settle(&self) {
        until("a cluster at rest", || async {
            let inventory = self.inventory().await;
            let Inventory {
                garbage,
                releases,
                repairs,
                epochs,
                ..
            } = inventory;
            if garbage + releases + repairs + epochs > 0 {
                return Err(format!(
                    "garbage {garbage}, releases {releases}, repairs {repairs}, epochs {epochs}"
                ));
            }
            if inventory.kept > 0 {
                self.cluster.node(self.witness).delete_kept_replicas().await;
                return Err(format!("{} replicas are kept", inventory.kept));
            }
            inventory.audit(&self.providers.folders())
        })
        .await;
    }

    /// The providers hold one blob per object, as often as the policy says, and all its copies are equal. Of a
    /// coded object they hold each shard once.
    async fn until_copies_of(&self, objects: usize) {
        let mut expected = vec![1; self.coded * usize::from(SHARDS)];
        expected.extend(vec![self.point.setup.copies; objects - self.coded]);
        until("the copies of every object", || async {
            let mut copies: BTreeMap<String, usize> = BTreeMap::new();
            for file in self.providers.folders().into_iter().flat_map(backend::attempts) {
                let bytes = std::fs::read(file.path).map_err(|error| error.to_string())?;
                *copies.entry(etag_of(&bytes)).or_default() += 1;
            }
            let mut counts: Vec<_> = copies.into_values().collect();
            counts.sort_unstable();
            (counts == expected)
                .then_some(())
                .ok_or(format!("{objects} objects have {counts:?} copies"))
        })
        .await;
        assert_eq!(self.inventory().await.count(&Layout::new(0, SHARDS)), self.coded);
    }

    async fn read(&self, node: usize, path: &str) -> Option<String> {
        let answer = self.ask_through(node, &Request::get(path)).await;
        (answer.status != 404).then(|| etag_of(&answer.expect(200).body))
    }

    /// The nodes that run and are not excused.
    pub(crate) fn serving(&self) -> Vec<usize> {
        let serves = |node: &usize| self.cluster.node(*node).is_started() && self.excused != Some(*node);
        (0..self.cluster.size()).filter(serves).collect()
    }

    pub(crate) async fn leader(&self) -> usize {
        self.cluster.leader().await
    }

    /// Bytes that no other body has.
    pub(crate) fn body(&mut self, length: usize) -> Bytes {
        self.bodies.bytes(length).into()
    }

    /// Says what the cell's key may hold in the end.
    pub(crate) fn expect(&mut self, possible: &[Option<&Bytes>]) {
        self.expect_of(self.key.clone(), possible);
    }

    pub(crate) fn expect_of(&mut self, path: String, possible: &[Option<&Bytes>]) {
        let etags = possible.iter().map(|body| body.map(|body| etag_of(body)));
        self.possible.insert(path, etags.collect());
    }

    /// Puts a new body under the cell's key, where it is expected from now on.
    pub(crate) async fn write(&mut self, length: usize) -> Bytes {
        let path = self.key.clone();
        self.write_to(&path, length).await
    }

    pub(crate) async fn write_to(&mut self, path: &str, length: usize) -> Bytes {
        let body = self.body(length);
        self.ask(&Request::put(path, &body)).await.expect(200);
        self.expect_of(path.to_owned(), &[Some(&body)]);
        body
    }

    pub(crate) async fn assert_visible(&self, body: &Bytes) {
        let found = self.ask(&Request::get(&self.key)).await.expect(200);
        assert!(found.body == body, "another version is visible");
    }

    /// Deletes the cell's key, which is expected to stay so.
    pub(crate) async fn delete(&mut self) {
        self.ask(&Request::delete(&self.key)).await.expect(204);
        self.expect(&[None]);
    }

    /// Sends a request until its outcome is known.
    pub(crate) async fn ask(&self, request: &Request) -> Answer {
        self.ask_through(self.witness, request).await
    }

    pub(crate) async fn ask_through(&self, node: usize, request: &Request) -> Answer {
        until("an answer", || request.send(self.cluster.client(node))).await
    }

    /// Runs `holdfast admin` until it succeeds.
    pub(crate) async fn admin(&self, arguments: &[&str]) -> String {
        let node = self.cluster.node(self.witness);
        until(&arguments.join(" "), || node.admin(arguments)).await
    }

    /// The response of `holdfast admin TOPIC list`.
    pub(crate) async fn list(&self, topic: &str) -> Value {
        let text = self.admin(&[topic, "list", "--json"]).await;
        serde_json::from_str(&text).unwrap()
    }

    pub(crate) async fn until_listed(&self, topic: &str, holds: impl Fn(&Value) -> bool) {
        let what = format!("the expected state of the {topic}");
        until(&what, || async {
            let list = self.list(topic).await;
            holds(&list).then_some(()).ok_or_else(|| list.to_string())
        })
        .await;
    }

    /// The state, with all that was committed before this call.
    pub(crate) async fn inventory(&self) -> Inventory {
        self.ask(&Request::get("/")).await.expect(200);
        self.cluster.node(self.witness).hooks().inventory().await.unwrap()
    }

    pub(crate) async fn until_state(&self, what: &str, holds: impl Fn(&Inventory) -> bool) {
        until(what, || async {
            let inventory = self.inventory().await;
            holds(&inventory)
                .then_some(())
                .ok_or_else(|| format!("{inventory:?}"))
        })
        .await;
    }

    /// Arms the failpoint that is named after the cell's point, on all nodes. The points `c2` and `k1` to `k3` have
    /// none, and use `cp_p5` and `key_batch` instead.
    pub(crate) fn arm(&self) -> Failpoint {
        self.arm_named(&format!("cp_{}", self.point.id))
    }

    pub(crate) fn arm_named(&self, name: &str) -> Failpoint {
        Failpoint::arm(
            name,
            (0..self.cluster.size()).map(|node| self.cluster.node(node).hooks()),
        )
    }

    /// Sends a request through the gateway and holds it at the cell's point. Later ones pass.
    pub(crate) async fn hold(&self, request: &Request) -> (Held, Pending) {
        self.hold_at(self.arm(), request).await
    }

    pub(crate) async fn hold_at(&self, point: Failpoint, request: &Request) -> (Held, Pending) {
        until("a request at the point", || async {
            let mut pending = request.begin(self.cluster.client(self.gateway));
            tokio::select! {
                held = point.reached() => Ok((held, pending)),
                answer = &mut pending => match answer.unwrap() {
                    Some(answer) => panic!("{} came, and the point was not reached", answer.status),
                    None => Err("it fails on its way there".to_owned()),
                },
            }
        })
        .await
    }
}

/// Holds the first task that comes to a point. All others pass.
pub(crate) async fn first_at(point: Failpoint) -> Held {
    wait::within("a task at the point", PATIENCE, point.reached()).await
}

pub(crate) async fn until<T, F: Future<Output = Result<T, String>>>(
    what: &str,
    look: impl FnMut() -> F,
) -> T {
    wait::until_every(what, PATIENCE, PAUSE, look).await
}
