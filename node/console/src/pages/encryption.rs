//! Master keys, bucket keys and their rotation.

use api_admin::proto::{ControlJobRequest, JobAction, ListKeysRequest, RotateBucketKeyRequest};
use api_s3::port::BucketName;
use maud::html;
use node_common::human::{list_or, moment};
use node_storage::jobs::JobId;

use crate::bucket_settings::PublicBuckets;
use crate::calls;
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{Page, action, badge, card, count, empty, heading, next_page, prose, table, url};
use crate::problem::Problem;

const ADVICE: &str = "To rotate the master key, run `holdfast admin keys rotate-master --kit FILE` on a node. Once the old \
    key is safe to drop, run `holdfast admin keys drop VERSION`. If you supply the master key yourself, replace it in \
    Vault or in the nodes' files instead.";

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let keys = context
        .call::<calls::ListKeys>(ListKeysRequest {
            after: context.params.optional("after"),
        })
        .await?;
    let names: Vec<_> = keys
        .buckets
        .iter()
        .flat_map(|key| BucketName::new(&key.bucket))
        .collect();
    let public = PublicBuckets::among(context, names).await;
    let named_keys = Box::pin(super::named_keys::list(context)).await?;
    let masters = html! {
        @for key in &keys.master_keys {
            tr {
                th scope="row" { (key.version) }
                td { code { (key.id) } }
                td { (key.source) }
                td { (badge(if key.state == "active" { "good" } else { "" }, &key.state)) }
                td.number { (count(key.bucket_keys)) }
                td.wrap { (list_or(&key.held_by, "no node")) }
                td { @if key.safe_to_drop { "Safe to drop" } @else { "Keep" } @if key.needed_by_last_backup { "; the last backup needs it" } }
            }
        }
    };
    let buckets = html! {
        @for key in &keys.buckets {
            tr {
                th scope="row" { (key.bucket) (public.badge(&key.bucket)) }
                td.number { (key.version) }
                td { (moment(key.created_ms)) }
                td.number { (count(key.data_keys + key.stale_data_keys)) }
                td { @if key.stale_data_keys == 0 { (badge("good", "Up to date")) } @else { (badge("info", format!("{} to rewrap", count(key.stale_data_keys)))) } }
                td { @if context.may::<calls::RotateBucketKey>() { div.controls { (action("Rotate", &url("rotate-bucket-key", &[("name", &key.bucket)]))) } } }
            }
        }
    };
    let content = html! {
        (heading("Encryption", "The master key wraps bucket keys, which wrap each object's data key. Rotation rewrites no object.", html! {}))
        @if let Some(waiting) = &keys.rotation { section.health.warn { h2 { "A master key rotation is in progress" } p { (prose(waiting)) } } }
        @if keys.rewrap_paused { section.health.warn { h2 { "Rewrapping is paused" } p { "Resume the job " a href="jobs#job-rewrap" { "rewrap" } " to finish rotations." } } }
        (card("Master keys", html! {
            @if keys.master_keys.is_empty() { (empty("No master key", prose("Set `encryption.enabled` and a key in the configuration file."))) } @else {
                (table("Master keys", &["Version", "Fingerprint", "Source", "State", ">Bucket keys", "Held by", "Advice"], masters))
                footer { small { (prose(ADVICE)) } }
            }
        }))
        (named_keys)
        (card("Bucket keys", html! {
            @if keys.buckets.is_empty() { (empty("No bucket keys yet", "A bucket gets its key with its first encrypted object.")) } @else {
                (table("Bucket keys", &["Bucket", ">Version", "Created", ">Data keys", "State", ""], buckets))
            }
            (next_page(keys.next.map(|next| url("encryption", &[("after", &next)]))))
        }))
    };
    Ok(Page::new("Encryption", content).live())
}

/// The key has changed even if the job that moves the data keys to it cannot start, so that is only a warning.
pub(crate) async fn rotate(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let bucket = context.params.text("name");
    context
        .call::<calls::RotateBucketKey>(RotateBucketKeyRequest { bucket })
        .await?;
    let run = ControlJobRequest {
        job: JobId::Rewrap.name().to_owned(),
        action: JobAction::Run.into(),
    };
    Ok(match context.call::<calls::ControlJob>(run).await {
        Ok(_) => Done::message("The bucket has a new key. Its data keys are being rewrapped."),
        Err(problem) => {
            let warning = format!("Its data keys are not being rewrapped yet. {}", problem.message);
            Done::message("The bucket has a new key.").with_warnings(&[warning])
        }
    })
}
