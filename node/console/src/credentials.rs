//! The forms of the account page: a user's own access keys, and temporary credentials after single sign-on.

use std::num::NonZeroU32;
use std::sync::Arc;

use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};
use http::StatusCode;
use maud::html;
use node_common::audit;
use node_common::human::moment;
use node_storage::objects::SessionRequest;

use crate::actions::{Done, new_key};
use crate::client_configs::{ClientKey, Endpoint};
use crate::context::{ConsoleContext, Problem};
use crate::html::copyable;
use crate::session::LIFETIME;

const CHANGES_PER_MINUTE: NonZeroU32 = NonZeroU32::new(10).unwrap();

/// Limits each user's changes of its keys, because every change makes all nodes read all users again.
#[derive(Debug)]
pub(crate) struct KeyChanges(DefaultKeyedRateLimiter<Arc<str>>);

impl KeyChanges {
    pub(crate) fn new() -> Self {
        Self(RateLimiter::keyed(Quota::per_minute(CHANGES_PER_MINUTE)))
    }

    fn admit(&self, user: &Arc<str>) -> Result<(), Problem> {
        self.0.retain_recent();
        self.0.check_key(user).map_err(|_| {
            Problem::new(
                StatusCode::TOO_MANY_REQUESTS,
                format!(
                    "You can change your keys {CHANGES_PER_MINUTE} times a minute. Try again in a moment."
                ),
            )
        })
    }
}

/// A key that cannot manage keys is refused first, so that it does not use up its user's changes.
async fn admit_key_change(context: &ConsoleContext<'_>) -> Result<(), Problem> {
    context.store.admit()?;
    let service = &context.console.services;
    if !service.account(&context.caller).await?.manages_keys {
        return Err(Problem::new(
            StatusCode::FORBIDDEN,
            "Only a managed user's key without limits or expiry can manage keys. Ask an administrator.",
        ));
    }
    context.console.key_changes.admit(context.caller.user())
}

pub(crate) async fn create_key(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    admit_key_change(context).await?;
    let request = new_key(&context.params)?;
    let endpoint = Endpoint::of(context)?;
    let service = &context.console.services;
    let created = Box::pin(service.create_own_key(&context.caller, request)).await?;
    let key = ClientKey {
        id: &created.access_key_id,
        secret: &created.secret_access_key,
        token: None,
    };
    let note = "Save the secret now. It is not shown again.";
    Ok(show("New access key", note, &endpoint, &key))
}

pub(crate) async fn delete_key(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    admit_key_change(context).await?;
    let service = &context.console.services;
    Box::pin(service.delete_own_key(&context.caller, context.params.get("name"))).await?;
    Ok(Done::message("Access key deleted."))
}

/// Issues credentials that have the roles of the sign-on session and expire with it.
pub(crate) async fn temporary(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    context.store.admit()?;
    let Some(parent) = context.caller.session() else {
        return Err(Problem::new(
            StatusCode::FORBIDDEN,
            "The console issues temporary credentials only after single sign-on. With an access key, call AssumeRole.",
        ));
    };
    let endpoint = Endpoint::of(context)?;
    let policy = context.console.state(false).await?.1;
    let request = SessionRequest {
        name: &parent.name,
        lifetime: LIFETIME,
        policy: None,
    };
    let session = policy.derive_session(parent, &request)?;
    let key = ClientKey {
        id: &session.credential.access_key,
        secret: session.credential.secret.expose(),
        token: Some(session.token.expose()),
    };
    audit!(INFO, "console.temporary_credentials", user = %context.caller.user(), person = ?session.name, login = %context.caller.access_key(), access_key = key.id, "console issued temporary credentials");
    let note = format!(
        "They work until {}, even if you log out.",
        moment(session.expires.0)
    );
    Ok(show("Temporary credentials", &note, &endpoint, &key))
}

fn show(title: &str, note: &str, endpoint: &Endpoint, key: &ClientKey<'_>) -> Done {
    Done::details(html! {
        h2 { (title) }
        p { (note) }
        (copyable("Access key", key.id))
        (copyable("Secret key", key.secret))
        @if let Some(token) = key.token { (copyable("Session token", token)) }
        (endpoint.configs(key))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_changes_are_limited_per_user() {
        let changes = KeyChanges::new();
        assert!((0..1_000).any(|_| changes.admit(&"ann".into()).is_err()));
        assert!(changes.admit(&"bob".into()).is_ok());
    }
}
