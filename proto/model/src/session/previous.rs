//! What a frontend reports about its latest session, so that the store can detect data loss (R11).

use super::handover::{duration, millis};
use leasehold_proto::convert::ConvertError;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, Epoch, FrontendId, LogIndex, UpdateSeq};
use leasehold_proto::v1;
use std::time::Duration;

/// A frontend's latest session, and what it knows about the cluster that opened it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PreviousSession {
    /// `ClusterId::NONE` only in old log entries and rows.
    pub cluster: ClusterId,
    pub epoch: Epoch,
    /// The cluster had committed its log up to this index.
    pub index: LogIndex,
    /// The last batch that the store applied.
    pub answered: UpdateSeq,
    /// An earlier cluster whose state has yet to be handed over. If set, the remaining fields describe that state.
    pub handover_from: ClusterId,
    /// 0 if the frontend has no configuration.
    pub network_version: u64,
    /// The frontends in the network's relationships.
    pub frontends: Vec<FrontendId>,
    /// First and last addresses of spans that cover all pools and reservations of the network.
    pub spans: Vec<(u128, u128)>,
    pub leases: u64,
    pub hosts: u64,
    /// An upper bound on that cluster's time; zero if unknown.
    pub time: ClusterTime,
    /// Time since the store last extended the session; zero if unknown.
    pub since_contact: Duration,
    /// How long the network's pools would wait after a restore. `Duration::MAX` means indefinitely.
    pub wait: Duration,
    /// The session is loaded, not superseded, and within its autonomy for all its pools.
    pub is_autonomous: bool,
}

impl PreviousSession {
    /// Maximum number of spans, and of frontends.
    pub const LIST_MAX: usize = 1024;

    /// Whether a restarted frontend read this from its saved position, which names no frontends. A running process
    /// names none only if its network has no pools.
    #[must_use]
    pub fn is_from_disk(&self) -> bool {
        self.frontends.is_empty()
    }
}

impl From<&PreviousSession> for v1::PreviousSession {
    fn from(session: &PreviousSession) -> Self {
        Self {
            cluster_id: session.cluster.0,
            epoch: session.epoch.0,
            log_index: session.index.0,
            answered_batch: session.answered.0,
            handover_from: session.handover_from.0,
            network_version: session.network_version,
            frontends: session.frontends.iter().map(ToString::to_string).collect(),
            spans: session.spans.iter().copied().map(Into::into).collect(),
            leases: session.leases,
            hosts: session.hosts,
            cluster_time_ms: session.time.as_millis(),
            since_contact_ms: millis(session.since_contact),
            wait_ms: millis(session.wait),
            autonomous: session.is_autonomous,
        }
    }
}

impl TryFrom<&v1::PreviousSession> for PreviousSession {
    type Error = ConvertError;

    fn try_from(raw: &v1::PreviousSession) -> Result<Self, ConvertError> {
        let longest = raw.spans.len().max(raw.frontends.len());
        if longest > Self::LIST_MAX {
            return Err(ConvertError::Unknown(
                "number of spans or frontends",
                longest.try_into().unwrap_or(i64::MAX),
            ));
        }

        Ok(Self {
            cluster: ClusterId(raw.cluster_id),
            epoch: Epoch(raw.epoch),
            index: LogIndex(raw.log_index),
            answered: UpdateSeq(raw.answered_batch),
            handover_from: ClusterId(raw.handover_from),
            network_version: raw.network_version,
            frontends: raw
                .frontends
                .iter()
                .map(|name| FrontendId::new(name))
                .collect::<Result<_, _>>()?,
            spans: raw
                .spans
                .iter()
                .map(TryInto::try_into)
                .collect::<Result<_, _>>()?,
            leases: raw.leases,
            hosts: raw.hosts,
            time: ClusterTime::from_millis(raw.cluster_time_ms),
            since_contact: Duration::from_millis(raw.since_contact_ms),
            wait: duration(raw.wait_ms),
            is_autonomous: raw.autonomous,
        })
    }
}
