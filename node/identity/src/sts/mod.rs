//! Issues the sessions that STS requests ask for. Sessions are not stored.

use std::sync::Arc;

use api_s3::documents::{Policy, SessionPolicy};
use api_s3::port::{Caller, Error, Session, SessionError, SessionParent};
use api_s3::s3::sts::{AssumeRequest, Issued, StsError, TokenService};
use futures_util::future::BoxFuture;
use node_common::audit;
use node_config::{IssuerSettings, OidcSettings};
use node_storage::objects::{AccessPolicy, Gateway, SessionRequest, WebIdentity};
use raft_machine::queries;
use raft_types::{Feature, FeatureLevel};

use crate::grants::{oidc_settings, people};
use crate::oidc::{Identity, OidcError, Providers, claimed_issuer};

/// The node's implementation of the STS calls.
pub struct Sts {
    gateway: Gateway,
    providers: Arc<Providers>,
}

impl Sts {
    /// Issues sessions for the users of `gateway`, and for the tokens of `providers`.
    pub fn new(gateway: Gateway, providers: Arc<Providers>) -> Self {
        Self { gateway, providers }
    }

    /// The permissions after a read barrier. Fails while the cluster may have nodes that reject session tokens.
    pub async fn policy(&self) -> Result<Arc<dyn AccessPolicy>, StsError> {
        let parts = &self.gateway.parts;
        let view = parts
            .metadata
            .view(parts.metadata.barrier())
            .await
            .map_err(StsError::Gateway)?;
        let identity = queries::identity(view.tables()).map_err(|error| {
            tracing::error!(%error, "failed to read the feature level");
            StsError::Gateway(Error::Internal)
        })?;
        check_level(identity.map_or(FeatureLevel(0), |identity| identity.feature_level))?;
        parts.access.as_of(&view).await.map_err(StsError::Gateway)
    }

    /// Every node must be able to parse the policy in a token.
    fn check_syntax_level(&self, policy: Option<&str>) -> Result<(), StsError> {
        let Some(parsed) = policy.and_then(|text| SessionPolicy::parse(text).ok()) else {
            return Ok(());
        };
        let view = self.gateway.parts.metadata.local();
        let lacks = |feature: Feature| !queries::has_feature(&view, feature).unwrap_or(false);
        if parsed.as_policy().needs_level_9() && lacks(Feature::ClientCompatibility) {
            return Err(StsError::NotEnabled(Policy::NEEDS_LEVEL_9.to_owned()));
        }
        if parsed.as_policy().needs_level_8() && lacks(Feature::Teams) {
            return Err(StsError::NotEnabled(Policy::NEEDS_LEVEL_8.to_owned()));
        }
        Ok(())
    }

    async fn issue_for_key(&self, caller: &Caller, request: AssumeRequest<'_>) -> Issued {
        let policy = self.policy().await?;
        self.check_syntax_level(request.policy)?;
        let mut roles = oidc_settings(&*policy)
            .into_iter()
            .flat_map(|settings| &settings.roles);
        if let Some(role) = roles.find(|role| Some(role.name.as_str()) == request.role) {
            return Err(StsError::Session(SessionError::Denied(format!(
                "The role {} needs an identity token; call AssumeRoleWithWebIdentity. For a session with this key's rights, \
         name no configured role, and narrow it with Policy.",
                role.name
            ))));
        }
        let session = policy
            .assume_key(caller, &session_request(request))
            .map_err(StsError::Session)?;
        log_issued(&session);
        Ok(session)
    }

    async fn issue_for_token(&self, token: &str, role: Option<&str>, request: AssumeRequest<'_>) -> Issued {
        let url = claimed_issuer(token).map_err(refused)?;
        let policy = self.policy().await?;
        self.check_syntax_level(request.policy)?;
        let (settings, issuer) = find_issuer(&*policy, &url).ok_or_else(|| {
            StsError::InvalidIdentity(format!(
                "No enabled issuer has the URL `{url:.200}`; see `holdfast admin access issuers list`."
            ))
        })?;
        let identity = self.providers.verify(issuer, token).await.map_err(refused)?;
        let roles = stamped_roles(settings, issuer, &identity, role);
        if roles.is_empty() {
            audit!(
                WARN,
                "sts.denied",
                issuer = issuer.name.as_str(),
                subject = identity.subject.as_str(),
                role,
                "an identity token matches no role"
            );
            let message = format!(
                "The token's claims match no enabled role, or not the one in RoleArn.{} Compare them with `holdfast admin access roles list`.",
                identity.missing_claims(settings, &issuer.name)
            );
            return Err(StsError::Session(SessionError::Denied(message)));
        }
        let parent = WebIdentity {
            issuer_url: &issuer.url,
            subject: &identity.subject,
            roles: &roles,
        };
        let session = policy
            .assume_roles(&parent, &session_request(request))
            .map_err(StsError::Session)?;
        people::record(
            &self.gateway.parts.metadata,
            &*policy,
            &issuer.name,
            &identity,
            &session,
        )
        .await;
        log_issued(&session);
        Ok(session)
    }
}

impl TokenService for Sts {
    fn assume_role<'a>(&'a self, caller: &'a Caller, request: AssumeRequest<'a>) -> BoxFuture<'a, Issued> {
        Box::pin(self.issue_for_key(caller, request))
    }

    fn assume_web_identity<'a>(
        &'a self,
        token: &'a str,
        role: Option<&'a str>,
        request: AssumeRequest<'a>,
    ) -> BoxFuture<'a, Issued> {
        Box::pin(self.issue_for_token(token, role, request))
    }
}

fn check_level(level: FeatureLevel) -> Result<(), StsError> {
    let needed = Feature::SingleSignOn.since();
    if level < needed {
        return Err(StsError::NotEnabled(format!(
            "Temporary credentials require feature level {needed}; see `holdfast admin cluster upgrade`."
        )));
    }
    Ok(())
}

fn find_issuer<'a>(
    policy: &'a dyn AccessPolicy,
    url: &str,
) -> Option<(&'a OidcSettings, &'a IssuerSettings)> {
    let settings = oidc_settings(policy)?;
    let issuer = settings.enabled_issuers().find(|issuer| issuer.url == url)?;
    Some((settings, issuer))
}

/// The names and stamps of the roles that the identity matches; at most the `wanted` one, if there is one.
fn stamped_roles(
    settings: &OidcSettings,
    issuer: &IssuerSettings,
    identity: &Identity,
    wanted: Option<&str>,
) -> Vec<(String, u64)> {
    settings
        .matching_roles(&issuer.name, &identity.claims)
        .into_iter()
        .filter(|role| wanted.is_none_or(|name| role.name == name))
        .filter_map(|role| Some((role.name.clone(), role.stamp?)))
        .collect()
}

fn session_request(request: AssumeRequest<'_>) -> SessionRequest<'_> {
    SessionRequest {
        name: request.name,
        lifetime: request.lifetime,
        policy: request.policy,
    }
}

fn refused(error: OidcError) -> StsError {
    match error {
        OidcError::Unavailable(message) => StsError::IssuerUnavailable(message),
        OidcError::Invalid(message) => StsError::InvalidIdentity(message),
        OidcError::Expired => StsError::ExpiredIdentity(error.to_string()),
    }
}

fn log_issued(session: &Session) {
    let (parent_key, roles) = match &session.parent {
        SessionParent::Key(key) => (Some(&**key), None),
        SessionParent::Roles { roles, .. } => (None, Some(roles.join(","))),
    };
    audit!(
        INFO,
        "sts.issued",
        user = &*session.credential.user,
        session = &*session.credential.access_key,
        session_name = session.name.as_str(),
        parent_key,
        roles = roles.as_deref(),
        has_policy = session.policy.is_some(),
        expires_ms = session.expires.0,
        "issued temporary credentials"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_need_level_6() {
        let refused = check_level(FeatureLevel(5));
        assert!(matches!(refused, Err(StsError::NotEnabled(why)) if why.contains("admin cluster upgrade")));
        check_level(FeatureLevel(6)).unwrap();
    }
}
