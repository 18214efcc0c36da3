//! Cluster formation: nodes with empty data directories form exactly one cluster.
//!
//! Every node sends `Hello` to all configured peers. The node with the lowest name bootstraps the cluster once all
//! peers have responded with an empty directory and the same peer list. It first persists the cluster id and the
//! founders, including their disk ids. From then on it reports that cluster in its responses, and the others enter
//! it. A node that learns of an existing cluster enters it or fails; it never bootstraps another.
//!
//! Nodes that have all lost their disks look new to each other, and so does a node configured without peers. So a
//! [`Witness`](crate::Witness) is consulted before bootstrapping.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use raft_types::{ClusterId, DiskId, EncryptionDomain, Incarnation, IncarnationCounter, NodeName};

use crate::directory::{Founder, Membership, Phase};
use crate::error::Error;
use crate::peering::{Introduction, PeerNetwork};
use crate::random;
use crate::store::Store;

/// Delay between two rounds of `Hello` requests.
const PAUSE: Duration = Duration::from_millis(200);

/// Waits until the node can enter a cluster, and persists its membership.
pub(super) async fn enter_cluster(store: &mut Store, network: &PeerNetwork) -> Result<(), Error> {
    let mut said = String::new();
    loop {
        let view = ask_all(store, network).await;
        let (membership, id) = match decide(&view) {
            Decision::Wait(why) => {
                if why != said {
                    tracing::info!(%why, "not part of a cluster yet");
                    said = why;
                }
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            Decision::Refuse(why) => return Err(Error::Formation(why)),
            Decision::Found(founders) => {
                if let Some(witness) = &network.witness
                    && let Some(why) = witness.objection().await
                {
                    return Err(Error::Formation(why));
                }
                (draw(founders)?, 1)
            }
            Decision::Enter(membership, id) => (membership, id),
        };
        tracing::info!(cluster = %membership.cluster, node = id, "entering the cluster");
        store.identity.enter(&membership, id);
        store.identity.set_life_phase(Phase::Bootstrapping);
        return store.write_identity();
    }
}

async fn ask_all(store: &Store, network: &PeerNetwork) -> View {
    let own = network.own();
    let others = network.peers.iter().filter(|(name, _)| name != own);
    let answers = join_all(others.map(async |(name, _)| (name.clone(), network.ask(name).await)));
    let answers: BTreeMap<_, _> = answers.await.into_iter().collect();
    View {
        own: own.clone(),
        disk: store.disk_id(),
        cluster_name: network.hello().cluster_name().to_owned(),
        configured: network.hello().configured().to_vec(),
        addresses: addresses(network, &answers),
        answers,
    }
}

/// Each node's self-advertised address. A locally configured address may work only from this node.
fn addresses(
    network: &PeerNetwork,
    answers: &BTreeMap<NodeName, Result<Introduction, String>>,
) -> BTreeMap<NodeName, String> {
    let mut addresses: BTreeMap<NodeName, String> = network.peers.iter().cloned().collect();
    let introduced = answers
        .iter()
        .filter_map(|(name, answer)| Some((name, answer.as_ref().ok()?)));
    let others = introduced.map(|(name, other)| (name, other.address.as_str()));
    let own = (network.own(), network.hello().address());
    for (name, address) in others.chain([own]).filter(|(_, address)| !address.is_empty()) {
        addresses.insert(name.clone(), address.to_owned());
    }
    addresses
}

fn draw(founders: Vec<Founder>) -> Result<Membership, Error> {
    Ok(Membership {
        cluster: ClusterId(random::draw()?),
        incarnation: Incarnation {
            counter: IncarnationCounter::FIRST,
            tag: u64::from_be_bytes(random::draw()?),
        },
        domain: EncryptionDomain(random::draw()?),
        founders,
    })
}

/// Input of the formation decision on a node with an empty directory.
#[derive(Debug, Clone)]
struct View {
    own: NodeName,
    disk: DiskId,
    cluster_name: String,
    /// Names of the configured nodes, this one included, in order.
    configured: Vec<String>,
    addresses: BTreeMap<NodeName, String>,
    /// Each configured peer's `Hello` response, or the error.
    answers: BTreeMap<NodeName, Result<Introduction, String>>,
}

/// The next step of cluster formation.
#[derive(Debug, PartialEq, Eq)]
enum Decision {
    /// Retry, for the given reason.
    Wait(String),
    /// Fail with a message for the operator.
    Refuse(String),
    /// Bootstrap a cluster of these nodes.
    Found(Vec<Founder>),
    /// Enter this cluster with this node id.
    Enter(Membership, u64),
}

/// Chooses the next step, without side effects.
fn decide(view: &View) -> Decision {
    let introduced: Vec<(&NodeName, &Introduction)> = view
        .answers
        .iter()
        .filter_map(|(name, answer)| answer.as_ref().ok().map(|answer| (name, answer)))
        .collect();
    for (name, other) in &introduced {
        if other.cluster_name != view.cluster_name {
            return Decision::Refuse(format!(
                "{name} belongs to cluster {:?}, but this node is configured for {:?}; correct \
                 `cluster.name` or `cluster.peers`",
                other.cluster_name, view.cluster_name
            ));
        }
    }
    let mut clusters = introduced
        .iter()
        .filter_map(|(name, other)| other.membership.as_ref().map(|membership| (name, membership)));
    if let Some((name, cluster)) = clusters.next() {
        if let Some((other, _)) = clusters.find(|(_, other)| other.cluster != cluster.cluster) {
            return Decision::Refuse(format!(
                "{name} and {other} belong to different clusters; correct `cluster.peers`, or empty the \
                 data directory of the one that holds no data"
            ));
        }
        // After a recovery, nodes of the previous incarnation may still respond.
        let lives = introduced
            .iter()
            .filter_map(|(_, other)| other.membership.as_ref());
        let present = lives.max_by_key(|membership| membership.incarnation.counter);
        return enter(view, present.unwrap_or(cluster));
    }
    let silent: Vec<String> = view
        .answers
        .iter()
        .filter_map(|(name, answer)| answer.as_ref().err().map(|why| format!("{name} ({why})")))
        .collect();
    if !silent.is_empty() {
        return Decision::Wait(format!("waiting for {}", silent.join(", ")));
    }
    for (name, other) in &introduced {
        if other.configured != view.configured {
            return Decision::Wait(format!(
                "{name} is configured with the peers {}, this node with {}; they must be the same",
                other.configured.join(", "),
                view.configured.join(", ")
            ));
        }
    }
    match view.configured.first() {
        Some(first) if first == view.own.as_str() => found(view, &introduced),
        Some(first) => Decision::Wait(format!("waiting for {first} to bootstrap the cluster")),
        None => Decision::Refuse("no peers are configured".to_owned()),
    }
}

/// Decides whether this node may enter an existing cluster.
fn enter(view: &View, cluster: &Membership) -> Decision {
    let Some(known) = cluster.founders.iter().find(|founder| founder.name == view.own) else {
        return Decision::Refuse(format!(
            "cluster {} already exists and was bootstrapped without {}; remove it from `cluster.peers` of a \
             new node, and join the cluster instead",
            cluster.cluster, view.own
        ));
    };
    if known.disk != view.disk {
        return Decision::Refuse(format!(
            "cluster {} has {} registered with another data directory, and this one is empty: the node has \
             lost its disk; restore the old directory, or replace the node",
            cluster.cluster, view.own
        ));
    }
    Decision::Enter(cluster.clone(), known.id)
}

fn found(view: &View, introduced: &[(&NodeName, &Introduction)]) -> Decision {
    let others = introduced
        .iter()
        .map(|(name, other)| ((*name).clone(), other.disk));
    let mut nodes: BTreeMap<NodeName, DiskId> = others.collect();
    nodes.insert(view.own.clone(), view.disk);
    let founders = (1..).zip(nodes).map(|(id, (name, disk))| Founder {
        id,
        address: view.addresses.get(&name).cloned().unwrap_or_default(),
        name,
        disk,
    });
    Decision::Found(founders.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(name: &str) -> NodeName {
        NodeName::new(name).unwrap()
    }

    fn disk(name: &str) -> DiskId {
        DiskId([name.as_bytes()[0]; 16])
    }

    fn pristine(name: &str) -> Introduction {
        Introduction {
            cluster_name: "holdfast".into(),
            address: format!("{name}:9100"),
            disk: disk(name),
            configured: ["a", "b", "c"].map(String::from).to_vec(),
            membership: None,
        }
    }

    /// Three nodes with empty directories, as `own` sees them.
    fn view(own: &str) -> View {
        let others = ["a", "b", "c"].into_iter().filter(|other| *other != own);
        View {
            own: name(own),
            disk: disk(own),
            cluster_name: "holdfast".into(),
            configured: ["a", "b", "c"].map(String::from).to_vec(),
            addresses: ["a", "b", "c"]
                .map(|other| (name(other), format!("{other}:9100")))
                .into(),
            answers: others.map(|other| (name(other), Ok(pristine(other)))).collect(),
        }
    }

    fn cluster() -> Membership {
        let Decision::Found(founders) = decide(&view("a")) else {
            panic!("the lowest name founds")
        };
        draw(founders).unwrap()
    }

    fn answer<'a>(view: &'a mut View, other: &str) -> &'a mut Result<Introduction, String> {
        view.answers.get_mut(&name(other)).unwrap()
    }

    #[test]
    fn only_the_lowest_name_founds_and_binds_the_disks_that_it_saw() {
        let founders = cluster().founders;
        let found: Vec<_> = founders
            .iter()
            .map(|founder| {
                (
                    founder.id,
                    founder.name.as_str(),
                    founder.disk,
                    founder.address.as_str(),
                )
            })
            .collect();
        assert_eq!(
            found,
            [
                (1, "a", disk("a"), "a:9100"),
                (2, "b", disk("b"), "b:9100"),
                (3, "c", disk("c"), "c:9100")
            ]
        );
        for other in ["b", "c"] {
            assert!(matches!(decide(&view(other)), Decision::Wait(why) if why.contains("waiting for a")));
        }
    }

    #[test]
    fn nobody_founds_before_everybody_has_answered() {
        for silent in ["b", "c"] {
            let mut view = view("a");
            *answer(&mut view, silent) = Err("connection refused".into());
            let Decision::Wait(why) = decide(&view) else {
                panic!("a cluster without {silent}")
            };
            assert!(why.contains(silent) && why.contains("refused"), "{why}");
        }
    }

    #[test]
    fn nobody_founds_with_peers_that_were_told_of_others() {
        let mut view = view("a");
        answer(&mut view, "c").as_mut().unwrap().configured.pop();
        assert!(matches!(decide(&view), Decision::Wait(why) if why.contains("a, b, c")));
    }

    #[test]
    fn whoever_hears_of_a_cluster_enters_it_even_if_others_are_silent() {
        for (own, id) in [("a", 1), ("b", 2), ("c", 3)] {
            let mut view = view(own);
            let others: Vec<_> = view.answers.keys().cloned().collect();
            *answer(&mut view, others[0].as_str()) = Err("timed out".into());
            let teller = answer(&mut view, others[1].as_str()).as_mut().unwrap();
            let known = cluster();
            teller.membership = Some(known.clone());
            assert_eq!(decide(&view), Decision::Enter(known, id));
        }
    }

    #[test]
    fn a_node_that_lost_its_disk_neither_enters_nor_founds() {
        let mut view = view("a");
        answer(&mut view, "c").as_mut().unwrap().membership = Some(cluster());
        view.disk = DiskId([99; 16]);
        assert!(matches!(decide(&view), Decision::Refuse(why) if why.contains("lost its disk")));
    }

    #[test]
    fn a_node_that_the_cluster_began_without_is_refused() {
        let mut view = view("b");
        let mut other = cluster();
        other.founders.retain(|founder| founder.name.as_str() != "b");
        answer(&mut view, "a").as_mut().unwrap().membership = Some(other);
        assert!(matches!(decide(&view), Decision::Refuse(why) if why.contains("join")));
    }

    #[test]
    fn two_clusters_and_other_names_are_refused() {
        let mut two = view("b");
        answer(&mut two, "a").as_mut().unwrap().membership = Some(cluster());
        answer(&mut two, "c").as_mut().unwrap().membership = Some(cluster());
        assert!(matches!(decide(&two), Decision::Refuse(why) if why.contains("different clusters")));

        let mut other = view("a");
        answer(&mut other, "c").as_mut().unwrap().cluster_name = "production".into();
        assert!(matches!(decide(&other), Decision::Refuse(why) if why.contains("production")));
    }
}
