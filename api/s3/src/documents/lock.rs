//! The documents of Object Lock.

use raft_types::MillisUtc;
use raft_types::records::{BucketLock, DefaultRetention, Retention, RetentionMode};
use serde::{Deserialize, Serialize};

use super::{Invalid, invalid, parse_time, xml};
use crate::code::ErrorCode;
use crate::time::{UnixMillis, iso8601};

const MAX_YEARS: i64 = 100;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Configuration {
    object_lock_enabled: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule: Option<Rule>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Rule {
    default_retention: Period,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Period {
    mode: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    days: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    years: Option<i64>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct RetentionXml {
    mode: Option<String>,
    retain_until_date: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct LegalHold {
    status: String,
}

/// The name of a mode in S3.
pub fn mode_name(mode: RetentionMode) -> &'static str {
    match mode {
        RetentionMode::Governance => "GOVERNANCE",
        RetentionMode::Compliance => "COMPLIANCE",
    }
}

fn mode(name: &str) -> Result<RetentionMode, Invalid> {
    let found = RetentionMode::ALL
        .iter()
        .copied()
        .find(|mode| mode_name(*mode) == name);
    found.map_or_else(|| xml::malformed("the mode must be GOVERNANCE or COMPLIANCE"), Ok)
}

/// Parses an `ObjectLockConfiguration`.
///
/// # Errors
/// It is malformed, or its period is out of range.
pub fn parse_lock(text: &str) -> Result<BucketLock, Invalid> {
    let Configuration {
        object_lock_enabled,
        rule,
    } = xml::parse(text, "ObjectLockConfiguration")?;
    if object_lock_enabled != "Enabled" {
        return xml::malformed("ObjectLockEnabled must be Enabled");
    }
    let Some(Rule {
        default_retention: period,
    }) = rule
    else {
        return Ok(BucketLock::default());
    };
    let mode = mode(&period.mode)?;
    let (days, years) = match (period.days, period.years) {
        (Some(days), None) if (1..=MAX_YEARS * 365).contains(&days) => (days as u32, 0),
        (None, Some(years @ 1..=MAX_YEARS)) => (0, years as u32),
        (Some(_), Some(_)) | (None, None) => return xml::malformed("give either Days or Years"),
        _ => {
            return invalid(
                ErrorCode::InvalidRetentionPeriod,
                "The default retention must be from 1 day to 100 years.",
            );
        }
    };
    Ok(BucketLock {
        default: Some(DefaultRetention { mode, days, years }),
    })
}

/// The `ObjectLockConfiguration` of a bucket.
pub fn lock_document(lock: BucketLock) -> String {
    let given = |count: u32| (count > 0).then_some(count.into());
    let period = |default: DefaultRetention| Period {
        mode: mode_name(default.mode).to_owned(),
        days: given(default.days),
        years: given(default.years),
    };
    let rule = lock.default.map(|default| Rule {
        default_retention: period(default),
    });
    xml::write(
        "ObjectLockConfiguration",
        &Configuration {
            object_lock_enabled: "Enabled".to_owned(),
            rule,
        },
    )
}

/// Parses a `Retention`. An empty one removes the retention.
///
/// # Errors
/// It is malformed, or its date has passed.
pub(crate) fn parse_retention(text: &str) -> Result<Option<Retention>, Invalid> {
    let RetentionXml {
        mode,
        retain_until_date,
    } = xml::parse(text, "Retention")?;
    retention_of(mode.as_deref(), retain_until_date.as_deref())
}

pub(crate) fn retention_of(name: Option<&str>, until: Option<&str>) -> Result<Option<Retention>, Invalid> {
    let is_future = |until: &u64| i128::from(*until) > raft_time::timestamp().as_millisecond().into();
    match (
        name.map(mode).transpose()?,
        until.map(|until| parse_time(until).filter(is_future)),
    ) {
        (None, None) => Ok(None),
        (Some(mode), Some(Some(until))) => Ok(Some(Retention {
            mode,
            until: MillisUtc(until),
        })),
        _ => invalid(
            ErrorCode::InvalidArgument,
            "A retention needs a mode and an ISO 8601 date in the future.",
        ),
    }
}

/// The `Retention` document of a version.
pub(crate) fn retention_document(retention: Retention) -> String {
    let mode = mode_name(retention.mode).to_owned();
    let until = iso8601(UnixMillis(retention.until.0));
    xml::write(
        "Retention",
        &RetentionXml {
            mode: Some(mode),
            retain_until_date: Some(until),
        },
    )
}

/// Parses a `LegalHold`.
///
/// # Errors
/// It is malformed.
pub(crate) fn parse_legal_hold(text: &str) -> Result<bool, Invalid> {
    legal_hold_status(&xml::parse::<LegalHold>(text, "LegalHold")?.status)
}

pub(crate) fn legal_hold_status(status: &str) -> Result<bool, Invalid> {
    match status {
        "ON" => Ok(true),
        "OFF" => Ok(false),
        _ => xml::malformed("a legal hold must be ON or OFF"),
    }
}

/// The `LegalHold` document of a version.
pub(crate) fn legal_hold_document(is_on: bool) -> String {
    xml::write(
        "LegalHold",
        &LegalHold {
            status: if is_on { "ON" } else { "OFF" }.to_owned(),
        },
    )
}
