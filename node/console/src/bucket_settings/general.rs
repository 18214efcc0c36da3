//! Creating a bucket, and its versioning, Object Lock and tags.

use api_s3::documents::{
    MAX_BUCKET_TAGS, Permission, lock_document, mode_name, parse_lock, parse_tags, tags_document,
};
use api_s3::port::{BucketChange, BucketName, BucketSettings, Error, Operation, Resource, Versioning};
use maud::{Html, html};
use raft_types::Record;
use raft_types::records::{BucketLock, DefaultRetention, RetentionMode};

use super::document::TAGS;
use super::fields::{amount, number, number_input};
use super::{BucketView, declared, not_set};
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{
    action, badge, card_with, checkbox, destructive, dialog, input, name, radios, select, url, when,
};
use crate::params::{Params, digest};
use crate::problem::Problem;
use crate::tags;

const MODES: [(&str, &str, &str); 3] = [
    ("none", "No default", "Clients can lock individual versions."),
    (
        "GOVERNANCE",
        "Governance",
        "The bucket's owner can lift the lock.",
    ),
    (
        "COMPLIANCE",
        "Compliance",
        "No user or admin can delete a version until the period ends.",
    ),
];

pub(crate) fn create_dialog() -> Html {
    let fields = html! {
        (input("Name", "bucket", "", "3 to 63 lower-case letters, digits, dots and hyphens."))
        (checkbox("Versioning: keep overwritten and deleted objects", "versioning", false))
        (checkbox("Object Lock: allow retention and legal holds", "lock", false))
        p.hint { "Object Lock turns versioning on, and neither can then be turned off." }
    };
    dialog("Create bucket", "create-bucket", fields)
}

pub(super) async fn create(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    let lock = context.params.has("lock").then(BucketLock::default);
    let created = context.store.create_bucket(bucket, lock).await;
    created.map_err(|error| match error {
        Error::TooManyBuckets | Error::ReadOnly => Problem::from(error),
        _ => Problem::from(error).at("bucket"),
    })?;
    if lock.is_none() && context.params.has("versioning") {
        let enabled = Box::pin(context.store.set_versioning(bucket, Versioning::Enabled)).await;
        if let Err(problem) = enabled.map_err(Problem::from) {
            let message = format!(
                "The bucket was created, but enabling versioning failed. {}",
                problem.message
            );
            return Err(Problem::new(problem.status, message));
        }
    }
    Ok(Done::message("Bucket created.").then(url("browse", &[("bucket", bucket.as_str())])))
}

pub(crate) fn versioning_card(view: &BucketView<'_>, settings: &BucketSettings) -> Html {
    let controls = if view
        .declaration
        .iter()
        .any(|declaration| declaration.versioning.is_some())
    {
        declared()
    } else if settings.lock.is_some() || !view.can(Permission::PutBucketVersioning) {
        html! {}
    } else if settings.versioning == Some(Versioning::Enabled) {
        let consequence =
            "Objects written from now on keep no old version when they are overwritten or deleted.";
        destructive("Suspend versioning", &view.url("versioning", &[]), consequence)
    } else {
        action("Enable versioning", &view.url("versioning", &[("on", "1")]))
    };
    let (state, meaning) = match settings.versioning {
        Some(Versioning::Enabled) => (
            badge("good", "Enabled"),
            "Overwritten and deleted objects can be restored.",
        ),
        Some(Versioning::Suspended) => (
            badge("warn", "Suspended"),
            "Existing versions stay, and no new ones are kept.",
        ),
        None => (
            badge("", "Off"),
            "Overwriting or deleting an object keeps no old version. Only history or a snapshot can bring it back.",
        ),
    };
    card_with("Versioning", controls, html! { p { (state) " " (meaning) } })
}

fn lock_text(settings: &BucketSettings) -> String {
    settings.lock.map(lock_document).unwrap_or_default()
}

pub(crate) fn lock_card(view: &BucketView<'_>, settings: &BucketSettings) -> Html {
    let target = view.url("bucket-lock", &[("seen", &digest(lock_text(settings)))]);
    let label = if settings.lock.is_some() {
        "Set default retention"
    } else {
        "Enable Object Lock"
    };
    let is_versioned = settings.versioning == Some(Versioning::Enabled);
    let controls = html! {
        @if is_versioned && view.can(Permission::PutBucketObjectLockConfiguration) {
            (dialog(label, &target, lock_fields(settings.lock)))
        }
    };
    let content = match settings.lock {
        None => not_set("It protects versions from deletion, and needs versioning."),
        Some(lock) => html! { p { (badge("good", "Enabled")) " " (describe_default(lock)) } },
    };
    card_with("Object Lock", controls, content)
}

fn describe_default(lock: BucketLock) -> String {
    let Some(default) = lock.default else {
        return "There is no default retention.".to_owned();
    };
    let period = match default.years {
        0 => amount(default.days, "day"),
        years => amount(years, "year"),
    };
    format!(
        "New versions are locked for {period} in {} mode.",
        mode_name(default.mode)
    )
}

fn lock_fields(lock: Option<BucketLock>) -> Html {
    let default = lock.and_then(|lock| lock.default);
    let mode = default.map_or("none", |default| mode_name(default.mode));
    let length = default.map(|default| default.days.max(default.years));
    let unit = if default.is_some_and(|default| default.years > 0) {
        "years"
    } else {
        "days"
    };
    let period = html! {
        div.row {
            (number_input("Period", "period", length, ""))
            (select("Unit", "unit", unit, &[("days", "Days"), ("years", "Years")]))
        }
    };
    html! {
        (radios("Retention of new versions", "mode", mode, &MODES))
        (when("mode", &["GOVERNANCE", "COMPLIANCE"], period))
        @if lock.is_none() {
            label.check { input type="checkbox" required; "I understand that Object Lock and versioning cannot be turned off again" }
        }
    }
}

fn lock_of(form: &Params) -> Result<BucketLock, Problem> {
    let mode = match form.get("mode") {
        "" | "none" => return Ok(BucketLock::default()),
        "GOVERNANCE" => RetentionMode::Governance,
        "COMPLIANCE" => RetentionMode::Compliance,
        _ => return Err(Problem::invalid("Invalid mode: choose governance or compliance.")),
    };
    let period = number(form, "period")?.unwrap_or(0);
    let in_years = form.get("unit") == "years";
    let default = Some(DefaultRetention {
        mode,
        days: if in_years { 0 } else { period },
        years: if in_years { period } else { 0 },
    });
    // The parser of the S3 document enforces the limits.
    parse_lock(&lock_document(BucketLock { default }))
        .map_err(|_| Problem::invalid("Invalid period: enter from 1 day to 100 years."))
}

pub(super) async fn save_lock(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    let store = &context.store;
    let settings = store
        .settings(bucket, Permission::GetBucketObjectLockConfiguration)
        .await?;
    context.params.seen().check(lock_text(&settings))?;
    let change = BucketChange {
        lock: Some(lock_of(&context.params)?),
        ..BucketChange::default()
    };
    let resource = Resource::bucket(bucket.clone(), Permission::PutBucketObjectLockConfiguration);
    store
        .configure(
            Operation::PutObjectLockConfiguration,
            resource,
            change,
            &settings.lock.unwrap_or_default().encode(),
        )
        .await?;
    Ok(Done::message("Object Lock saved."))
}

pub(crate) fn tags_card(view: &BucketView<'_>, settings: &BucketSettings) -> Html {
    let editor = view.editor(&TAGS, settings);
    let current = &settings.documents.tags;
    let content = html! {
        @if current.is_empty() { (not_set("A tag labels the bucket, for example with its team.")) } @else {
            dl { @for tag in current { dt { (name(&tag.name)) } dd { (name(&tag.value)) } } }
        }
    };
    let controls = dialog(
        "Set tags",
        &editor.target("bucket-tags"),
        tags::fields(current, MAX_BUCKET_TAGS),
    );
    card_with("Tags", editor.offer(controls), content)
}

pub(super) async fn save_tags(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    let stored = TAGS.load(context, bucket).await?;
    let entered = tags_document(&tags::parse(&context.params));
    let checked = parse_tags(&entered, MAX_BUCKET_TAGS).map_err(Problem::invalid)?;
    let text = if checked.is_empty() {
        String::new()
    } else {
        tags_document(&checked)
    };
    TAGS.save(context, bucket, &stored, text).await?;
    Ok(Done::message("Tags saved."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_period_is_bounded() {
        for (period, is_valid) in [
            ("", false),
            ("0", false),
            ("100", true),
            ("101", false),
            ("-1", false),
        ] {
            let form = format!("mode=COMPLIANCE&unit=years&period={period}");
            let lock = lock_of(&Params::parse(form.as_bytes()).unwrap());
            assert_eq!(lock.is_ok(), is_valid, "{period}");
        }
    }
}
