//! Lists lookups, warns about their problems, and refreshes or forgets one client's answer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use leasehold_model::host::{Host, HostKey};
use leasehold_model::identity::Identity;
use leasehold_model::lookup::{AnswerKeys, describe_client};
use leasehold_model::network::{Link, Network};
use leasehold_model::search::Needle;
use leasehold_proto::lease::{Lease, LeaseExtra, LeaseState};
use leasehold_proto::reconfigure::{ReconfigureMessage, ReconfigureScope};
use leasehold_proto::types::Duid;
use leasehold_proto::v1::{self, LookupOutcome, Warning, WarningCode};
use leasehold_store_core::lookups::{LookupResult, answer};
use leasehold_store_core::machine::{Command, Machine, Outcome};
use tokio::sync::oneshot;
use tonic::Status;

use super::matches::Matches;
use super::search::TEXT_LEN_MAX;
use super::{AdminService, errors, lease_loss};
use crate::clock;
use crate::replica::Replica;
use crate::replica::lookups::{LookupQueue, SharedQueue};
use crate::search::Record;

/// How long a failure or an invalid answer is reported.
const SHOWN_FOR: Duration = Duration::from_secs(600);
/// Enough for the records of one client on several links.
const MATCHES_MAX: usize = 100;

impl Replica {
    pub(super) fn lookup_infos(&self) -> Vec<v1::LookupInfo> {
        self.node_file
            .lookups
            .values()
            .map(|queue| self.lookup_info(&queue.lock()))
            .collect()
    }

    fn lookup_info(&self, queue: &LookupQueue) -> v1::LookupInfo {
        let mut info = queue.info.clone();
        info.links = self.links_of(&info.name).count() as u64;
        info.answers = self.answers_of(&info.name);
        info.pending = queue.pending() as u64;
        info.removals_held = queue.removals.held() as u64;

        if let Some((failure, at)) = &queue.failure
            && clock::now() < *at + SHOWN_FOR
        {
            info.problem.clone_from(&failure.reason);
        } else if info.answers >= info.answers_limit && self.manager.is_leading() {
            info.problem = format!(
                "it has {} answers, which is its `answers_limit`",
                info.answers
            );
        }
        info
    }

    pub(super) fn lookup_warnings(&self) -> Vec<Warning> {
        let mut warnings = Vec::new();
        for (name, queue) in &self.node_file.lookups {
            let queue = queue.lock();
            let problem = self.lookup_info(&queue).problem;
            if !problem.is_empty() {
                warnings.push(Warning::new(
                    WarningCode::LookupFailing,
                    format!("lookup {name} is failing: {problem}"),
                ));
            }

            if let held @ 1.. = queue.removals.held() {
                let text = format!(
                    "lookup {name} is refusing many known clients, or omitting their addresses; answers kept: {held}"
                );
                warnings.push(Warning::new(WarningCode::LookupRemovalsHeld, text));
            }

            if let Some((at, why)) = &queue.invalid
                && clock::now() < *at + SHOWN_FOR
            {
                let text = format!("lookup {name} gave an invalid answer for {why}");
                warnings.push(Warning::new(WarningCode::LookupAnswerInvalid, text));
            }
        }
        warnings
    }

    fn lacks_lookup<'l>(&self, link: &'l Link) -> Option<&'l str> {
        link.lookup
            .as_ref()
            .map(|lookup| &*lookup.name)
            .filter(|name| !self.node_file.lookups.contains_key(*name))
    }

    /// Refuses a network in which a link starts to use an unknown lookup, since none of its new clients would be served.
    pub(super) fn check_lookups(&self, new: &Network) -> Vec<String> {
        let mut reasons = Vec::new();
        for link in &new.links {
            let old = || {
                self.machine
                    .network()?
                    .link_named(&link.name)?
                    .lookup
                    .as_ref()
            };
            if let Some(name) = self.lacks_lookup(link)
                && old().is_none_or(|old| old.name != name)
            {
                reasons.push(format!(
                    "link `{}`: lookup: the leader has no [[lookup]] named `{name}`; add it to every store node's \
                     file and run `systemctl reload leasehold-store`",
                    link.name
                ));
                break;
            }
        }
        reasons
    }
}

/// The answers that a new network removes or makes invalid, each with what that costs its client.
pub(super) fn displaced_answers<'a>(
    machine: &'a Machine,
    new: &'a Network,
) -> impl Iterator<Item = (&'a Host, String)> {
    let answers =
        answer::after(machine, answer::NAME_PREFIX).filter(|host| host.answer().is_some());
    answers.filter_map(move |host| Some((&**host, loss_of_answer(machine, new, host)?)))
}

/// What a new network costs the client of one answer, if anything.
fn loss_of_answer(machine: &Machine, new: &Network, host: &Host) -> Option<String> {
    let old_link = machine.network()?.link_named(host.key.link())?;
    let Some(link) = new
        .link_named(&old_link.name)
        .filter(|link| link.lookup.is_some())
    else {
        // The answer is removed together with its link or the link's lookup.
        let (_, loss) =
            lease_loss::displaced(machine, [host].into_iter(), [].into_iter()).next()?;
        return Some(loss);
    };

    for name in &host.settings().classes {
        if new.classes.iter().all(|class| class.name != *name) {
            return Some(format!(
                "the answer would become invalid, because it uses class `{name}`"
            ));
        }
    }

    if link.prefixes == old_link.prefixes {
        return None;
    }
    let error = host
        .fixed
        .iter()
        .find_map(|prefix| new.reservation_error(Some(link), *prefix))?;
    Some(format!("the answer would become invalid: {error}"))
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Refresh,
    Forget,
}

/// A client on a link that has a lookup.
struct Client {
    lookup: String,
    link: String,
    duid: Vec<u8>,
    key: HostKey,
    /// `None` for a client that is served in the link's class for unknown clients or its fallback class.
    answer: Option<(Arc<Host>, v1::HostQuery)>,
    accepts_reconfigure: bool,
}

fn accepts_reconfigure(lease: &Lease) -> bool {
    lease.state == LeaseState::Active && lease.extra.as_ref().is_some_and(LeaseExtra::reconfigure)
}

impl Client {
    /// Tells the client apart from others that match the same text.
    fn describe(&self) -> String {
        let link = &self.link;
        match (&self.answer, Duid::new(&self.duid)) {
            (Some((host, query)), _) => {
                format!(
                    "{} for {} on link {link}",
                    host.name,
                    describe_client(query)
                )
            }
            (None, Ok(duid)) => format!("{duid} on link {link}"),
            (None, Err(_)) => format!("a client on link {link}"),
        }
    }

    fn of_answer(machine: &Machine, host: &Arc<Host>) -> Option<Self> {
        let network = machine.network()?;
        let (query, keys) = answer::query_of(network, host)?;
        Some(Self {
            lookup: network
                .link_named(&query.link)?
                .lookup
                .as_ref()?
                .name
                .clone(),
            link: query.link.clone(),
            duid: query.duid.clone(),
            key: keys.pending(&query.duid),
            accepts_reconfigure: answer::leases_of(machine, host)
                .iter()
                .any(|lease| accepts_reconfigure(lease)),
            answer: Some((Arc::clone(host), query)),
        })
    }

    fn of_record(machine: &Machine, record: &Record) -> Option<Self> {
        let lease = match record {
            Record::Host(host) => return Self::of_answer(machine, host),
            Record::Lease(lease) if lease.state == LeaseState::Active => lease,
            _ => return None,
        };
        let link = machine.network()?.link(lease.binding.link)?;
        let duid = lease.binding.duid.as_bytes();

        let keys = AnswerKeys::of_client(link, Identity::of(&lease.binding, lease.extra.as_ref()))?;
        if let Some(host) = machine.answer(&keys) {
            return Self::of_answer(machine, host);
        }

        Some(Self {
            lookup: link.lookup.as_ref()?.name.clone(),
            link: link.name.clone(),
            duid: duid.to_vec(),
            key: keys.pending(duid),
            answer: None,
            accepts_reconfigure: accepts_reconfigure(lease),
        })
    }
}

impl AdminService {
    pub(super) async fn handle_confirm_lookup(
        &self,
        name: &str,
    ) -> Result<v1::ConfirmLookupAnswer, Status> {
        self.prepare_write().await?;

        let Some(queue) = self.lookup_queue(name) else {
            return Err(Status::not_found(
                "there is no such lookup; see `leasehold lookups`",
            ));
        };
        let clients = queue.lock().removals.confirm_held() as u64;
        Ok(v1::ConfirmLookupAnswer { clients })
    }

    fn lookup_queue(&self, name: &str) -> Option<SharedQueue> {
        self.replica.lock().node_file.lookups.get(name).cloned()
    }

    pub(super) async fn handle_lookup_client(
        &self,
        request: &v1::LookupClientRequest,
        action: Action,
    ) -> Result<v1::LookupClientAnswer, Status> {
        self.prepare_write().await?;
        let client = self.find_client(request).await?;

        // A request that is in flight may return what the system knew before the operator's change.
        self.await_lookup(&client, None).await;
        if let Some(queue) = self.lookup_queue(&client.lookup) {
            let mut queue = queue.lock();
            queue.results.forget(&client.key);
            if let Some((host, _)) = &client.answer
                && action == Action::Refresh
                && queue.outage().is_none()
            {
                queue.removals.confirm(host.name.clone());
            }
        }

        let mut response = v1::LookupClientAnswer {
            link: client.link.clone(),
            duid: client.duid.clone(),
            ..Default::default()
        };
        if let Some((host, query)) = &client.answer {
            response.host = host.name.to_string();
            response.changed = match action {
                Action::Refresh => {
                    let result = self.refresh(&client, query).await?;
                    response.set_outcome(result.outcome);
                    response.note = result.reason;
                    result.changed
                }
                Action::Forget => {
                    let change = v1::ChangeAnswers {
                        remove: vec![response.host.clone()],
                        ..Default::default()
                    };
                    self.propose(Command::ChangeAnswers(change)).await?;
                    true
                }
            };
        }

        if request.reconfigure
            && client.accepts_reconfigure
            && let Ok(duid) = Duid::new(&client.duid)
        {
            let command = Command::Reconfigure {
                target: ReconfigureScope::Client(duid),
                message: ReconfigureMessage::Renew,
            };
            response.reconfigured = matches!(
                self.propose(command).await?,
                Outcome::ReconfigureRequested { .. }
            );
        }
        Ok(response)
    }

    async fn find_client(&self, request: &v1::LookupClientRequest) -> Result<Client, Status> {
        if !(1..=TEXT_LEN_MAX).contains(&request.client.trim().len()) {
            return Err(Status::invalid_argument(format!(
                "the client must be 1 to {TEXT_LEN_MAX} bytes long"
            )));
        }

        let needle = Needle::new(&request.client);
        let mut matches = Matches::new(&self.replica, MATCHES_MAX);
        if let Some(prefix) = needle.prefix() {
            matches.add_overlapping(prefix);
        }
        matches.add_exact(&needle).await;

        let mut clients = BTreeMap::new();
        for (_, record) in matches.iter() {
            if let Some(client) = Client::of_record(&self.replica.lock().machine, record)
                && (request.link.is_empty() || request.link == client.link)
            {
                clients.insert(client.key.clone(), client);
            }
        }

        if clients.len() > 1 || matches.more {
            let described = Vec::from_iter(clients.values().map(Client::describe));
            let described =
                errors::name_list(&Vec::from_iter(described.iter().map(String::as_str)));
            return Err(Status::failed_precondition(format!(
                "several clients match; name one of them: {described}"
            )));
        }

        clients.into_values().next().ok_or_else(|| {
            Status::not_found(
                "no such client has a stored answer or a lease; it is looked up when it next sends a message",
            )
        })
    }

    /// Waits for the client's pending lookup. With a query, starts one if there is none.
    async fn await_lookup(
        &self,
        client: &Client,
        query: Option<&v1::HostQuery>,
    ) -> Option<LookupResult> {
        let (reply, result) = oneshot::channel();
        {
            let queue = self.lookup_queue(&client.lookup)?;
            let mut queue = queue.lock();
            let waiters = match query {
                Some(query) => queue.push(client.key.clone(), query.clone()),
                None => queue.waiters(&client.key),
            };
            waiters?.operators.push(reply);
        }
        result.await.ok()
    }

    async fn refresh(
        &self,
        client: &Client,
        query: &v1::HostQuery,
    ) -> Result<LookupResult, Status> {
        let problem = match self.await_lookup(client, Some(query)).await {
            None => "cannot be used now; see `leasehold lookups`".to_owned(),
            Some(LookupResult {
                outcome: LookupOutcome::Failed,
                reason,
                ..
            }) => format!("failed: {reason}"),
            Some(LookupResult {
                outcome: LookupOutcome::Invalid,
                reason,
                ..
            }) => {
                format!("gave an invalid answer: {reason}")
            }
            Some(result) => return Ok(result),
        };
        Err(Status::failed_precondition(format!(
            "the stored answer still applies, because lookup {} {problem}",
            client.lookup
        )))
    }
}
