//! The expiry of an access key, as people type it.

use raft_time::{Clock, SystemClock};

/// Parses a duration from now, a date (its start in UTC) or an RFC 3339 time into milliseconds since 1970.
pub fn parse_expiry(text: &str) -> Result<u64, &'static str> {
    if let Ok(duration) = node_config::parse_duration(text) {
        return Ok(SystemClock.now().0 + duration.as_millis() as u64);
    }
    let time = text
        .parse()
        .or_else(|_| format!("{text}T00:00:00Z").parse::<jiff::Timestamp>());
    let expected = "expected an expiry such as 90d, 2030-01-31 or 2030-01-31T12:00:00Z";
    node_common::dates::to_millis(text, time.ok(), expected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expiry_out_of_range_gets_the_range() {
        for text in ["9999-12-31", "1969-07-20T20:17:00Z"] {
            assert!(parse_expiry(text).unwrap_err().contains("between 1970"), "{text}");
        }
        assert!(
            parse_expiry("2030-01-31T12:00")
                .unwrap_err()
                .starts_with("expected")
        );
    }
}
