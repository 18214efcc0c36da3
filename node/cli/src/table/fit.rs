//! Fits a table to the width of a terminal.
//!
//! These steps are taken in order, until the table fits:
//!
//! 1. Hide the columns without values.
//! 2. Hide the columns that the caller lists as optional, and name them below the table.
//! 3. Wrap long cells between words.
//! 4. Give up on columns, and print every value of each row on a line of its own.
//!
//! No value is truncated or split within a word, so ids and keys can be copied.

use comfy_table::{ColumnConstraint, Row, Table};
use node_common::human::printable;
use textwrap::core::display_width;

use super::GAP;
use super::UNKNOWN;
use crate::terminal::{words, wrap};

/// Columns are not wrapped below this width, which keeps sizes and timestamps on one line.
const MIN_WRAPPED_WIDTH: usize = 23;

#[derive(Clone)]
struct Column {
    /// The position in the source table.
    index: usize,
    title: String,
    cells: Vec<String>,
    /// The width at which the cells are wrapped.
    width: usize,
}

impl Column {
    fn is_blank(&self) -> bool {
        self.cells.iter().all(|cell| cell.is_empty() || cell == UNKNOWN)
    }

    fn min_width(&self) -> usize {
        let lines = self.cells.iter().flat_map(|cell| cell.lines());
        let word_widths = lines.flat_map(words).map(|word| word.width);
        word_widths.fold(MIN_WRAPPED_WIDTH, usize::max)
    }
}

/// `optional` has the titles of the columns that may be hidden, the least useful first.
pub(super) fn fit(source: &Table, optional: &[&str], width: usize) -> String {
    let all = columns_of(source);
    let mut columns = all.clone();
    while total_width(&columns) > width
        && let Some(blank @ 1..) = columns.iter().rposition(Column::is_blank)
    {
        columns.remove(blank);
    }
    let mut hidden = Vec::new();
    for title in optional {
        if total_width(&columns) > width
            && let Some(index) = columns.iter().position(|column| column.title == *title)
        {
            hidden.push(columns.remove(index).title);
        }
    }
    narrow(&mut columns, width);
    if total_width(&columns) > width {
        return records(&all, width);
    }
    let mut lines = vec![grid(source, &columns).trim_fmt()];
    if !hidden.is_empty() {
        let note = format!("(a wider terminal or a pipe also shows {})", hidden.join(", "));
        lines.extend(wrap(&note, width, ""));
    }
    lines.join("\n")
}

/// Escapes control characters first, because that widens a cell.
fn columns_of(source: &Table) -> Vec<Column> {
    let visible = source.column_iter().filter(|column| !column.is_hidden());
    let columns = visible.map(|column| {
        let content = |row: &Row| {
            let cell = row.cell_iter().nth(column.index);
            cell.map(|cell| printable(&cell.content())).unwrap_or_default()
        };
        Column {
            index: column.index,
            title: source.header().map(content).unwrap_or_default(),
            cells: source.row_iter().map(content).collect(),
            width: usize::MAX,
        }
    });
    let mut columns: Vec<_> = columns.collect();
    let widths = grid(source, &columns).column_max_content_widths();
    for column in &mut columns {
        column.width = widths[column.index].into();
    }
    columns
}

fn total_width(columns: &[Column]) -> usize {
    let gaps = usize::from(GAP) * columns.len().saturating_sub(1);
    gaps + columns.iter().map(|column| column.width).sum::<usize>()
}

/// Takes the excess from the widest columns. The first column is not wrapped, because it shows where a row starts.
fn narrow(columns: &mut [Column], width: usize) {
    let min_widths: Vec<_> = columns.iter().map(Column::min_width).collect();
    for _ in width..total_width(columns) {
        let shrinkable = (1..columns.len()).filter(|&index| columns[index].width > min_widths[index]);
        let Some(widest) = shrinkable.max_by_key(|&index| columns[index].width) else {
            return;
        };
        columns[widest].width -= 1;
    }
}

/// A copy of `source`, whose alignments it keeps, with only these columns.
fn grid(source: &Table, columns: &[Column]) -> Table {
    let mut grid = source.clone();
    let column_at = |index| columns.iter().find(|column| column.index == index);
    for (number, row) in grid.row_iter_mut().enumerate() {
        let wrapped = |column: &Column| wrap(&column.cells[number], column.width, "").join("\n");
        let cells = (0..row.cell_count()).map(|index| column_at(index).map(wrapped).unwrap_or_default());
        *row = Row::from(cells);
    }
    for column in grid.column_iter_mut() {
        if column_at(column.index).is_none() {
            column.set_constraint(ColumnConstraint::Hidden);
        }
    }
    grid
}

/// A paragraph for each row, with the titles on the left.
fn records(columns: &[Column], width: usize) -> String {
    let title_widths = columns.iter().map(|column| display_width(&column.title));
    let margin = title_widths.max().unwrap_or(0) + usize::from(GAP);
    let mut paragraphs = Vec::new();
    let row_count = columns.first().map_or(0, |column| column.cells.len());
    for row in 0..row_count {
        let mut lines = Vec::new();
        for column in columns.iter().filter(|column| !column.cells[row].is_empty()) {
            let mut title = column.title.as_str();
            for line in wrap(&column.cells[row], width.saturating_sub(margin), "") {
                lines.push(format!("{title:margin$}{line}"));
                title = "";
            }
        }
        paragraphs.push(lines.join("\n"));
    }
    paragraphs.join("\n\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::table;

    fn sample() -> Table {
        let mut rows = table(&["NAME", ">SIZE", "NOTE", "ZONE", "DETAIL"]);
        rows.add_row([
            "a",
            "1.0 KiB",
            "-",
            "east",
            "waits until the old copies are deleted",
        ]);
        rows.add_row(["b", "7 B", "", "west", "done"]);
        rows
    }

    #[test]
    fn a_table_that_fits_is_unchanged() {
        let mut rows = sample();
        assert_eq!(fit(&rows, &["ZONE"], 65), rows.trim_fmt());
        rows.column_mut(1)
            .unwrap()
            .set_constraint(ColumnConstraint::Hidden);
        assert_eq!(fit(&rows, &["ZONE"], 65), rows.trim_fmt());
    }

    #[test]
    fn blank_columns_go_before_optional_ones() {
        let shown = fit(&sample(), &["ZONE"], 64);
        assert!(shown.starts_with("NAME     SIZE  ZONE  DETAIL\n"), "{shown}");
        assert_eq!(shown.lines().count(), 3, "{shown}");
    }

    #[test]
    fn hidden_values_are_named_and_long_cells_wrap() {
        let expected = [
            "NAME     SIZE  DETAIL",
            "a     1.0 KiB  waits until the old copies are",
            "               deleted",
            "b         7 B  done",
            "(a wider terminal or a pipe also shows ZONE)",
        ];
        assert_eq!(fit(&sample(), &["ZONE"], 45), expected.join("\n"));
    }

    #[test]
    fn rows_that_cannot_fit_become_records() {
        let expected = [
            "NAME    a",
            "SIZE    1.0 KiB",
            "NOTE    -",
            "ZONE    east",
            "DETAIL  waits until the old",
            "        copies are deleted",
            "",
            "NAME    b",
            "SIZE    7 B",
            "ZONE    west",
            "DETAIL  done",
        ];
        assert_eq!(fit(&sample(), &["ZONE"], 30), expected.join("\n"));
    }

    #[test]
    fn an_empty_table_keeps_its_first_titles() {
        assert_eq!(fit(&table(&["NAME", "ZONE", "DETAIL"]), &[], 12), "NAME  ZONE");
    }

    #[test]
    fn control_characters_are_measured_as_escaped() {
        let mut rows = table(&["KEY", "STATE"]);
        rows.add_row(["\x1b[2J", "lost"]);
        assert_eq!(fit(&rows, &[], 16), "KEY        STATE\n\\u{1b}[2J  lost");
        assert_eq!(fit(&rows, &[], 15), "KEY    \\u{1b}[2J\nSTATE  lost");
    }
}
