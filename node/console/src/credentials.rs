//! The forms that issue access keys and temporary credentials. Each shows them with client configurations.

use api_admin::proto::{CreateAccessKeyRequest, NewAccessKey, RotateAccessKeyRequest};
use http::StatusCode;
use maud::html;
use node_common::audit;
use node_common::human::moment;
use node_config::parse_duration;
use node_identity::expiry::parse_expiry;
use node_storage::objects::SessionRequest;
use raft_types::records::Action;

use crate::calls;
use crate::client_configs::{ClientKey, Endpoint};
use crate::context::ConsoleContext;
use crate::context::session::LIFETIME;
use crate::done::Done;
use crate::html::copyable;
use crate::params::{Params, typed_place};
use crate::problem::Problem;

/// Words of the service's refusals, and the fields that they concern.
const FIELDS: [(&str, &str); 5] = [
    ("scope", "scopes"),
    ("prefix", "scopes"),
    ("bucket name", "scopes"),
    ("description", "description"),
    ("expir", "expiry"),
];

/// The endpoint is read first, here and below, because a failure after the call would lose the secret.
pub(crate) async fn create_key(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let request = new_key(&context.params)?;
    let endpoint = Endpoint::of(context)?;
    let created = context.call::<calls::CreateAccessKey>(request).await;
    let key = created.map_err(|problem| problem.at_mentioned(&FIELDS))?;
    Ok(show_new_key(&endpoint, &key))
}

pub(crate) async fn rotate_key(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let grace = context
        .params
        .parsed("grace", parse_duration)?
        .unwrap_or_default();
    let request = RotateAccessKeyRequest {
        id: context.params.text("name"),
        grace_ms: u64::try_from(grace.as_millis()).unwrap_or(u64::MAX),
    };
    let endpoint = Endpoint::of(context)?;
    let key = context.call::<calls::RotateAccessKey>(request).await?;
    Ok(show_new_key(&endpoint, &key))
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

pub(crate) async fn create_own_key(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    admit_key_change(context).await?;
    let request = new_key(&context.params)?;
    let endpoint = Endpoint::of(context)?;
    let service = &context.console.services;
    let created = Box::pin(service.create_own_key(&context.caller, request)).await;
    let key = created.map_err(|error| Problem::from(error).at_mentioned(&FIELDS))?;
    Ok(show_new_key(&endpoint, &key))
}

pub(crate) async fn delete_own_key(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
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
    audit!(INFO, "console.temporary_credentials", user = %context.caller.user(), person = session.name.as_str(), login = %context.caller.access_key(), access_key = key.id, "console issued temporary credentials");
    let note = format!(
        "They work until {}, even if you log out.",
        moment(session.expires.0)
    );
    Ok(show("Temporary credentials", &note, &endpoint, &key))
}

fn show_new_key(endpoint: &Endpoint, created: &NewAccessKey) -> Done {
    let key = ClientKey {
        id: &created.access_key_id,
        secret: &created.secret_access_key,
        token: None,
    };
    let note = "Save the secret now. It is not shown again.";
    show("New access key", note, endpoint, &key)
}

fn show(title: &str, note: &str, endpoint: &Endpoint, key: &ClientKey<'_>) -> Done {
    Done::details(html! {
        h2 { (title) }
        p { (note) }
        (copyable("Access key", key.id))
        (copyable("Secret key", key.secret))
        @if let Some(token) = key.token { (copyable("Session token", token)) }
        p { "Endpoint " code { (endpoint.url) } ", region " code { (endpoint.region) } }
        (endpoint.configs(key))
    })
}

fn new_key(form: &Params) -> Result<CreateAccessKeyRequest, Problem> {
    let actions = Action::ALL
        .iter()
        .map(|action| action.name())
        .filter(|name| form.has(name));
    let actions: Vec<_> = actions.map(str::to_owned).collect();
    if actions.is_empty() {
        return Err(Problem::field("actions", "choose at least one action."));
    }
    Ok(CreateAccessKeyRequest {
        user: form.text("name"),
        actions: if actions.len() == Action::ALL.len() {
            Vec::new()
        } else {
            actions
        },
        scopes: form
            .get("scopes")
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty())
            .map(typed_place)
            .map(str::to_owned)
            .collect(),
        expires_ms: form.parsed("expiry", parse_expiry)?,
        description: form.text("description"),
    })
}
