//! The configuration of a bucket. Each card needs the permission to read what it shows.

use api_s3::documents::Permission;
use api_s3::port::{BucketSettings, Error};
use maud::{Html, html};
use raft_machine::{Fault, ReadTables, queries};
use raft_types::records::Declaration;

use super::browse::Browser;
use super::reach;
use crate::bucket_settings::{
    BucketView, access, cors, emptying, general, lifecycle, notifications, ownership, policy, website,
};
use crate::context::ConsoleContext;
use crate::html::{Page, url};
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
    if crate::html::is_blank(&wide) && crate::html::is_blank(&events) && crate::html::is_blank(&narrow) {
        return Err(Error::AccessDenied.into());
    }
    let content = html! {
        header.heading {
            (browser.breadcrumbs("Properties"))
            a.button href=(url("browse", &[("bucket", bucket.as_str())])) { "Browse objects" }
        }
        (wide)
        (events)
        div.columns.even { (narrow) }
        (holders)
    };
    Ok(Page::new(format!("{bucket} properties"), content))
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
