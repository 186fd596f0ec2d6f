//! `--watch`: repeats a command. Tables on a terminal are redrawn; other output is appended.

use std::time::Duration;

use console::truncate_str;
use leasehold_client::StoreAccess;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::format::Output;
use leasehold_common::output::{self, sanitize};
use leasehold_config::format_duration;

use crate::commands::{Action, execute};
use crate::options::GlobalOptions;

/// Runs until the store refuses or the output is closed. Any error on the first run is fatal.
pub(crate) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    action: &Action,
    interval: Duration,
) -> Result<(), Failure> {
    let access = access.sticky();
    let source = global.store.source()?;
    let is_table = global.output == Output::Table;
    let newest_last = matches!(
        action,
        Action::Events { .. } | Action::Conflicts { .. } | Action::Audit { .. }
    );

    let mut result = Ok(execute(global, &access, action).await?);
    loop {
        match (output::terminal_size(), result) {
            (Some(size), result) if is_table => {
                let now = jiff::ZonedDateTime::now().strftime("%H:%M:%S").to_string();
                let title = format!(
                    "{now}, every {}, {source}. Press Ctrl-C to stop.",
                    format_duration(interval)
                );
                let text = result.unwrap_or_else(|failure: Failure| failure.message);
                output::redraw(&screen(&title, &text, size, newest_last))?;
            }
            (_, Ok(text)) => {
                output::print(format_args!(
                    "{}{}",
                    text.trim_end(),
                    if is_table { "\n" } else { "" }
                ))?;
            }
            (_, Err(failure)) => output::eprint(failure),
        }

        tokio::time::sleep(interval).await;
        result = match execute(global, &access, action).await {
            // Keep polling if the store is unreachable or a lease is not found: both may be temporary.
            Err(failure) if !matches!(failure.kind, ExitKind::Unreachable | ExitKind::Other) => {
                return Err(failure);
            }
            result => result,
        };
    }
}

/// The lines that fit on a screen. One line is left for the cursor, so that nothing scrolls.
fn screen(title: &str, text: &str, size: (u16, u16), newest_last: bool) -> Vec<String> {
    let (width, height) = size;
    let mut lines: Vec<&str> = text.trim_end().lines().collect();
    let room = usize::from(height).saturating_sub(3).max(2);
    let more = format!(
        "… and {} more lines",
        (lines.len() + 1).saturating_sub(room)
    );
    if lines.len() > room {
        // Keep the header and the newest lines, or else the first lines. The note takes one line of
        // the room.
        let omitted = if newest_last {
            1..lines.len() + 2 - room
        } else {
            room - 1..lines.len()
        };
        lines.splice(omitted, [more.as_str()]);
    }

    let cut = |line: &str| truncate_str(&sanitize(line), width.into(), "…").into_owned();
    [title, ""].into_iter().chain(lines).map(cut).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::parse_interval;

    #[test]
    fn screen_truncates_rows_and_shows_omitted_count() {
        let shown = |size, newest_last| {
            screen("title", "head\n1\n2\n3\n4\n5\n", size, newest_last).join("|")
        };
        assert_eq!(shown((80, 9), false), "title||head|1|2|3|4|5");
        assert_eq!(shown((80, 7), false), "title||head|1|2|… and 3 more lines");
        assert_eq!(shown((80, 7), true), "title||head|… and 3 more lines|4|5");
        assert_eq!(shown((4, 1), true), "tit…||head|… a…");
        assert!(parse_interval("0s").is_err());
    }
}
