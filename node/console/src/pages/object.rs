//! One object: its preview, metadata, versions and replicas.

use api_admin::proto::{ObjectStat, ReplicaState, StatObjectRequest, StoredShard};
use api_s3::documents::{MAX_OBJECT_TAGS, Permission, mode_name};
use api_s3::port::{Encryption, Error, ListObjects, ListVersions, ObjectDetails, VersionContent};
use maud::{Html, html};
use node_admin::handlers::objects::shard_of;
use node_common::human::{bytes, moment, printable};
use raft_time::{Clock, SystemClock};
use raft_types::commands::{ObjectChange, TagSet};
use raft_types::records::{Action, MetadataPair, ObjectAttributes, Retention};
use raft_types::{Record, reserved};

use super::browse::Browser;
use crate::context::ConsoleContext;
use crate::html::{Page, badge, card, card_with, count, dialog, empty, facts, hidden, name, select, table};
use crate::objects::attributes::retention_fields;
use crate::objects::{file_name, media_kind};
use crate::params::digest;
use crate::problem::Problem;
use crate::store::ObjectRef;
use crate::{calls, tags};

const PREVIEW_BYTES: u64 = 64 << 10;
const VERSIONS: u32 = 100;
const BLOBS: usize = 20;

pub(super) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    let browser = Browser::open(context).await?;
    let object = context.params.object()?;
    let (info, details) = context.store.head(&object).await?;
    let key = context.params.get("key");
    let version = context.params.get("version");
    let here = [("key", key), ("version", version)];
    let kind = info.metadata.content_type.as_deref().unwrap_or_default();
    let mut user_metadata = info.metadata.user.clone();
    user_metadata.retain(|(field, _)| !reserved::is_reserved(field));
    let ObjectDetails {
        attributes,
        storage_class,
        expiration,
    } = details;
    let source = browser.url("data", &here);
    let preview = match media_kind(kind) {
        _ if info.size == 0 => empty("Empty object", "It has no content."),
        Some("image") => html! { img.preview src=(source) alt="The object's content"; },
        Some("audio") => html! { audio src=(source) controls preload="none" {} },
        Some(_) => html! { video.preview src=(source) controls preload="metadata" {} },
        None => text_preview(read_start(context, &object).await, info.size > PREVIEW_BYTES),
    };
    let lifetimes = [
        ("15m", "15 minutes"),
        ("1h", "1 hour"),
        ("1d", "1 day"),
        ("7d", "7 days"),
    ];
    let shown_version = info.version.as_ref().map_or("", |version| version.as_str());
    let is_locked = attributes.legal_hold || active_retention(&attributes).is_some();
    let destination = browser.destination(key).await;
    let content = html! {
        header.heading {
            (browser.breadcrumbs(key))
            div.controls {
                a.button.primary href=(source) { "Download" }
                @if !context.policy.blocks_public_access() { (dialog("Share", &browser.url("share-link", &here), select("The link expires after", "lifetime", "1d", &lifetimes))) }
                (browser.copy_and_move("object", key, &here, destination.as_ref()))
                @if version.is_empty() || !is_locked { (browser.delete(key, version, "1")) }
            }
        }
        div.columns {
            (card("Preview", preview))
            (card("Details", html! {
                (facts(&[
                    ("Size", &format!("{} ({} bytes)", bytes(info.size), count(info.size))),
                    ("Modified", &moment(info.last_modified.0)),
                    ("Type", &name(if kind.is_empty() { "not set" } else { kind })),
                    ("ETag", &html! { code { (info.etag.as_str()) } }),
                    ("Version", &html! { @if let Some(version) = &info.version { code { (version.as_str()) } } @else { "not versioned" } }),
                    ("Encrypted", &if info.encryption == Encryption::None { "no" } else { "yes, AES-256-GCM" }),
                    ("Storage class", &storage_class.as_deref().unwrap_or("STANDARD")),
                ]))
                @if attributes.grants.iter().any(|grant| grant.is_public()) { p { (badge("warn", "Public ACL")) } }
                @if let Some((time, rule)) = &expiration { p { "Expires " (moment(time.0)) " by the rule " (name(rule)) "." } }
                @if let Some(named_key) = info.metadata.reserved(reserved::KMS_KEY) { p { "It is encrypted under the named key " (name(named_key)) "." } }
                @if let Some(location) = info.metadata.reserved(reserved::WEBSITE_REDIRECT) { p { "A website redirects it to " (name(location)) "." } }
                @if !user_metadata.is_empty() {
                    h3 { "User metadata" }
                    dl { @for (field, value) in &user_metadata { dt { (name(field)) } dd { (name(value)) } } }
                }
            }))
        }
        (tags_card(&browser, key, version, &attributes.tags))
        @if browser.has_lock || is_locked { (lock_card(&browser, key, shown_version, &attributes)) }
        @if browser.versioning.is_some() && browser.can(Action::List, key) { (card("Versions", versions(context, &browser, key).await?)) }
        @if context.may::<calls::StatObject>() {
            @let request = StatObjectRequest { bucket: browser.bucket.to_string(), key: key.to_owned(), version: context.params.optional("version"), from: 0 };
            (card("Replicas", load_replicas(context, request).await?))
        }
    };
    Ok(Page::new(file_name(key), content))
}

fn tags_card(browser: &Browser<'_>, key: &str, version: &str, tags: &[MetadataPair]) -> Html {
    let may = |permission: Permission| browser.may(permission.of_version(!version.is_empty()), key);
    // The form would drop tags that it cannot show.
    if tags.is_empty() && !may(Permission::GetObjectTagging) {
        return html! {};
    }
    let seen = digest(ObjectChange::Tags(TagSet { tags: tags.to_vec() }).encode());
    let target = browser.url(
        "object-tags",
        &[("key", key), ("version", version), ("seen", &seen)],
    );
    let controls = html! { @if may(Permission::PutObjectTagging) { (dialog("Edit tags", &target, tags::fields(tags, MAX_OBJECT_TAGS))) } };
    let content = html! {
        @if tags.is_empty() { p.hint { "No tags." } }
        @else { dl { @for tag in tags { dt { (name(&tag.name)) } dd { (name(&tag.value)) } } } }
    };
    card_with("Tags", controls, content)
}

fn active_retention(attributes: &ObjectAttributes) -> Option<Retention> {
    attributes
        .retention
        .filter(|retention| retention.until > SystemClock.now())
}

/// The forms name `version`, so that they never lock content that was written after the page was shown.
fn lock_card(browser: &Browser<'_>, key: &str, version: &str, attributes: &ObjectAttributes) -> Html {
    let may = |permission: Permission| browser.may(permission, key);
    let target = |action: &str| browser.url(action, &[("key", key)]);
    let retention = active_retention(attributes);
    let seen = digest(
        attributes
            .retention
            .map_or(ObjectChange::NoRetention, ObjectChange::Retention)
            .encode(),
    );
    let hold_label = if attributes.legal_hold {
        "Remove legal hold"
    } else {
        "Place legal hold"
    };
    let controls = html! {
        @if may(Permission::PutObjectRetention) {
            (dialog("Edit retention", &target("retention"), html! {
                (hidden("version", version))
                @if may(Permission::GetObjectRetention) { (hidden("seen", &seen)) } @else { (hidden("seen", "*")) }
                (retention_fields(retention, may(Permission::BypassGovernanceRetention)))
            }))
        }
        @if may(Permission::PutObjectLegalHold) {
            (dialog(hold_label, &target("legal-hold"), html! {
                (hidden("version", version))
                @if !attributes.legal_hold { (hidden("on", "1")) }
                p { "While this version has a legal hold, it cannot be deleted, even after its retention has ended." }
            }))
        }
    };
    let content = html! {
        @if attributes.legal_hold { p { (badge("warn", "Legal hold")) } }
        @if let Some(retention) = retention { p { "Locked in " (mode_name(retention.mode)) " mode until " (moment(retention.until.0)) "." } }
        @else if may(Permission::GetObjectRetention) { p.hint { "No retention is in force." } }
        @else { p.hint { "You may not see the retention." } }
    };
    card_with("Object Lock", controls, content)
}

async fn read_start(context: &ConsoleContext<'_>, object: &ObjectRef) -> Result<Vec<u8>, Error> {
    let mut download = context.store.get(object, PREVIEW_BYTES).await?;
    let mut start = Vec::new();
    while let Some(piece) = download.piece().await? {
        start.extend_from_slice(&piece);
    }
    Ok(start)
}

fn text_preview(start: Result<Vec<u8>, Error>, is_cut: bool) -> Html {
    let start = match start {
        Ok(start) => start,
        Err(error) => return empty("Cannot read the object", Problem::from(error).message),
    };
    let text = start.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    // The cut may have split the last character.
    if text.contains('\0') || start.len() - text.len() > if is_cut { 3 } else { 0 } {
        return empty(
            "No preview",
            "This is neither text nor a media type. Download it instead.",
        );
    }
    html! {
        pre tabindex="0" { (printable(&text.replace("\r\n", "\n").replace('\t', "    "))) }
        @if is_cut { small { "The first " (bytes(PREVIEW_BYTES)) " are shown." } }
    }
}

async fn versions(context: &ConsoleContext<'_>, browser: &Browser<'_>, key: &str) -> Result<Html, Problem> {
    let keys = ListObjects {
        bucket: browser.bucket.clone(),
        prefix: key.to_owned(),
        delimiter: None,
        after: None,
        limit: VERSIONS,
    };
    let request = ListVersions {
        keys,
        after_version: None,
    };
    let mut page = match context.store.list_versions(request).await {
        Err(Error::AccessDenied) => return Ok(empty("No listing", "You may not list versions.")),
        page => page?,
    };
    page.versions.retain(|version| match &version.content {
        VersionContent::Object(entry) => entry.key.as_str() == key,
        VersionContent::DeleteMarker(marked, _) => marked.as_str() == key,
    });
    let in_view = context.params.version();
    Ok(html! {
        (table("Versions", &["Version", "State", ">Size", "Modified", ""], html! {
            @for version in &page.versions {
                @let is_in_view = in_view.as_ref().map_or(version.is_latest, |shown| *shown == version.version);
                (browser.version_row(version, &|_| name(version.version.as_str()), is_in_view))
            }
        }))
        @if page.versions.len() == VERSIONS as usize { footer { a href=(browser.url("browse", &[("prefix", key), ("versions", "on")])) { "All versions" } } }
    })
}

async fn load_replicas(context: &ConsoleContext<'_>, request: StatObjectRequest) -> Result<Html, Problem> {
    let stat = context.call::<calls::StatObject>(request).await?;
    let blobs: Vec<_> = stat
        .blobs
        .iter()
        .take(BLOBS)
        .map(|blob| blob.id.clone())
        .collect();
    let shards = context.call::<calls::ListShards>(blobs).await?;
    Ok(replicas(&stat, &shards))
}

fn replicas(stat: &ObjectStat, shards: &[StoredShard]) -> Html {
    if stat.blobs.is_empty() {
        return empty("No replicas", "The object is read from where it was imported.");
    }
    html! {
        (table("Replicas", &["Backend", "State", ">Offset", ">Size", "Key on the backend"], html! {
            @for blob in stat.blobs.iter().take(BLOBS) { @for replica in &blob.replicas {
                @let shard = shard_of(shards, replica);
                tr {
                    th scope="row" { (replica.backend) @if let Some(shard) = shard { " " small { "shard " (shard.index) " of " (shard.erasure) } } }
                    td { (badge(if replica.state() == ReplicaState::Present { "good" } else { "warn" }, format!("{:?}", replica.state()))) }
                    td.number { (bytes(blob.offset)) }
                    td.number { (bytes(shard.map_or(blob.stored, |shard| shard.stored_bytes))) }
                    td.wrap { code.name { (replica.physical_key) } }
                }
            } }
        }))
        @if stat.blobs.len() > BLOBS { footer { small { "The first " (BLOBS) " parts. " code { "holdfast admin buckets object stat" } " lists all." } } }
    }
}
