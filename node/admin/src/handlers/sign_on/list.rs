//! Converts issuers and roles to their messages, which hold no secret.

use api_admin::proto::{SignOnCondition, SignOnIssuer, SignOnRole, SignOnSettings};
use node_config::{
    AllowedBuckets, BucketCreation, ClaimCondition, IssuerSettings, OidcSettings, RoleSettings,
};

pub(super) fn settings(oidc: &OidcSettings) -> SignOnSettings {
    SignOnSettings {
        issuers: oidc.issuers.iter().map(issuer).collect(),
        roles: oidc.roles.iter().map(|item| role(oidc, item)).collect(),
    }
}

fn issuer(issuer: &IssuerSettings) -> SignOnIssuer {
    SignOnIssuer {
        name: issuer.name.clone(),
        display_name: issuer.display_name.clone(),
        url: issuer.url.clone(),
        audiences: issuer.audiences.clone(),
        client_id: issuer.client_id.clone(),
        disabled: issuer.disabled,
    }
}

fn role(oidc: &OidcSettings, role: &RoleSettings) -> SignOnRole {
    SignOnRole {
        name: role.name.clone(),
        issuer: role.issuer.clone(),
        conditions: role.conditions.iter().map(condition).collect(),
        buckets: match &role.allowed {
            AllowedBuckets::All => vec!["*".to_owned()],
            AllowedBuckets::Named(names) => names.iter().map(ToString::to_string).collect(),
        },
        create_buckets: role.creation == BucketCreation::Allowed,
        actions: role
            .scope
            .actions
            .iter()
            .map(|action| action.name().to_owned())
            .collect(),
        groups: role.groups.clone(),
        scopes: role.scope.scopes.clone(),
        admin_role: role.admin_role.map(|role| role.name().to_owned()),
        max_session_ms: role.max_session.as_millis() as u64,
        request_rate: role.request_rate.unwrap_or(0),
        quota_bytes: role.quota_bytes.unwrap_or(0),
        status: status(oidc, role).to_owned(),
    }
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
    SignOnCondition {
        claim: condition.claim.clone(),
        values: condition.values.clone(),
    }
}
