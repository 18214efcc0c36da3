//! `holdfast admin access roles`.

use api_admin::AdminConnection;
use api_admin::proto::sign_on_client::SignOnClient;
use api_admin::proto::{GetSignOnRequest, SignOnChange, SignOnRole};
use clap::{Args, Subcommand};
use node_cluster::warnings;
use node_common::human::list_or;
use node_config::parse_size;
use serde_json::{Value as Json, json};

use super::{change, named, set_disabled};
use crate::table::{bytes, span, table, text};
use crate::{AdminError, OutputFormat};

#[derive(Subcommand)]
pub(crate) enum RolesCommand {
    /// List roles with their conditions and rights.
    List,
    /// Add a role for people or workloads that sign on. Requires --issuer and --claim.
    Add(Box<RoleArgs>),
    /// Change a role. Options that are omitted keep their value, and a list is replaced as a whole.
    Set(Box<RoleArgs>),
    /// End a role's sessions, and refuse new ones.
    Disable {
        /// Name of the role.
        name: String,
    },
    /// Allow new sessions of a disabled role.
    Enable {
        /// Name of the role.
        name: String,
    },
    /// End a role's current sessions. New ones can start at once.
    Revoke {
        /// Name of the role.
        name: String,
    },
    /// Remove a role, and end its sessions.
    Remove {
        /// Name of the role.
        name: String,
    },
}

#[derive(Args)]
pub(crate) struct RoleArgs {
    /// Role name: 1 to 64 letters, digits, dots, hyphens and underscores.
    name: String,
    /// The issuer whose tokens can assume it.
    #[arg(long, value_name = "NAME")]
    issuer: Option<String>,
    /// A claim and its required value, or a JSON list of accepted values. If repeated, all conditions must hold. A final
    /// `*` matches any suffix. Name a nested claim by its JSON pointer.
    #[arg(long, value_name = "CLAIM=VALUE", value_parser = parse_condition)]
    claim: Option<Vec<Json>>,
    /// Buckets that it may use, separated by commas. `*` means all.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    buckets: Option<Vec<String>>,
    /// Groups whose grants and policies its sessions have, separated by commas.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    groups: Option<Vec<String>>,
    /// Let its sessions create buckets.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    create_buckets: Option<bool>,
    /// The only actions that it allows, separated by commas. Defaults to all.
    #[arg(long, value_name = "ACTIONS", value_delimiter = ',', value_parser = ["read", "write", "delete", "list"])]
    allow: Option<Vec<String>>,
    /// Confine it to a bucket, or to the keys that start with a prefix. Can be repeated. The role needs access to the
    /// bucket as well.
    #[arg(long, value_name = "BUCKET[/PREFIX]")]
    scope: Option<Vec<String>>,
    /// Its admin role. Cannot be combined with --allow or --scope.
    #[arg(long, value_name = "ROLE", value_parser = ["viewer", "operator", "admin"])]
    admin_role: Option<String>,
    /// Limit on the S3 requests per second of all its sessions on each node; 0 means none.
    #[arg(long, value_name = "N")]
    request_rate: Option<u32>,
    /// Limit on the total size of the buckets that each subject owns, such as 100GiB; 0 means none.
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    quota: Option<u64>,
    /// The maximum length of a session, from 15m to 12h. Defaults to 1h.
    #[arg(long, value_name = "TIME")]
    max_session: Option<String>,
    /// Restore the default of a key of `oidc.roles`, such as `admin_role`. Can be repeated.
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
}

/// No character separates values: LDAP group names contain commas, and some subjects contain `|`.
fn parse_condition(argument: &str) -> Result<Json, &'static str> {
    const EXPECTED: &str = r#"expected CLAIM=VALUE or CLAIM=["VALUE","VALUE"]"#;
    let (claim, value) = argument.split_once('=').ok_or(EXPECTED)?;
    let values: Vec<String> = if value.starts_with('[') {
        serde_json::from_str(value).map_err(|_| EXPECTED)?
    } else {
        vec![value.to_owned()]
    };
    Ok(json!({"claim": claim, "values": values}))
}

impl RoleArgs {
    fn into_change(self) -> Result<SignOnChange, AdminError> {
        let options = json!({
            "issuer": self.issuer,
            "conditions": self.claim,
            "allowed_buckets": self.buckets,
            "groups": self.groups,
            "create_buckets": self.create_buckets,
            "actions": self.allow,
            "scopes": self.scope,
            "admin_role": self.admin_role,
            "request_rate": self.request_rate,
            "quota_bytes": self.quota,
            "max_session": self.max_session,
        });
        change(self.name, options, &self.unset)
    }
}

impl RolesCommand {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut client = SignOnClient::new(node.channel());
        let (role, done) = match self {
            Self::List => {
                let settings = client.get_sign_on(GetSignOnRequest::default()).await?;
                return form.write(&settings.get_ref().roles, |roles| show(roles));
            }
            Self::Add(arguments) => (client.add_role(arguments.into_change()?).await?, "added"),
            Self::Set(arguments) => (client.update_role(arguments.into_change()?).await?, "updated"),
            Self::Disable { name } => (client.update_role(set_disabled(name, true)?).await?, "disabled"),
            Self::Enable { name } => (client.update_role(set_disabled(name, false)?).await?, "enabled"),
            Self::Revoke { name } => (
                client.revoke_role_sessions(named(name)).await?,
                "ended the sessions of",
            ),
            Self::Remove { name } => (client.remove_role(named(name)).await?, "removed"),
        };
        form.write(&warnings::print(role), |role| {
            format!("{done} role {}", role.name)
        })
    }
}

fn show(roles: &[SignOnRole]) -> String {
    let mut table = table(&[
        "ROLE",
        "STATUS",
        "ISSUER",
        "CONDITIONS",
        "BUCKETS",
        "ACTIONS",
        "SCOPES",
        "ADMIN ROLE",
        "MAX SESSION",
        "RATE",
        "QUOTA",
        "GROUPS",
    ]);
    for role in roles {
        let conditions: Vec<_> = role
            .conditions
            .iter()
            .map(|condition| format!("{}={}", condition.claim, condition.values.join(" or ")))
            .collect();
        let creation = if role.create_buckets { " (can create)" } else { "" };
        table.add_row([
            role.name.clone(),
            role.status.clone(),
            role.issuer.clone(),
            conditions.join("; "),
            format!("{}{creation}", list_or(&role.buckets, "none")),
            list_or(&role.actions, "all"),
            list_or(&role.scopes, "all"),
            role.admin_role.as_deref().unwrap_or("none").to_owned(),
            span(role.max_session_ms),
            match role.request_rate {
                0 => "none".to_owned(),
                rate => format!("{rate}/s"),
            },
            match role.quota_bytes {
                0 => "none".to_owned(),
                quota => bytes(quota),
            },
            list_or(&role.groups, "none"),
        ]);
    }
    text(&table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_json_list_has_several_values() {
        let values =
            |argument: &str| parse_condition(argument).map(|mut condition| condition["values"].take());
        assert_eq!(values("groups=cn=a,dc=b"), Ok(json!(["cn=a,dc=b"])));
        assert_eq!(values(r#"groups=["a","b"]"#), Ok(json!(["a", "b"])));
        assert!(values("groups=[a,b]").is_err());
        assert!(values("groups").is_err());
    }
}
