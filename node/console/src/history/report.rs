//! Shows the preview, progress and result of a restore.

use api_admin::proto::{KeyNote, RulesAtDeletion};
use maud::{Html, html};
use node_common::human::{bytes, moment, printable, span};

use super::run::{Run, Stage, changes};
use super::{labels, time};
use crate::html::{code_block, count, form, hidden, name, notice, prose, table, url};

pub(super) fn show(run: &Run, rules: Option<&RulesAtDeletion>) -> Html {
    let done = changes(&run.sum);
    let total = changes(&run.confirmed).max(done);
    match run.stage {
        Stage::Previewing => html! {
            h2 { "Preparing the preview" }
            p { "Changes found so far: " (count(done)) }
            div data-continues { (next_step(run, "Continue")) }
        },
        Stage::Confirming => preview(run, rules),
        Stage::ConfirmingBucket => html! {
            h2 { "Confirm the restore" }
            p { "The bucket comes back as " strong { (run.plan.bucket) } ", without its objects. Nothing has changed yet." }
            (consequences(run, rules))
            (next_step(run, "Restore"))
        },
        Stage::BucketIsBack => bucket_is_back(run),
        Stage::Restoring => html! {
            h2 { "Restoring" }
            progress aria-label="Changes made" value=(done) max=(total.max(1)) {}
            p { (count(done)) " of " (count(total)) " changes made since " (moment(run.start_ms.unwrap_or_default())) ". Keep this page open." }
            div data-continues { (next_step(run, "Continue")) }
        },
        Stage::Stopped if run.start_ms.is_none() => {
            html! { h2 { "Preview stopped" } p { "Nothing was changed." } }
        }
        Stage::Stopped => result(run, "Restore stopped"),
        Stage::Finished if run.skipped > 0 => result(run, "Restore incomplete"),
        Stage::Finished => result(run, "Restore finished"),
    }
}

fn next_step(run: &Run, label: &str) -> Html {
    form(label, "restore-step", hidden("run", &run.encode()))
}

fn consequences(run: &Run, rules: Option<&RulesAtDeletion>) -> Html {
    let document =
        |title: &str, text: &str| html! { @if !text.is_empty() { (code_block(title, &printable(text))) } };
    html! {
        @for warning in run.plan.warnings.iter().chain(&run.sum.warnings) {
            (notice("warn", "Warning", prose(&labels::for_flags(warning))))
        }
        @if let Some(rules) = rules {
            (document("Policy at deletion", &rules.policy))
            (document("ACL at deletion", &rules.acl))
            (document("Lifecycle rules at deletion", &rules.lifecycle))
        }
    }
}

fn bucket_is_back(run: &Run) -> Html {
    let bucket = ("bucket", run.plan.bucket.as_str());
    let id = run.plan.bucket_id.to_string();
    let at = time::format(run.plan.at_ms);
    let is_partial = !run.plan.partial_position.is_empty();
    let partial = ("partial", if is_partial { "on" } else { "" });
    let objects = url(
        "restore-past",
        &[bucket, ("id", id.as_str()), ("time", at.as_str()), partial],
    );
    html! {
        h2 { "The bucket is back" }
        p {
            "Check its policy, ACL and lifecycle rules. Then restore its objects, before "
            @if is_partial { "more history expires." } @else { (moment(run.plan.at_ms)) " leaves the history window." }
        }
        div.controls {
            a.button.primary href=(url("browse", &[bucket])) target="_blank" rel="noopener" { "Open the bucket in a new tab" }
            a.button href=(objects) { "Restore its objects" }
        }
    }
}

fn preview(run: &Run, rules: Option<&RulesAtDeletion>) -> Html {
    let plan = &run.plan;
    let has_work = plan.is_deleted || changes(&run.sum) > 0;
    html! {
        h2 { @if has_work { "Confirm the restore" } @else { "Nothing to restore" } }
        p { "This is a preview of going back to " strong { (moment(plan.at_ms)) } ". Nothing has changed yet." }
        @if plan.is_deleted { p { "The deleted bucket comes back as " strong { (plan.bucket) } "." } }
        @if plan.is_deleted && changes(&run.sum) == 0 {
            (notice("warn", "It comes back empty", "To get its objects back, start again with a time before they were deleted."))
        }
        (consequences(run, rules))
        (totals(run))
        (examples("First changes", "Change", &run.sum.first_keys))
        @if has_work {
            p.hint {
                "Keys that changed after this preview began are left alone. "
                @if plan.window_ms > 0 { "You can undo the restore for up to " (span(plan.window_ms)) "." }
                @else { "History is off, so the restore cannot be undone." }
            }
            (next_step(run, "Restore"))
        }
    }
}

fn result(run: &Run, title: &str) -> Html {
    html! {
        h2 { (title) }
        (consequences(run, None))
        (totals(run))
        div.controls {
            a.button.primary href=(url("browse", &[("bucket", &run.plan.bucket)])) { "Open the bucket" }
            @if let Some(link) = undo_link(run) {
                a.button href=(link) { "Undo this restore" }
                small { "You can undo it for up to " (span(run.plan.window_ms)) ". The bucket's History page lists recent restores." }
            }
        }
    }
}

fn totals(run: &Run) -> Html {
    let sum = &run.sum;
    let counts = [
        ("Missing objects brought back", sum.restored),
        ("Overwritten objects rolled back", sum.replaced),
        ("New objects deleted", sum.removed),
        ("Already as they were", sum.unchanged),
        ("Overwritten, and left alone", sum.overwritten),
        ("Changed later, and left alone", sum.changed_later),
        (
            "Without their ACL, which the bucket no longer accepts",
            sum.made_private,
        ),
        (
            "Matching a lifecycle rule that may delete them again",
            sum.expiring,
        ),
        ("Public through their own ACL", sum.public_by_acl),
        ("Under a named key that the owner cannot use", sum.key_unusable),
        (
            "Noncurrent versions of that time, left out",
            sum.noncurrent_left_out,
        ),
        ("Skipped", run.skipped),
    ];
    html! {
        div {
            @for (label, number) in counts { @if number > 0 { p { (label) ": " strong { (count(number)) } } } }
            @if sum.bytes > 0 { p { "Restored size: " strong { (bytes(sum.bytes)) } } }
        }
        (examples("First skipped objects", "Reason", &sum.skipped))
    }
}

fn examples(title: &str, column: &str, keys: &[KeyNote]) -> Html {
    let rows = html! { @for key in keys { tr { th.file scope="row" { (name(&key.key)) } td.wrap { (prose(&key.note)) } } } };
    html! { @if !keys.is_empty() { (table(title, &[title, column], rows)) } }
}

fn undo_link(run: &Run) -> Option<String> {
    let request = run.plan.request.as_ref().filter(|_| run.plan.window_ms > 0)?;
    // A page that failed may have made changes that only the preview has counted.
    let flag = |confirmed: u64, made: u64| if confirmed.max(made) > 0 { "on" } else { "" };
    Some(url(
        "restore-past",
        &[
            ("bucket", &run.plan.bucket),
            ("id", &run.plan.bucket_id.to_string()),
            ("prefix", &request.prefix),
            ("key", request.key.as_deref().unwrap_or_default()),
            ("time", &time::format(run.start_ms?)),
            ("until", &time::format(run.end_ms?)),
            ("overwrites", flag(run.confirmed.replaced, run.sum.replaced)),
            ("remove_new", flag(run.confirmed.restored, run.sum.restored)),
        ],
    ))
}

#[cfg(test)]
mod tests {
    use super::{Run, undo_link};

    #[test]
    fn undo_covers_a_page_that_failed() {
        let mut run = Run::default();
        run.plan.request.get_or_insert_default().key = Some("a&b".to_owned());
        run.sum.restored = 1;
        run.start(1000);
        run.end_ms = Some(3000);
        assert_eq!(undo_link(&run), None);
        run.plan.window_ms = 60_000;
        let expected = "key=a%26b&time=1970-01-01T00%3A00%3A01&until=1970-01-01T00%3A00%3A03&remove_new=on";
        assert!(undo_link(&run).unwrap().ends_with(expected));
    }
}
