//! Writes changes as lines of JSON, to a file or to syslog.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::time::Duration;

use hmac::{Hmac, Mac};
use leasehold_proto::v1::Change;
use sha2::Sha256;

use super::{HistoryError, Lines, LinesTo, ShownChange};

/// Facility local0, level info, and the name by which syslog's rules find the lines.
const SYSLOG_HEAD: &[u8] = b"<134>leasehold-history: ";
const SYSLOG_PATIENCE: Duration = Duration::from_secs(1);
/// A shorter secret could be guessed.
const KEY_LEN_MIN: usize = 16;

pub(super) struct LineWriter {
    to: LinesTo,
    key: Option<Hmac<Sha256>>,
}

impl Lines {
    /// Reads the secret, as a node does at its start.
    ///
    /// # Errors
    /// [`HistoryError::Key`].
    pub fn check(&self) -> Result<(), HistoryError> {
        LineWriter::new(self).map(drop)
    }
}

impl LineWriter {
    pub(super) fn new(lines: &Lines) -> Result<Self, HistoryError> {
        Ok(Self { to: lines.to.clone(), key: lines.hash_key.as_deref().map(read_key).transpose()? })
    }

    pub(super) fn path(&self) -> &Path {
        let (LinesTo::File(path) | LinesTo::Syslog(path)) = &self.to;
        path
    }

    /// Writes the lines from `done` on, and counts them there. File and socket are opened each time, so that a file that
    /// was rotated, or a syslog that was restarted, needs no signal.
    pub(super) fn write(&self, changes: &[Change], done: &mut usize) -> io::Result<()> {
        let left = changes.get(*done..).unwrap_or_default();
        match &self.to {
            LinesTo::File(path) => {
                let mut text = Vec::new();
                for change in left {
                    self.line(change, &mut text)?;
                    text.push(b'\n');
                }
                let mut file = OpenOptions::new().append(true).create(true).mode(0o640).open(path)?;
                let before = file.metadata()?.len();
                if let Err(error) = file.write_all(&text).and_then(|()| file.sync_data()) {
                    // Half a line would spoil the next one, too.
                    let _ = file.set_len(before);
                    return Err(error);
                }
                *done = changes.len();
            }
            LinesTo::Syslog(path) => {
                let socket = UnixDatagram::unbound()?;
                socket.connect(path)?;
                socket.set_write_timeout(Some(SYSLOG_PATIENCE))?;
                for change in left {
                    let mut text = SYSLOG_HEAD.to_vec();
                    self.line(change, &mut text)?;
                    socket.send(&text)?;
                    *done += 1;
                }
            }
        }
        Ok(())
    }

    fn line(&self, change: &Change, out: &mut Vec<u8>) -> io::Result<()> {
        let mut shown = ShownChange::from(change);
        if let Some(key) = &self.key {
            shown.holder.hide(key);
        }
        Ok(serde_json::to_writer(out, &shown)?)
    }
}

/// The secret is the text of the file without white space around it, in whichever encoding an editor saved it.
fn read_key(path: &Path) -> Result<Hmac<Sha256>, HistoryError> {
    let unusable = |detail: String| HistoryError::Key { path: path.to_owned(), detail };
    let text =
        leasehold_proto::tls::pem_text(std::fs::read(path).map_err(|error| unusable(error.to_string()))?);
    let secret = text.trim_ascii();
    if secret.len() < KEY_LEN_MIN {
        return Err(unusable(format!("the key is shorter than {KEY_LEN_MIN} characters")));
    }
    Hmac::new_from_slice(secret).map_err(|error| unusable(error.to_string()))
}
