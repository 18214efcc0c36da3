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
    let mut request = CreateNamedKeyRequest::default();
    request.name = context.params.text("name");
    request.transit_key = context.params.optional("transit_key");
    let key = context.call::<calls::CreateNamedKey>(request).await?;
    Ok(Done::message("Key created.").then(url("named-key", &[("name", &key.name)])))
}

pub(super) async fn grant(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let form = &context.params;
    let mut request = GrantNamedKeyRequest::default();
    request.name = form.text("name");
    request.user = form.optional("user");
    request.bucket = form.optional("bucket");
    request.revoke = form.has("revoke");
    context.call::<calls::GrantNamedKey>(request).await?;
    Ok(Done::message("Grants changed."))
}

pub(super) async fn destroy(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let form = &context.params;
    let wait = form.parsed("wait", parse_duration)?.unwrap_or_default();
    let mut request = DestroyNamedKeyRequest::default();
    request.name = form.text("name");
    request.wait_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
    request.confirm = form.text("confirm");
    context.call::<calls::DestroyNamedKey>(request).await?;
    Ok(Done::message("Destruction scheduled."))
}

/// Makes a call that takes only the key's name.
pub(super) async fn change<C: Call<Request = NamedKeyRequest>>(
    context: &ConsoleContext<'_>,
    message: &'static str,
) -> Result<&'static str, Problem> {
    let mut request = NamedKeyRequest::default();
    request.name = context.params.text("name");
    context.call::<C>(request).await?;
    Ok(message)
}
