//! The cards of a bucket's properties page, each with the actions that its forms post to.

pub(crate) mod access;
pub(crate) mod cors;
mod document;
pub(crate) mod emptying;
mod fields;
pub(crate) mod general;
pub(crate) mod lifecycle;
pub(crate) mod notifications;
pub(crate) mod ownership;
pub(crate) mod policy;
mod preview;
mod statements;
mod transitions;
pub(crate) mod website;

use std::collections::BTreeSet;

use api_s3::documents::Permission;
use api_s3::port::{BucketName, BucketSettings};
use document::Document;
use http::StatusCode;
use maud::{Html, html};
use node_storage::objects::BucketRights;
use raft_types::records::Declaration;

use crate::calls;
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{badge, url};
use crate::params::digest;
use crate::problem::Problem;

pub(crate) async fn run(
    context: &ConsoleContext<'_>,
    action: &str,
    bucket: &BucketName,
) -> Result<Done, Problem> {
    match action {
        "create-bucket" => general::create(context, bucket).await,
        "bucket-tags" => general::save_tags(context, bucket).await,
        "bucket-lock" => general::save_lock(context, bucket).await,
        "bucket-policy" => policy::save(context, bucket).await,
        "bucket-public" => policy::publish(context, bucket).await,
        "publish-website" => website::publish(context, bucket).await,
        "unpublish-website" => website::unpublish(context, bucket).await,
        "bucket-share" => policy::share(context, bucket).await,
        "remove-statement" => policy::remove(context, bucket).await,
        "bucket-private" => policy::make_private(context, bucket).await,
        "bucket-block" => access::save_block(context, bucket).await,
        "cors-rule" => cors::save(context, bucket).await,
        "remove-cors-rule" => cors::remove(context, bucket).await,
        "lifecycle-rule" => lifecycle::save(context, bucket).await,
        "remove-lifecycle-rule" => lifecycle::remove(context, bucket).await,
        "notification-rule" => notifications::save(context, bucket).await,
        "remove-notification-rule" => notifications::remove(context, bucket).await,
        "preview-lifecycle" => Box::pin(preview::run(context, bucket)).await,
        "empty-bucket" => Box::pin(emptying::run(context, bucket)).await,
        "bucket-owner" => ownership::save_owner(context, bucket).await,
        "bucket-quota" => Box::pin(ownership::save_quota(context, bucket)).await,
        _ => Err(Problem::new(StatusCode::NOT_FOUND, "There is no such action.")),
    }
}

/// Marks the public buckets of a page.
pub(crate) struct PublicBuckets(Vec<BucketName>);

impl PublicBuckets {
    /// Marks none if the lookup fails: the page's own calls report the cause.
    pub(crate) async fn among(context: &ConsoleContext<'_>, buckets: Vec<BucketName>) -> Self {
        if context.policy.blocks_public_access() {
            return Self(Vec::new());
        }
        let lookup = context
            .store
            .public_buckets(buckets, context.may::<calls::ListBuckets>());
        Self(Box::pin(lookup).await.unwrap_or_default())
    }

    /// Like [`Self::among`], for names that may be invalid, such as the `*` of a grant.
    pub(crate) async fn named(context: &ConsoleContext<'_>, names: BTreeSet<String>) -> Self {
        let buckets: Vec<_> = names
            .iter()
            .flat_map(|name| BucketName::new(name.as_str()))
            .collect();
        Self::among(context, buckets).await
    }

    /// The names with their badges, or `empty` if there are none.
    pub(crate) fn list_or(&self, buckets: &[String], empty: &str) -> Html {
        html! {
            @if buckets.is_empty() { (empty) }
            @for (index, bucket) in buckets.iter().enumerate() {
                @if index > 0 { ", " }
                (bucket) (self.badge(bucket))
            }
        }
    }

    pub(crate) fn badge(&self, bucket: &str) -> Html {
        html! { @if self.0.iter().any(|public| public.as_str() == bucket) { " " (badge("warn", "Public")) } }
    }
}

/// Empty unless the bucket is public.
pub(crate) async fn public_badge(context: &ConsoleContext<'_>, bucket: &BucketName) -> Html {
    PublicBuckets::among(context, vec![bucket.clone()])
        .await
        .badge(bucket.as_str())
}

/// What the cards need besides the settings that they show.
pub(crate) struct BucketView<'a> {
    pub(crate) context: &'a ConsoleContext<'a>,
    pub(crate) bucket: &'a BucketName,
    pub(crate) rights: BucketRights,
    pub(crate) declaration: Option<Declaration>,
}

impl BucketView<'_> {
    fn can(&self, permission: Permission) -> bool {
        self.rights.can(permission, "")
    }

    fn url(&self, action: &str, fields: &[(&str, &str)]) -> String {
        url(action, &[&[("bucket", self.bucket.as_str())], fields].concat())
    }

    fn editor(&self, document: &Document, settings: &BucketSettings) -> Editor {
        let is_declared = self
            .declaration
            .iter()
            .any(|declared| declared.kinds.contains(&document.kind));
        Editor {
            bucket: self.bucket.to_string(),
            seen: digest(document.text(settings)),
            is_declared,
            is_allowed: !is_declared && self.can(document.put.permission),
        }
    }
}

/// Builds the controls of one document.
struct Editor {
    bucket: String,
    /// The digest of the document that the page shows.
    seen: String,
    is_declared: bool,
    is_allowed: bool,
}

impl Editor {
    fn target(&self, action: &str) -> String {
        url(action, &[("bucket", &self.bucket), ("seen", &self.seen)])
    }

    fn rule_target(&self, action: &str, index: usize) -> String {
        format!("{}&rule={index}", self.target(action))
    }

    /// The controls, if they can work.
    fn offer(&self, controls: Html) -> Html {
        html! { @if self.is_allowed { (controls) } @else if self.is_declared { (declared()) } }
    }
}

fn declared() -> Html {
    badge("", "Set in the configuration")
}

fn not_set(meaning: &str) -> Html {
    html! { p.hint { "Not set. " (meaning) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_mark_only_public_buckets() {
        let public = PublicBuckets(vec![BucketName::new("www").unwrap()]);
        let list = public.list_or(&["<b>".to_owned(), "www".to_owned()], "none");
        assert_eq!(
            list.into_string(),
            format!("&lt;b&gt;, www {}", badge("warn", "Public").into_string())
        );
        assert_eq!(public.list_or(&[], "none").into_string(), "none");
    }
}
