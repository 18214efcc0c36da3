//! Publishes a bucket as a static website.

use api_admin::proto::BucketWebsite;
use api_s3::documents::Permission;
use api_s3::documents::website::Website;
use api_s3::port::{BucketName, BucketSettings, Error, ObjectKey};
use maud::{Html, html};
use node_admin::handlers::websites::describe;
use node_cluster::warnings;
use node_storage::objects::{may_have_lost_website, website_revision};
use raft_machine::queries;
use raft_types::records::DocumentKind;

use super::fields::{path, path_input};
use super::{BucketView, not_set};
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{card_with, checkbox, destructive, dialog, name, notice, prose};
use crate::problem::Problem;
use crate::store::buckets::WebsiteForm;

const UNPUBLISH: &str = "The website's configuration and its policy statement are deleted. Other public statements and ACLs stay.";

const NO_ADDRESS: &str = "It has no address until an operator sets up the website listener.";
const NOT_PUBLIC: &str = "Visitors get 403, except for objects with a public ACL, because the bucket is not public. Publish it again and let anyone read it, or allow public read of a folder under Policy.";

struct Loaded {
    site: BucketWebsite,
    warnings: Vec<String>,
    website: Website,
    /// Whether the bucket may have lost an earlier website.
    was_site: bool,
    seen: String,
}

fn load(
    context: &ConsoleContext<'_>,
    bucket: &BucketName,
    settings: &BucketSettings,
) -> Result<Loaded, Problem> {
    let tables = context.tables();
    let bucket = raft_types::BucketName::new(bucket.as_str()).map_err(Problem::internal)?;
    let found = queries::bucket_by_name(&tables, &bucket)?;
    let (id, _) = found.ok_or(Error::NoSuchBucket)?;
    let (site, warnings) = describe(&tables, context.console.services.config()?, id)?;
    let document = queries::document(&tables, id, DocumentKind::Website)?;
    let text = document.map(|document| document.text).unwrap_or_default();
    let was_site = !site.is_configured && may_have_lost_website(&tables, id, &settings.documents)?;
    Ok(Loaded {
        site,
        warnings,
        website: Website::parse(&text).unwrap_or_default(),
        was_site,
        seen: website_revision(&text, &settings.documents).to_string(),
    })
}

pub(crate) fn card(view: &BucketView<'_>, settings: &BucketSettings) -> Html {
    let Loaded {
        site,
        warnings,
        website,
        was_site,
        seen,
    } = match load(view.context, view.bucket, settings) {
        Ok(loaded) => loaded,
        Err(problem) => return card_with("Website", html! {}, html! { p { (problem.message) } }),
    };
    let fields = html! {
        (path_input("Index document", "index", website.index().unwrap_or("index.html"), "The page of each folder."))
        (path_input("Error document", "error", website.error().unwrap_or_default(), "Optional, such as 404.html."))
        (checkbox("Let anyone read every object in this bucket without a key", "public", !site.is_configured && !was_site))
        p.hint { "Otherwise access stays as it is: visitors see what the policy or an ACL makes public." }
        @if was_site { p.hint { "The box starts unchecked, because the bucket may have been a website before an undelete or restore." } }
    };
    let controls = html! {
        @if view.can(Permission::PutBucketWebsite) && view.can(Permission::PutBucketPolicy) {
            (dialog("Publish", &view.url("publish-website", &[("seen", &seen)]), fields))
        }
        @if site.is_configured && view.can(Permission::DeleteBucketWebsite) {
            (destructive("Unpublish", &view.url("unpublish-website", &[("seen", &seen)]), UNPUBLISH))
        }
    };
    let content = html! {
        @if !site.is_configured { (not_set("The bucket is not served as a website.")) }
        @else if let Some(url) = &site.url { p { a href=(url) { (name(url)) } } }
        @else if site.hosts.is_empty() && warnings.is_empty() { p.hint { (NO_ADDRESS) } }
        @if site.is_configured && !site.has_public_grant { (notice("warn", "Not public", NOT_PUBLIC)) }
        @for warning in &warnings { (notice("warn", "Pages may not be served", prose(warning))) }
        @for host in &site.hosts { p { "Host name: " (name(host)) } }
    };
    card_with("Website", controls, content)
}

pub(super) async fn publish(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    let index = path(&context.params, "index")?;
    if index.contains('/') {
        return Err(Problem::field(
            "index",
            "enter a file name without a folder, such as index.html.",
        ));
    }
    let error = path(&context.params, "error")?;
    let form = WebsiteForm {
        index: &index,
        error: &error,
        make_public: context.params.has("public"),
    };
    let seen = context.params.seen().0;
    context.store.publish(bucket, Some(form), seen).await?;
    let obstacles = match Box::pin(obstacles(context, bucket)).await {
        Ok(obstacles) => obstacles,
        Err(problem) => vec![format!("Checking the website failed. {}", problem.message)],
    };
    let message = if obstacles.is_empty() {
        "Website published."
    } else {
        "Website saved, but visitors may not see it."
    };
    warnings::add(obstacles);
    Ok(Done::message(message))
}

/// What keeps a visitor from the start page.
async fn obstacles(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Vec<String>, Problem> {
    let settings = context
        .store
        .settings(bucket, Permission::PutBucketWebsite)
        .await?;
    let loaded = load(context, bucket, &settings)?;
    let mut obstacles = loaded.warnings;
    if loaded.site.url.is_none() && loaded.site.hosts.is_empty() && obstacles.is_empty() {
        obstacles.push(NO_ADDRESS.to_owned());
    }
    let index = loaded.website.index().unwrap_or_default();
    let key = ObjectKey::new(index).map_err(Problem::invalid)?;
    match context.store.visit(bucket, key).await {
        Ok(()) => {}
        Err(Error::NoSuchKey { .. }) => {
            obstacles.push(format!(
                "Visitors find no {index:?} at the top of the bucket. Upload it."
            ));
        }
        Err(Error::AccessDenied) if !loaded.site.has_public_grant => obstacles.push(NOT_PUBLIC.to_owned()),
        Err(Error::AccessDenied) => {
            obstacles.push(format!(
                "Visitors get 403 for {index:?}. Check the bucket's policy."
            ));
        }
        Err(error) => return Err(error.into()),
    }
    Ok(obstacles)
}

pub(super) async fn unpublish(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    let seen = context.params.seen().0;
    context.store.publish(bucket, None, seen).await?;
    Ok(Done::message("Website unpublished."))
}
