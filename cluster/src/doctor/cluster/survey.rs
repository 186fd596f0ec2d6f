//! The facts about a cluster: what each store node says, and what the leader says of frontends and pools.

use std::collections::BTreeSet;

use futures::future::join_all;
use leasehold_proto::identity::Role;
use leasehold_proto::process::unix_ms;
use leasehold_proto::v1;

use crate::admin::connect::{AdminError, StoreAccess};
use crate::doctor::node::reach;
use crate::exit::{ExitKind, Failure};

/// What one store node knows by itself.
#[derive(Clone, Debug, Default)]
pub(super) struct Answer {
    pub(super) address: String,
    pub(super) status: v1::StatusAnswer,
    pub(super) nodes: Vec<v1::StoreNodeInfo>,
    /// This machine's time of day before the status was asked for, and when it had come.
    pub(super) between_unix_ms: (u64, u64),
}

/// An address at which nobody answered.
#[derive(Clone, Debug)]
pub(super) struct Silent {
    pub(super) address: String,
    pub(super) why: String,
    pub(super) remedy: String,
    pub(super) kind: ExitKind,
}

#[derive(Debug)]
pub(super) struct Survey {
    /// One for each node.
    pub(super) answers: Vec<Answer>,
    pub(super) silent: Vec<Silent>,
    /// Empty if the leader did not list them. They only make remedies more exact.
    pub(super) frontends: Vec<v1::FrontendInfo>,
    pub(super) pools: Result<v1::ListPoolsAnswer, String>,
}

impl Survey {
    /// Asks the nodes of the profile, and then the members that were not among them.
    pub(super) async fn gather(access: &StoreAccess) -> Self {
        let pools = Err("no leader is reachable".to_owned());
        let mut survey = Self { answers: Vec::new(), silent: Vec::new(), frontends: Vec::new(), pools };
        survey.ask_all(access, access.addresses().iter().cloned().collect()).await;
        let members = survey.best().map(|best| best.nodes.as_slice()).unwrap_or_default();
        let unasked = members.iter().filter(|member| {
            survey.answer_of(&member.name).is_none() && !access.addresses().contains(&member.address)
        });
        let unasked = unasked.map(|member| member.address.clone()).collect();
        survey.ask_all(access, unasked).await;
        if let Some(leader) = survey.leader().map(|leader| only(access, &leader.address)) {
            let request = v1::ListFrontendsRequest { stale: true };
            let frontends = leader.call(async |mut store| store.list_frontends(request).await).await;
            survey.frontends = frontends.map(|answer| answer.frontends).unwrap_or_default();
            let request = v1::ListPoolsRequest { stale: true };
            let pools = leader.call(async |mut store| store.list_pools(request).await).await;
            survey.pools = pools.map_err(|error| why(&error));
        }
        survey
    }

    async fn ask_all(&mut self, access: &StoreAccess, addresses: BTreeSet<String>) {
        let answers = addresses.into_iter().map(|address| async move {
            match ask(access, &address).await {
                Ok(answer) => Ok(answer),
                Err(error) => Err(diagnose(access, address, error).await),
            }
        });
        for answer in join_all(answers).await {
            match answer {
                Ok(answer) if self.answer_of(&answer.status.node).is_some() => {}
                Ok(answer) => self.answers.push(answer),
                Err(silent) => self.silent.push(silent),
            }
        }
    }

    pub(super) fn answer_of(&self, node: &str) -> Option<&Answer> {
        self.answers.iter().find(|answer| answer.status.node == node)
    }

    /// The node that leads in the latest term. One that is cut off may believe that it still leads in an earlier one.
    pub(super) fn leader(&self) -> Option<&Answer> {
        let term = self.answers.iter().map(|answer| answer.status.term).max()?;
        self.answers.iter().find(|answer| answer.leads() && answer.status.term == term)
    }

    /// The leader, or else the node that knows most.
    pub(super) fn best(&self) -> Option<&Answer> {
        self.leader().or_else(|| self.answers.iter().max_by_key(|answer| answer.status.applied_index))
    }
}

impl Answer {
    pub(super) fn warnings(&self) -> Vec<v1::Warning> {
        v1::Warning::received(&self.status.coded_warnings, &self.status.warnings).collect()
    }

    pub(super) fn leads(&self) -> bool {
        self.status.node == self.status.leader
    }

    /// The members, and with `with_frontends` the frontends of the network, each with what it told this node.
    pub(super) fn processes(&self, with_frontends: bool) -> Vec<(&str, Option<&v1::ProcessInfo>)> {
        let partners = self.status.relationships.iter().flat_map(|r| [&r.primary, &r.secondary]);
        let frontends =
            partners.filter(|name| with_frontends && !name.is_empty()).map(|name| (Role::Frontend, name));
        let all: BTreeSet<_> =
            self.nodes.iter().map(|node| (Role::Store, &node.name)).chain(frontends).collect();
        all.into_iter().map(|(role, name)| (name.as_str(), self.said_by(role, name))).collect()
    }

    pub(super) fn said_by(&self, role: Role, name: &str) -> Option<&v1::ProcessInfo> {
        let mut heard = self.status.processes.iter();
        heard.find(|process| process.role == role.as_str() && process.name == name)?.info.as_ref()
    }
}

fn only(access: &StoreAccess, address: &str) -> StoreAccess {
    StoreAccess::new(vec![address.to_owned()], access.security().clone()).staying()
}

async fn ask(access: &StoreAccess, address: &str) -> Result<Answer, AdminError> {
    let node = only(access, address);
    let request = v1::ListStoreNodesRequest { stale: true };
    let nodes = node.call(async |mut store| store.list_store_nodes(request).await).await?.nodes;
    let before = unix_ms();
    let status = node.call(async |mut store| store.status(v1::StatusRequest { stale: true }).await).await?;
    Ok(Answer { address: address.to_owned(), status, nodes, between_unix_ms: (before, unix_ms()) })
}

/// `AdminError` keeps only the text of a connection error, so this reconnects to find the cause.
async fn diagnose(access: &StoreAccess, address: String, error: AdminError) -> Silent {
    let probed = reach::probe(access.security(), &address, access.expected()).await;
    let remedy = probed.map_or_else(|| reach::remedy(&address, None), |(_, remedy)| remedy);
    Silent { address, why: why(&error), remedy, kind: Failure::from(error).kind }
}

/// The reason alone: only one node was asked.
fn why(error: &AdminError) -> String {
    match error {
        AdminError::Unreachable { tried } | AdminError::Unable { tried } => {
            let last = tried.last().map_or("", String::as_str);
            last.split_once(": ").map_or(last, |(_, why)| why).to_owned()
        }
        other => other.to_string(),
    }
}
