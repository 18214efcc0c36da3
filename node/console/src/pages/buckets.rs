//! The list of buckets.

use api_admin::proto::{Bucket, ListBucketsRequest};
use api_s3::documents::Permission;
use api_s3::port::{BucketName, ListBuckets};
use maud::{Html, html};
use node_admin::handlers::buckets::by_names;
use node_common::human::{bytes, moment};
use node_storage::objects::{BucketRights, CreateBuckets, granted_prefixes, may_see, may_use};

use crate::bucket_settings::PublicBuckets;
use crate::bucket_settings::general::create_dialog;
use crate::calls;
use crate::context::ConsoleContext;
use crate::html::{Page, badge, card, count, empty, heading, name, next_page, table, url};
use crate::objects::uploads::counters;
use crate::problem::Problem;

const PAGE: u32 = 200;

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let search = context.params.get("search").trim().to_lowercase();
    let mut buckets = Vec::new();
    let mut next = context.params.optional("after");
    loop {
        let page;
        (page, next) = list(context, next).await?;
        buckets.extend(page.into_iter().filter(|bucket| bucket.name.contains(&search)));
        if next.is_none() || buckets.len() >= PAGE as usize {
            break;
        }
    }
    let shared = Box::pin(context.store.shared(&search, PAGE as usize)).await?;
    let names: Vec<_> = buckets
        .iter()
        .flat_map(|bucket| BucketName::new(bucket.name.as_str()))
        .collect();
    let rights = Box::pin(context.store.rights_among(&names)).await?;
    let public = PublicBuckets::among(context, names).await;
    let deleted = super::deleted_buckets::list(context, &search).await?;
    let replication = Box::pin(super::replication::section(context, &search)).await?;
    let may_create = context.caller.grant_ids().any(|id| {
        let mut attached = context.policy.attached(id).iter();
        context.policy.create_buckets(id) == CreateBuckets::Allowed
            || attached.any(|found| found.policy.allows_creation())
    });
    let create = html! {
        @if may_create {
            (create_dialog())
        }
    };
    let rows = html! {
        @for bucket in &buckets {
            @let reach = rights.get(&bucket.name).map(|rights| reach(context, bucket, rights)).unwrap_or_default();
            tr {
                th scope="row" {
                    @if may_see(&*context.policy, &context.caller, &bucket.name, Some(&bucket.owner)) {
                        a href=(url("browse", &[("bucket", &bucket.name)])) { (bucket.name) }
                    } @else if context.may::<calls::ListAccess>() {
                        a href=(url("properties", &[("bucket", &bucket.name)])) { (bucket.name) }
                    } @else if context.may::<calls::ListHistory>() {
                        a href=(url("history", &[("bucket", &bucket.name)])) { (bucket.name) }
                    } @else { (bucket.name) }
                    (public.badge(&bucket.name))
                    @if reach.only_reads { " " (badge("", "Read only")) }
                }
                @if context.may::<calls::ListBuckets>() || reach.is_whole {
                    td.number { (count(bucket.objects)) } td.number { (count(bucket.versions)) } td.number {
                        (bytes(bucket.bytes))
                        (incomplete_uploads(context, &bucket.name, rights.get(&bucket.name))?)
                    }
                } @else {
                    td.number colspan="3" { small { "Your key reaches a part of it" } }
                }
                td { (badge(if bucket.versioning == "enabled" { "good" } else { "" }, &bucket.versioning)) }
                td { (name(&context.label_of(&bucket.owner))) }
                td { (moment(bucket.created_ms)) }
            }
        }
    };
    let content = html! {
        (heading("Buckets", "Sizes include old versions, and count each object once however many replicas it has.", create))
        section.card {
            form.filters action="buckets" role="search" {
                label.wide { "Search buckets" input name="search" type="search" value=(search) autocomplete="off" autocapitalize="none"; }
                button { "Search" }
            }
            @if buckets.is_empty() && !search.is_empty() {
                (empty("No matches", "None of your buckets has this text in its name."))
            } @else if buckets.is_empty() { (empty("No buckets yet", "Buckets that you create or are granted appear here.")) } @else {
                (table("Buckets", &["Bucket", ">Objects", ">Old versions", ">Size", "Versioning", "Owner", "Created"], rows))
            }
            (next_page(next.map(|next| url("buckets", &[("after", &next), ("search", &search)]))))
        }
        (replication)
        (deleted)
        (shared_card(&shared))
    };
    Ok(Page::new("Buckets", content))
}

/// The space that counts against a quota beside the bucket's size.
fn incomplete_uploads(
    context: &ConsoleContext<'_>,
    bucket: &str,
    rights: Option<&BucketRights>,
) -> Result<Html, Problem> {
    let part_bytes = counters(context, bucket)?.part_bytes;
    let text = format!("+ {} in incomplete uploads", bytes(part_bytes));
    let may_list = rights.is_some_and(|rights| rights.can(Permission::ListBucketMultipartUploads, ""));
    Ok(html! {
        @if part_bytes > 0 && may_list { div { small { a href=(url("uploads", &[("bucket", bucket)])) { (text) } } } }
        @else if part_bytes > 0 && context.may::<calls::ListBuckets>() { div { small { (text) } } }
    })
}

/// What the login can do in a bucket.
#[derive(Default)]
struct Reach {
    is_whole: bool,
    only_reads: bool,
}

fn reach(context: &ConsoleContext<'_>, bucket: &Bucket, rights: &BucketRights) -> Reach {
    let policy = &*context.policy;
    let scopes = policy.prefixes(context.caller.access_key(), &bucket.name);
    let mut prefixes = granted_prefixes(policy, &context.caller, &bucket.name);
    prefixes.extend(scopes.iter().cloned());
    prefixes.push(String::new());
    let can = |permission| prefixes.iter().any(|prefix| rights.can(permission, prefix));
    let is_member = may_use(policy, &context.caller, &bucket.name, Some(&bucket.owner));
    Reach {
        is_whole: scopes.is_empty() && (is_member || rights.can(Permission::ListBucket, "")),
        only_reads: can(Permission::GetObject) && !can(Permission::PutObject),
    }
}

async fn list(
    context: &ConsoleContext<'_>,
    after: Option<String>,
) -> Result<(Vec<Bucket>, Option<String>), Problem> {
    if context.may::<calls::ListBuckets>() {
        let page = context
            .call::<calls::ListBuckets>(ListBucketsRequest { after, limit: PAGE })
            .await?;
        return Ok((page.buckets, page.next));
    }
    let own = context
        .store
        .list_buckets(ListBuckets {
            prefix: String::new(),
            after,
            limit: PAGE,
        })
        .await?;
    let names: Vec<_> = own.buckets.iter().map(|bucket| bucket.name.to_string()).collect();
    let next = names.last().cloned().filter(|_| own.truncated);
    Ok((by_names(&context.tables(), &names)?, next))
}

fn shared_card(shared: &[(BucketName, Vec<String>)]) -> Html {
    let rows = html! {
        @for (bucket, prefixes) in shared {
            @for prefix in prefixes {
                @let link = url("browse", &[("bucket", bucket.as_str()), ("prefix", prefix)]);
                tr { th.folder scope="row" { a href=(link) { (name(&format!("{bucket}/{prefix}"))) } } }
            }
        }
    };
    let content = html! {
        @if !shared.is_empty() { (table("Shared with you", &["Bucket or folder"], rows)) }
        form.filters action="browse" {
            label.wide { "Bucket that another user shares with you" input name="bucket" required autocomplete="off" autocapitalize="none"; }
            button { "Open" }
        }
    };
    card("Shared with you", content)
}
