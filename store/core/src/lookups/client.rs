//! What the store already knows about a client that is being looked up.

use leasehold_model::host::Host;
use leasehold_model::identity::Identity;
use leasehold_model::lookup::{AnswerKeys, login_of};
use leasehold_model::network::{Link, Network};
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;

use super::answer;
use crate::machine::Machine;

/// Bounds the work for a User-Name that many clients share.
const PER_USER_MAX: usize = 16;

pub(super) struct Client<'m> {
    pub(super) machine: &'m Machine,
    pub(super) network: &'m Network,
    link: &'m Link,
    pub(super) query: v1::HostQuery,
    pub(super) keys: AnswerKeys,
    /// The answer that applies to it, which may have been given for another router on its line.
    pub(super) stored: Option<&'m Host>,
}

impl<'m> Client<'m> {
    /// `None` if its link is gone.
    pub(super) fn new(machine: &'m Machine, query: &v1::HostQuery) -> Option<Self> {
        let network = machine.network()?;
        let link = network.link_named(&query.link)?;
        let keys = AnswerKeys::of_client(link, Identity::of_query(query))?;
        Some(Self {
            machine,
            network,
            link,
            query: query.clone(),
            stored: machine.answer(&keys).map(AsRef::as_ref),
            keys,
        })
    }

    /// The stored answer, if it was given for this router. A line keeps its answer if another router is refused on it.
    pub(super) fn own_answer(&self) -> Option<&'m Host> {
        self.stored.filter(|host| {
            host.answer()
                .is_some_and(|answer| answer.duid == self.query.duid)
        })
    }

    /// What the client was given when this RADIUS user logged in. `None` if no such answer is stored.
    pub(super) fn answer_of_session(&self, user: &[u8]) -> Option<v1::Host> {
        // Answers that were stored in log format 5 lack the name in the request.
        let may_be_users = |host: &&Host| {
            let radius = host.answer().and_then(|answer| answer.radius.as_ref());
            login_of(host) == Some(user) || radius.is_none_or(|radius| radius.login.is_none())
        };
        if let Some(stored) = self.stored.filter(may_be_users) {
            return Some(answer::as_given(stored));
        }

        // The client has moved, or changed its DUID.
        let mut others = self.machine.answers_with_login(user).take(PER_USER_MAX);
        let other = others.find(|host| answer::is_for(self.machine, host, &self.query))?;
        Some(answer::as_given(other))
    }

    /// The client's own leases that have an accounting session, which may count against this user's limit.
    pub(super) fn open_sessions(&self, user: &[u8]) -> Vec<Prefix> {
        let hooks = self.machine.hooks();
        let client = Identity::of_query(&self.query);
        let mut leases = answer::pool_leases_of(self.machine, self.link, &self.query);

        let of_user = hooks.sessions_with_login(user).take(PER_USER_MAX);
        for lease in of_user.filter_map(|prefix| self.machine.accounted_lease(prefix)) {
            let holder = Identity::of(&lease.binding, lease.extra.as_ref());
            let is_on_line = lease.binding.link == self.link.id
                && holder.is_same_subscriber(client, self.link.identify_by.as_deref());
            if is_on_line || holder.is_same_router(client) {
                leases.push(lease);
            }
        }

        leases.retain(|lease| {
            hooks
                .iter()
                .any(|(id, _)| hooks.session(id, lease.prefix).is_some())
        });
        leases.iter().map(|lease| lease.prefix).collect()
    }
}
