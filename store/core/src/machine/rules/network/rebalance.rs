//! Expands `[auto]` into concrete relationships and rebalances them one step at a time.
//! `leasehold_model::network::auto` chooses the partners.
//!
//! A partner is added or removed only while another one stays that is up and has all the relationship's leases, so no
//! renewal is lost. A step runs when a configuration is applied, when draining starts or stops, and when the leader
//! finds that one is pending.

use crate::machine::format::Format;
use crate::machine::rules::deadlines::sessions::may_extend;
use crate::machine::tables::{Cluster, PoolTable, SessionTable};
use leasehold_model::network::auto;
use leasehold_proto::types::{FrontendId, LogIndex};
use leasehold_proto::v1;
use std::collections::BTreeSet;

/// What the choice of partners needs to know about the frontends.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Availability {
    draining: BTreeSet<FrontendId>,
    /// The names of `[auto]`'s relationships, each with a partner that is ready to serve it.
    ready: Vec<(String, FrontendId)>,
}

impl Availability {
    pub(super) fn of(cluster: &Cluster, sessions: &SessionTable, pools: &PoolTable) -> Self {
        let relationships = cluster.network.iter().flat_map(|it| &it.relationships);

        let mut ready = Vec::new();
        for relationship in relationships.filter(|it| auto::is_server_name(&it.name)) {
            let members = sessions.relationships.get(&relationship.id);
            for (frontend, joined) in members.iter().flat_map(|members| &members.joined) {
                if is_ready_partner(cluster, sessions, pools, frontend, *joined) {
                    ready.push((relationship.name.clone(), frontend.clone()));
                }
            }
        }

        Self {
            draining: cluster.draining.clone(),
            ready,
        }
    }

    /// Replaces the `[auto]` section of a valid configuration. `before` is the active one.
    pub(super) fn expand(
        &self,
        written: &v1::Network,
        before: Option<&v1::Network>,
        format: Format,
    ) -> v1::Network {
        let division = if format.shards_evenly() {
            auto::Division::Even
        } else {
            auto::Division::PowersOfTwo
        };
        self.with_candidates(written, |candidates| {
            auto::expand(written, before, candidates, division)
        })
    }

    fn with_candidates<R>(
        &self,
        written: &v1::Network,
        f: impl FnOnce(&auto::Candidates<'_>) -> R,
    ) -> R {
        let listed = written.auto.iter().flat_map(|auto| &auto.frontends);
        let is_draining = |name: &str| self.draining.iter().any(|it| it.as_str() == name);
        let usable = BTreeSet::from_iter(listed.filter(|name| !is_draining(name)).cloned());
        let up = |server: &str, frontend: &str| {
            let mut ready = self.ready.iter();
            ready.any(|(name, partner)| name == server && partner.as_str() == frontend)
        };

        f(&auto::Candidates {
            usable: &usable,
            up: &up,
        })
    }
}

pub(crate) fn next_rebalance_step(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
) -> Option<v1::Network> {
    let written = cluster.written.as_ref()?;
    let network = cluster.network.as_ref()?;
    Availability::of(cluster, sessions, pools).with_candidates(written, |candidates| {
        auto::next_step(written, network.to_wire(), candidates)
    })
}

/// Whether a frontend's session may assign leases and has loaded all leases of a relationship that it `joined` at this
/// index. It acknowledges nothing until it has.
fn is_ready_partner(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    frontend: &FrontendId,
    joined: LogIndex,
) -> bool {
    let epoch = sessions.current(frontend);
    epoch
        .and_then(|epoch| sessions.get(&epoch))
        .is_some_and(|it| it.acked_index >= joined && may_extend(cluster, sessions, pools, it))
}
