//! OpenID Connect issuers, and the roles that their tokens can assume.

use std::path::PathBuf;
use std::time::Duration;

use raft_types::records::AdminRole;
use serde_json::{Value as Json, json};

use crate::{AllowedBuckets, BucketCreation, KeyScope, Secret};

/// The `oidc` section.
#[derive(Clone, Debug, Default)]
pub struct OidcSettings {
    /// All issuers, including disabled ones.
    pub issuers: Vec<IssuerSettings>,
    /// All roles, including disabled ones.
    pub roles: Vec<RoleSettings>,
}

/// An identity provider whose tokens are trusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IssuerSettings {
    /// Its name in roles and logs.
    pub name: String,
    /// Its name on the login page.
    pub display_name: String,
    /// The exact `iss` claim of its tokens. Unique among the issuers.
    pub url: String,
    /// STS accepts a token whose `aud` claim has one of these. Never empty.
    pub audiences: Vec<String>,
    /// The console's client ID. Without one, the console does not offer this issuer.
    pub client_id: Option<String>,
    /// The console's client secret; `None` for a public client.
    pub client_secret: Option<Secret>,
    /// The console's callback URL, unless it is derived from the request.
    pub redirect_url: Option<String>,
    /// The scopes that the console requests, including `openid`.
    pub scopes: Vec<String>,
    /// The URL of the key set, unless it is discovered.
    pub jwks_url: Option<String>,
    /// The URL at which the nodes reach it, unless that is `url`.
    pub internal_url: Option<String>,
    /// A PEM file of the CAs that its certificate is verified with.
    pub ca_file: Option<PathBuf>,
    /// Whether its tokens and sessions are rejected.
    pub disabled: bool,
}

/// The rights of the people or workloads whose tokens meet some conditions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoleSettings {
    /// Its name.
    pub name: String,
    /// The name of its issuer.
    pub issuer: String,
    /// A token must meet all of these. Never empty.
    pub conditions: Vec<ClaimCondition>,
    /// The buckets that a session can access in addition to its own.
    pub allowed: AllowedBuckets,
    /// The groups whose grants and policies its sessions have.
    pub groups: Vec<String>,
    /// Whether a session can create buckets.
    pub creation: BucketCreation,
    /// The actions and prefixes that a session is confined to.
    pub scope: KeyScope,
    /// Its admin role. A confined role has none.
    pub admin_role: Option<AdminRole>,
    /// Requests per second on each node, shared by all its sessions.
    pub request_rate: Option<u32>,
    /// The limit on the bytes in the buckets that each of its subjects owns.
    pub quota_bytes: Option<u64>,
    /// The longest session.
    pub max_session: Duration,
    /// Whether its tokens and sessions are rejected.
    pub disabled: bool,
    /// A session is valid while the role has the stamp that it was issued with. `None` if the role or its issuer is
    /// disabled, and in settings that were not read from the cluster.
    pub stamp: Option<u64>,
}

/// A requirement on one claim of a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimCondition {
    /// The name of a top-level claim or, if it starts with `/`, a JSON pointer.
    pub claim: String,
    /// The accepted values. A final `*` matches any suffix.
    pub values: Vec<String>,
}

impl OidcSettings {
    /// The issuer of this name, if it is enabled.
    pub fn issuer(&self, name: &str) -> Option<&IssuerSettings> {
        self.enabled_issuers().find(|issuer| issuer.name == name)
    }

    /// The issuers that are not disabled.
    pub fn enabled_issuers(&self) -> impl Iterator<Item = &IssuerSettings> {
        self.issuers.iter().filter(|issuer| !issuer.disabled)
    }

    /// The role of this name, if it and its issuer are enabled.
    pub fn role(&self, name: &str) -> Option<&RoleSettings> {
        self.enabled_roles().find(|role| role.name == name)
    }

    /// The enabled roles of the enabled issuers.
    pub fn enabled_roles(&self) -> impl Iterator<Item = &RoleSettings> {
        self.roles
            .iter()
            .filter(|role| !role.disabled && self.issuer(&role.issuer).is_some())
    }

    /// The enabled roles that a verified token of the named issuer can assume.
    pub fn matching_roles(&self, issuer: &str, claims: &Json) -> Vec<&RoleSettings> {
        self.enabled_roles()
            .filter(|role| role.issuer == issuer && role.matches(claims))
            .collect()
    }

    /// The claims that the issuer's enabled roles test and a token lacks.
    pub fn missing_claims(&self, issuer: &str, claims: &Json) -> std::collections::BTreeSet<&str> {
        let conditions = self
            .enabled_roles()
            .filter(|role| role.issuer == issuer)
            .flat_map(|role| &role.conditions);
        conditions
            .filter(|condition| condition.find(claims).is_none())
            .map(|condition| condition.claim.as_str())
            .collect()
    }

    /// A canonical text of the settings that decide which tokens can assume `role`; `None` if it or its issuer is
    /// disabled. The cluster stores a digest of it, so a change of the format ends all sessions.
    pub fn trust_statement(&self, role: &RoleSettings) -> Option<String> {
        let issuer = self.issuer(&role.issuer).filter(|_| !role.disabled)?;
        let conditions: Vec<_> = role
            .conditions
            .iter()
            .map(|condition| (&condition.claim, &condition.values))
            .collect();
        let keys = issuer.jwks_url.as_ref().or(issuer.internal_url.as_ref());
        let source = json!([issuer.url, keys, issuer.audiences, issuer.client_id]);
        Some(json!([role.name, issuer.name, source, conditions]).to_string())
    }
}

impl RoleSettings {
    /// Whether the claims meet every condition. The caller must have verified the token with this role's issuer.
    pub fn matches(&self, claims: &Json) -> bool {
        !self.conditions.is_empty() && self.conditions.iter().all(|condition| condition.matches(claims))
    }

    /// Whether a claim that the token has fails a condition.
    pub fn is_ruled_out(&self, claims: &Json) -> bool {
        self.conditions
            .iter()
            .any(|condition| condition.find(claims).is_some() && !condition.matches(claims))
    }
}

impl ClaimCondition {
    /// Whether the claim, or an item of it if it is a list, has an accepted value.
    pub fn matches(&self, claims: &Json) -> bool {
        match self.find(claims) {
            Some(Json::Array(items)) => items.iter().any(|item| self.accepts(item)),
            Some(value) => self.accepts(value),
            None => false,
        }
    }

    fn find<'a>(&self, claims: &'a Json) -> Option<&'a Json> {
        if self.claim.starts_with('/') {
            claims.pointer(&self.claim)
        } else {
            claims.get(&self.claim)
        }
    }

    fn accepts(&self, value: &Json) -> bool {
        let text = match value {
            Json::String(text) => text.clone(),
            Json::Bool(_) | Json::Number(_) => value.to_string(),
            Json::Null | Json::Array(_) | Json::Object(_) => return false,
        };
        self.values
            .iter()
            .any(|accepted| match accepted.strip_suffix('*') {
                Some(prefix) => text.starts_with(prefix),
                None => text == *accepted,
            })
    }
}
