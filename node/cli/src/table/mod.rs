//! Borderless text tables and CSV.

mod fit;

use std::io::{self, IsTerminal};

use comfy_table::presets::NOTHING;
use comfy_table::{CellAlignment, ContentArrangement, Table};
pub(crate) use node_common::human::{bytes, counted, moment, span};

use crate::terminal::Terminal;

/// Placeholder for an unknown value.
pub(crate) const UNKNOWN: &str = "-";

/// Spaces between two columns.
const GAP: u16 = 2;

/// Creates a table. A title that starts with `>` marks a right-aligned numeric column.
pub(crate) fn table(titles: &[&str]) -> Table {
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

/// The table as text, without spaces at the ends of its lines. On a terminal, it is fitted to the width.
pub(crate) fn text(table: &Table) -> String {
    text_with_optional(table, &[])
}

/// Like [`text`], but a narrow terminal may hide the columns with these titles, starting with the first.
pub(crate) fn text_with_optional(table: &Table, optional: &[&str]) -> String {
    match Terminal::of_stdout() {
        // Previews go to standard error, which may be redirected by itself.
        Some(terminal) if io::stderr().is_terminal() => fit::fit(table, optional, terminal.width),
        _ => full_text(table),
    }
}

/// The table as a pipe gets it, whatever its width.
pub(crate) fn full_text(table: &Table) -> String {
    table.trim_fmt()
}

/// Formats rows as CSV. A cell that a spreadsheet would run as a formula gets a leading apostrophe.
pub(crate) fn csv(titles: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let mut bytes = Vec::new();
    // The writer quotes cells that contain the comment character. Some spreadsheets split cells at semicolons.
    let mut writer = csv::WriterBuilder::new()
        .comment(Some(b';'))
        .flexible(true)
        .from_writer(&mut bytes);
    // Writing to memory cannot fail, and dropping the writer flushes it.
    let _ = writer.write_record(titles);
    for row in rows {
        let _ = writer.write_record(row.into_iter().map(guard_formula));
    }
    drop(writer);
    String::from_utf8_lossy(&bytes).trim_end_matches('\n').to_owned()
}

fn guard_formula(cell: String) -> String {
    if cell.trim_start().starts_with(['=', '+', '-', '@']) {
        format!("'{cell}")
    } else {
        cell
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn csv_quotes_line_breaks_and_semicolons() {
        let row = ["a\r=1", "b\nc", "d;=1"].map(String::from).to_vec();
        assert_eq!(
            csv(&["a", "b", "c"], [row].into_iter()),
            "a,b,c\n\"a\r=1\",\"b\nc\",\"d;=1\""
        );
    }

    #[test]
    fn csv_cells_stay_text() {
        let row = ["=SUM(A1)", "@a,\"b\"", "7"].map(String::from).to_vec();
        assert_eq!(
            csv(&["a", "b", "c"], [row].into_iter()),
            "a,b,c\n'=SUM(A1),\"'@a,\"\"b\"\"\",7"
        );
    }
}
