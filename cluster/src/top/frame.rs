//! Draws one frame of `top`, of any size.

use std::time::Duration;

use console::measure_text_width;
use leasehold_proto::time::span_words;
use leasehold_proto::v1;
use ratatui::buffer::Buffer;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Style};
use ratatui::text::Line;
use ratatui::widgets::{RenderDirection, Sparkline, Widget};

use super::sections::{self, Section};
use crate::admin::board::Board;
use crate::output::harmless;

/// Figures that are older than this are called old.
const OLD_AFTER: Duration = Duration::from_secs(3);
const WARNINGS_MAX: usize = 3;
/// The events in a frame that is printed as text.
const EVENTS_AS_TEXT: usize = 10;
const ALARM: Style = Style::new().fg(Color::Red);

/// Draws over the whole buffer.
pub(super) fn draw(board: &Board, source: &str, buffer: &mut Buffer) {
    let mut lines = buffer.area.rows().collect::<Vec<Rect>>().into_iter();
    let head = head(board, source, WARNINGS_MAX);
    // The lines come second, so that none is taken for nothing.
    for (line, area) in head.into_iter().zip(lines.by_ref()) {
        line.render(area, buffer);
    }
    if let Some(area) = lines.next() {
        let [label, curve] = Layout::horizontal([Constraint::Length(20), Constraint::Fill(1)]).areas(area);
        Line::raw(answers(board)).render(label, buffer);
        let shown = board.curve.iter().take(curve.width.into());
        Sparkline::default().data(shown).direction(RenderDirection::RightToLeft).render(curve, buffer);
    }
    let sections = sections::all(board);
    // Each section has an empty line and a header.
    let room = lines.len().saturating_sub(2 * sections.len());
    let shares = shares(sections.each_ref().map(|section| section.rows.len()), room);
    let tables = sections.iter().zip(shares).flat_map(|(section, share)| table(section, share));
    for (line, area) in tables.zip(lines) {
        line.render(area, buffer);
    }
}

/// The same without a screen: every row whole, and only the newest events.
pub(super) fn text(board: &Board, source: &str) -> String {
    let mut lines = head(board, source, usize::MAX);
    lines.push(Line::raw(answers(board)));
    let mut sections = sections::all(board);
    let [.., events] = &mut sections;
    events.rows.truncate(EVENTS_AS_TEXT);
    lines.extend(sections.iter().flat_map(|section| table(section, usize::MAX)));
    lines.iter().map(|line| line.to_string().trim_end().to_owned()).collect::<Vec<_>>().join("\n")
}

fn head(board: &Board, source: &str, warnings_max: usize) -> Vec<Line<'static>> {
    let status = &board.look.status;
    let active = status.leases.iter().filter(|of| of.state() == v1::LeaseState::Active);
    let active = active.map(|of| of.count).sum::<u64>() + status.fixed_leases;
    let title = format!(
        "{}: leader {} (term {}), network version {}, {active} active leases; {source}",
        status.cluster, status.leader, status.term, status.network_version
    );
    let age = board.looked_at.map(|at| at.elapsed()).unwrap_or_default();
    let old = (board.problem.is_some() || age > OLD_AFTER).then(|| {
        let why = board.problem.as_deref().unwrap_or("waiting for the store");
        let why = why.split_whitespace().collect::<Vec<_>>().join(" ");
        format!("Last updated {} ago: {why}", span_words(age.as_secs().max(1) * 1000))
    });
    let warnings = status.warnings.iter().take(warnings_max).map(|warning| format!("warning: {warning}"));
    let more = status.warnings.len().saturating_sub(warnings_max);
    let more = (more > 0).then(|| format!("… and {more} more; see `leasehold admin status`"));
    let alarms = old.into_iter().chain(warnings).chain(more).map(|text| Line::styled(harmless(&text), ALARM));
    [Line::styled(harmless(&title), Style::new().bold())].into_iter().chain(alarms).collect()
}

fn answers(board: &Board) -> String {
    format!("replies/s: {}", board.answers().map_or_else(|| "-".to_owned(), |answers| answers.to_string()))
}

/// Gives the lines to the sections in turn, as long as they want more.
fn shares<const N: usize>(wanted: [usize; N], mut room: usize) -> [usize; N] {
    let mut given = [0; N];
    while room > 0 && given != wanted {
        for (given, wanted) in given.iter_mut().zip(wanted) {
            if room > 0 && *given < wanted {
                *given += 1;
                room -= 1;
            }
        }
    }
    given
}

/// An empty line, the header, and at most `share` rows. The header says if there are more.
fn table(section: &Section, share: usize) -> Vec<Line<'static>> {
    let mut header: Vec<String> = section.header.iter().map(|heading| (*heading).to_owned()).collect();
    if let Some(last) = header.last_mut().filter(|_| section.rows.len() > share) {
        *last = format!("{last}  ({share} of {})", section.rows.len());
    }
    let mut rows = vec![(Style::new().reversed(), header)];
    rows.extend(section.rows.iter().take(share).map(|(is_alarm, cells)| {
        (if *is_alarm { ALARM } else { Style::new() }, cells.iter().map(|cell| harmless(cell)).collect())
    }));
    let width = |column: usize| rows.iter().map(|(_, cells)| measure_text_width(&cells[column])).max();
    let widths: Vec<usize> = (0..section.header.len()).filter_map(width).collect();
    let line = |(style, cells): &(Style, Vec<String>)| {
        let padded = |(cell, width): (&String, &usize)| {
            cell.clone() + &" ".repeat(width + 2 - measure_text_width(cell))
        };
        Line::styled(cells.iter().zip(&widths).map(padded).collect::<String>(), *style)
    };
    [Line::default()].into_iter().chain(rows.iter().map(line)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::board::Look;

    fn board() -> Board {
        let pool = |number: u64| v1::PoolInfo {
            name: format!("pool-{number}"),
            slots: 100_u128.to_be_bytes().to_vec(),
            free: (1_u128 << 64).to_be_bytes().to_vec(),
            leases: vec![v1::StateCount { state: v1::LeaseState::Active.into(), count: number }],
            ..Default::default()
        };
        let event = v1::EventInfo { number: 1, reason: "a\u{1b}[2Jb".into(), ..Default::default() };
        let mut board = Board::default();
        board.add(Look { pools: (0..=96).map(pool).collect(), events: vec![event], ..Look::default() });
        board
    }

    fn drawn(board: &Board, width: u16, height: u16) -> String {
        let mut buffer = Buffer::empty(Rect::new(0, 0, width, height));
        draw(board, "context a", &mut buffer);
        buffer.content.iter().map(ratatui::buffer::Cell::symbol).collect()
    }

    #[test]
    fn a_small_screen_shows_the_fullest_pools_and_the_events() {
        let screen = drawn(&board(), 80, 14);
        for words in ["pool-96  █████████·  96%  96      100   1.8e19", "(3 of 97)", r"a\u001b[2Jb"]
        {
            assert!(screen.contains(words), "{words}: {screen}");
        }
        assert!(!screen.contains("pool-93"), "{screen}");
        assert!(text(&board(), "context a").contains("pool-0 "));
    }

    #[test]
    fn old_figures_are_called_old_and_any_size_can_be_drawn() {
        let board = Board { problem: Some("cannot reach any store node:\n  a".into()), ..board() };
        assert!(drawn(&board, 80, 24).contains(" ago: cannot reach any store node: a"));
        for (width, height) in [(0, 0), (1, 1), (3, 40), (300, 2)] {
            assert_eq!(drawn(&board, width, height).chars().count(), usize::from(width * height));
        }
    }
}
