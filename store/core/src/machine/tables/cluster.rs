//! Cluster-wide state: the position in the log, cluster time, the configuration and the wait after a restore.

use super::data_loss::DataLossTable;
use super::holds::Holds;
use super::lost_cluster::LostCluster;
use super::margins::Margins;
use super::records::Records;
use super::row_key::RowKey;
use crate::machine::format::Format;
use leasehold_model::identity;
use leasehold_model::line::IdentifyBy;
use leasehold_model::network::Network;
use leasehold_model::session::Span;
use leasehold_proto::lease::Lease;
use leasehold_proto::lease::LeaseExtra;
use leasehold_proto::lifetimes::Timing;
use leasehold_proto::reconfigure::ReconfigureSecret;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::BindingKey;
use leasehold_proto::types::{ClusterId, FrontendId, LinkId, LogIndex, Prefix};
use leasehold_proto::v1;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Nearly every rule reads this; few change it.
#[derive(Debug, Default)]
pub(crate) struct Cluster {
    pub(crate) identity: Option<Identity>,
    /// The index of the entry that is being applied, or was applied last.
    pub(crate) applied: LogIndex,
    pub(crate) time: ClusterTime,
    /// The wall-clock time of that entry, from which a restore computes the age of a backup. 0 if unknown.
    pub(crate) unix_ms: u64,
    /// The entropy of the entry that is being applied. It is in no row.
    pub(crate) entropy: Option<[u8; 16]>,
    pub(crate) format: Format,
    pub(crate) network: Option<Arc<Network>>,
    /// The configuration as written, if the store expands parts of it.
    pub(crate) written: Option<Arc<v1::Network>>,
    /// Recent configurations applied by operators, by version.
    pub(crate) versions: Records<u64, Arc<v1::VersionRow>>,
    pub(crate) next_id: u32,
    pub(crate) margins: Margins,
    /// Frontends that return their ranges and are granted no new ones until draining is turned off.
    pub(crate) draining: BTreeSet<FrontendId>,
    pub(crate) reconfigure: Reconfigure,
    pub(crate) data_loss: DataLossTable,
    /// Rows have been staged for a restore that is not yet complete.
    pub(crate) restoring: bool,
    /// After a restore, the old cluster's promises may be valid until this time.
    pub(crate) old_promises_until: ClusterTime,
    /// The addresses for which they end earlier.
    pub(crate) holds: Holds,
    /// Handover state of the old cluster's frontends.
    pub(crate) lost_cluster: LostCluster,
    /// Set by a restore or a report of data loss: the Unix time of the next entry, or 0 until then.
    pub(crate) successor_since_unix_ms: Option<u64>,
    /// Rows to write, in addition to those tracked by the tables.
    pub(crate) changed: BTreeSet<RowKey>,
}

/// The cluster's identity, set once at bootstrap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    /// As in the bootstrap command. Use [`Cluster::id`].
    pub(crate) id: ClusterId,
    pub(crate) name: String,
    pub(crate) incarnation: u16,
    pub(crate) server_duid_seed: [u8; 16],
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Reconfigure {
    pub(crate) secret: Option<ReconfigureSecret>,
    /// The number of requests since bootstrap.
    pub(crate) requests: u64,
}

impl Cluster {
    /// What identifies the lines of a link, if its clients go by line.
    pub(crate) fn identify_by(&self, link: LinkId) -> Option<&IdentifyBy> {
        self.network.as_ref()?.link(link)?.identify_by.as_deref()
    }

    /// The client of a lease or an update, to be compared with others as the current format does.
    pub(crate) fn client_of<'a>(
        &self,
        binding: &'a BindingKey,
        extra: Option<&'a LeaseExtra>,
    ) -> identity::Identity<'a> {
        let client = identity::Identity::of(binding, extra);
        if self.format.compares_all_evidence() {
            client
        } else {
            client.in_format_6()
        }
    }

    /// `ClusterId::NONE` until the cluster is bootstrapped.
    pub(crate) fn id(&self) -> ClusterId {
        let id = |c: &Identity| c.id.or_derived(&c.server_duid_seed, c.incarnation.into());
        self.identity.as_ref().map_or(ClusterId::NONE, id)
    }

    /// The configuration, unless it comes from the staged rows of a restore.
    pub(crate) fn active_network(&self) -> Option<&Arc<Network>> {
        if self.identity.is_some() {
            self.network.as_ref()
        } else {
            None
        }
    }

    /// Whether grants may be suspended because the old cluster's promises are unknown.
    pub(crate) fn grants_are_held(&self) -> bool {
        self.old_promises_may_hold() && !self.lost_cluster.is_complete()
    }

    /// Whether this cluster was restored to replace that one.
    pub(crate) fn is_predecessor(&self, id: ClusterId) -> bool {
        self.lost_cluster.succession.predecessors.contains(&id)
    }

    /// Whether the frontends of a predecessor may still know something that this cluster does not.
    pub(crate) fn accepts_handover(&self) -> bool {
        let succession = &self.lost_cluster.succession;
        self.time < succession.accepts_until
            || self.network.is_none() && !succession.predecessors.is_empty()
    }

    /// Whether promises of the old cluster may still be valid.
    pub(crate) fn old_promises_may_hold(&self) -> bool {
        self.time < self.old_promises_until && waits_after_restore()
    }

    /// When the old cluster's promises for these addresses have run out.
    pub(crate) fn old_promises_end(&self, span: Span) -> ClusterTime {
        self.holds
            .until(span, |_| true)
            .min(self.old_promises_until)
    }

    pub(crate) fn old_promises_may_hold_in(&self, span: Span) -> bool {
        self.old_promises_may_hold() && self.time < self.old_promises_end(span)
    }

    pub(crate) fn old_promises_may_hold_at(&self, prefix: Prefix) -> bool {
        self.old_promises_may_hold_in((prefix.bits(), prefix.last_bits()))
    }

    /// The time before which a lease must not expire or be freed, because the old cluster's sessions may have
    /// extended it. Does not apply to leases created after the restore.
    pub(crate) fn held_for_old_promises(&self, lease: &Lease) -> ClusterTime {
        if self.is_created_since_restore(lease) || !waits_after_restore() {
            ClusterTime::ZERO
        } else {
            self.old_promises_end((lease.prefix.bits(), lease.prefix.last_bits()))
        }
    }

    /// A restore resets `created` to 0 in the leases that it loads. Older formats treat all leases as restored.
    fn is_created_since_restore(&self, lease: &Lease) -> bool {
        lease.created > LogIndex(0) && self.format.marks_restored_leases()
    }

    /// Whether a frontend is listed in a relationship or under `[auto]`, or there is no configuration yet.
    pub(crate) fn is_configured(&self, frontend: &FrontendId) -> bool {
        let Some(network) = &self.network else {
            return true;
        };

        let mut relationships = network.relationships.iter();
        relationships.any(|r| r.has_partner(frontend)) || self.is_in_auto(frontend)
    }

    fn is_in_auto(&self, frontend: &FrontendId) -> bool {
        let auto = self
            .written
            .as_ref()
            .and_then(|written| written.auto.as_ref());
        auto.is_some_and(|auto| auto.frontends.iter().any(|name| name == frontend.as_str()))
    }

    /// Whether a terminated session of the old cluster may have leased an address in `first..=last`.
    pub(crate) fn is_closed_by_old_cluster(&self, first: u128, last: u128) -> bool {
        self.old_promises_may_hold_in((first, last))
            && self.lost_cluster.closed.intersects(first, last)
    }

    /// The effective timing settings.
    pub(crate) fn timing(&self) -> Timing {
        self.margins.largest.unwrap_or_default()
    }

    /// Marks a row as changed. Tables do this automatically for their records.
    pub(crate) fn touch(&mut self, key: RowKey) {
        self.changed.insert(key);
    }

    /// Allocates a link, pool or relationship id.
    pub(crate) fn new_id(&mut self) -> u32 {
        self.next_id += 1;
        self.next_id
    }
}

/// Always true, unless a test has disabled this safeguard.
fn waits_after_restore() -> bool {
    !is_off(Mechanism::WaitAfterRestore)
}
