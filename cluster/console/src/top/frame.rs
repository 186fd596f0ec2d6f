//! Draws one frame of `top`, of any size.

use std::time::Duration;

use console::measure_text_width;
use leasehold_common::output::sanitize;
use leasehold_proto::time::format_millis;
use leasehold_proto::v1;
use ratatui::buffer::Buffer;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Style};
use ratatui::text::Line;
use ratatui::widgets::{RenderDirection, Sparkline, Widget};

use super::sections::{self, Section};
use crate::dashboard::{Dashboard, ROWS_MAX};

/// Data older than this is flagged as stale.
const STALE_AFTER: Duration = Duration::from_secs(3);
const WARNINGS_MAX: usize = 3;
/// Number of rows per table in plain-text output.
const TEXT_ROWS_MAX: usize = 100;
/// Number of events in plain-text output.
const TEXT_EVENTS_MAX: usize = 10;
const ALARM: Style = Style::new().fg(Color::Red);

/// Draws over the whole buffer.
pub(super) fn draw(board: &Dashboard, source: &str, buffer: &mut Buffer) {
    let mut lines = buffer.area.rows().collect::<Vec<Rect>>().into_iter();
    let banner = banner(board, source, WARNINGS_MAX);
    // `lines` comes second, so that `zip` does not consume an extra row.
    for (line, area) in banner.into_iter().zip(lines.by_ref()) {
        line.render(area, buffer);
    }

    if let Some(area) = lines.next() {
        let [label, curve] =
            Layout::horizontal([Constraint::Length(20), Constraint::Fill(1)]).areas(area);
        Line::raw(reply_rate(board)).render(label, buffer);
        let shown = board.rate_history.iter().take(curve.width.into());
        Sparkline::default()
            .data(shown)
            .direction(RenderDirection::RightToLeft)
            .render(curve, buffer);
    }

    let sections = sections::all(board);
    // Each section has an empty line and a header.
    let room = lines.len().saturating_sub(2 * sections.len());
    let row_limits = row_limits(sections.each_ref().map(|section| section.rows.len()), room);
    let tables = sections
        .iter()
        .zip(row_limits)
        .flat_map(|(section, max_rows)| table(section, max_rows));
    for (line, area) in tables.zip(lines) {
        line.render(area, buffer);
    }
}

/// Renders a frame as plain text, with rows of any width and only the latest events.
pub(super) fn text(board: &Dashboard, source: &str) -> String {
    let mut lines = banner(board, source, usize::MAX);
    lines.push(Line::raw(reply_rate(board)));

    let mut sections = sections::all(board);
    let [.., events] = &mut sections;
    events.rows.truncate(TEXT_EVENTS_MAX);
    lines.extend(
        sections
            .iter()
            .flat_map(|section| table(section, TEXT_ROWS_MAX)),
    );

    lines
        .iter()
        .map(|line| line.to_string().trim_end().to_owned())
        .collect::<Vec<_>>()
        .join("\n")
}

fn banner(board: &Dashboard, source: &str, warnings_max: usize) -> Vec<Line<'static>> {
    let status = &board.snapshot.status;
    let active = status
        .leases
        .iter()
        .filter(|entry| entry.state() == v1::LeaseState::Active);
    let active = active.map(|entry| entry.count).sum::<u64>() + status.fixed_leases;
    let title = format!(
        "{}: leader {}, network version {}, {active} active leases; {source}",
        status.cluster, status.leader, status.network_version
    );
    let mut lines = vec![Line::styled(sanitize(&title), Style::new().bold())];

    let alarm = |text: String| Line::styled(sanitize(&text), ALARM);
    lines.extend(stale_notice(board).map(alarm));

    let findings = &board.snapshot.findings;
    let actions = Vec::from_iter(findings.iter().filter(|found| found.needs_action()));
    for found in actions.iter().take(warnings_max) {
        lines.push(alarm(format!("warning: {}", found.problem)));
    }
    if actions.len() > warnings_max {
        let more = actions.len() - warnings_max;
        lines.push(alarm(format!("… and {more} more; see `leasehold status`")));
    }
    lines
}

/// Says how old the data is and why, unless it is current.
fn stale_notice(board: &Dashboard) -> Option<String> {
    let age = board.updated_at.map(|at| at.elapsed()).unwrap_or_default();
    if board.problem.is_none() && age <= STALE_AFTER {
        return None;
    }

    let reason = board.problem.as_deref().unwrap_or("waiting for the store");
    let reason = reason.split_whitespace().collect::<Vec<_>>().join(" ");
    let age = format_millis(age.as_secs().max(1) * 1000);
    Some(format!("Last updated {age} ago: {reason}"))
}

fn reply_rate(board: &Dashboard) -> String {
    format!(
        "replies/s: {}",
        board
            .reply_rate()
            .map_or_else(|| "-".to_owned(), |reply_rate| reply_rate.to_string())
    )
}

/// Distributes `room` lines round-robin among the sections, up to the number that each needs.
fn row_limits<const N: usize>(needed: [usize; N], mut room: usize) -> [usize; N] {
    let mut allocated = [0; N];
    while room > 0 && allocated != needed {
        for (allocated, needed) in allocated.iter_mut().zip(needed) {
            if room > 0 && *allocated < needed {
                *allocated += 1;
                room -= 1;
            }
        }
    }
    allocated
}

/// Renders an empty line, the header and at most `max_rows` rows. The header indicates if rows are hidden.
fn table(section: &Section, max_rows: usize) -> Vec<Line<'static>> {
    let mut header: Vec<String> = section
        .header
        .iter()
        .map(|heading| (*heading).to_owned())
        .collect();
    if section.rows.len() > max_rows
        && let Some(last) = header.last_mut()
    {
        let count = section.rows.len();
        let or_more = if count >= ROWS_MAX.into() { "+" } else { "" };
        *last = format!("{last}  ({max_rows} of {count}{or_more})");
    }

    let mut rows = vec![(Style::new().reversed(), header)];
    for row in section.rows.iter().take(max_rows) {
        let style = if row.is_alarm { ALARM } else { Style::new() };
        rows.push((style, row.cells.iter().map(|cell| sanitize(cell)).collect()));
    }

    let mut widths = vec![0_usize; section.header.len()];
    for (_, cells) in &rows {
        for (width, cell) in widths.iter_mut().zip(cells) {
            *width = measure_text_width(cell).max(*width);
        }
    }

    let mut lines = vec![Line::default()];
    for (style, cells) in &rows {
        let mut text = String::new();
        for (cell, width) in cells.iter().zip(&widths) {
            text.push_str(cell);
            text.push_str(&" ".repeat(width + 2 - measure_text_width(cell)));
        }
        lines.push(Line::styled(text, *style));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dashboard::Snapshot;

    fn board() -> Dashboard {
        let pool = |number: u64| v1::PoolInfo {
            name: format!("pool-{number}"),
            slots: 100_u128.to_be_bytes().to_vec(),
            closed: (1_u128 << 64).to_be_bytes().to_vec(),
            leases: vec![v1::StateCount {
                state: v1::LeaseState::Active.into(),
                count: number,
            }],
            ..Default::default()
        };
        let event = v1::EventInfo {
            number: 1,
            reason: "a\u{1b}[2Jb".into(),
            ..Default::default()
        };
        let mut board = Dashboard::default();
        board.add(Snapshot {
            pools: (0..=96).map(pool).collect(),
            events: vec![event],
            ..Snapshot::default()
        });
        board
    }

    fn render(board: &Dashboard, width: u16, height: u16) -> String {
        let mut buffer = Buffer::empty(Rect::new(0, 0, width, height));
        draw(board, "context a", &mut buffer);
        buffer
            .content
            .iter()
            .map(ratatui::buffer::Cell::symbol)
            .collect()
    }

    #[test]
    fn a_small_screen_shows_the_fullest_pools_and_the_events() {
        let screen = render(&board(), 80, 14);
        for expected in [
            "pool-96  █████████·  96%  96      4          100   1.8e19",
            "(3 of 97)",
            r"a\u001b[2Jb",
        ] {
            assert!(screen.contains(expected), "{expected}: {screen}");
        }
        assert!(!screen.contains("pool-93"), "{screen}");
        assert!(text(&board(), "context a").contains("pool-0 "));
    }

    #[test]
    fn flags_stale_data_and_draws_at_any_size() {
        let board = Dashboard {
            problem: Some("cannot reach any store node:\n  a".into()),
            ..board()
        };
        assert!(render(&board, 80, 24).contains(" ago: cannot reach any store node: a"));
        for (width, height) in [(0, 0), (1, 1), (3, 40), (300, 2)] {
            assert_eq!(
                render(&board, width, height).chars().count(),
                usize::from(width * height)
            );
        }
    }
}
