//! `holdfast admin access users` and `access-keys`.

use std::path::PathBuf;
use std::time::Duration;

use api_admin::AdminConnection;
use api_admin::proto::directory_client::DirectoryClient;
use api_admin::proto::teams_client::TeamsClient;
use api_admin::proto::tenants_client::TenantsClient;
use api_admin::proto::users_client::UsersClient;
use api_admin::proto::{
    BucketNames, CreateAccessKeyRequest, DeleteAccessKeyRequest, DeleteUserRequest, Entity, EntityChange,
    ImportedKey, ListPeopleRequest, ListUsersRequest, NewAccessKey, Person, RegisterAccessKeyRequest,
    ReleasedName, RotateAccessKeyRequest, UpdateAccessKeyRequest, User, UserAccessKey, UserChange,
};
use clap::{Args, Subcommand};
use node_cluster::warnings;
use node_common::human::list_or;
use node_config::{parse_duration, parse_size};
use node_identity::expiry::parse_expiry;
use tonic::Status;
use tonic::transport::Channel;

use crate::import_users::ImportUsersArgs;
use crate::table::{bytes, moment, table, text};
use crate::targets::read_secret;
use crate::teams::Entities;
use crate::{AdminError, OutputFormat, consent, reach};

#[derive(Subcommand)]
pub(crate) enum UsersCommand {
    /// List users, including those of the configuration file.
    List,
    /// List the people who have signed on.
    People,
    /// Create a user. It has no access key unless you pass `--with-key`.
    Create(CreateArgs),
    /// Show a user's groups, grants and policies, and the buckets that it can reach.
    Show {
        /// Name of the user.
        name: String,
    },
    /// Import the users and access keys of a MinIO server, after its buckets. Lists the rights that cannot be
    /// expressed, and then exits with 1. Existing users keep their keys and rights.
    Import(ImportUsersArgs),
    /// Change a user. Options that are omitted keep their value.
    Update(UserArgs),
    /// Let the next user of this name inherit the buckets and grants of the deleted one.
    Release {
        /// Name of the deleted user.
        name: String,
    },
    /// Reject all access keys of a user.
    Disable {
        /// Name of the user.
        name: String,
    },
    /// Accept a disabled user's keys again.
    Enable {
        /// Name of the user.
        name: String,
    },
    /// Delete a user and its access keys. Refused while it owns a bucket.
    Delete {
        /// Name of the user.
        name: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Args)]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    user: UserArgs,
    /// Groups to join, separated by commas.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    groups: Vec<String>,
    /// Also create an access key, and print its secret.
    #[arg(long)]
    with_key: bool,
}

#[derive(Args)]
pub(crate) struct UserArgs {
    /// User name: 1 to 64 letters, digits and any of +.@_-
    name: String,
    /// Buckets that it may use besides its own, separated by commas. `*` means all, and an empty value none.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    buckets: Option<Vec<String>>,
    /// Let it create buckets, which it then owns.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    create_buckets: Option<bool>,
    /// Its role in the HTTP admin API and the console.
    #[arg(long, value_parser = ["none", "viewer", "operator", "admin"])]
    role: Option<String>,
    /// Limit on its S3 requests per second on each node; 0 means none.
    #[arg(long, value_name = "N")]
    request_rate: Option<u32>,
    /// Limit on the total size of the buckets that it owns, such as 100GiB; 0 means none.
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    quota: Option<u64>,
}

#[derive(Subcommand)]
pub(crate) enum AccessKeysCommand {
    /// List access keys with their limits.
    List {
        /// Only those of this user.
        user: Option<String>,
    },
    /// Create an access key and print its secret, which cannot be retrieved later.
    Create {
        /// Name of the user.
        user: String,
        /// The only actions that it allows, separated by commas. Defaults to all.
        #[arg(long, value_name = "ACTIONS", value_delimiter = ',', value_parser = ["read", "write", "delete", "list"])]
        allow: Vec<String>,
        /// Confine it to a bucket, or to the keys that start with a prefix. Can be repeated. The user needs access to
        /// the bucket as well.
        #[arg(long, value_name = "BUCKET[/PREFIX]")]
        scope: Vec<String>,
        /// When it stops working: a duration such as 90d, a date (00:00 UTC), or an RFC 3339 time.
        #[arg(long, value_name = "WHEN", value_parser = parse_expiry)]
        expires: Option<u64>,
        /// What it is for.
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,
        /// Register a key pair that was made elsewhere, with this access key id.
        #[arg(long, requires = "secret_file")]
        id: Option<String>,
        /// A file with that pair's secret; `-` for standard input.
        #[arg(long, value_name = "FILE", requires = "id")]
        secret_file: Option<PathBuf>,
    },
    /// Reject an access key.
    Disable {
        /// Access key id.
        id: String,
    },
    /// Accept a disabled access key again.
    Enable {
        /// Access key id.
        id: String,
    },
    /// Replace an access key with a new one that has the same limits and expiry, and print its secret.
    Rotate {
        /// Access key id.
        id: String,
        /// How long the old key keeps working. With 0 it is deleted.
        #[arg(long, value_name = "TIME", default_value = "0", value_parser = parse_duration)]
        grace: Duration,
    },
    /// Delete an access key.
    Delete {
        /// Access key id.
        id: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

impl From<UserArgs> for UserChange {
    fn from(arguments: UserArgs) -> Self {
        let names = |names: Vec<String>| names.into_iter().filter(|name| !name.is_empty()).collect();
        Self {
            name: arguments.name,
            disabled: None,
            role: arguments.role,
            buckets: arguments.buckets.map(|buckets| BucketNames {
                names: names(buckets),
            }),
            create_buckets: arguments.create_buckets,
            request_rate: arguments.request_rate,
            quota_bytes: arguments.quota,
        }
    }
}

impl CreateArgs {
    async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut client = UsersClient::new(node.channel());
        let mut entities = Entities::new(node, form);
        for group in &self.groups {
            entities.get("group", group).await?;
        }
        let user = warnings::print(client.create_user(UserChange::from(self.user)).await?);
        let created = format!("created user {}", user.name);
        let unfinished =
            |_: &Status| eprintln!("holdfast: {created}; finish with `groups add` and `access-keys create`");
        if !self.groups.is_empty() {
            let change = EntityChange::new("user", &user.name, |change| change.join = self.groups);
            entities.change(change).await.inspect_err(unfinished)?;
        }
        if !self.with_key {
            return form.write(&user, |_| created);
        }
        // The key comes last, because a group may hold a Deny.
        let mut both = serde_json::to_value(&user)?;
        let request = CreateAccessKeyRequest {
            user: user.name,
            ..CreateAccessKeyRequest::default()
        };
        let key = warnings::print(client.create_access_key(request).await.inspect_err(unfinished)?);
        both["access_key_id"] = key.access_key_id.as_str().into();
        both["secret_access_key"] = key.secret_access_key.as_str().into();
        form.write(&both, |_| show_secret(&key))
    }
}

impl UsersCommand {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut client = UsersClient::new(node.channel());
        let switch = |name, disabled| UserChange {
            name,
            disabled: Some(disabled),
            ..UserChange::default()
        };
        let (user, done) = match self {
            Self::List => {
                let users = list(&mut client).await?;
                let entities = Entities::new(node, form).all("user").await?;
                return form.write(&users, |users| show_users(users, &entities));
            }
            Self::People => {
                let listed = DirectoryClient::new(node.channel())
                    .list_people(ListPeopleRequest::default())
                    .await?;
                return form.write(&listed.get_ref().people, |people| show_people(people));
            }
            Self::Import(arguments) => return arguments.at(node, form).await,
            Self::Create(arguments) => return arguments.at(node, form).await,
            Self::Show { name } => return Box::pin(reach::show_user(node, name, form)).await,
            Self::Update(arguments) => (client.update_user(UserChange::from(arguments)).await?, "updated"),
            Self::Release { name } => {
                let request = ReleasedName { name };
                let done = TenantsClient::new(node.channel())
                    .release_user_name(request)
                    .await?;
                return form.write(done.get_ref(), |done| {
                    format!(
                        "the next user named {} inherits the rights of that name",
                        done.name
                    )
                });
            }
            Self::Disable { name } => (client.update_user(switch(name, true)).await?, "disabled"),
            Self::Enable { name } => (client.update_user(switch(name, false)).await?, "enabled"),
            Self::Delete { name, yes } => {
                if !yes {
                    consent::obtain("delete the user and all its access keys").await?;
                }
                (client.delete_user(DeleteUserRequest { name }).await?, "deleted")
            }
        };
        form.write(&warnings::print(user), |user| {
            format!("{done} user {}", user.name)
        })
    }
}

impl AccessKeysCommand {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut client = UsersClient::new(node.channel());
        let switch = |id, disabled| UpdateAccessKeyRequest { id, disabled };
        let (key, done) = match self {
            Self::List { user } => {
                let mut users = list(&mut client).await?;
                users.retain(|own| user.as_ref().is_none_or(|name| own.name == *name));
                if let Some(name) = user.filter(|_| users.is_empty()) {
                    return Err(Status::not_found(format!("there is no user {name:?}")).into());
                }
                let keys: Vec<_> = users.into_iter().flat_map(|user| user.keys).collect();
                return form.write(&keys, |keys| show_keys(keys));
            }
            Self::Create {
                user,
                allow,
                scope,
                expires,
                description,
                id,
                secret_file,
            } => {
                let description = description.unwrap_or_default();
                let request = CreateAccessKeyRequest {
                    user,
                    actions: allow,
                    scopes: scope,
                    expires_ms: expires,
                    description,
                };
                let Some((id, secret_file)) = id.zip(secret_file) else {
                    return form.write(
                        &warnings::print(client.create_access_key(request).await?),
                        show_secret,
                    );
                };
                let pair = ImportedKey {
                    id,
                    secret: read_secret(&secret_file)?,
                    ..ImportedKey::default()
                };
                let registration = RegisterAccessKeyRequest {
                    limits: Some(request),
                    key: Some(pair),
                };
                let mut client = TeamsClient::new(node.channel());
                (client.register_access_key(registration).await?, "registered")
            }
            Self::Rotate { id, grace } => {
                let request = RotateAccessKeyRequest {
                    id,
                    grace_ms: grace.as_millis() as u64,
                };
                return form.write(
                    &warnings::print(client.rotate_access_key(request).await?),
                    show_secret,
                );
            }
            Self::Disable { id } => (client.update_access_key(switch(id, true)).await?, "disabled"),
            Self::Enable { id } => (client.update_access_key(switch(id, false)).await?, "enabled"),
            Self::Delete { id, yes } => {
                if !yes {
                    consent::obtain("delete the access key").await?;
                }
                (
                    client.delete_access_key(DeleteAccessKeyRequest { id }).await?,
                    "deleted",
                )
            }
        };
        form.write(&warnings::print(key), |key| {
            format!("{done} access key {} of user {}", key.id, key.user)
        })
    }
}

/// Fetches all pages.
async fn list(client: &mut UsersClient<Channel>) -> Result<Vec<User>, Status> {
    let mut users = Vec::new();
    let mut after = None;
    loop {
        let page = client.list_users(ListUsersRequest { after }).await?.into_inner();
        users.extend(page.users);
        after = page.next;
        if after.is_none() {
            return Ok(users);
        }
    }
}

fn show_people(people: &[Person]) -> String {
    let mut rows = table(&["NAME", "EMAIL", "ROLES", "USER"]);
    for person in people {
        rows.add_row([
            person.display_name.clone(),
            person.email.clone(),
            person.roles.join(","),
            person.user.clone(),
        ]);
    }
    rows.to_string()
}

/// The buckets that a user is a member of, then its groups, grants and policies.
fn show_rights(user: &User, entities: &[Entity]) -> String {
    let mut rights = user.buckets.clone();
    let own = entities.iter().find(|entity| entity.name == user.name);
    for (title, items) in own.map(Entity::summary).unwrap_or_default() {
        rights.push(format!("{title} ({})", items.escape_debug()));
    }
    list_or(&rights, "-")
}

fn show_users(users: &[User], entities: &[Entity]) -> String {
    let mut table = table(&[
        "USER", "STATUS", "ROLE", "BUCKETS", "CREATES", ">KEYS", ">RATE", ">OWNS", ">QUOTA",
    ]);
    for user in users {
        let status = match (user.file_managed, user.disabled) {
            (true, _) => "file-managed",
            (_, true) => "disabled",
            _ => "active",
        };
        table.add_row([
            user.name.clone(),
            status.to_owned(),
            user.role.clone(),
            show_rights(user, entities),
            if user.create_buckets { "yes" } else { "no" }.to_owned(),
            user.keys.len().to_string(),
            if user.request_rate == 0 {
                "-".to_owned()
            } else {
                format!("{}/s", user.request_rate)
            },
            bytes(user.used_bytes),
            if user.quota_bytes == 0 {
                "-".to_owned()
            } else {
                bytes(user.quota_bytes)
            },
        ]);
    }
    text(&table)
}

fn show_keys(keys: &[UserAccessKey]) -> String {
    let mut table = table(&[
        "ACCESS KEY",
        "USER",
        "STATUS",
        "ALLOWS",
        "SCOPE",
        "EXPIRES",
        "DESCRIPTION",
    ]);
    for key in keys {
        table.add_row([
            key.id.clone(),
            key.user.clone(),
            if key.file_managed && key.status == "active" {
                "file-managed"
            } else {
                &key.status
            }
            .to_owned(),
            list_or(&key.actions, "all"),
            list_or(&key.scopes, "-").escape_debug().to_string(),
            key.expires_ms.map_or_else(|| "never".to_owned(), moment),
            key.description.escape_debug().to_string(),
        ]);
    }
    text(&table)
}

fn show_secret(key: &NewAccessKey) -> String {
    eprintln!("holdfast: save the secret now; it is not shown again");
    format!(
        "AWS_ACCESS_KEY_ID={}\nAWS_SECRET_ACCESS_KEY={}",
        key.access_key_id, key.secret_access_key
    )
}

#[cfg(test)]
mod tests {
    use api_admin::proto::EntityGrant;

    use super::*;

    #[test]
    fn a_revoked_key_of_the_settings_is_listed_as_revoked() {
        for (status, shown) in [("active", "file-managed"), ("revoked", "revoked")] {
            let key = UserAccessKey {
                status: status.to_owned(),
                file_managed: true,
                ..UserAccessKey::default()
            };
            assert!(show_keys(&[key]).contains(shown), "{status}");
        }
    }

    #[test]
    fn list_shows_grants_and_groups() {
        let user = User {
            name: "ann".to_owned(),
            ..User::default()
        };
        let mut entity = Entity {
            name: "ann".to_owned(),
            ..Entity::default()
        };
        entity.groups.push("staff".to_owned());
        entity.grants.push(EntityGrant::new("logs/a\n".to_owned(), false));
        assert_eq!(show_rights(&user, &[]), "-");
        assert!(show_users(&[user], &[entity]).contains("groups (staff), reads (logs/a\\n)"));
    }
}
