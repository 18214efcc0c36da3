//! `nodes`: membership, voter and leadership changes, and join tokens.
//!
//! A request is recorded as a command and carried out by the leader. Requests that cannot succeed in the current state
//! are refused here, where the reason can be reported.

use std::time::Duration;

use api_admin::AdminCaller;
use api_admin::proto::{
    IssueTokenRequest, IssuedToken, RemoveNodeRequest, ReplaceNodeRequest, SetVoteRequest, Token,
    TransferLeadershipRequest, Vote,
};
use node_common::audit;
use raft::{MemberRole, TransferError};
use raft_machine::queries;
use raft_types::commands::{self, RetireNode, RevokeToken, SetNodeVote};
use raft_types::records::VoteWish;
use raft_types::{Command, JoinToken, NodeId, NodeName, Outcome, Rejection, TokenId};
use tokio::time::Instant;

use crate::base::error::Error;
use crate::base::service::{AdminService, is_recent, name_of};
use crate::{LONGEST_WAIT, LOOK_EVERY};

impl AdminService {
    pub(crate) async fn set_vote(&self, admin: &AdminCaller, request: SetVoteRequest) -> Result<(), Error> {
        let (vote, expected) = match request.vote() {
            Vote::Automatic => (VoteWish::Automatic, None),
            Vote::Voter => (VoteWish::Voter, Some(MemberRole::Voter)),
            Vote::Learner => (VoteWish::Learner, Some(MemberRole::Learner)),
            Vote::Unknown => return Err(Error::invalid_enum("vote", request.vote, Vote::as_str_name)),
        };
        let node = self.named(&request.node).await?;
        if vote == VoteWish::Learner {
            self.keeps_majority(node, None).await?;
        }
        self.wish(admin, Command::SetNodeVote(SetNodeVote { node, vote }))
            .await?;
        match expected {
            Some(expected) => {
                self.until_role(node, &request.node, expected, request.wait_ms)
                    .await
            }
            None => Ok(()),
        }
    }

    pub(crate) async fn remove_node(
        &self,
        admin: &AdminCaller,
        request: RemoveNodeRequest,
    ) -> Result<(), Error> {
        let node = self.named(&request.node).await?;
        self.keeps_majority(node, None).await?;
        self.keeps_disks(node, &request.node).await?;
        self.wish(admin, Command::RetireNode(RetireNode { node })).await?;
        self.until_gone(node, &request.node, request.wait_ms).await
    }

    pub(crate) async fn replace_node(
        &self,
        admin: &AdminCaller,
        request: ReplaceNodeRequest,
    ) -> Result<(), Error> {
        if request.old == request.new {
            return Err(Error::Invalid("a node cannot replace itself".to_owned()));
        }
        let old = self.named(&request.old).await?;
        let new = self.named(&request.new).await?;
        self.keeps_majority(old, Some(new)).await?;
        self.keeps_disks(old, &request.old).await?;
        let replace = Command::ReplaceNode(commands::ReplaceNode { old, new });
        self.wish(admin, replace).await?;
        self.until_gone(old, &request.old, request.wait_ms).await
    }

    /// A removed node stops, and its disks with it. A dead one has no replicas left to save.
    async fn keeps_disks(&self, node: NodeId, name: &str) -> Result<(), Error> {
        let is_alive = self
            .latest_reports()
            .await?
            .get(&node)
            .is_some_and(|report| is_recent(report.age));
        let backends = self
            .agreement
            .present()
            .map(|(_, settings)| settings.backends)
            .unwrap_or_default();
        for backend in backends
            .iter()
            .filter(|backend| is_alive && backend.node().is_some_and(|node| node.as_str() == name))
        {
            if queries::backend_by_name(&self.metadata.local(), &backend.name)?.is_some() {
                return Err(Error::Refused(format!(
                    "{name} serves backend {0}; `holdfast admin cluster nodes retire {name}` moves its data first",
                    backend.name
                )));
            }
        }
        Ok(())
    }

    /// Returns the name of the new leader.
    pub(crate) async fn transfer_leadership(
        &self,
        admin: &AdminCaller,
        request: TransferLeadershipRequest,
    ) -> Result<String, Error> {
        let to = match &request.to {
            Some(name) => Some(self.named(name).await?),
            None => None,
        };
        let limit = Duration::from_millis(request.wait_ms).min(LONGEST_WAIT);
        let leader = self.metadata.handle().transfer_leadership(to, limit).await;
        let leader = leader.map_err(|error| match error {
            TransferError::NoVoter(_) => Error::Refused(format!(
                "{} is not a voter and cannot become leader; run `nodes promote` first",
                request.to.as_deref().unwrap_or("the target node")
            )),
            TransferError::Silent(_) => Error::Refused(format!(
                "{} has not responded to the leader recently and cannot become leader",
                request.to.as_deref().unwrap_or("the target node")
            )),
            TransferError::Another(leader) => {
                let leader = name_of(&self.metadata.local(), leader);
                let leader = leader.unwrap_or_else(|_| "another node".to_owned());
                Error::Changed(format!("an election intervened: {leader} is now the leader"))
            }
            TransferError::Declined => {
                Error::Refused("leadership transfer timed out: no node took over".to_owned())
            }
            error => Error::Unavailable(error.to_string()),
        })?;
        let name = name_of(&self.metadata.local(), leader)?;
        audit!(INFO, "admin.leader.transfer", %admin, leader = name, "admin transferred leadership");
        Ok(name)
    }

    pub(crate) async fn issue_token(
        &self,
        admin: &AdminCaller,
        request: IssueTokenRequest,
    ) -> Result<IssuedToken, Error> {
        self.check_unfenced()?;
        let name = request.name.map(NodeName::new).transpose();
        let name = name.map_err(|error| Error::Invalid(error.to_string()))?;
        if request.uses == 0 || request.lifetime_ms == 0 {
            return Err(Error::Invalid(
                "a token needs at least one use and a nonzero lifetime".to_owned(),
            ));
        }
        let mut id = [0; 16];
        let mut secret = [0; 32];
        getrandom::fill(&mut id)
            .and_then(|()| getrandom::fill(&mut secret))
            .map_err(|error| {
                Error::Internal(format!(
                    "cannot get random bytes from the operating system: {error}"
                ))
            })?;
        let token = JoinToken::from_drawn(id, secret);
        let issue = commands::IssueToken {
            id: token.id,
            // Only the digest is stored; the token itself is returned to the admin alone.
            secret: token.digest(),
            name,
            uses: request.uses,
            lifetime_millis: request.lifetime_ms,
        };
        self.wish(admin, Command::IssueToken(issue)).await?;
        let issued = self
            .tokens_here()?
            .into_iter()
            .find(|known| known.id == token.id.to_string());
        Ok(IssuedToken {
            token: token.reveal(),
            id: token.id.to_string(),
            // The token is already gone if it was used up or revoked immediately.
            expires_ms: issued.map_or(0, |issued| issued.expires_ms),
        })
    }

    pub(crate) async fn tokens(&self) -> Result<Vec<Token>, Error> {
        self.query(|_| Ok(())).await?;
        self.tokens_here()
    }

    fn tokens_here(&self) -> Result<Vec<Token>, Error> {
        let tokens = queries::tokens(&self.metadata.local())?;
        Ok(tokens
            .into_iter()
            .map(|(id, record)| Token {
                id: id.to_string(),
                name: record.name.map(|name| name.to_string()),
                uses: record.uses,
                expires_ms: record.expires.0,
            })
            .collect())
    }

    pub(crate) async fn revoke_token(&self, admin: &AdminCaller, id: &str) -> Result<(), Error> {
        let id: TokenId = id.parse().map_err(|_| {
            let why = "invalid token id: expected the 32 digits that follow `hfjoin-` in the token";
            Error::Invalid(why.to_owned())
        })?;
        self.wish(admin, Command::RevokeToken(RevokeToken { id })).await
    }

    /// Executes a membership command and logs which admin requested it.
    pub(crate) async fn wish(&self, admin: &AdminCaller, command: Command) -> Result<(), Error> {
        let name = command.name();
        // A token command holds the digest of a secret.
        let detail = (!matches!(command, Command::IssueToken(_))).then(|| format!("{command:?}"));
        let executed = self.metadata.execute(command).await;
        match executed? {
            Outcome::Done => {
                audit!(INFO, "admin.membership", %admin, change = name, detail, "admin requested a membership change");
                Ok(())
            }
            Outcome::Rejected(rejection) => Err(self.refusal(&rejection)?),
            outcome => Err(Error::Internal(format!(
                "unexpected outcome of {name}: {outcome:?}"
            ))),
        }
    }

    fn refusal(&self, rejection: &Rejection) -> Result<Error, Error> {
        Ok(match rejection {
            Rejection::NoSuchNode => Error::NotFound("the node is no longer in the cluster".to_owned()),
            Rejection::NodeLeaving(node) => {
                let name = name_of(&self.metadata.local(), *node)?;
                Error::Refused(format!("{name} is leaving the cluster"))
            }
            Rejection::NobodyToVote => Error::Refused("this would leave no node eligible to vote".to_owned()),
            Rejection::NoSuchToken => {
                Error::NotFound("there is no such token; it may have expired".to_owned())
            }
            Rejection::TooManyTokens => Error::Refused("too many join tokens exist; revoke some".to_owned()),
            other => Error::Refused(format!("the request was rejected: {other:?}")),
        })
    }

    /// Looks up a node by name.
    async fn named(&self, name: &str) -> Result<NodeId, Error> {
        let name = NodeName::new(name).map_err(|error| Error::Invalid(error.to_string()))?;
        self.query(move |tables| {
            let found = queries::node_by_name(tables, &name)?;
            let found = found.ok_or_else(|| Error::NotFound(format!("there is no node {name}")))?;
            Ok(found.0)
        })
        .await
    }

    /// Checks that a majority of voters is reachable once `leaver` stops voting and `successor` starts. Otherwise the
    /// change would never complete.
    pub(crate) async fn keeps_majority(
        &self,
        leaver: NodeId,
        successor: Option<NodeId>,
    ) -> Result<(), Error> {
        if self.metadata.handle().is_diverged(leaver) {
            return Err(Error::Refused(format!(
                "{} alone has acknowledged changes, whose data would be deleted; run `holdfast heal --config FILE` on it first",
                name_of(&self.metadata.local(), leaver)?
            )));
        }
        let overview = self.overview().await?;
        let votes = |node: NodeId| {
            let member = overview.members.iter().find(|member| member.node == node);
            member.is_some_and(|member| member.role.votes())
        };
        if !votes(leaver) {
            return Ok(());
        }
        let after = overview
            .members
            .iter()
            .filter(|member| member.node != leaver && (votes(member.node) || Some(member.node) == successor));
        let (there, away): (Vec<_>, Vec<_>) = after.partition(|member| member.heard.is_some_and(is_recent));
        if there.len() > away.len() || (there.is_empty() && away.is_empty()) {
            return Ok(());
        }
        let view = self.metadata.local();
        let leaver = name_of(&view, leaver)?;
        let away: Vec<_> = away.iter().map(|member| member.name.as_str()).collect();
        Err(Error::Refused(format!(
            "without the vote of {leaver} the cluster would have no majority: {} of {} voters would be reachable \
             (unreachable: {}); restart or replace the unreachable nodes first",
            there.len(),
            there.len() + away.len(),
            away.join(", ")
        )))
    }

    pub(crate) async fn until_gone(&self, node: NodeId, name: &str, wait_ms: u64) -> Result<(), Error> {
        if node == self.agreement.node {
            return Err(Error::Late(format!(
                "{name} is leaving, but it is serving this request and cannot confirm its own removal: check on \
                 another node"
            )));
        }
        let deadline = deadline(wait_ms);
        while queries::node(&self.metadata.local(), node)?.is_some() {
            if Instant::now() >= deadline {
                return Err(Error::Late(format!(
                    "{name} is leaving but has not left yet; check with `nodes list`"
                )));
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    async fn until_role(
        &self,
        node: NodeId,
        name: &str,
        expected: MemberRole,
        wait_ms: u64,
    ) -> Result<(), Error> {
        let deadline = deadline(wait_ms);
        loop {
            // The overview is briefly unavailable during a leader change.
            if let Ok(overview) = self.overview().await
                && let Some(member) = overview.members.iter().find(|member| member.node == node)
                && member.role == expected
            {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(Error::Late(match expected {
                    MemberRole::Voter | MemberRole::Promoting => {
                        format!("{name} will become a voter once it is reachable and has caught up")
                    }
                    MemberRole::Learner => {
                        format!(
                            "{name} will become a learner once the other voters have a majority without it"
                        )
                    }
                }));
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}

fn deadline(wait_ms: u64) -> Instant {
    Instant::now() + Duration::from_millis(wait_ms).min(LONGEST_WAIT)
}
