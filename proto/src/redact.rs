//! Redacted `Debug` implementations for generated types that may contain secrets (SEC-07).

use crate::v1;
use std::fmt;

impl fmt::Debug for v1::ReconfigureSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "ReconfigureSecret({} octets, not shown)",
            self.octets.len()
        )
    }
}

macro_rules! name_only {
    ($($name:ident),*) => {$(
        impl fmt::Debug for v1::$name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(stringify!($name)).finish_non_exhaustive()
            }
        }
    )*};
}
name_only!(CreateTokenAnswer, InstallSignerRequest, JoinRequest, Joined);

impl fmt::Debug for v1::BackupPiece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BackupPiece({} octets)", self.octets.len())
    }
}

impl fmt::Debug for v1::OldRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "OldRow({:02x?}, {} octets)", self.key, self.value.len())
    }
}

impl fmt::Debug for v1::RaftEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match &self.kind {
            None => "nothing",
            Some(v1::raft_entry::Kind::Blank(_)) => "blank",
            Some(v1::raft_entry::Kind::Payload(_)) => "payload",
            Some(v1::raft_entry::Kind::Membership(_)) => "membership",
        };
        write!(f, "RaftEntry({}/{}, {kind})", self.term, self.index)
    }
}

impl fmt::Debug for v1::RaftDeflatedEntries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RaftDeflatedEntries({} octets)", self.body.len())
    }
}

impl fmt::Debug for v1::RaftSnapshotChunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "RaftSnapshotChunk({}, {} octets)",
            self.number,
            self.body.len()
        )
    }
}

impl fmt::Debug for v1::RaftSnapshotRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "RaftSnapshotRow({:02x?}, {} octets)",
            self.key,
            self.value.len()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Covers SEC-07.
    #[test]
    fn no_generated_type_shows_the_secret() {
        let bytes = vec![0xab; 32];
        let secret = || {
            Some(v1::ReconfigureSecret {
                octets: bytes.clone(),
                generation: 0,
            })
        };
        let row = v1::OldRow {
            key: vec![1],
            value: bytes.clone(),
        };
        let shown = [
            format!(
                "{:?}",
                v1::ClusterRow {
                    reconfigure_secret: secret(),
                    ..Default::default()
                }
            ),
            format!(
                "{:?}",
                v1::Welcome {
                    reconfigure_secret: secret(),
                    ..Default::default()
                }
            ),
            format!(
                "{:?}",
                v1::Command {
                    body: secret().map(v1::command::Body::KeepSecret)
                }
            ),
            format!(
                "{:?}",
                v1::StoreEvent {
                    forgotten: false,
                    unexpanded: None,
                    body: secret().map(v1::store_event::Body::ReconfigureSecret)
                }
            ),
            format!(
                "{:?}",
                v1::RestoreRows {
                    rows: vec![row],
                    first: true
                }
            ),
            format!(
                "{:?}",
                v1::RaftSnapshotRow {
                    key: vec![1],
                    value: bytes.clone()
                }
            ),
            format!(
                "{:?}",
                v1::RaftSnapshotChunk {
                    body: bytes.clone(),
                    ..Default::default()
                }
            ),
            format!(
                "{:?}",
                v1::RaftEntry {
                    kind: Some(v1::raft_entry::Kind::Payload(bytes.clone().into())),
                    ..Default::default()
                }
            ),
        ];
        for text in shown {
            assert!(
                !text.contains("171") && !text.contains("ab, ab") && !text.contains("\\xab"),
                "{text}"
            );
        }
    }
}
