//! Logging with journald's native protocol.
//!
//! `tracing-journald` sends from the calling thread, so a stalled journald would block the packet thread. These
//! entries go through the log writer thread instead.

use std::fmt::{self, Write as _};
use std::io;
use std::os::unix::net::UnixDatagram;

use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

const SOCKET: &str = "/run/systemd/journal/socket";

/// Sends each write as one entry.
pub(super) struct Journal(UnixDatagram);

impl Journal {
    /// Fails if journald is not running.
    pub(super) fn open() -> io::Result<Self> {
        UnixDatagram::unbound()?.connect(SOCKET)?;
        // Not connected, so that entries reach a journald that was restarted.
        UnixDatagram::unbound().map(Self)
    }
}

impl io::Write for Journal {
    fn write(&mut self, entry: &[u8]) -> io::Result<usize> {
        self.0.send_to(entry, SOCKET)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes an entry: one line for each field.
pub(super) struct Entry;

impl<S: Subscriber + for<'a> LookupSpan<'a>, N: for<'a> FormatFields<'a> + 'static>
    FormatEvent<S, N> for Entry
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut out: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let priority = match *event.metadata().level() {
            Level::ERROR => 3,
            Level::WARN => 4,
            Level::INFO => 6,
            _ => 7,
        };

        let mut fields = String::new();
        let mut message = String::new();
        let mut details = String::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            // A newline would start another field.
            let text = format!("{value:?}").replace(char::is_control, " ");
            if field.name() == "message" {
                message = text;
            } else {
                let bare = text
                    .strip_prefix('"')
                    .and_then(|text| text.strip_suffix('"'))
                    .unwrap_or(&text);
                // Writing into a String cannot fail.
                let _ = writeln!(
                    fields,
                    "LEASEHOLD_{}={bare}",
                    field.name().to_uppercase().replace('.', "_")
                );
                let _ = write!(details, " {field}={text}");
            }
        });

        write!(
            out,
            "PRIORITY={priority}\nSYSLOG_IDENTIFIER=leasehold\n{fields}MESSAGE={message}{details}\n"
        )
    }
}
