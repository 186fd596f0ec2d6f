//! Converts between openraft's types and their Protobuf form on the wire and on disk.
//!
//! Input is never trusted. Entries round-trip exactly, and carry a format number and a checksum that detects any
//! single-bit error.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use leasehold_proto::v1;
use leasehold_proto::v1::raft_entry::Kind;
use prost::Message;

use crate::config::NodeAddress;
use crate::types::{
    CommittedLeaderId, Entry, EntryPayload, LogId, Membership, Payload, SnapshotMeta,
    StoredMembership, Vote,
};

const ENTRY_FORMAT: u32 = 1;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CodecError {
    #[error("decoding failed: {0}")]
    Undecodable(String),
    #[error("{0} is missing")]
    Missing(&'static str),
    /// Written by another version.
    #[error("unsupported format {0} (this binary reads format {ENTRY_FORMAT})")]
    Format(u32),
    #[error("checksum mismatch (stored {found:08x}, computed {computed:08x})")]
    Checksum { found: u32, computed: u32 },
    #[error("invalid membership: {0}")]
    Membership(String),
}

impl From<prost::DecodeError> for CodecError {
    fn from(error: prost::DecodeError) -> Self {
        Self::Undecodable(error.to_string())
    }
}

pub(crate) fn log_id_to(id: &LogId) -> v1::RaftLogId {
    v1::RaftLogId {
        term: id.leader_id.term,
        index: id.index,
    }
}

pub(crate) fn log_id_from(id: &v1::RaftLogId) -> LogId {
    LogId::new(CommittedLeaderId::new(id.term), id.index)
}

pub(crate) fn vote_to(vote: &Vote) -> v1::RaftBallot {
    v1::RaftBallot {
        term: vote.leader_id.term,
        raft_id: vote.leader_id.voted_for,
        committed: vote.committed,
    }
}

pub(crate) fn vote_from(ballot: Option<&v1::RaftBallot>) -> Result<Vote, CodecError> {
    let ballot = ballot.ok_or(CodecError::Missing("the ballot"))?;
    Ok(match ballot.committed {
        true => Vote::new_committed(ballot.term, ballot.raft_id),
        false => Vote::new(ballot.term, ballot.raft_id),
    })
}

pub(crate) fn member_to(raft_id: u64, node: &NodeAddress) -> v1::RaftMember {
    v1::RaftMember {
        raft_id,
        name: node.name.clone(),
        address: node.address.clone(),
    }
}

pub(crate) fn membership_to(membership: &Membership) -> v1::RaftMembership {
    v1::RaftMembership {
        configs: membership
            .get_joint_config()
            .iter()
            .map(|voters| v1::RaftVoters {
                raft_ids: voters.iter().copied().collect(),
            })
            .collect(),
        members: membership
            .nodes()
            .map(|(id, node)| member_to(*id, node))
            .collect(),
    }
}

pub(crate) fn membership_from(message: &v1::RaftMembership) -> Result<Membership, CodecError> {
    let configs: Vec<BTreeSet<u64>> = message
        .configs
        .iter()
        .map(|voters| voters.raft_ids.iter().copied().collect())
        .collect();
    let nodes: BTreeMap<u64, NodeAddress> = message
        .members
        .iter()
        .map(|member| {
            (
                member.raft_id,
                NodeAddress {
                    name: member.name.clone(),
                    address: member.address.clone(),
                },
            )
        })
        .collect();

    if configs.is_empty() && nodes.is_empty() {
        return Ok(Membership::default());
    }
    if configs.iter().any(BTreeSet::is_empty) {
        return Err(CodecError::Membership("a set of voters is empty".into()));
    }

    Membership::new(configs, nodes).map_err(|error| CodecError::Membership(error.to_string()))
}

pub(crate) fn stored_membership_to(stored: &StoredMembership) -> v1::RaftStoredMembership {
    v1::RaftStoredMembership {
        log_id: stored.log_id().as_ref().map(log_id_to),
        membership: Some(membership_to(stored.membership())),
    }
}

pub(crate) fn stored_membership_from(
    message: Option<&v1::RaftStoredMembership>,
) -> Result<StoredMembership, CodecError> {
    let message = message.ok_or(CodecError::Missing("the membership"))?;
    let membership = message
        .membership
        .as_ref()
        .ok_or(CodecError::Missing("the membership"))?;
    Ok(StoredMembership::new(
        message.log_id.as_ref().map(log_id_from),
        membership_from(membership)?,
    ))
}

/// Encodes an entry and adds its checksum.
pub(crate) fn entry_to(entry: &Entry) -> v1::RaftEntry {
    let kind = match &entry.payload {
        EntryPayload::Blank => Kind::Blank(v1::RaftBlank {}),
        EntryPayload::Normal(payload) => Kind::Payload(payload.0.clone()),
        EntryPayload::Membership(membership) => Kind::Membership(membership_to(membership)),
    };
    let mut message = v1::RaftEntry {
        format: ENTRY_FORMAT,
        term: entry.log_id.leader_id.term,
        index: entry.log_id.index,
        kind: Some(kind),
        checksum: 0,
    };

    message.checksum = checksum(&message);
    message
}

/// The CRC of an encoded entry whose `checksum` is zero, computed without copying the payload.
fn checksum(message: &v1::RaftEntry) -> u32 {
    let Some(Kind::Payload(payload)) = &message.kind else {
        return crc32fast::hash(&message.encode_to_vec());
    };

    // The payload is the last field, so with an empty one the encoding ends in its length, a zero byte.
    let mut header = v1::RaftEntry {
        kind: Some(Kind::Payload(Bytes::new())),
        ..*message
    }
    .encode_to_vec();
    header.pop();
    prost::encoding::encode_varint(payload.len() as u64, &mut header);

    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&header);
    hasher.update(payload);
    hasher.finalize()
}

/// Verifies the checksum and decodes the entry.
pub(crate) fn entry_from(mut message: v1::RaftEntry) -> Result<Entry, CodecError> {
    let found = std::mem::take(&mut message.checksum);
    let computed = checksum(&message);
    if message.format != ENTRY_FORMAT {
        return Err(CodecError::Format(message.format));
    }
    if found != computed {
        return Err(CodecError::Checksum { found, computed });
    }

    let payload = match message
        .kind
        .ok_or(CodecError::Missing("the entry's kind"))?
    {
        Kind::Blank(_) => EntryPayload::Blank,
        Kind::Payload(bytes) => EntryPayload::Normal(Payload(bytes)),
        Kind::Membership(membership) => EntryPayload::Membership(membership_from(&membership)?),
    };
    Ok(Entry {
        log_id: LogId::new(CommittedLeaderId::new(message.term), message.index),
        payload,
    })
}

pub(crate) fn entry_from_bytes(bytes: &[u8]) -> Result<Entry, CodecError> {
    entry_from(v1::RaftEntry::decode(bytes)?)
}

/// The log position that a state database has reached.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StateMark {
    /// The last entry applied.
    pub applied: Option<LogId>,
    /// The membership as of that entry.
    pub membership: StoredMembership,
    /// The last entry of the most recently installed snapshot.
    pub installed: Option<LogId>,
}

impl StateMark {
    /// The mark of a state that was received as a snapshot.
    pub(crate) fn installed(meta: &SnapshotMeta) -> Self {
        Self {
            applied: meta.last_log_id,
            membership: meta.last_membership.clone(),
            installed: meta.last_log_id,
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        v1::RaftStateMark {
            applied: self.applied.as_ref().map(log_id_to),
            membership: Some(stored_membership_to(&self.membership)),
            installed: self.installed.as_ref().map(log_id_to),
        }
        .encode_to_vec()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let message = v1::RaftStateMark::decode(bytes)?;
        Ok(Self {
            applied: message.applied.as_ref().map(log_id_from),
            membership: stored_membership_from(message.membership.as_ref())?,
            installed: message.installed.as_ref().map(log_id_from),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries() -> Vec<Entry> {
        let nodes = BTreeMap::from([
            (
                7,
                NodeAddress {
                    name: "a".into(),
                    address: "[::1]:1".into(),
                },
            ),
            (
                9,
                NodeAddress {
                    name: "b".into(),
                    address: "[::1]:2".into(),
                },
            ),
        ]);
        let membership = Membership::new(vec![BTreeSet::from([7])], nodes).unwrap();
        [
            EntryPayload::Blank,
            EntryPayload::Normal(Payload(Bytes::from_static(b"something"))),
            EntryPayload::Normal(Payload(Bytes::from_static(&[7; 200]))),
            EntryPayload::Normal(Payload(Bytes::new())),
            EntryPayload::Membership(membership),
        ]
        .into_iter()
        .zip(5..)
        .map(|(payload, index)| Entry {
            log_id: LogId::new(CommittedLeaderId::new(3), index),
            payload,
        })
        .collect()
    }

    #[test]
    fn entries_round_trip() {
        for entry in entries() {
            assert_eq!(
                entry_from_bytes(&entry_to(&entry).encode_to_vec()).unwrap(),
                entry
            );
        }
    }

    #[test]
    fn checksum_is_that_of_the_encoded_entry() {
        for mut message in entries().iter().map(entry_to) {
            let stored = std::mem::take(&mut message.checksum);
            assert_eq!(stored, crc32fast::hash(&message.encode_to_vec()));
        }
    }

    #[test]
    fn an_entry_with_one_bit_changed_is_refused() {
        for entry in entries() {
            let bytes = entry_to(&entry).encode_to_vec();
            for bit in 0..bytes.len() * 8 {
                let mut changed = bytes.clone();
                changed[bit / 8] ^= 1 << (bit % 8);
                assert!(
                    entry_from_bytes(&changed).is_err(),
                    "bit {bit} of {entry:?}"
                );
            }
        }
    }

    #[test]
    fn an_empty_set_of_voters_is_refused() {
        let message = v1::RaftMembership {
            configs: vec![v1::RaftVoters::default()],
            members: Vec::new(),
        };
        assert!(matches!(
            membership_from(&message),
            Err(CodecError::Membership(_))
        ));
    }

    #[test]
    fn mark_round_trips() {
        let id = LogId::new(CommittedLeaderId::new(3), 8);
        let mark = StateMark {
            applied: Some(id),
            installed: Some(id),
            ..StateMark::default()
        };
        assert_eq!(StateMark::decode(&mark.encode()).unwrap(), mark);
        assert_eq!(
            StateMark::decode(&StateMark::default().encode()).unwrap(),
            StateMark::default()
        );
    }
}
