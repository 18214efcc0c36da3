//! The configuration of a bucket, read-only. S3 clients change it.

use api::documents::{Permission, lock_document};
use api::port::Error;
use maud::html;
use raft_types::records::DocumentKind;

use super::browse::Browser;
use crate::admin::console::context::{ConsoleContext, Problem};
use crate::admin::console::html::{Page, badge, card, name};
use crate::human::printable;

/// Object Lock is not one of the documents.
const SECTIONS: [(&str, Permission, Option<DocumentKind>); 8] = [
    ("Tags", Permission::GetBucketTagging, Some(DocumentKind::Tagging)),
    ("Object Lock", Permission::GetBucketObjectLockConfiguration, None),
    ("Policy", Permission::GetBucketPolicy, Some(DocumentKind::Policy)),
    (
        "Public access block",
        Permission::GetBucketPublicAccessBlock,
        Some(DocumentKind::PublicAccessBlock),
    ),
    (
        "Ownership controls",
        Permission::GetBucketOwnershipControls,
        Some(DocumentKind::Ownership),
    ),
    ("ACL", Permission::GetBucketAcl, Some(DocumentKind::Acl)),
    (
        "Lifecycle rules",
        Permission::GetLifecycleConfiguration,
        Some(DocumentKind::Lifecycle),
    ),
    ("CORS", Permission::GetBucketCORS, Some(DocumentKind::Cors)),
];

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let browser = Browser::open(context).await?;
    let mut cards = Vec::new();
    for (title, permission, kind) in SECTIONS {
        let bucket = match context.store.settings(&browser.bucket, permission).await {
            Err(Error::AccessDenied) => continue,
            settings => settings?,
        };
        let documents = &bucket.documents;
        let lock = bucket.lock.map(lock_document);
        let is_public = match kind {
            Some(DocumentKind::Policy) => documents.policy.as_ref().is_some_and(|policy| policy.is_public()),
            Some(DocumentKind::Acl) => documents.grants.iter().any(|grant| grant.is_public()),
            _ => false,
        };
        cards.push(card(title, html! {
            @if is_public { p { (badge("warn", "Grants public access")) } }
            @match kind.map_or(lock.as_deref(), |kind| documents.text(kind)) {
                None => p { "Not set." },
                Some(_) if kind == Some(DocumentKind::Tagging) => dl { @for tag in &documents.tags { dt { (name(&tag.name)) } dd { (name(&tag.value)) } } },
                Some(text) => pre tabindex="0" { (printable(&text.replace("><", ">\n<"))) },
            }
        }));
    }
    if cards.is_empty() {
        return Err(Error::AccessDenied.into());
    }
    let content =
        html! { header.heading { (browser.breadcrumbs("")) } div.columns { @for card in cards { (card) } } };
    Ok(Page::new(format!("{} properties", browser.bucket), content))
}
