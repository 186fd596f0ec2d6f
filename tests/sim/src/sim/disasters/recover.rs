//! The operator's response to a disaster. It runs the planner of `leasehold recover`, follows its advice, and confirms
//! only true statements.

use super::Loss;
use crate::sim::clock::secs;
use crate::sim::store::Image;
use crate::sim::world::{Event, World, trace};
use leasehold_proto::types::{ClusterId, FrontendId};
use leasehold_proto::v1;
use leasehold_store_core::machine::{Machine, RestoreOptions};
use leasehold_store_core::recovery::{
    Node, Options, Plan, Refusal, Restore, Source, Survey, diagnose, plan_restore,
};
use rand::RngExt;
use std::collections::BTreeSet;
use std::time::Duration;

const CLUSTER: &str = "sim";

impl World {
    /// Restores the cluster from an export that has every committed entry, as `store --restore --same-network` does.
    pub(in crate::sim) fn restore_from_export(&mut self) {
        self.record_unreported();
        let image = self.image_of(&self.store.reference);
        self.disasters.incarnation_max = self.store.reference.newest_epoch().incarnation() + 1;
        let options = RestoreOptions {
            same_network: true,
            ..Default::default()
        };
        self.restore_cluster(&image, self.disasters.incarnation_max, options);
    }

    /// Restores the cluster as the planner decides.
    pub(in crate::sim) fn recover(&mut self) {
        let Some(loss) = self.disasters.loss.take() else {
            return;
        };
        self.count_frontends();
        let (plan, image) = match self.plan_recovery(&loss) {
            Ok(planned) => planned,
            Err(why) => return self.fail(format!("`recover` does not restore the cluster: {why}")),
        };
        trace!(self, "the operator carries out {plan:?}");
        if self.is_loss_unreported() {
            self.disasters
                .exceptions
                .known_reverted
                .insert(self.store.history);
        }

        // Frontends of different clusters are evidence in themselves.
        let sessions = self.disasters.hellos.values().flatten();
        let clusters: BTreeSet<_> = sessions.map(|session| session.cluster.0).collect();
        self.disasters.exceptions.forgotten = if clusters.len() > 1 {
            0..0
        } else {
            image.position.history + 1..self.store.history
        };

        let source = image.machine();
        let mut incarnation = u16::try_from(plan.incarnation).expect("a run has a few restores");
        if self.plan.secret().is_some() {
            // Clients would ignore the replay values of an incarnation that is used twice.
            incarnation = incarnation.max(self.disasters.incarnation_max + 1);
        }
        // A reverted store has written new entries on top of old leases.
        let is_reverted = image.position.history == self.store.history;
        let same_network =
            !is_reverted && self.disasters.changed_at < image.saved_at() && self.rng.random();

        let is_repeated =
            self.disasters.restored_from.replace(image.position) == Some(image.position);
        self.counts.restores_of_same_backup += u64::from(is_repeated && source.cluster().is_some());
        self.counts.restores_with_same_network += u64::from(same_network);
        self.disasters.incarnation_max = self.disasters.incarnation_max.max(incarnation);
        let predecessors = plan.predecessors(ClusterId::from_random(self.rng.random()).0);
        let predecessors = predecessors.into_iter().map(ClusterId).collect();
        let age = Some(self.age_of(&image));
        self.restore_cluster(
            &image,
            incarnation,
            RestoreOptions {
                same_network,
                predecessors,
                age,
                ..Default::default()
            },
        );
        // Commands that are still queued would always arrive before the handover.
        if self.rng.random_bool(0.8) {
            self.operator.pending.clear();
        }
        self.admit_newcomer();
        self.after(
            secs(60),
            Event::RestoreCheck {
                history: self.store.history,
            },
        );
    }

    /// Whether only the operator knows of the loss.
    fn is_loss_unreported(&self) -> bool {
        self.store.reference.cluster().is_some() && self.store.reference.data_loss().is_empty()
    }

    /// Runs the planner until it agrees to a restore. Returns that, and the data that it has chosen.
    fn plan_recovery(&self, loss: &Loss) -> Result<(Restore, Image), String> {
        let running = &self.store.reference;
        let is_running = running.cluster().is_some();
        let mut data = if is_running {
            Some(self.image_of(running))
        } else {
            loss.survivor.clone()
        };
        let mut backup = self.disasters.backup.clone();
        let options = Options {
            reverted: self.is_loss_unreported(),
            ..Options::default()
        };
        loop {
            let survey = self.survey(data.as_ref(), is_running);
            let mut sources: Vec<Source> = backup
                .iter()
                .map(|image| self.source(image, true))
                .collect();
            let plan = diagnose(&survey, &sources, &options)
                .transpose()
                .unwrap_or_else(|| {
                    sources.extend(data.iter().map(|image| self.source(image, false)));
                    plan_restore(&survey, &sources, &options)
                });
            match plan {
                Ok(Plan::Restore(plan)) => {
                    let image = plan
                        .source
                        .and_then(|index| backup.into_iter().chain(data).nth(index));
                    return Ok((plan, image.unwrap_or_default()));
                }
                Err(Refusal::UnrelatedBackup(_) | Refusal::OtherSite(_)) if backup.is_some() => {
                    backup = None
                }
                Err(Refusal::OtherSite(_)) if data.is_some() => data = None,
                other => return Err(format!("{other:?}")),
            }
        }
    }

    /// What the nodes report. Unless their cluster is running, at most the first has `data`.
    pub(super) fn survey(&self, data: Option<&Image>, is_running: bool) -> Survey {
        let member = |raft_id| v1::StoreNodeInfo {
            name: format!("node-{raft_id}"),
            raft_id,
            ..Default::default()
        };
        let members: Vec<_> = (1..=self.store.nodes.len() as u64).map(member).collect();
        let hellos = self.disasters.hellos.iter().map(|(frontend, session)| {
            let previous = session.as_ref().map(Into::into);
            let saved = self.disasters.saved.get(frontend).and_then(Option::as_ref);
            let hello = v1::Hello {
                saved: saved.map(|saved| Box::new(saved.into())),
                frontend: frontend.to_string(),
                previous,
                knows_hosts: true,
                ..Default::default()
            };
            v1::SeenHello {
                hello: Some(hello),
                ..Default::default()
            }
        });

        let machine = data.map(Image::machine);
        let mut survey = Survey::default();
        for member in &members {
            let mut node = Node::default();
            let is_first = survey.nodes.is_empty();
            node.info.name = member.name.clone();
            node.info.cluster = CLUSTER.to_owned();
            node.info.hellos = hellos.clone().collect();
            if (is_running || is_first)
                && let Some(machine) = &machine
            {
                describe(&mut node, machine, member.raft_id, is_running && is_first);
                node.info.members.clone_from(&members);
            }
            survey.nodes.push(node);
        }

        survey
    }

    fn source(&self, image: &Image, is_backup: bool) -> Source {
        let machine = image.machine();
        let header = v1::ExportHeader {
            cluster: CLUSTER.to_owned(),
            cluster_id: machine.cluster_id().0,
            incarnation: incarnation_of(&machine),
            applied_index: machine.applied().0,
            cluster_time_ms: machine.time().as_millis(),
            ..Default::default()
        };
        let name = format!("{:?}", image.position);
        let age = Some(self.age_of(image));
        Source::new(name, is_backup, header, age, machine.rows().collect())
            .expect("a machine wrote these rows")
    }

    fn age_of(&self, image: &Image) -> Duration {
        Duration::from_nanos(self.now - image.saved_at())
    }

    fn count_frontends(&mut self) {
        for processes in self.fronts.chunks(2) {
            match self.disasters.hellos.get(&processes[0].id) {
                _ if processes.iter().all(|front| !front.up) => {
                    self.counts.restores_frontend_lost += 1
                }
                Some(Some(_)) => self.counts.restores_frontend_alive += 1,
                Some(None) => self.counts.restores_frontend_restarted += 1,
                None => self.counts.restores_frontend_unreachable += 1,
            }
        }
    }
}

fn incarnation_of(machine: &Machine) -> u32 {
    machine
        .cluster()
        .map_or(0, |(_, incarnation)| incarnation.into())
}

/// Fills in what a node with this state reports to `recover`.
fn describe(node: &mut Node, machine: &Machine, raft_id: u64, is_leader: bool) {
    let cluster_id = machine.cluster_id().0;
    let index = machine.applied().0;
    let incarnation = incarnation_of(machine);
    node.info.state = Some(v1::NodeState {
        raft_id,
        cluster_id,
        incarnation,
        applied_index: index,
        last_index: index,
        is_leader,
    });
    node.info.predecessors = machine.predecessors().iter().map(|id| id.0).collect();
    for seen in &mut node.info.hellos {
        let name = seen.hello.as_ref().map(|hello| hello.frontend.as_str());
        let frontend = name.and_then(|name| FrontendId::new(name).ok());
        seen.unlisted = frontend.is_some_and(|frontend| !machine.is_configured(&frontend));
    }
    node.info.restored_index = machine.restored_index().0;
    node.status = v1::StatusAnswer {
        cluster_id,
        cluster_time_ms: machine.time().as_millis(),
        network_version: machine.network().map_or(0, |network| network.version),
        lost_leases_until_ms: machine.old_promises_until().as_millis(),
        data_loss: machine.data_loss().iter().map(Into::into).collect(),
        frontends_handed_over: machine
            .frontends_handed_over()
            .map(ToString::to_string)
            .collect(),
        ..Default::default()
    };
}
