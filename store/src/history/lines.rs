//! Writes changes as lines of JSON, to a file or to syslog.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::time::Duration;

use hmac::{Hmac, KeyInit};
use leasehold_proto::v1::Change;
use leasehold_proto_grpc::files::read_limited;
use leasehold_proto_grpc::text::{self, Decoded};
use leasehold_store_formats::history::ChangeView;
use sha2::Sha256;

use super::config::{HistoryError, LinesConfig, LinesTarget};

/// Facility local0, severity info, and the tag for syslog rules to match.
const SYSLOG_HEAD: &[u8] = b"<134>leasehold-history: ";
const SYSLOG_TIMEOUT: Duration = Duration::from_secs(1);
/// A shorter secret could be guessed.
const KEY_LEN_MIN: usize = 16;
const KEY_LEN_MAX: u64 = 1 << 20;

pub(super) struct LineWriter {
    to: LinesTarget,
    key: Option<Hmac<Sha256>>,
}

impl LinesConfig {
    /// Checks that the hash key can be loaded, as at startup.
    ///
    /// # Errors
    /// [`HistoryError::Key`].
    pub fn check(&self) -> Result<(), HistoryError> {
        LineWriter::new(self).map(drop)
    }
}

impl LineWriter {
    pub(super) fn new(lines: &LinesConfig) -> Result<Self, HistoryError> {
        Ok(Self {
            to: lines.to.clone(),
            key: lines.hash_key.as_deref().map(read_key).transpose()?,
        })
    }

    pub(super) fn path(&self) -> &Path {
        let (LinesTarget::File(path) | LinesTarget::Syslog(path)) = &self.to;
        path
    }

    /// Writes `changes[*done..]`, advancing `done`. The file or socket is reopened on each call, so log rotation and
    /// syslog restarts need no signal.
    pub(super) fn write(&self, changes: &[Change], done: &mut usize) -> io::Result<()> {
        let remaining = changes.get(*done..).unwrap_or_default();
        match &self.to {
            LinesTarget::File(path) => {
                let mut text = Vec::new();
                for change in remaining {
                    self.encode_line(change, &mut text)?;
                    text.push(b'\n');
                }

                let mut file = OpenOptions::new()
                    .append(true)
                    .create(true)
                    .mode(0o640)
                    .open(path)?;
                let before = file.metadata()?.len();
                if let Err(error) = file.write_all(&text).and_then(|()| file.sync_data()) {
                    // A partial line would corrupt the next one too.
                    let _ = file.set_len(before);
                    return Err(error);
                }
                *done = changes.len();
            }
            LinesTarget::Syslog(path) => {
                let socket = UnixDatagram::unbound()?;
                socket.connect(path)?;
                socket.set_write_timeout(Some(SYSLOG_TIMEOUT))?;

                for change in remaining {
                    let mut text = SYSLOG_HEAD.to_vec();
                    self.encode_line(change, &mut text)?;
                    socket.send(&text)?;
                    *done += 1;
                }
            }
        }
        Ok(())
    }

    fn encode_line(&self, change: &Change, out: &mut Vec<u8>) -> io::Result<()> {
        let mut view = ChangeView::from(change);
        if let Some(key) = &self.key {
            view.holder.pseudonymise(key);
        }
        Ok(serde_json::to_writer(out, &view)?)
    }
}

/// Reads the secret, trimmed. Text does not depend on how an editor saved it, and random bytes are used as they are.
fn read_key(path: &Path) -> Result<Hmac<Sha256>, HistoryError> {
    let unusable = |detail: String| HistoryError::Key {
        path: path.to_owned(),
        detail,
    };
    let read = File::open(path).and_then(|file| read_limited(file, KEY_LEN_MAX));
    let bytes = read.map_err(|error| unusable(error.to_string()))?;
    let text = text::decode(&bytes).and_then(Decoded::exact);

    let secret = text
        .as_deref()
        .map_or(&bytes[..], str::as_bytes)
        .trim_ascii();
    if secret.len() < KEY_LEN_MIN {
        return Err(unusable(format!(
            "the key is shorter than {KEY_LEN_MIN} characters"
        )));
    }
    Hmac::new_from_slice(secret).map_err(|error| unusable(error.to_string()))
}

#[cfg(test)]
mod tests {
    use hmac::Mac;

    use super::*;

    #[test]
    fn a_key_of_random_bytes_is_used_as_it_is() {
        let key = *b"\x9c\xf3\x00\x80 random \xff\x01\xc3\x28";
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, key).unwrap();

        let expected = Hmac::<Sha256>::new_from_slice(&key).unwrap();
        assert!(read_key(file.path()).unwrap().finalize() == expected.finalize());
    }
}
