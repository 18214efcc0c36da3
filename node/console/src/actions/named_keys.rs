//! The forms that change named keys.

use api_admin::proto::{
    CreateNamedKeyRequest, DestroyNamedKeyRequest, GrantNamedKeyRequest, NamedKeyRequest,
};
use node_config::parse_duration;

use crate::calls::{self, Call};
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::url;
use crate::problem::Problem;

pub(super) async fn create(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let request = CreateNamedKeyRequest {
        name: context.params.text("name"),
        transit_key: context.params.optional("transit_key"),
    };
    let created = context.call::<calls::CreateNamedKey>(request).await;
    // With a transit key, either field can be wrong.
    let has_transit_key = context.params.optional("transit_key").is_some();
    let key = created.map_err(|problem| {
        if has_transit_key {
            problem
        } else {
            problem.at("name")
        }
    })?;
    Ok(Done::message("Key created.").then(url("named-key", &[("name", &key.name)])))
}

pub(super) async fn grant(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let form = &context.params;
    let request = GrantNamedKeyRequest {
        name: form.text("name"),
        user: form.optional("user"),
        bucket: form.optional("bucket"),
        revoke: form.has("revoke"),
    };
    let field = if request.user.is_some() { "user" } else { "bucket" };
    let granted = context.call::<calls::GrantNamedKey>(request).await;
    granted.map_err(|problem| {
        if form.has("revoke") {
            problem
        } else {
            problem.at(field)
        }
    })?;
    Ok(Done::message("Grants changed."))
}

pub(super) async fn destroy(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let form = &context.params;
    let wait = form.parsed("wait", parse_duration)?.unwrap_or_default();
    let request = DestroyNamedKeyRequest {
        name: form.text("name"),
        wait_ms: u64::try_from(wait.as_millis()).unwrap_or(u64::MAX),
        confirm: form.text("confirm"),
        ..DestroyNamedKeyRequest::default()
    };
    context.call::<calls::DestroyNamedKey>(request).await?;
    Ok(Done::message("Destruction scheduled."))
}

/// Makes a call that takes only the key's name.
pub(super) async fn change<C: Call<Request = NamedKeyRequest>>(
    context: &ConsoleContext<'_>,
    message: &'static str,
) -> Result<&'static str, Problem> {
    let request = NamedKeyRequest {
        name: context.params.text("name"),
    };
    context.call::<C>(request).await?;
    Ok(message)
}
