//! Handles join requests from nodes that do not belong to a cluster yet.
//!
//! The caller is authenticated by its certificate and presents a token. The state machine validates the token; this
//! module turns rejections into messages for the operator.

use raft_machine::queries;
use raft_types::commands::{JoinCluster, MemberChange};
use raft_types::feature_level::window;
use raft_types::{DiskId, Envelope, FeatureLevel, JoinToken, NodeName, Outcome, Proposal, Record, Rejection};
use tonic::Status;

use super::member::Member;
use crate::network::wire::{self, join_reply::Result as Answered};

/// Whether instances may join through this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Admission {
    /// This node cannot decide yet; the caller retries.
    Undecided,
    /// They may, with a token.
    Open,
    /// They may not, and why, for an operator.
    Closed(String),
}

impl Member {
    /// Enters `caller` as a node, unless something speaks against it.
    pub(super) async fn join(
        &self,
        caller: NodeName,
        cluster_name: &str,
        request: wire::JoinRequest,
    ) -> Result<wire::JoinReply, Status> {
        let admission = self.admission.borrow().clone();
        let refusal = match admission {
            Admission::Undecided => {
                return Err(Status::unavailable("this node is still starting"));
            }
            Admission::Closed(why) => Some(why),
            Admission::Open if request.cluster_name != cluster_name => Some(format!(
                "this is cluster {cluster_name:?}, but {caller} is configured for {:?}; correct \
                 `cluster.name` or `cluster.join.addresses`",
                request.cluster_name
            )),
            Admission::Open => self.level_beyond(&caller, request.feature_level)?,
        };
        let disk = <[u8; 16]>::try_from(&*request.disk);
        let disk = disk.map_err(|_| Status::invalid_argument("disk id must be 16 bytes long"))?;
        let token = request.token.parse::<JoinToken>();
        let (None, Ok(token)) = (&refusal, &token) else {
            let why = refusal.or_else(|| token.err().map(|invalid| invalid.to_string()));
            return Ok(refused(&caller, why.unwrap_or_default()));
        };
        self.check_gateway_token(&caller, token)?;
        let join = JoinCluster {
            name: caller.clone(),
            disk: DiskId(disk),
            address: request.address,
            token: token.id,
            secret: token.digest(),
        };
        let envelope = Envelope::new(Proposal::Member(MemberChange::Join(join))).encode();
        // Whatever the outcome of a lost try was, the next one finds it.
        let applied = self.handle.propose_known(envelope).await;
        let applied = applied.map_err(|error| Status::unavailable(error.to_string()))?;
        match applied.outcome {
            Outcome::NodeRegistered(node) => {
                tracing::info!(%node, name = %caller, token = %token.id, "node is joining the cluster");
                // The founders are those with whom a node has begun, and this one has not.
                let mut membership = wire::Membership::from(self.gate.membership());
                membership.founders.clear();
                Ok(reply(Answered::Joined(wire::Joined {
                    node: node.0,
                    membership: Some(membership),
                })))
            }
            Outcome::Rejected(rejection) => Ok(refused(&caller, words(&caller, &rejection))),
            other => Err(Status::internal(format!(
                "unexpected outcome of a join: {other:?}"
            ))),
        }
    }

    /// The refusal is not final, because a voter that uses discovery may admit the caller.
    fn check_gateway_token(&self, caller: &NodeName, token: &JoinToken) -> Result<(), Status> {
        if let Some((restricted, prefix)) = &*self.handle.shared().gateway_token.lock()
            && token.id == *restricted
            && !caller.as_str().starts_with(prefix)
        {
            let why = "this node admits only gateways by discovery; join with a token instead";
            tracing::warn!(name = %caller, "{why}");
            return Err(Status::unavailable(why));
        }
        Ok(())
    }

    /// Why the release of `caller`, which supports the levels up to `known`, cannot join.
    fn level_beyond(&self, caller: &NodeName, known: u32) -> Result<Option<String>, Status> {
        let identity = queries::identity(&self.handle.local_view());
        let identity = identity.map_err(|fault| Status::internal(fault.to_string()))?;
        Ok(identity.and_then(|identity| too_early(caller, known, identity.feature_level)))
    }
}

fn too_early(caller: &NodeName, known: u32, present: FeatureLevel) -> Option<String> {
    let known = FeatureLevel(known);
    if let Err(too_old) = window::check_peer(caller.as_str(), known) {
        return Some(too_old.to_string());
    }
    (known < present).then(|| {
        format!(
            "the cluster is at feature level {present}, but {caller} runs a release that supports at most \
             {known}: upgrade it to the release that the other nodes run, or a later one"
        )
    })
}

fn refused(caller: &NodeName, why: String) -> wire::JoinReply {
    tracing::warn!(name = %caller, why, "rejected a join request");
    reply(Answered::Refused(why))
}

fn reply(result: Answered) -> wire::JoinReply {
    wire::JoinReply { result: Some(result) }
}

/// What was wrong, and what to do.
fn words(name: &NodeName, rejection: &Rejection) -> String {
    const NEW_TOKEN: &str = "create a new one with `holdfast admin cluster nodes token`";
    match rejection {
        Rejection::NodeBound => format!(
            "{name} is registered with another data directory, and this one is empty: the node has lost its \
             disk. Restore the old directory; or join under another name and replace the node with \
             `holdfast admin cluster nodes replace {name} NEW`; or remove it with `holdfast admin cluster nodes remove \
             {name}` and restart this node. The leader removes a stopped gateway by itself, after about a minute"
        ),
        Rejection::NodeLeaving(node) => format!(
            "{name} is node {node} of the cluster and is being removed; wait until the removal completes, \
             or join under another name"
        ),
        Rejection::NoSuchToken => format!("the cluster does not know this token; {NEW_TOKEN}"),
        Rejection::TokenExpired => format!("the token has expired; {NEW_TOKEN}"),
        Rejection::TokenUsedUp => {
            format!("the token is used up: its limit of joins has been reached; {NEW_TOKEN}")
        }
        Rejection::TokenOfAnother(other) => {
            format!("the token is for {other}, but this node is {name}; {NEW_TOKEN}")
        }
        other => format!("the cluster rejected {name}: {other:?}"),
    }
}

#[cfg(test)]
mod tests {
    use raft_types::NodeId;

    use super::*;

    #[test]
    fn a_release_joins_only_within_the_window_and_the_level() {
        let name = NodeName::new("node-4").unwrap();
        let refused = |known, present| too_early(&name, known, FeatureLevel(present));
        for (known, present) in [(10, 3), (10, 10), (11, 10), (11, 11)] {
            assert_eq!(refused(known, present), None);
        }
        for (known, present, remedy) in [
            (0, 2, "install 0.7.0"),
            (9, 9, "install 0.7.0"),
            (10, 11, "upgrade it to the release"),
        ] {
            let said = refused(known, present).unwrap();
            assert!(said.contains("node-4") && said.contains(remedy), "{said}");
        }
    }

    #[test]
    fn whoever_is_refused_is_told_what_to_do() {
        let name = NodeName::new("node-4").unwrap();
        for (rejection, expected) in [
            (Rejection::NodeBound, "lost its disk"),
            (Rejection::NodeLeaving(NodeId(4)), "being removed"),
            (Rejection::NoSuchToken, "does not know this token"),
            (Rejection::TokenExpired, "expired"),
            (Rejection::TokenUsedUp, "used up"),
            (Rejection::TokenOfAnother(name.clone()), "is for node-4"),
        ] {
            let said = words(&name, &rejection);
            assert!(said.contains(expected), "{said}");
        }
    }
}
