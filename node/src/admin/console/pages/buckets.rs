//! The list of buckets.

use api::admin::proto::ListBucketsRequest;
use api::admin::proto::buckets_server::Buckets;
use api::port::{BucketName, ListBuckets};
use maud::html;

use crate::admin::buckets::by_names;
use crate::admin::console::bucket_settings::PublicBuckets;
use crate::admin::console::bucket_settings::general::create_dialog;
use crate::admin::console::context::{ConsoleContext, Problem};
use crate::admin::console::html::{Page, badge, count, empty, heading, name, next_page, table, url};
use crate::human::{bytes, moment};
use crate::objects::{CreateBuckets, may_use};

const PAGE: u32 = 200;

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let after = context.params.optional("after");
    let key = context.caller.access_key();
    let (buckets, next) = if context.may("ListBuckets") {
        let page = context
            .call(
                "ListBuckets",
                Buckets::list_buckets,
                ListBucketsRequest { after, limit: PAGE },
            )
            .await?;
        (page.buckets, page.next)
    } else {
        let request = ListBuckets {
            prefix: String::new(),
            after,
            limit: PAGE,
        };
        let own = context.store.list_buckets(request).await?;
        let names: Vec<_> = own.buckets.iter().map(|bucket| bucket.name.to_string()).collect();
        let next = names.last().cloned().filter(|_| own.truncated);
        (
            context
                .console
                .administrator
                .service()?
                .query(move |tables| by_names(tables, &names))
                .await?,
            next,
        )
    };
    let names: Vec<_> = buckets
        .iter()
        .flat_map(|bucket| BucketName::new(bucket.name.as_str()))
        .collect();
    let public = PublicBuckets::among(context, names).await;
    let create = html! {
        @if context.policy.create_buckets(key) == CreateBuckets::Allowed {
            (create_dialog())
        }
    };
    let rows = html! {
        @for bucket in &buckets {
            tr {
                th scope="row" {
                    @if may_use(&*context.policy, &context.caller, &bucket.name, Some(&bucket.owner)) {
                        a href=(url("browse", &[("bucket", &bucket.name)])) { (bucket.name) }
                    } @else if context.may("SetBucketOwner") {
                        a href=(url("properties", &[("bucket", &bucket.name)])) { (bucket.name) }
                    } @else { (bucket.name) }
                    (public.badge(&bucket.name))
                }
                @if context.may("ListBuckets") || context.policy.prefixes(key, &bucket.name).is_empty() {
                    td.number { (count(bucket.objects)) } td.number { (count(bucket.versions)) } td.number { (bytes(bucket.bytes)) }
                } @else {
                    td.number colspan="3" { small { "Your key reaches a part of it" } }
                }
                td { (badge(if bucket.versioning == "enabled" { "good" } else { "" }, &bucket.versioning)) }
                td { (name(&bucket.owner)) }
                td { (moment(bucket.created_ms)) }
            }
        }
    };
    let content = html! {
        (heading("Buckets", "Sizes include old versions, and count each object once however many replicas it has.", create))
        section.card {
            form.filters action="browse" {
                label.wide { "Bucket that another user shares with you" input name="bucket" required autocomplete="off" autocapitalize="none"; }
                button { "Open" }
            }
            @if buckets.is_empty() { (empty("No buckets yet", "Buckets that you create or are granted appear here.")) } @else {
                (table("Buckets", &["Bucket", ">Objects", ">Old versions", ">Size", "Versioning", "Owner", "Created"], rows))
            }
            (next_page(next.map(|next| url("buckets", &[("after", &next)]))))
        }
    };
    Ok(Page::new("Buckets", content))
}
