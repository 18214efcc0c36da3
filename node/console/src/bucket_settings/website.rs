//! Publishes a bucket as a static website.

use api_admin::proto::BucketWebsite;
use api_s3::documents::Permission;
use api_s3::documents::website::Website;
use api_s3::port::{BucketName, BucketSettings, Error};
use maud::{Html, html};
use node_admin::handlers::websites::describe;
use node_storage::objects::{may_have_lost_website, website_revision};
use raft_machine::queries;
use raft_types::records::DocumentKind;

use super::{BucketView, not_set};
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{card_with, checkbox, destructive, dialog, input, name, notice, prose};
use crate::problem::Problem;
use crate::store::buckets::WebsiteForm;

const UNPUBLISH: &str = "The website's configuration and its policy statement are deleted. Other public statements and ACLs stay.";

struct Loaded {
    site: BucketWebsite,
    warnings: Vec<String>,
    website: Website,
    /// Whether the bucket may have lost an earlier website.
    was_site: bool,
    seen: String,
}

fn load(view: &BucketView<'_>, settings: &BucketSettings) -> Result<Loaded, Problem> {
    let tables = view.context.tables();
    let bucket = raft_types::BucketName::new(view.bucket.as_str()).map_err(Problem::internal)?;
    let found = queries::bucket_by_name(&tables, &bucket)?;
    let (id, _) = found.ok_or(Error::NoSuchBucket)?;
    let (site, warnings) = describe(&tables, view.context.console.services.config()?, id)?;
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
    } = match load(view, settings) {
        Ok(loaded) => loaded,
        Err(problem) => return card_with("Website", html! {}, html! { p { (problem.message) } }),
    };
    let fields = html! {
        (input("Index document", "index", website.index().unwrap_or("index.html"), "The page of each folder."))
        (input("Error document", "error", website.error().unwrap_or_default(), "Optional, such as 404.html."))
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
        @else if site.hosts.is_empty() && warnings.is_empty() { p.hint { "It has no address until an operator sets up the website listener." } }
        @for warning in &warnings { (notice("warn", "Pages may not be served", prose(warning))) }
        @for host in &site.hosts { p { "Host name: " (name(host)) } }
    };
    card_with("Website", controls, content)
}

pub(super) async fn publish(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    let form = WebsiteForm {
        index: context.params.get("index"),
        error: context.params.get("error"),
        make_public: context.params.has("public"),
    };
    let seen = context.params.seen().0;
    context.store.publish(bucket, Some(form), seen).await?;
    Ok(Done::message("Website published."))
}

pub(super) async fn unpublish(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    let seen = context.params.seen().0;
    context.store.publish(bucket, None, seen).await?;
    Ok(Done::message("Website unpublished."))
}
