//! The public access block, the ACL and the ownership controls.

use api_s3::documents::PublicAccessBlock;
use api_s3::port::{BucketName, BucketSettings};
use maud::{Html, html};
use raft_types::records::Grantee;

use super::document::BLOCK;
use super::{BucketView, not_set};
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{badge, card, card_with, checkbox, dialog, name};
use crate::problem::Problem;

pub(crate) fn block_card(view: &BucketView<'_>, settings: &BucketSettings) -> Html {
    let editor = view.editor(&BLOCK, settings);
    let block = settings.documents.block;
    let flags = [
        (
            "Refuse a new public policy",
            "block_public_policy",
            block.block_public_policy,
        ),
        (
            "Let a public policy allow nothing",
            "restrict_public_buckets",
            block.restrict_public_buckets,
        ),
        (
            "Refuse new public ACLs",
            "block_public_acls",
            block.block_public_acls,
        ),
        (
            "Ignore public ACLs",
            "ignore_public_acls",
            block.ignore_public_acls,
        ),
    ];
    let fields = html! { @for (label, field, is_on) in flags { (checkbox(label, field, is_on)) } };
    let content = html! {
        @if view.context.policy.blocks_public_access() {
            p { "Public access is blocked for the whole cluster, whatever is set here." }
        } @else if block == PublicAccessBlock::default() {
            (not_set("A policy or an ACL can make objects public."))
        }
        @if PublicAccessBlock::is_by_admin(BLOCK.text(settings)) { p.hint { "Only an admin can turn these off." } }
        @for (label, _, is_on) in flags { @if is_on { p { (badge("good", "On")) " " (label) } } }
    };
    let controls = dialog("Change block", &editor.target("bucket-block"), fields);
    card_with("Public access block", editor.offer(controls), content)
}

pub(super) async fn save_block(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    let stored = BLOCK.load(context, bucket).await?;
    let form = &context.params;
    let block = PublicAccessBlock {
        block_public_acls: form.has("block_public_acls"),
        ignore_public_acls: form.has("ignore_public_acls"),
        block_public_policy: form.has("block_public_policy"),
        restrict_public_buckets: form.has("restrict_public_buckets"),
    };
    BLOCK.save(context, bucket, &stored, block.document()).await?;
    Ok(Done::message("Public access block saved."))
}

pub(crate) fn acl_card(view: &BucketView<'_>, settings: &BucketSettings) -> Html {
    let documents = &settings.documents;
    let ignores_public = documents.block.ignore_public_acls || view.context.policy.blocks_public_access();
    let public = if ignores_public {
        badge("", "Ignored")
    } else {
        badge("warn", "Grants public access")
    };
    let content = html! {
        @if documents.grants.is_empty() { (not_set("Objects can have ACLs of their own.")) } @else {
            dl { @for grant in &documents.grants {
                dt { (name(&view.context.with_emails(grantee(&grant.grantee)))) }
                dd { (format!("{:?}", grant.permission)) @if grant.is_public() { " " (public) } }
            } }
        }
    };
    card("ACL", content)
}

fn grantee(grantee: &Grantee) -> &str {
    match grantee {
        Grantee::Owner => "The owner",
        Grantee::User(user) => user,
        Grantee::AllUsers => "Everyone",
        Grantee::AuthenticatedUsers => "Every user",
    }
}

pub(crate) fn controls_card(_: &BucketView<'_>, settings: &BucketSettings) -> Html {
    let effect = if settings.documents.uses_acls() {
        "ACLs are enabled."
    } else {
        "ACLs are disabled."
    };
    let content = match settings.documents.ownership {
        Some(ownership) => html! { p { code { (format!("{ownership:?}")) } ": " (effect) } },
        None => not_set(effect),
    };
    card("Ownership controls", content)
}
