//! Writing to standard output and standard error.
//!
//! `println!` panics on a broken pipe, as in `leasehold certs issue … | head -1`. These functions return a
//! [`Failure`] instead, so that the command can stop its children and remove temporary directories before exiting by
//! SIGPIPE. Logs bypass this module, because long-running commands must survive a closed pipe.

use std::borrow::Cow;
use std::fmt::Display;
use std::io::{self, BufRead, ErrorKind, IsTerminal, Write};
use std::process::ExitCode;

use nix::sys::signal::{SigHandler, Signal, raise, signal};

use crate::exit::{ExitKind, Failure};

/// The number of errors that are printed for one file. The rest are only counted.
pub const PRINTED_MAX: usize = 100;
/// The number of invalid rows that JSON and YAML output lists.
pub const LISTED_MAX: usize = 10_000;
/// Long enough for any domain name.
const QUOTE_LEN_MAX: usize = 256;
const LINE_LEN_MAX: usize = 1500;

/// Prints a line to standard output. Fails on a broken pipe or any other write error.
pub fn print(text: impl Display) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    if out.is_terminal() {
        print_to(&mut out, sanitize_lines(text))
    } else {
        print_to(&mut out, text)
    }
}

/// Returns (columns, lines) if standard output is a terminal of known size.
pub fn terminal_size() -> Option<(u16, u16)> {
    // Unit tests must not depend on the terminal in which they are started.
    if cfg!(test) {
        return None;
    }
    let (lines, columns) = console::Term::stdout().size_checked()?;
    Some((columns, lines))
}

/// Replaces the screen's contents. The lines must fit and must have passed through [`sanitize`].
pub fn redraw(lines: &[String]) -> Result<(), Failure> {
    // Each line is erased just before it is written, so that the screen does not flicker.
    let lines: Vec<String> = lines.iter().map(|line| format!("\x1b[K{line}")).collect();
    let mut out = io::stdout().lock();
    print_to(&mut out, format_args!("\x1b[H{}", lines.join("\n")))?;

    // The next redraw reports a closed terminal.
    let _ = out.write_all(b"\x1b[J").and_then(|()| out.flush());
    Ok(())
}

/// Like [`sanitize`], but keeps newlines.
pub fn sanitize_lines(text: impl Display) -> String {
    text.to_string()
        .split('\n')
        .map(sanitize)
        .collect::<Vec<_>>()
        .join("\n")
}

/// Like [`print`], to any writer.
pub fn print_to(out: &mut impl Write, text: impl Display) -> Result<(), Failure> {
    writeln!(out, "{text}")
        .and_then(|()| out.flush())
        .map_err(|error| match error.kind() {
            ErrorKind::BrokenPipe => {
                Failure::new(ExitKind::BrokenPipe, "standard output was closed")
            }
            _ => Failure::other(format!("cannot write to standard output: {error}")),
        })
}

/// Prints a message to standard error, ignoring write errors. Each line passes through [`brief`].
pub fn eprint(text: impl Display) {
    let _ = writeln!(io::stderr().lock(), "{}", brief_lines(text));
}

/// The last line of an import that rejected `count` rows and printed the reasons for `printed` of them.
pub fn rejected_rows(count: usize, printed: usize) -> String {
    match count.saturating_sub(printed) {
        0 if count == 1 => "1 row was rejected".to_owned(),
        0 => format!("{count} rows were rejected"),
        more if count <= LISTED_MAX => {
            format!("{more} more rows were rejected; use --output json to list them")
        }
        more => format!("{more} more rows were rejected"),
    }
}

/// Like [`brief`], but keeps newlines.
pub fn brief_lines(text: impl Display) -> String {
    text.to_string()
        .split('\n')
        .map(brief)
        .collect::<Vec<_>>()
        .join("\n")
}

/// Makes a message that quotes input safe to show on one line: shortens long values in backticks, and applies
/// [`sanitize`]. The whole line is limited too, since a value may be unquoted or contain backticks.
pub fn brief(message: &str) -> String {
    let mut text = String::new();
    // The parts alternate between text outside and inside backticks.
    let limits = [LINE_LEN_MAX, QUOTE_LEN_MAX].into_iter().cycle();
    for (part, limit) in message.split_inclusive('`').zip(limits) {
        // Without a closing backtick, the last part is not a quoted value.
        let max = if part.ends_with('`') {
            limit
        } else {
            LINE_LEN_MAX
        };
        text.push_str(&shorten(part, max));
    }

    sanitize(&shorten(&text, LINE_LEN_MAX))
}

/// Keeps only the ends of text that exceeds `max` bytes. A message starts with the location and ends with the remedy.
fn shorten(text: &str, max: usize) -> Cow<'_, str> {
    if text.len() <= max {
        return text.into();
    }

    let head = text.floor_char_boundary(max / 6);
    let tail = text.ceil_char_boundary(text.len() - max / 6);
    format!("{}…{}", &text[..head], &text[tail..]).into()
}

/// Escapes control characters (except tab) and bidirectional overrides in the form `\u001b`, which is valid in TOML
/// and JSON.
pub fn sanitize(text: &str) -> String {
    if !text.contains(needs_escape) {
        return text.to_owned();
    }

    let mut escaped = String::new();
    for c in text.chars() {
        if needs_escape(c) {
            escaped += &format!("\\u{:04x}", u32::from(c));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

fn needs_escape(c: char) -> bool {
    let is_control = c.is_control() && c != '\t';
    // Directional marks, line and paragraph separators, embeddings, overrides and isolates.
    let changes_layout =
        matches!(c, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    is_control || changes_layout
}

/// Returns the terminal to prompt on, or `None` if the command is not interactive. Works even if one of the output
/// streams is redirected.
pub fn terminal() -> Option<Box<dyn Write>> {
    if cfg!(test) || !io::stdin().is_terminal() {
        None
    } else if io::stderr().is_terminal() {
        Some(Box::new(io::stderr()))
    } else if io::stdout().is_terminal() {
        Some(Box::new(io::stdout()))
    } else {
        None
    }
}

/// Prompts on a [`terminal`]. Anything but `y` or `yes` means no.
pub fn confirm(question: &str, out: &mut impl Write, input: &mut impl BufRead) -> bool {
    let _ = write!(out, "{question} [y/N] ").and_then(|()| out.flush());

    let mut answer = String::new();
    // A read error means no.
    let _ = input.read_line(&mut answer);

    ["y", "yes"].contains(&answer.trim().to_lowercase().as_str())
}

/// Exits by SIGPIPE, like other Unix tools. Rust ignores the signal at startup, so the default action is restored
/// first. Returns only if the signal is blocked.
pub fn exit_with_sigpipe() -> ExitCode {
    #[expect(unsafe_code, reason = "nix marks every change of a handler as unsafe")]
    // SAFETY: the process ends here, so nothing relies on the handler that is replaced.
    let restored = unsafe { signal(Signal::SIGPIPE, SigHandler::SigDfl) };
    if restored.is_ok() {
        let _ = raise(Signal::SIGPIPE);
    }

    ExitCode::from(ExitKind::BrokenPipe as u8)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A writer that always fails with the same error.
    struct FailingWriter(ErrorKind);

    impl Write for FailingWriter {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(self.0.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn broken_pipe_is_distinguished_from_full_disk() {
        let kind = |error| {
            print_to(&mut FailingWriter(error), "text")
                .unwrap_err()
                .kind
        };
        assert_eq!(kind(ErrorKind::BrokenPipe), ExitKind::BrokenPipe);
        assert_eq!(kind(ErrorKind::StorageFull), ExitKind::Other);
        let mut out = Vec::new();
        print_to(&mut out, "text").unwrap();
        assert_eq!(out, b"text\n");
    }

    #[test]
    fn only_control_characters_are_escaped() {
        assert_eq!(sanitize("für die Küche: 客人"), "für die Küche: 客人");
        assert_eq!(
            sanitize("a\u{1b}[2J\u{9b}\n\u{202e}b"),
            "a\\u001b[2J\\u009b\\u000a\\u202eb"
        );
    }

    #[test]
    fn long_input_is_shortened_but_location_and_remedy_stay() {
        for (unit, quote, max) in [
            ("客", "`", 150),
            ("a b", "", 600),
            ("`", "`", 600),
            ("a\n\u{1b}", "`", 450),
        ] {
            let line = brief(&format!(
                "f:2: {quote}{}{quote} is invalid; fix it",
                unit.repeat(9999)
            ));
            assert!(
                line.starts_with("f:2: ") && line.ends_with(" is invalid; fix it"),
                "{line}"
            );
            assert!(
                line.len() < max && !line.contains(char::is_control),
                "{line}"
            );
        }
        assert_eq!(brief_lines("`a` or `b\nc"), "`a` or `b\nc");
    }

    #[test]
    fn confirm_defaults_to_no() {
        for (answer, is_yes) in [
            ("y\n", true),
            ("Yes\n", true),
            ("\n", false),
            ("", false),
            ("n\n", false),
        ] {
            let mut prompt = Vec::new();
            assert_eq!(
                confirm("Go on?", &mut prompt, &mut answer.as_bytes()),
                is_yes,
                "{answer:?}"
            );
            assert_eq!(prompt, b"Go on? [y/N] ");
        }
    }
}
