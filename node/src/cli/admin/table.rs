//! Borderless text tables, and formatting of sizes and times.

use comfy_table::presets::NOTHING;
use comfy_table::{CellAlignment, ContentArrangement, Table};
use time::OffsetDateTime;

/// Spaces between two columns.
const GAP: u16 = 2;

/// Creates a table. A title that starts with `>` marks a right-aligned numeric column.
pub(super) fn table(titles: &[&str]) -> Table {
    let mut table = Table::new();
    table
        .load_style(NOTHING)
        .set_content_arrangement(ContentArrangement::Disabled)
        .set_header(titles.iter().map(|title| title.trim_start_matches('>')));
    for (column, title) in table.column_iter_mut().zip(titles) {
        column.set_padding((0, GAP));
        if title.starts_with('>') {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table
}

/// The table as text, without spaces at the ends of its lines.
pub(super) fn text(table: &Table) -> String {
    table.trim_fmt()
}

/// Formats rows as CSV. A cell that a spreadsheet would run as a formula gets a leading apostrophe.
pub(super) fn csv(titles: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let cell = |text: &String| {
        let guard = if text.trim_start().starts_with(['=', '+', '-', '@']) {
            "'"
        } else {
            ""
        };
        if text.contains([',', ';', '"', '\n']) {
            format!("\"{guard}{}\"", text.replace('"', "\"\""))
        } else {
            format!("{guard}{text}")
        }
    };
    let lines = rows.map(|row| row.iter().map(cell).collect::<Vec<_>>().join(","));
    [titles.join(",")]
        .into_iter()
        .chain(lines)
        .collect::<Vec<_>>()
        .join("\n")
}

/// Formats a size in binary units, with about three digits.
pub(super) fn bytes(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    if bytes < 1024 {
        return format!("{bytes} B");
    }
    let mut amount = bytes as f64 / 1024.0;
    let mut units = UNITS.iter();
    let mut unit = units.next().copied().unwrap_or_default();
    while amount >= 1024.0 {
        let Some(next) = units.next() else { break };
        (amount, unit) = (amount / 1024.0, next);
    }
    if amount < 10.0 {
        format!("{amount:.1} {unit}")
    } else {
        format!("{amount:.0} {unit}")
    }
}

/// A point in time, to the second.
pub(super) fn moment(millis: u64) -> String {
    let seconds = i64::try_from(millis / 1000).ok();
    let Some(at) = seconds.and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok()) else {
        return format!("{millis} ms after 1970");
    };
    let (hour, minute, second) = at.to_hms();
    format!("{} {hour:02}:{minute:02}:{second:02} UTC", at.date())
}

/// A time span in its two largest units.
pub(super) fn span(millis: u64) -> String {
    let seconds = millis / 1000;
    let (days, hours, minutes) = (seconds / 86_400, seconds / 3600 % 24, seconds / 60 % 60);
    match (days, hours, minutes) {
        (0, 0, 0) if millis < 10_000 => format!("{:.1} s", millis as f64 / 1000.0),
        (0, 0, 0) => format!("{seconds} s"),
        (0, 0, _) => format!("{minutes} min"),
        (0, ..) => format!("{hours} h {minutes} min"),
        _ => format!("{days} d {hours} h"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn csv_cells_stay_text() {
        let row = ["=SUM(A1)", "@a,\"b\"", "7"].map(String::from).to_vec();
        assert_eq!(
            csv(&["a", "b", "c"], [row].into_iter()),
            "a,b,c\n'=SUM(A1),\"'@a,\"\"b\"\"\",7"
        );
    }

    #[test]
    fn bytes_and_times_are_short_at_every_size() {
        for (amount, expected) in [
            (0, "0 B"),
            (1023, "1023 B"),
            (1024, "1.0 KiB"),
            (10 << 10, "10 KiB"),
            (1 << 30, "1.0 GiB"),
            (u64::MAX, "16 EiB"),
        ] {
            assert_eq!(bytes(amount), expected);
        }
        assert_eq!(moment(1_766_000_000_999), "2025-12-17 19:33:20 UTC");
        assert_eq!(moment(u64::MAX), "18446744073709551615 ms after 1970");
        for (millis, expected) in [
            (0, "0.0 s"),
            (9_940, "9.9 s"),
            (59_999, "59 s"),
            (60_000, "1 min"),
            (3_600_000, "1 h 0 min"),
            (90_000_000, "1 d 1 h"),
        ] {
            assert_eq!(span(millis), expected);
        }
    }
}
