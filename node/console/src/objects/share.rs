//! Share links: anonymous downloads of one object, with the permissions of the login that created the link.

use std::time::Duration;

use api_s3::port::{Client, Error};
use http::{Request, StatusCode};
use hyper::body::Incoming;
use maud::html;
use node_common::human::span;
use node_config::parse_duration;
use node_server::lifecycle::ConsoleClient;
use raft::View;
use raft_machine::{Fault, queries};
use raft_types::BucketName;

use crate::console::Console;
use crate::context::ConsoleContext;
use crate::context::session::{BucketIdentity, link_revoked};
use crate::done::Done;
use crate::html::{copyable, url};
use crate::objects;
use crate::old_formats::v0_2;
use crate::params::Params;
use crate::problem::Problem;
use crate::reply::Reply;

const MAX_LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);

fn blocked() -> Problem {
    Problem::new(
        StatusCode::FORBIDDEN,
        "Share links are off, because this cluster sets block_public_access. Download the object with an access key.",
    )
}

pub(crate) async fn create(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    if context.policy.blocks_public_access() {
        return Err(blocked());
    }
    let lifetime = context
        .params
        .parsed("lifetime", parse_duration)?
        .filter(|lifetime| *lifetime <= MAX_LIFETIME);
    let lifetime = lifetime.ok_or_else(|| Problem::invalid("A link needs a lifetime of at most 7 days."))?;
    let object = context.params.object()?;
    context.store.head(&object).await?;
    let name = BucketName::new(object.bucket.as_str()).map_err(Problem::invalid)?;
    let (tables, _) = context.console.state(false).await?;
    let bucket = tables.query(move |tables| identity(tables, &name)).await;
    let bucket = bucket?.ok_or(Error::NoSuchBucket)?;
    let query = url(
        "",
        &["bucket", "key", "version"].map(|name| (name, context.params.get(name))),
    );
    let (token, lifetime) = context.share_token(query[1..].to_owned(), bucket, lifetime)?;
    let link = url("share", &[("token", token.as_str())]);
    Ok(Done::details(html! {
        h2 { "Share link" }
        p { "Anyone with this link can download the object for " (span(lifetime.as_millis() as u64)) ", unless your login is revoked before." }
        @if context.caller.session().is_some() { p.hint { "It also ends when you log out, and cannot outlast your sign-on session." } }
        div data-link { (copyable("Link", &link)) }
    }))
}

/// Verifies a link and downloads its object.
pub(crate) async fn open(
    console: &Console,
    client: ConsoleClient,
    params: Params,
    request: Request<Incoming>,
) -> Result<Reply, Problem> {
    let sender = Client::of(request.headers(), request.extensions());
    let context = console.share_context(client, sender, params.get("token")).await?;
    check(&context).await?;
    let response = objects::forward(&context, request).await?;
    // The S3 service finds the bucket by name, and another bucket may have taken the name since the first check.
    check(&context).await?;
    Ok(response)
}

async fn check(context: &ConsoleContext<'_>) -> Result<(), Problem> {
    let object = context.params.object()?;
    let name = BucketName::new(object.bucket.as_str()).map_err(Problem::invalid)?;
    let claimed = context.claims.bucket;
    let expires_ms = context.claims.expires_ms;
    let (tables, policy) = context.console.state(false).await?;
    let is_same_bucket = tables.query(move |tables| match (identity(tables, &name)?, claimed) {
        (None, _) => Ok(false),
        (Some(current), Some(claimed)) => Ok(current == claimed),
        (Some(current), None) => v0_2::predates_link(current, expires_ms, |id| {
            Ok(queries::bucket(tables, id)?.is_some())
        }),
    });
    let refusal = match is_same_bucket.await? {
        false => link_revoked(),
        true if policy.blocks_public_access() => blocked(),
        true => return Ok(()),
    };
    context.store.log_denied_download(&object);
    Err(refusal)
}

fn identity(tables: &View, name: &BucketName) -> Result<Option<BucketIdentity>, Fault> {
    let found = queries::bucket_by_name(tables, name)?;
    Ok(found.map(|(id, record)| BucketIdentity {
        id: id.0,
        created_ms: record.created.0,
    }))
}

#[cfg(test)]
mod tests {
    use crate::context::session::Claims;

    #[test]
    fn the_claims_of_an_old_link_decode() {
        let old = r#"{"login":"key","expires_ms":9,"id":1,"shared":"bucket=files&key=k"}"#;
        assert!(serde_json::from_str::<Claims>(old).unwrap().bucket.is_none());
    }
}
