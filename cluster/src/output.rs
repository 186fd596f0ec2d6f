//! Writes to standard output and standard error. All other code uses these functions.
//!
//! `println!` panics when the reader has gone, as in `leasehold certs issue … | head -1`. Here this is a [`Failure`],
//! so the command still stops what it started and removes temporary folders. Then the process ends by SIGPIPE, as other
//! programs do. Logs do not go this way, since long-running commands go on without a reader ([`crate::commands`]).

use std::fmt::Display;
use std::io::{self, BufRead, ErrorKind, IsTerminal, Write};
use std::process::ExitCode;

use nix::sys::signal::{SigHandler, Signal, raise, signal};

use crate::exit::{ExitKind, Failure};

/// Prints a text and a line feed.
///
/// # Errors
/// When the reader has gone, or the text cannot be written (a full disk).
pub fn print(text: impl Display) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    if out.is_terminal() { print_to(&mut out, shown(text)) } else { print_to(&mut out, text) }
}

/// The columns and lines of the terminal, if the output goes to one that tells them.
pub(crate) fn size() -> Option<(u16, u16)> {
    // Unit tests must not depend on the terminal in which they are started.
    let (lines, columns) = console::Term::stdout().size_checked().filter(|_| !cfg!(test))?;
    Some((columns, lines))
}

/// Puts these lines in the place of what the terminal shows. They must be [`harmless`], and fit.
pub(crate) fn redraw(lines: &[String]) -> Result<(), Failure> {
    // Each line is erased just before it is written, so that the screen does not flicker.
    let lines: Vec<String> = lines.iter().map(|line| format!("\x1b[K{line}")).collect();
    let mut out = io::stdout().lock();
    print_to(&mut out, format_args!("\x1b[H{}", lines.join("\n")))?;
    // The next round tells of a terminal that is gone.
    let _ = out.write_all(b"\x1b[J").and_then(|()| out.flush());
    Ok(())
}

/// A text for a terminal or a page. Only its line ends and tabs act there.
pub(crate) fn shown(text: impl Display) -> String {
    text.to_string().split('\n').map(harmless).collect::<Vec<_>>().join("\n")
}

/// Like [`print`], to any writer.
pub(crate) fn print_to(out: &mut impl Write, text: impl Display) -> Result<(), Failure> {
    writeln!(out, "{text}").and_then(|()| out.flush()).map_err(|error| match error.kind() {
        ErrorKind::BrokenPipe => Failure::new(ExitKind::Unread, "standard output was closed"),
        _ => Failure::new(ExitKind::Other, format!("cannot write to standard output: {error}")),
    })
}

/// Prints a message for people on standard error. A failure to write is ignored.
pub fn tell(text: impl Display) {
    let mut error = io::stderr().lock();
    let _ = if error.is_terminal() { writeln!(error, "{}", shown(text)) } else { writeln!(error, "{text}") };
}

/// Text in which characters that could control a terminal, or turn the text around, are written as `\u001b`. TOML and
/// JSON read this as the same character.
pub(crate) fn harmless(text: &str) -> String {
    let is_harmful = |c: char| {
        c.is_control() && c != '\t'
            || matches!(c, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    let escaped = |c: char| if is_harmful(c) { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() };
    if text.contains(is_harmful) { text.chars().map(escaped).collect() } else { text.to_owned() }
}

/// Where to ask somebody who can answer. `None` for scripts, which have no terminal. The result may go to a file, and
/// the question still be seen.
pub(crate) fn terminal() -> Option<Box<dyn Write>> {
    if cfg!(test) || !io::stdin().is_terminal() {
        None
    } else if io::stderr().is_terminal() {
        Some(Box::new(io::stderr()))
    } else {
        io::stdout().is_terminal().then(|| Box::new(io::stdout()) as Box<dyn Write>)
    }
}

/// Asks a question at a [`terminal`], and reads the answer. All but `y` and `yes` mean no.
pub(crate) fn ask(question: &str, out: &mut impl Write, input: &mut impl BufRead) -> bool {
    let _ = write!(out, "{question} [y/N] ").and_then(|()| out.flush());
    let mut answer = String::new();
    // Without an answer nothing is done.
    let _ = input.read_line(&mut answer);
    ["y", "yes"].contains(&answer.trim().to_lowercase().as_str())
}

/// Ends the process by SIGPIPE, as other programs do when nobody reads their output. Rust programs ignore this signal
/// from the start, so its default action is restored first. The exit code is for the case that the signal is blocked.
pub(crate) fn end_unread() -> ExitCode {
    #[expect(unsafe_code, reason = "nix marks every change of a handler as unsafe")]
    // SAFETY: the process ends here, so nothing relies on the handler that is replaced.
    let restored = unsafe { signal(Signal::SIGPIPE, SigHandler::SigDfl) };
    if restored.is_ok() {
        let _ = raise(Signal::SIGPIPE);
    }
    ExitCode::from(ExitKind::Unread as u8)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A writer that always fails with the same error.
    struct Fails(ErrorKind);

    impl Write for Fails {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(self.0.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_reader_that_left_is_told_apart_from_a_full_disk() {
        let kind = |error| print_to(&mut Fails(error), "text").unwrap_err().kind;
        assert_eq!(kind(ErrorKind::BrokenPipe), ExitKind::Unread);
        assert_eq!(kind(ErrorKind::StorageFull), ExitKind::Other);
        let mut out = Vec::new();
        print_to(&mut out, "text").unwrap();
        assert_eq!(out, b"text\n");
    }

    #[test]
    fn what_could_control_a_terminal_is_escaped_and_letters_are_not() {
        assert_eq!(harmless("für die Küche: 客人"), "für die Küche: 客人");
        assert_eq!(harmless("a\u{1b}[2J\u{9b}\n\u{202e}b"), "a\\u001b[2J\\u009b\\u000a\\u202eb");
    }

    #[test]
    fn only_a_clear_yes_is_one() {
        for (answer, is_yes) in [("y\n", true), ("Yes\n", true), ("\n", false), ("", false), ("n\n", false)] {
            let mut asked = Vec::new();
            assert_eq!(ask("Go on?", &mut asked, &mut answer.as_bytes()), is_yes, "{answer:?}");
            assert_eq!(asked, b"Go on? [y/N] ");
        }
    }
}
