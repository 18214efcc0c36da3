//! Converts issuers and roles to their messages, which hold no secret.

use api_admin::proto::{SignOnCondition, SignOnIssuer, SignOnRole, SignOnSettings};
use node_config::{
    AllowedBuckets, BucketCreation, ClaimCondition, IssuerSettings, OidcSettings, RoleSettings,
};

pub(super) fn settings(oidc: &OidcSettings) -> SignOnSettings {
    let mut message = SignOnSettings::default();
    message.issuers = oidc.issuers.iter().map(issuer).collect();
    message.roles = oidc.roles.iter().map(|item| role(oidc, item)).collect();
    message
}

fn issuer(issuer: &IssuerSettings) -> SignOnIssuer {
    let mut message = SignOnIssuer::default();
    message.name = issuer.name.clone();
    message.display_name = issuer.display_name.clone();
    message.url = issuer.url.clone();
    message.audiences = issuer.audiences.clone();
    message.client_id = issuer.client_id.clone();
    message.disabled = issuer.disabled;
    message
}

fn role(oidc: &OidcSettings, role: &RoleSettings) -> SignOnRole {
    let mut message = SignOnRole::default();
    message.name = role.name.clone();
    message.issuer = role.issuer.clone();
    message.conditions = role.conditions.iter().map(condition).collect();
    message.buckets = match &role.allowed {
        AllowedBuckets::All => vec!["*".to_owned()],
        AllowedBuckets::Named(names) => names.iter().map(ToString::to_string).collect(),
    };
    message.create_buckets = role.creation == BucketCreation::Allowed;
    message.actions = role
        .scope
        .actions
        .iter()
        .map(|action| action.name().to_owned())
        .collect();
    message.groups = role.groups.clone();
    message.scopes = role.scope.scopes.clone();
    message.admin_role = role.admin_role.map(|role| role.name().to_owned());
    message.max_session_ms = role.max_session.as_millis() as u64;
    message.request_rate = role.request_rate.unwrap_or(0);
    message.quota_bytes = role.quota_bytes.unwrap_or(0);
    message.status = status(oidc, role).to_owned();
    message
}

fn status(oidc: &OidcSettings, role: &RoleSettings) -> &'static str {
    if role.disabled {
        "disabled"
    } else if oidc.issuer(&role.issuer).is_none() {
        "issuer disabled"
    } else {
        "active"
    }
}

fn condition(condition: &ClaimCondition) -> SignOnCondition {
    let mut message = SignOnCondition::default();
    message.claim = condition.claim.clone();
    message.values = condition.values.clone();
    message
}
