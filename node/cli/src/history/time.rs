//! Times on the command line, as milliseconds since 1970.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use node_common::dates;
use node_config::parse_duration;

pub(super) fn parse_millis(text: &str) -> Result<u64, &'static str> {
    Ok(parse_duration(text)?.as_millis() as u64)
}

/// Reads an age or a date. A date without an offset is in UTC, like those that the commands print.
pub(super) fn parse_time(text: &str) -> Result<u64, &'static str> {
    if let Ok(age) = parse_millis(text) {
        return Ok(raft_time::timestamp()
            .as_millisecond()
            .unsigned_abs()
            .saturating_sub(age));
    }
    let in_utc = || {
        // The parser would ignore a time zone in brackets.
        let civil = Some(text.trim_end_matches(" UTC")).filter(|civil| !civil.contains('['))?;
        Offset::UTC.to_timestamp(civil.parse::<DateTime>().ok()?).ok()
    };
    let time = text.parse::<Timestamp>().ok().or_else(in_utc);
    let expected = "expected an age such as 90m or 2d, or a date such as 2026-12-30T10:15:00Z";
    dates::to_millis(text, time, expected)
}

/// A time as one word that [`parse_time`] reads.
pub(super) fn argument(millis: u64) -> String {
    Timestamp::from_millisecond(millis.cast_signed())
        .unwrap_or(Timestamp::MAX)
        .to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_date_out_of_range_gets_the_range() {
        for text in [
            "9999-12-31T23:59:59Z",
            "9999-12-31",
            "1969-07-20",
            "1970-01-01T00:00+02:00",
        ] {
            assert!(parse_time(text).unwrap_err().contains("between 1970"), "{text}");
        }
        assert!(parse_time("2026-13-01").unwrap_err().starts_with("expected"));
    }

    #[test]
    fn reads_ages_and_printed_dates() {
        let day = 86_400_000;
        for text in [
            argument(day).as_str(),
            crate::table::moment(day).as_str(),
            "1970-01-02",
            "1970-01-02T02:00+02:00",
        ] {
            assert_eq!(parse_time(text), Ok(day), "{text}");
        }
        assert!(parse_time("2d").unwrap() < parse_time("1h").unwrap());
        for text in [
            "",
            "5",
            "yesterday",
            "1969-01-01",
            "2026-01-01T10:00[Europe/Paris]",
        ] {
            assert!(parse_time(text).is_err(), "{text}");
        }
    }
}
