//! Times in links and forms: UTC, in the format of a `datetime-local` field.

use jiff::Timestamp;
use maud::{Html, html};

pub(crate) fn parse(text: &str) -> Result<u64, &'static str> {
    let time = format!("{text}Z").parse::<Timestamp>().ok();
    time.and_then(|time| u64::try_from(time.as_second() * 1000).ok())
        .ok_or("expected a time in UTC, such as 2026-12-30T10:15:00")
}

pub(crate) fn format(millis: u64) -> String {
    let time = Timestamp::from_second((millis / 1000).cast_signed()).unwrap_or(Timestamp::MAX);
    time.strftime("%Y-%m-%dT%H:%M:%S").to_string()
}

pub(crate) fn field(value: &str) -> Html {
    html! { label { "Time (UTC)" input type="datetime-local" name="time" step="1" value=(value) required; } }
}

#[cfg(test)]
mod tests {
    use super::{format, parse};

    #[test]
    fn times_are_whole_seconds_in_utc() {
        assert_eq!(parse(&format(61_999)), Ok(61_000));
        // Browsers leave out zero seconds.
        assert_eq!(parse("1970-01-01T00:01"), Ok(60_000));
        for bad in [
            "1h",
            "1969-12-31T00:00",
            "2026-02-30T00:00",
            "2026-01-01T00:00+02:00",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
