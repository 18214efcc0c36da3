//! `holdfast admin cluster nodes`.

use std::time::Duration;

use api_admin::AdminConnection;
use api_admin::proto::{
    GetStatusRequest, IssueTokenRequest, IssuedToken, ListTokensRequest, RemoveNodeRequest,
    ReplaceNodeRequest, RevokeTokenRequest, SetVoteRequest, TransferLeadershipRequest, Vote,
};
use clap::{Args, Subcommand};
use node_config::parse_duration;

use crate::machines::{InviteArgs, RetireArgs};
use crate::{AdminError, OutputFormat, show};

#[derive(Subcommand)]
pub(crate) enum NodesCommand {
    /// List nodes and their roles.
    List,
    /// Print a single-use `holdfast join` line that adds, replaces or rejoins a machine.
    Invite(InviteArgs),
    /// Move a machine's data to the other backends, then remove its disks and its node. If this is interrupted, the data
    /// keeps moving; run it again to finish.
    Retire(RetireArgs),
    /// Make a node a voter once it has caught up.
    Promote {
        /// Name of the node.
        name: String,
    },
    /// Make a node a learner (non-voter). It keeps serving requests.
    Demote {
        /// Name of the node.
        name: String,
    },
    /// Remove a node from the cluster, whether or not it is running. To rejoin, it needs an empty data directory.
    Remove {
        /// Name of the node.
        name: String,
    },
    /// Replace node OLD with the already joined node NEW. OLD leaves the cluster and need not be running.
    Replace {
        /// Name of the node to remove.
        old: String,
        /// Name of the replacement node.
        new: String,
    },
    /// Transfer leadership to another node.
    TransferLeader {
        /// Name of the new leader. Defaults to the node with the most up-to-date log.
        name: Option<String>,
    },
    /// Create and print a token for `cluster.join`. The token is secret and cannot be shown again.
    Token(TokenArgs),
    /// List join tokens and invitations, without their secrets.
    Tokens,
    /// Revoke a join token or an invitation.
    RevokeToken {
        /// Token id, as shown by `nodes tokens`.
        id: String,
    },
}

#[derive(Args)]
pub(crate) struct TokenArgs {
    /// Restrict the token to the node with this name.
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Number of nodes that can join with the token.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    uses: u32,
    /// How long the token is valid.
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_duration)]
    ttl: Duration,
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl NodesCommand {
    pub(crate) async fn at(
        self,
        node: &AdminConnection,
        wait: Duration,
        form: OutputFormat,
    ) -> Result<(), AdminError> {
        let wait_ms = millis(wait);
        let mut client = node.admin();
        let told = match self {
            Self::List => {
                let nodes = client.get_status(GetStatusRequest {}).await?.into_inner().nodes;
                if nodes.is_empty() {
                    let why = "this node cannot list the nodes; `holdfast admin status` shows why";
                    return Err(AdminError::other(why));
                }
                return form.write(&nodes, |nodes| show::nodes(nodes));
            }
            Self::Invite(arguments) => return arguments.at(node, form).await,
            Self::Retire(arguments) => return arguments.at(node).await,
            Self::Tokens => {
                let list = client.list_tokens(ListTokensRequest {}).await?.into_inner();
                return form.write(&list.tokens, |tokens| show::tokens(tokens));
            }
            Self::Token(arguments) => {
                let token = client.issue_token(arguments.request()).await?.into_inner();
                return form.write(&token, |IssuedToken { token, .. }| token.clone());
            }
            Self::Promote { name } => {
                let told = format!("{name} is now a voter");
                let request = SetVoteRequest {
                    node: name,
                    vote: Vote::Voter.into(),
                    wait_ms,
                };
                client.set_vote(request).await?;
                told
            }
            Self::Demote { name } => {
                let told = format!("{name} is now a learner");
                let request = SetVoteRequest {
                    node: name,
                    vote: Vote::Learner.into(),
                    wait_ms,
                };
                client.set_vote(request).await?;
                told
            }
            Self::Remove { name } => {
                let told = format!("{name} has left the cluster");
                client
                    .remove_node(RemoveNodeRequest { node: name, wait_ms })
                    .await?;
                told
            }
            Self::Replace { old, new } => {
                let told = format!("{old} has left the cluster and was replaced by {new}");
                client
                    .replace_node(ReplaceNodeRequest { old, new, wait_ms })
                    .await?;
                told
            }
            Self::TransferLeader { name } => {
                let request = TransferLeadershipRequest { to: name, wait_ms };
                let leader = client.transfer_leadership(request).await?.into_inner().name;
                format!("{leader} is now the leader")
            }
            Self::RevokeToken { id } => {
                let told = format!("token {id} is revoked");
                client.revoke_token(RevokeTokenRequest { id }).await?;
                told
            }
        };
        eprintln!("holdfast: {told}");
        Ok(())
    }
}

impl TokenArgs {
    fn request(self) -> IssueTokenRequest {
        IssueTokenRequest {
            name: self.name,
            uses: self.uses,
            lifetime_ms: millis(self.ttl),
        }
    }
}
