//! Timestamps and their formats in HTTP headers and XML.

use std::time::{Duration, UNIX_EPOCH};

use http::HeaderValue;
use jiff::fmt::rfc2822::DateTimeParser;

/// Milliseconds since 1970-01-01T00:00:00Z.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct UnixMillis(pub u64);

/// `Last-Modified`: whole seconds, truncated.
pub(crate) fn http_date(time: UnixMillis) -> Option<HeaderValue> {
    let time = UNIX_EPOCH.checked_add(Duration::from_secs(time.0 / 1000))?;
    // Beyond the year 9999 there is no such date, and the formatter would panic.
    if time >= UNIX_EPOCH + Duration::from_secs(LAST_SECOND + 1) {
        return None;
    }
    HeaderValue::try_from(httpdate::fmt_http_date(time)).ok()
}

/// 9999-12-31T23:59:59Z.
const LAST_SECOND: u64 = 253_402_300_799;

/// Parses a date in any spelling that SDKs emit: the three of HTTP, RFC 2822 (one-digit days, numeric zones) and
/// RFC 3339. A conditional header with anything else counts as absent (RFC 9110 section 13.1.3).
pub(crate) fn parse_http_date(text: &str) -> Option<UnixMillis> {
    const RFC_2822: DateTimeParser = DateTimeParser::new().relaxed_weekday(true);
    let http = httpdate::parse_http_date(text).ok();
    let time = (http.and_then(|time| jiff::Timestamp::try_from(time).ok()))
        .or_else(|| RFC_2822.parse_timestamp(text).ok())
        .or_else(|| text.parse().ok())?;
    // Every object is newer than 1970, so an earlier date compares the same way.
    Some(UnixMillis(u64::try_from(time.as_second()).unwrap_or(0) * 1000))
}

/// `2009-10-12T17:50:30.000Z`, the form of every date in XML.
pub(crate) fn iso8601(time: UnixMillis) -> String {
    let millis = i64::try_from(time.0).unwrap_or(i64::MAX);
    let timestamp = jiff::Timestamp::from_millisecond(millis).unwrap_or(jiff::Timestamp::MAX);
    format!("{timestamp:.3}")
}

#[cfg(test)]
mod tests {
    use super::{LAST_SECOND, UnixMillis, http_date, iso8601, parse_http_date};

    #[test]
    fn dates_in_xml_have_milliseconds_and_a_z() {
        assert_eq!(iso8601(UnixMillis(0)), "1970-01-01T00:00:00.000Z");
        assert_eq!(iso8601(UnixMillis(1_255_369_830_007)), "2009-10-12T17:50:30.007Z");
        assert_eq!(iso8601(UnixMillis(1_255_369_830_120)), "2009-10-12T17:50:30.120Z");
    }

    #[test]
    fn dates_in_headers_are_whole_seconds() {
        let date = http_date(UnixMillis(1_255_369_830_999)).unwrap();
        assert_eq!(date, "Mon, 12 Oct 2009 17:50:30 GMT");
        assert_eq!(
            parse_http_date(date.to_str().unwrap()),
            Some(UnixMillis(1_255_369_830_000))
        );
    }

    #[test]
    fn dates_out_of_any_calendar_do_no_harm() {
        assert!(http_date(UnixMillis(LAST_SECOND * 1000 + 999)).is_some());
        assert!(http_date(UnixMillis((LAST_SECOND + 1) * 1000)).is_none());
        assert!(http_date(UnixMillis(u64::MAX)).is_none());
        assert!(iso8601(UnixMillis(u64::MAX)).starts_with("9999-"));
        assert_eq!(parse_http_date("yesterday"), None);
        assert_eq!(
            parse_http_date("Mon, 12 Oct 1969 17:50:30 GMT"),
            Some(UnixMillis(0))
        );
    }

    #[test]
    fn every_spelling_of_a_date_is_read() {
        for text in [
            "Thu, 02 Jan 2020 04:05:06 GMT",
            "Thu, 2 Jan 2020 04:05:06 GMT",
            "Thu, 02 Jan 2020 04:05:06 UTC",
            "Thu, 02 Jan 2020 05:05:06 +0100",
            "Mon, 02 Jan 2020 04:05:06 -0000",
            "Thursday, 02-Jan-20 04:05:06 GMT",
            "Thu Jan  2 04:05:06 2020",
            "2020-01-02T04:05:06.789Z",
        ] {
            assert_eq!(
                parse_http_date(text),
                Some(UnixMillis(1_577_937_906_000)),
                "{text}"
            );
        }
    }
}
