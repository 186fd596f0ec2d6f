//! `--watch`: asks again and again. A table on a terminal is drawn anew, and all else is appended.

use std::time::Duration;

use console::truncate_str;

use super::connect::StoreAccess;
use super::{Action, AdminCommand, Output, act};
use crate::config::{parse_span, span_text};
use crate::exit::{ExitKind, Failure};
use crate::output::{self, harmless};

/// Each round costs the leader a read.
const PAUSE_MIN: Duration = Duration::from_millis(100);

/// Reads the pause between two rounds.
pub(super) fn parse_pause(text: &str) -> Result<Duration, String> {
    let pause = parse_span(text)?;
    if pause < PAUSE_MIN {
        Err(format!("the interval must be at least {}", span_text(PAUSE_MIN)))
    } else {
        Ok(pause)
    }
}

/// Ends if the first round fails, the store refuses, or nobody reads the output.
pub(super) async fn run(
    command: &AdminCommand,
    access: &StoreAccess,
    pause: Duration,
) -> Result<(), Failure> {
    let access = access.staying();
    let source = command.store.source()?;
    let is_table = command.output == Output::Table;
    let newest_last =
        matches!(command.action, Action::Events { .. } | Action::Conflicts { .. } | Action::Audit { .. });
    let mut answer = Ok(act(command, &access).await?);
    loop {
        match (output::size().filter(|_| is_table), answer) {
            (Some(size), answer) => {
                let now = jiff::Zoned::now().strftime("%H:%M:%S").to_string();
                let title = format!("{now}, every {}, {source}. Press Ctrl-C to stop.", span_text(pause));
                let text = answer.unwrap_or_else(|failure: Failure| failure.message);
                output::redraw(&screen(&title, &text, size, newest_last))?;
            }
            (None, Ok(text)) => {
                output::print(format_args!("{}{}", text.trim_end(), if is_table { "\n" } else { "" }))?;
            }
            (None, Err(failure)) => output::tell(failure),
        }
        tokio::time::sleep(pause).await;
        answer = match act(command, &access).await {
            // A store may come back, and so may a lease that was not found.
            Err(failure) if !matches!(failure.kind, ExitKind::Unreachable | ExitKind::Other) => {
                return Err(failure);
            }
            answer => answer,
        };
    }
}

/// The lines that fit on a screen. One line is left for the cursor, so that nothing scrolls.
fn screen(title: &str, text: &str, (width, height): (u16, u16), newest_last: bool) -> Vec<String> {
    let mut lines: Vec<&str> = text.trim_end().lines().collect();
    let room = usize::from(height).saturating_sub(3).max(2);
    let more = format!("… and {} more lines", (lines.len() + 1).saturating_sub(room));
    if lines.len() > room {
        let left_out = if newest_last { 1..lines.len() + 2 - room } else { room - 1..lines.len() };
        lines.splice(left_out, [more.as_str()]);
    }
    let cut = |line: &str| truncate_str(&harmless(line), width.into(), "…").into_owned();
    [title, ""].into_iter().chain(lines).map(cut).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_screen_keeps_the_first_rows_or_the_newest_and_says_how_many_are_missing() {
        let shown = |size, newest_last| screen("title", "head\n1\n2\n3\n4\n5\n", size, newest_last).join("|");
        assert_eq!(shown((80, 9), false), "title||head|1|2|3|4|5");
        assert_eq!(shown((80, 7), false), "title||head|1|2|… and 3 more lines");
        assert_eq!(shown((80, 7), true), "title||head|… and 3 more lines|4|5");
        assert_eq!(shown((4, 1), true), "tit…||head|… a…");
        assert!(parse_pause("0s").is_err());
    }
}
