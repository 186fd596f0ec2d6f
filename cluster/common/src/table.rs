//! Plain-text tables, without escape sequences so that they can be piped.
//!
//! Tables wider than the terminal are wrapped. Nothing is truncated, and addresses stay on one line so that they can
//! be copied.

use comfy_table::{Row, Table, presets};
use console::measure_text_width;

use crate::output::{self, sanitize};

/// Indentation of continuation lines.
const INDENT: &str = "     ";

/// An empty table with these columns.
pub fn table<const N: usize>(header: [&str; N]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(header);
    table
}

/// Renders only the first `count` columns of a table, or all of them if `wide` is set.
pub fn brief_text(table: &Table, count: usize, wide: bool) -> String {
    if wide {
        return text(table);
    }

    let cut = |row: &Row| row.cell_iter().take(count).cloned().collect::<Vec<_>>();
    let mut brief = Table::new();
    brief
        .load_style(presets::NOTHING)
        .set_header(table.header().map(cut).unwrap_or_default());
    text(brief.add_rows(table.row_iter().map(cut)))
}

/// Renders a table with one line for each column, which suits a single row.
pub fn details(table: &Table) -> String {
    let mut fields = Table::new();
    fields.load_style(presets::NOTHING);
    for row in table.row_iter() {
        let headings = table.header().into_iter().flat_map(Row::cell_iter);
        for (heading, cell) in headings.zip(row.cell_iter()) {
            fields.add_row([heading.clone(), cell.clone()]);
        }
    }
    text(&fields)
}

/// Uses scientific notation for large counts, since a pool may have 2^64 addresses.
pub fn short_count(count: u128) -> String {
    if count < 100_000_000 {
        count.to_string()
    } else {
        format!("{count:.1e}")
    }
}

/// Renders a table without trailing spaces, wrapped to the terminal if there is one.
pub fn text(table: &Table) -> String {
    if let Some(fitted) =
        output::terminal_size().and_then(|(width, _)| wrap_table(table, width.into()))
    {
        return fitted;
    }

    table
        .lines()
        .map(|line| line.trim_end().to_owned())
        .collect::<Vec<_>>()
        .join("\n")
}

pub fn yes_no(flag: bool) -> String {
    if flag { "yes" } else { "no" }.to_owned()
}

pub fn or_dash(text: Option<&String>) -> String {
    text.cloned().unwrap_or_else(|| "-".to_owned())
}

pub fn dash_if_empty(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}

/// Wraps the table to `width`, or returns `None` if it already fits. Cells of overflowing columns move below their
/// row, labelled with their heading.
pub(crate) fn wrap_table(table: &Table, width: usize) -> Option<String> {
    // A column has a space on each side.
    let widths: Vec<usize> = table
        .column_max_content_widths()
        .iter()
        .map(|w| usize::from(*w) + 2)
        .collect();

    // The first column always stays. The space after the last one is trimmed, so it need not fit.
    let fitting = (1..=widths.len())
        .take_while(|count| widths[..*count].iter().sum::<usize>() <= width + 1)
        .count()
        .max(1);
    if fitting >= widths.len() {
        return None;
    }
    let widths = &widths[..fitting];

    let header = table.header().map(cell_texts);
    let mut lines = Vec::new();
    if let Some(header) = &header {
        lines.push(pad_columns(header, widths));
    }

    for row in table.row_iter().map(cell_texts) {
        let first = pad_columns(&row, widths);
        let overflow = row.get(fitting..).unwrap_or_default();
        match &header {
            Some(header) => {
                lines.push(first);
                let headings = header.get(fitting..).unwrap_or_default();
                push_labelled(&mut lines, headings, overflow, width);
            }
            None => {
                // In a key-value table, the value wraps beside its key.
                let indent = " ".repeat(measure_text_width(&first) + 1);
                lines.push(first + " ");
                fill(&mut lines, &overflow.join(" "), &indent, width);
            }
        }
    }

    let lines: Vec<&str> = lines.iter().map(|line| line.trim_end()).collect();
    Some(lines.join("\n"))
}

fn cell_texts(row: &Row) -> Vec<String> {
    row.cell_iter()
        .map(|cell| sanitize(&cell.content()))
        .collect()
}

/// Joins one cell for each of `widths` into a line.
fn pad_columns(cells: &[String], widths: &[usize]) -> String {
    let mut line = String::new();
    for (cell, width) in cells.iter().zip(widths) {
        let padding = " ".repeat(width.saturating_sub(1 + measure_text_width(cell)));
        line += &format!(" {cell}{padding}");
    }
    line
}

/// Adds continuation lines with the non-empty cells as `heading: cell`, several to a line if they fit.
fn push_labelled(lines: &mut Vec<String>, headings: &[String], cells: &[String], width: usize) {
    let filled = headings
        .iter()
        .zip(cells)
        .filter(|(_, cell)| !matches!(cell.as_str(), "" | "-"));
    for (at, (heading, cell)) in filled.enumerate() {
        let text = if heading.is_empty() {
            cell.clone()
        } else {
            format!("{heading}: {cell}")
        };

        match lines.last_mut() {
            Some(last)
                if at > 0 && measure_text_width(last) + 3 + measure_text_width(&text) <= width =>
            {
                *last = format!("{last}   {text}");
            }
            _ => {
                lines.push(INDENT.to_owned());
                fill(lines, &text, INDENT, width);
            }
        }
    }
}

/// Appends `text` to the last line, with word wrapping.
fn fill(lines: &mut Vec<String>, text: &str, indent: &str, width: usize) {
    for (at, word) in text.split_whitespace().enumerate() {
        match lines.last_mut() {
            Some(last) if at == 0 => last.push_str(word),
            Some(last) if measure_text_width(last) + 1 + measure_text_width(word) <= width => {
                *last = format!("{last} {word}");
            }
            _ => lines.push(format!("{indent}{word}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::table;
    use super::text;
    use super::*;

    #[test]
    fn cells_that_do_not_fit_go_below_their_row() {
        let mut rows = table(["lease", "state", "duid", "reason"]);
        rows.add_row([
            "2001:db8::1",
            "ACTIVE",
            "000300015254",
            "the partner is not heard on this link",
        ]);
        rows.add_row(["2001:db8::22", "FREE", "0001", "-"]);
        let widest = text(&rows).lines().map(str::len).max().unwrap();
        assert_eq!(wrap_table(&rows, widest), None);
        assert!(wrap_table(&rows, widest - 1).is_some());
        assert_eq!(
            wrap_table(&rows, 30).unwrap().lines().collect::<Vec<_>>(),
            [
                " lease         state",
                " 2001:db8::1   ACTIVE",
                "     duid: 000300015254",
                "     reason: the partner is",
                "     not heard on this link",
                " 2001:db8::22  FREE",
                "     duid: 0001",
            ]
        );
        assert!(
            wrap_table(&rows, 1)
                .unwrap()
                .contains("\n     000300015254\n"),
            "a word stays whole"
        );
    }

    #[test]
    fn long_value_wraps_beside_its_key() {
        let mut facts = Table::new();
        facts
            .add_row(["held", "for another hour, or less"])
            .add_row(["leader", "store-1"]);
        assert_eq!(
            wrap_table(&facts, 24).unwrap(),
            " held    for another\n         hour, or less\n leader  store-1"
        );
    }
}
