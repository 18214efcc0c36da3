//! The configuration of a bucket. Each card needs the permission to read what it shows.

use api_s3::documents::Permission;
use api_s3::port::{BucketName, BucketSettings, Error};
use maud::{Html, html};
use node_storage::objects::{BucketRights, granted_prefixes};
use raft_machine::{Fault, ReadTables, queries};
use raft_types::records::Declaration;

use super::browse::Browser;
use super::reach;
use crate::bucket_settings::{
    BucketView, access, cors, emptying, general, lifecycle, notifications, ownership, policy, website,
};
use crate::calls;
use crate::context::ConsoleContext;
use crate::html::{Page, is_blank, url};
use crate::problem::Problem;

type Card = (Permission, fn(&BucketView<'_>, &BucketSettings) -> Html);

const WIDE: &[Card] = &[
    (Permission::GetBucketPolicy, policy::card),
    (Permission::GetLifecycleConfiguration, lifecycle::card),
    (Permission::GetBucketCORS, cors::card),
];

const NARROW: &[Card] = &[
    (Permission::GetBucketVersioning, general::versioning_card),
    (Permission::GetBucketObjectLockConfiguration, general::lock_card),
    (Permission::GetBucketLocation, ownership::card),
    (Permission::GetBucketWebsite, website::card),
    (Permission::GetBucketTagging, general::tags_card),
    (Permission::GetBucketPublicAccessBlock, access::block_card),
    (Permission::GetBucketAcl, access::acl_card),
    (Permission::GetBucketOwnershipControls, access::controls_card),
    (Permission::GetBucketVersioning, emptying::card),
];

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let browser = Browser::open(context).await?;
    let bucket = &browser.bucket;
    let rights = context.store.rights(bucket).await?;

    let may_browse = may_browse(context, bucket, &rights);
    let has_history = context.may::<calls::ListHistory>() || rights.can(Permission::ReadHistory, "");
    let declaration = declaration(&context.tables(), bucket.as_str())?;
    let view = BucketView {
        context,
        bucket,
        rights,
        declaration,
    };
    let wide = render(&view, WIDE).await?;
    let events = Box::pin(notifications::card(&view)).await?;
    let narrow = render(&view, NARROW).await?;
    let holders = reach::of_bucket(context, bucket.as_str()).await;
    if [&wide, &events, &narrow, &holders].into_iter().all(is_blank) {
        return Err(Error::AccessDenied.into());
    }
    let link = |page: &str| url(page, &[("bucket", bucket.as_str())]);
    let content = html! {
        header.heading {
            @if may_browse { (browser.breadcrumbs("Properties")) }
            @else { div { p { a href="buckets" { "Buckets" } } h1.path { (bucket.as_str()) span { "/" } "Properties" } } }
            div.controls {
                @if has_history { a.button href=(link("history")) { "History and snapshots" } }
                @if may_browse { a.button href=(link("browse")) { "Browse objects" } }
            }
        }
        (wide)
        (events)
        div.columns.even { (narrow) }
        (holders)
    };
    Ok(Page::new(format!("{bucket} properties"), content))
}

/// Whether the login can list the bucket or a folder in it. An admin role alone does not allow that.
pub(super) fn may_browse(context: &ConsoleContext<'_>, bucket: &BucketName, rights: &BucketRights) -> bool {
    let policy = &*context.policy;
    let mut prefixes = rights.shared_prefixes();
    prefixes.extend(granted_prefixes(policy, &context.caller, bucket.as_str()));
    prefixes.extend(policy.prefixes(context.caller.access_key(), bucket.as_str()));
    prefixes.push(String::new());
    prefixes
        .iter()
        .any(|prefix| rights.can(Permission::ListBucket, prefix))
}

async fn render(view: &BucketView<'_>, cards: &[Card]) -> Result<Html, Error> {
    let mut shown = Vec::new();
    for (permission, card) in cards {
        match view.context.store.settings(view.bucket, *permission).await {
            Err(Error::AccessDenied) => {}
            settings => shown.push(card(view, &settings?)),
        }
    }
    Ok(html! { @for card in shown { (card) } })
}

fn declaration(tables: &impl ReadTables, bucket: &str) -> Result<Option<Declaration>, Fault> {
    let Ok(bucket) = raft_types::BucketName::new(bucket) else {
        return Ok(None);
    };
    let found = queries::bucket_by_name(tables, &bucket)?;
    found.map(|(id, _)| queries::declaration(tables, id)).transpose()
}
