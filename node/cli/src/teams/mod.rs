//! `holdfast admin access grant`, `revoke`, `groups` and `policies`.

mod client;

use std::collections::BTreeSet;
use std::path::PathBuf;

use api_admin::AdminConnection;
use api_admin::proto::{EntityChange, EntityGrant};
use clap::{Args, Subcommand};
pub(crate) use client::{Entities, describe};
use tonic::Code;

use crate::{AdminError, OutputFormat};

#[derive(Subcommand)]
pub(crate) enum TeamsCommand {
    /// Let a user or group read, or read and write, objects. It cannot change settings or publish objects.
    Grant {
        #[command(flatten)]
        holder: Holder,
        /// List and read objects.
        #[arg(long, required_unless_present = "write", conflicts_with = "write")]
        read: bool,
        /// List, read, write and delete objects.
        #[arg(long)]
        write: bool,
        /// `BUCKET`, `BUCKET/PREFIX`, or the start of bucket names as in `team-*`.
        #[arg(required = true)]
        places: Vec<String>,
    },
    /// Remove grants from a user or group.
    Revoke {
        #[command(flatten)]
        holder: Holder,
        /// The places, as they were granted.
        #[arg(required = true)]
        places: Vec<String>,
    },
    /// Manage groups, whose members share grants and policies.
    #[command(subcommand)]
    Groups(GroupsCommand),
    /// Manage named policies for users and groups.
    #[command(subcommand)]
    Policies(PoliciesCommand),
}

#[derive(Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Holder {
    /// Name of a managed user.
    #[arg(long)]
    user: Option<String>,
    /// Name of a group.
    #[arg(long)]
    group: Option<String>,
}

#[derive(Args)]
pub(crate) struct Name {
    /// Name of the group or policy.
    name: String,
}

#[derive(Args)]
pub(crate) struct Members {
    /// Name of the group.
    group: String,
    /// Names of managed users.
    #[arg(required = true)]
    users: Vec<String>,
}

#[derive(Subcommand)]
pub(crate) enum GroupsCommand {
    /// List groups with their rights and members.
    List,
    /// Show a group.
    Show(Name),
    /// Create a group.
    Create {
        /// Group name: 1 to 128 letters, digits and any of +=,.@_-
        name: String,
        /// Places that it may read, as for `grant`, separated by commas.
        #[arg(long, value_name = "PLACES", value_delimiter = ',')]
        read: Vec<String>,
        /// Places that it may read and write.
        #[arg(long, value_name = "PLACES", value_delimiter = ',')]
        write: Vec<String>,
    },
    /// Add users to a group.
    Add(Members),
    /// Remove users from a group.
    Remove(Members),
    /// Delete a group. Refused while it has members.
    Delete(Name),
}

#[derive(Subcommand)]
pub(crate) enum PoliciesCommand {
    /// List policies, and the users and groups that have them.
    List,
    /// Show a policy's current version.
    Show(Name),
    /// Create a policy, or give it a new version. Five versions are kept.
    Put {
        /// Policy name: 1 to 128 letters, digits and any of +=,.@_-
        name: String,
        /// A JSON policy without principals, at most 20 KiB.
        file: PathBuf,
    },
    /// Give a policy to a user or group.
    Attach {
        /// Name of the policy.
        name: String,
        #[command(flatten)]
        holder: Holder,
    },
    /// Take a policy from a user or group.
    Detach {
        /// Name of the policy.
        name: String,
        #[command(flatten)]
        holder: Holder,
        /// Delete its inline policy of this name instead.
        #[arg(long)]
        inline: bool,
    },
    /// Delete a policy. Refused while it is attached.
    Delete(Name),
}

impl Holder {
    fn change(self, fill: impl FnOnce(&mut EntityChange)) -> EntityChange {
        let kind = if self.user.is_some() { "user" } else { "group" };
        EntityChange::new(kind, &self.user.or(self.group).unwrap_or_default(), fill)
    }
}

fn grants(places: Vec<String>, write: bool) -> impl Iterator<Item = EntityGrant> {
    places
        .into_iter()
        .map(move |place| EntityGrant::new(place, write))
}

impl TeamsCommand {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut entities = Entities::new(node, form);
        let change = match self {
            Self::Grant {
                holder,
                read: _read,
                write,
                places,
            } => holder.change(|change| change.grant.extend(grants(places, write))),
            Self::Revoke { holder, places } => holder.change(|change| change.revoke = places),
            Self::Groups(command) => return command.run(entities).await,
            Self::Policies(command) => return command.run(entities).await,
        };
        entities.change_and_show(change).await
    }
}

impl GroupsCommand {
    async fn run(self, mut entities: Entities) -> Result<(), AdminError> {
        let joins = matches!(self, Self::Add(_));
        match self {
            Self::List => entities.list("group").await,
            Self::Show(Name { name }) => entities.show("group", &name).await,
            Self::Delete(Name { name }) => entities.delete("group", &name).await,
            Self::Create { name, read, write } => {
                let mut change = EntityChange::new("group", &name, |change| change.create = true);
                change.grant = grants(read, false).chain(grants(write, true)).collect();
                entities.change_and_show(change).await
            }
            Self::Add(Members { group, users }) | Self::Remove(Members { group, users }) => {
                let users = BTreeSet::from_iter(users);
                // A mistyped name fails before anything is changed.
                for user in &users {
                    let found = entities.get("user", user).await?;
                    if !joins && !found.groups.contains(&group) {
                        let why = format!("user {user:?} is not in group {group:?}; no member was removed");
                        return Err(tonic::Status::not_found(why).into());
                    }
                }
                for user in &users {
                    let change = EntityChange::new("user", user, |change| match joins {
                        true => change.join.push(group.clone()),
                        false => change.leave.push(group.clone()),
                    });
                    entities.change(change).await?;
                }
                entities.show("group", &group).await
            }
        }
    }
}

impl PoliciesCommand {
    async fn run(self, mut entities: Entities) -> Result<(), AdminError> {
        let change = match self {
            Self::List => return entities.list("policy").await,
            Self::Show(Name { name }) => return entities.show("policy", &name).await,
            Self::Delete(Name { name }) => return entities.delete("policy", &name).await,
            Self::Attach { name, holder } => holder.change(|change| change.attach.push(name)),
            Self::Detach { name, holder, inline } => holder.change(|change| match inline {
                true => change.remove_documents.push(name),
                false => change.detach.push(name),
            }),
            Self::Put { name, file } => {
                let text = node_config::read_text(&file, 1 << 20)
                    .map_err(|error| AdminError::Other(format!("cannot read {}: {error}", file.display())))?;
                new_version(&mut entities, &name, &text).await?
            }
        };
        entities.change_and_show(change).await
    }
}

/// The change that makes `text` the current version of a policy.
async fn new_version(entities: &mut Entities, name: &str, text: &str) -> Result<EntityChange, AdminError> {
    match entities.get("policy", name).await {
        Ok(old) => Ok(old.with_text(text)),
        Err(status) if status.code() == Code::NotFound => Ok(EntityChange::new("policy", name, |change| {
            change.create = true;
            change.new_version = Some(text.to_owned());
        })),
        Err(status) => Err(status.into()),
    }
}
