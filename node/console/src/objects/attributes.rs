//! The forms for an object's tags, retention and legal hold.

use api_s3::documents::{mode_name, parse_tag_header};
use api_s3::port::Error;
use jiff::Timestamp;
use maud::{Html, html};
use raft_time::{Clock, SystemClock};
use raft_types::MillisUtc;
use raft_types::commands::{ObjectChange, TagSet};
use raft_types::records::{MetadataPair, Retention, RetentionMode};

use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{checkbox, radios, typed_input, when};
use crate::params::Params;
use crate::problem::{Problem, wording};
use crate::tags;

const MINUTE_MILLIS: u64 = 60_000;

fn tags_of(form: &Params) -> Result<Vec<MetadataPair>, Problem> {
    let pairs: Vec<_> = tags::parse(form)
        .into_iter()
        .map(|tag| (tag.name, tag.value))
        .collect();
    let encoded = serde_urlencoded::to_string(pairs).map_err(Problem::internal)?;
    parse_tag_header(&encoded).map_err(Problem::invalid)
}

pub(crate) async fn save_tags(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let tags = tags_of(&context.params)?;
    let change = ObjectChange::Tags(TagSet { tags });
    context
        .store
        .change_object(context.params.object()?, change, context.params.seen(), false)
        .await?;
    Ok(Done::message("Tags saved."))
}

/// Offers only the changes that `active`, the retention now in force, permits.
pub(crate) fn retention_fields(active: Option<Retention>, may_bypass: bool) -> Html {
    let mode = active.map(|retention| retention.mode);
    let can_override = may_bypass && mode == Some(RetentionMode::Governance);
    let current = mode_name(mode.unwrap_or(RetentionMode::Governance));
    let mut modes = vec![
        (
            "GOVERNANCE",
            "Governance",
            "Users with the right to override it can shorten or remove it.",
        ),
        (
            "COMPLIANCE",
            "Compliance",
            "It can only be extended, even by an administrator.",
        ),
    ];
    if can_override {
        modes.push(("", "None", "Remove the retention."));
    } else if active.is_some() {
        modes.retain(|(value, ..)| *value == current);
    }
    let until = active
        .and_then(|retention| field_time(retention.until))
        .unwrap_or_default();
    html! {
        (radios("Mode", "mode", current, &modes))
        (when("mode", &["GOVERNANCE", "COMPLIANCE"], typed_input("datetime-local", "Keep until (UTC)", "until", &until, "")))
        (when("mode", &["COMPLIANCE"], html! {
            label.check { input type="checkbox" name="understood" required; "I understand that this cannot be undone" }
        }))
        @if can_override { (checkbox("Override the current retention", "bypass", false)) }
    }
}

/// Rounds up to a minute, so that saving an unchanged form does not shorten a retention.
fn field_time(time: MillisUtc) -> Option<String> {
    let millis = time.0.checked_next_multiple_of(MINUTE_MILLIS)?;
    let rounded = Timestamp::from_millisecond(millis.try_into().ok()?).ok()?;
    Some(rounded.strftime("%Y-%m-%dT%H:%M").to_string())
}

fn retention_of(form: &Params, now: MillisUtc) -> Result<Option<Retention>, Problem> {
    let name = form.get("mode");
    if name.is_empty() {
        return Ok(None);
    }
    let mode = RetentionMode::ALL
        .iter()
        .copied()
        .find(|mode| mode_name(*mode) == name)
        .ok_or_else(|| Problem::invalid("Choose the mode Governance or Compliance."))?;
    let until = format!("{}Z", form.get("until").trim_end_matches('Z'))
        .parse::<Timestamp>()
        .ok()
        .and_then(|time| u64::try_from(time.as_millisecond()).ok())
        .map(MillisUtc)
        .filter(|until| *until > now)
        .ok_or_else(|| Problem::invalid("Invalid until: choose a date and time in the future."))?;
    Ok(Some(Retention { mode, until }))
}

pub(crate) async fn save_retention(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let form = &context.params;
    let (change, message) = match retention_of(form, SystemClock.now())? {
        Some(retention) => (ObjectChange::Retention(retention), "Retention saved."),
        None => (ObjectChange::NoRetention, "Retention removed."),
    };
    let overrides = form.has("bypass");
    match context
        .store
        .change_object(form.object()?, change, form.seen(), overrides)
        .await
    {
        Ok(()) => Ok(Done::message(message)),
        // The lock's own message recommends the override that has just been denied.
        Err(error) if overrides && wording::is_locked(&error) => Err(Error::AccessDenied.into()),
        Err(error) => Err(error.into()),
    }
}

pub(crate) async fn save_legal_hold(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let is_on = context.params.has("on");
    let change = ObjectChange::LegalHold(is_on);
    context
        .store
        .change_object(context.params.object()?, change, context.params.seen(), false)
        .await?;
    Ok(Done::message(if is_on {
        "Legal hold placed."
    } else {
        "Legal hold removed."
    }))
}

#[cfg(test)]
mod tests {
    use super::{MillisUtc, Params, field_time, retention_of, tags_of};

    fn form(text: &str) -> Params {
        Params::parse(text.as_bytes()).unwrap()
    }

    #[test]
    fn blank_tag_rows_are_skipped() {
        let tags = tags_of(&form("tag-name-0=&tag-value-0=&tag-name-1=a&tag-value-1=+%3Cb+")).unwrap();
        assert_eq!(tags.len(), 1);
        assert_eq!(tags[0].value, " <b ");
        assert!(tags_of(&form("tag-name-0=")).unwrap().is_empty());
    }

    #[test]
    fn tags_follow_the_s3_rules() {
        for text in ["tag-name-0=&tag-value-0=b", "tag-name-0=a&tag-name-1=a"] {
            assert!(tags_of(&form(text)).is_err(), "{text}");
        }
    }

    #[test]
    fn an_unchanged_form_does_not_shorten() {
        let until = field_time(MillisUtc(60_001)).unwrap();
        let saved = retention_of(&form(&format!("mode=COMPLIANCE&until={until}")), MillisUtc(0));
        assert_eq!(saved.unwrap().unwrap().until, MillisUtc(120_000));
    }

    #[test]
    fn retention_needs_a_mode_and_a_future_time() {
        for text in [
            "mode=GOVERNANCE",
            "mode=GOVERNANCE&until=1970-01-01T00:01",
            "mode=x&until=2100-01-01T00:00",
        ] {
            assert!(retention_of(&form(text), MillisUtc(60_000)).is_err(), "{text}");
        }
    }
}
