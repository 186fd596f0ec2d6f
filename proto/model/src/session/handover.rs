//! What a running frontend gives to a restored cluster (docs/design/safety.md#handover-from-running-frontends).

use super::RangeRecord;
use crate::host::{Host, Reservation};
use crate::network::Network;
use leasehold_proto::convert::{ConvertError, required};
use leasehold_proto::lease::{Confirmation, LeaseUpdate};
use leasehold_proto::reconfigure::ReconfigureSecret;
use leasehold_proto::registration::RegistrationUpdate;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, Epoch, LogIndex};
use leasehold_proto::v1;
use std::sync::Arc;
use std::time::Duration;

/// The first and last of some consecutive addresses.
pub type Span = (u128, u128);

/// One part of a frontend's state from its last session with a lost cluster. Parts follow the order of the fields.
/// Ids, log indexes and times are those of the lost cluster.
///
/// A part in an old log entry may have only `leases` and `ranges`, and no `cluster`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Handover {
    pub cluster: ClusterId,
    /// The old session.
    pub epoch: Epoch,
    /// The last log index that the old session saw.
    pub index: LogIndex,
    /// The last configuration version that the old session saw.
    pub network_version: u64,
    /// The lost cluster's time when the new session was opened.
    pub time: ClusterTime,
    /// Set in the first part.
    pub header: Option<HandoverHeader>,
    /// The store's hosts, ordered by name.
    pub hosts: Vec<Arc<Host>>,
    /// Ordered by prefix. Those that the old session could still assign are confirmed (R10).
    pub reservations: Vec<Reservation>,
    /// A promise for each active lease, a decline for each quarantined one, and a release for others that are not free.
    pub leases: Vec<LeaseUpdate>,
    /// How certain `leases` are. Confirmed if their addresses cannot have been reassigned (R2).
    pub confirmation: Confirmation,
    pub registrations: Vec<RegistrationUpdate>,
    /// Ranges that other sessions owned.
    pub ranges: Vec<RangeRecord>,
    /// Addresses that may have leases which no running frontend knows.
    pub closed: Vec<Span>,
    /// The old session's own ranges, in which it knows every lease (R1).
    pub owned: Vec<Span>,
    pub is_last: bool,
}

/// The start of a handover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandoverHeader {
    pub network: Arc<Network>,
    pub secret: Option<ReconfigureSecret>,
    pub is_draining: bool,
    /// The session was current and loaded, and its cluster was not waiting after a restore. Such handovers from all
    /// frontends account for every address.
    pub is_whole: bool,
    /// How long after its last contact with the store a session's promises may last.
    pub lead: Duration,
    /// Until when the leases that the session knows of may have been extended.
    pub promises_until: ClusterTime,
}

/// Promises that the store waits for but that frontends cannot see. Frontends keep this for a handover.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Unseen {
    /// The end of the wait after a restore, or of the one that a reported loss of data would need.
    pub old_promises_until: ClusterTime,
    /// The largest sum of autonomy and MCLT that any session may still be using.
    pub lead: Duration,
    /// Covers the addresses that removed and shrunk pools have yet to release.
    pub former_pools: Option<Span>,
}

/// Converts a configuration that a store has already validated.
pub(super) fn network(
    raw: v1::Network,
    unexpanded: Option<&v1::Unexpanded>,
) -> Result<Arc<Network>, ConvertError> {
    let mut network = Network::try_from(raw).map_err(|errors| {
        let messages: Vec<String> = errors.iter().map(ToString::to_string).collect();
        ConvertError::Network(messages.join("; "))
    })?;
    network.unexpanded = unexpanded.cloned();
    Ok(Arc::new(network))
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

pub(super) fn duration(ms: u64) -> Duration {
    if ms == u64::MAX {
        Duration::MAX
    } else {
        Duration::from_millis(ms)
    }
}

fn each<'a, R, T: TryFrom<&'a R, Error = ConvertError>>(
    raw: &'a [R],
) -> Result<Vec<T>, ConvertError> {
    raw.iter().map(T::try_from).collect()
}

impl From<Unseen> for v1::Unseen {
    fn from(unseen: Unseen) -> Self {
        Self {
            old_promises_until_ms: unseen.old_promises_until.as_millis(),
            lead_ms: millis(unseen.lead),
            former_pools: unseen.former_pools.map(Into::into),
        }
    }
}

impl TryFrom<&v1::Unseen> for Unseen {
    type Error = ConvertError;

    fn try_from(raw: &v1::Unseen) -> Result<Self, ConvertError> {
        Ok(Self {
            old_promises_until: ClusterTime::from_millis(raw.old_promises_until_ms),
            lead: duration(raw.lead_ms),
            former_pools: raw.former_pools.as_ref().map(Span::try_from).transpose()?,
        })
    }
}

impl From<&HandoverHeader> for v1::HandoverHeader {
    fn from(header: &HandoverHeader) -> Self {
        Self {
            network: Some(header.network.to_wire().clone()),
            unexpanded: header.network.unexpanded.clone(),
            secret: header.secret.as_ref().map(Into::into),
            draining: header.is_draining,
            whole: header.is_whole,
            lead_ms: millis(header.lead),
            promises_until_ms: header.promises_until.as_millis(),
        }
    }
}

impl TryFrom<&v1::HandoverHeader> for HandoverHeader {
    type Error = ConvertError;

    fn try_from(raw: &v1::HandoverHeader) -> Result<Self, ConvertError> {
        Ok(Self {
            network: network(
                required(raw.network.clone(), "header.network")?,
                raw.unexpanded.as_ref(),
            )?,
            secret: raw
                .secret
                .as_ref()
                .map(ReconfigureSecret::try_from)
                .transpose()?,
            is_draining: raw.draining,
            is_whole: raw.whole,
            lead: duration(raw.lead_ms),
            promises_until: ClusterTime::from_millis(raw.promises_until_ms),
        })
    }
}

impl From<&Handover> for v1::Handover {
    fn from(part: &Handover) -> Self {
        Self {
            cluster_id: part.cluster.0,
            epoch: part.epoch.0,
            index: part.index.0,
            network_version: part.network_version,
            time_ms: part.time.as_millis(),
            header: part.header.as_ref().map(Into::into),
            hosts: part.hosts.iter().map(|host| host.as_ref().into()).collect(),
            reservations: part.reservations.iter().map(Into::into).collect(),
            leases: part.leases.iter().map(Into::into).collect(),
            confirmation: v1::Confirmation::from(part.confirmation).into(),
            registrations: part.registrations.iter().map(Into::into).collect(),
            ranges: part.ranges.iter().map(Into::into).collect(),
            closed: part.closed.iter().copied().map(Into::into).collect(),
            owned: part.owned.iter().copied().map(Into::into).collect(),
            last: part.is_last,
        }
    }
}

impl TryFrom<&v1::Handover> for Handover {
    type Error = ConvertError;

    fn try_from(raw: &v1::Handover) -> Result<Self, ConvertError> {
        Ok(Self {
            cluster: ClusterId(raw.cluster_id),
            epoch: Epoch(raw.epoch),
            index: LogIndex(raw.index),
            network_version: raw.network_version,
            time: ClusterTime::from_millis(raw.time_ms),
            header: raw
                .header
                .as_ref()
                .map(HandoverHeader::try_from)
                .transpose()?,
            hosts: each::<_, Host>(&raw.hosts)?
                .into_iter()
                .map(Arc::new)
                .collect(),
            reservations: each(&raw.reservations)?,
            leases: each(&raw.leases)?,
            confirmation: raw.confirmation.try_into()?,
            registrations: each(&raw.registrations)?,
            ranges: each(&raw.ranges)?,
            closed: each(&raw.closed)?,
            owned: each(&raw.owned)?,
            is_last: raw.last,
        })
    }
}
