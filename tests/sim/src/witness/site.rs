//! Two machines, their witness, and the faults that strike them.
//!
//! The faults stay outside the two windows that docs/design/safety.md#the-witness states.

use std::collections::BTreeMap;

use leasehold_proto::v1::RaftWitnessReport;
use leasehold_store_core::witness::{IoError, Partner, Record};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::Counts;

const EVENTS_SHOWN: usize = 30;

type Objects = BTreeMap<String, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Membership {
    Pair(u64),
    Alone,
    Learner,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Disk {
    pub(super) membership: Membership,
    /// The number of addresses in the log.
    assigned: u64,
    pub(super) record: Option<Record>,
}

#[derive(Clone, Debug)]
pub(super) enum Request {
    Create(String),
    Read,
    Delete,
}

pub(super) struct Machine {
    /// When the process started, if it is running.
    pub(super) boot: Option<u64>,
    pub(super) disk: Disk,
    pub(super) report: Option<RaftWitnessReport>,
    /// When the last round that succeeded began.
    pub(super) last_round: u64,
    image: Option<(u64, Disk)>,
    reaches_witness: bool,
    /// What the machine sees in place of a share that it has not mounted.
    unmounted: Option<Objects>,
}

/// Each run has one kind of data loss or mistake, besides crashes, partitions and an emptied witness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flavour {
    MachineImages,
    WitnessSnapshots,
    UnmountedShare,
    UnconditionalWrites,
    Operator,
}

pub(super) struct Site {
    pub(super) rng: SmallRng,
    pub(super) now: u64,
    pub(super) machines: [Machine; 2],
    pub(super) counts: Counts,
    flavour: Flavour,
    is_connected: bool,
    objects: Objects,
    snapshot: Option<(u64, Objects)>,
    /// A request that has timed out, and may still arrive.
    late: Option<(String, Request)>,
    /// The operator's takeover is safe only if the partner stays off until the witness has learnt of it.
    overridden: Option<(usize, u64)>,
    assigned: u64,
    events: Vec<String>,
}

impl Site {
    pub(super) fn new(seed: u64) -> Self {
        let flavours = [
            Flavour::MachineImages,
            Flavour::MachineImages,
            Flavour::WitnessSnapshots,
            Flavour::UnmountedShare,
            Flavour::UnconditionalWrites,
            Flavour::Operator,
        ];
        let mut rng = SmallRng::seed_from_u64(seed);
        let machine = || Machine {
            boot: Some(0),
            disk: Disk {
                membership: Membership::Pair(0),
                assigned: 0,
                record: None,
            },
            report: None,
            last_round: 0,
            image: None,
            reaches_witness: true,
            unmounted: None,
        };

        Self {
            flavour: flavours[rng.random_range(0..flavours.len())],
            rng,
            now: 0,
            machines: [machine(), machine()],
            counts: Counts::default(),
            is_connected: true,
            objects: Objects::new(),
            snapshot: None,
            late: None,
            overridden: None,
            assigned: 0,
            events: Vec::new(),
        }
    }

    /// Lets one thing happen, and returns the machine that runs next.
    pub(super) fn step(&mut self) -> Result<usize, String> {
        self.now += 1;
        let at = self.rng.random_range(0..2);

        match self.rng.random_range(0..1000) {
            0..100 => self.assign(at)?,
            100..115 => self.replicate(at),
            115..125 => self.repair(at),
            125..128 => self.inject(at),
            128..134 => self.inject_by_flavour(at),
            _ => {}
        }
        Ok(at)
    }

    fn note(&mut self, what: impl std::fmt::Display) {
        self.events.push(format!("{:>5} {what}", self.now));
    }

    fn can_talk(&self) -> bool {
        self.is_connected && self.machines.iter().all(|machine| machine.boot.is_some())
    }

    fn has_quorum(&self) -> bool {
        let [one, other] = self.machines.each_ref().map(|machine| &machine.disk);
        self.can_talk()
            && matches!(one.membership, Membership::Pair(_))
            && (one.membership, one.assigned) == (other.membership, other.assigned)
    }

    fn assign(&mut self, at: usize) -> Result<(), String> {
        let machine = &self.machines[at];
        let address = machine.disk.assigned;
        let voters = match machine.disk.membership {
            Membership::Alone if machine.boot.is_some() => at..at + 1,
            _ if self.has_quorum() => 0..2,
            _ => return Ok(()),
        };

        if address < self.assigned {
            let first = self.events.len().saturating_sub(EVENTS_SHOWN);
            return Err(format!(
                "address {address} is assigned twice, by machine {at} ({:?}):\n{}",
                self.flavour,
                self.events[first..].join("\n")
            ));
        }

        self.assigned += 1;
        for machine in &mut self.machines[voters] {
            machine.disk.assigned += 1;
        }
        Ok(())
    }

    /// Brings the other node up to date, and promotes it if it is a learner.
    fn replicate(&mut self, at: usize) {
        let own = self.machines[at].disk.clone();
        let other = self.machines[1 - at].disk.clone();
        let membership = match (own.membership, other.membership) {
            _ if !self.can_talk() || own.assigned < other.assigned => return,
            (_, Membership::Alone) | (Membership::Learner, _) => return,
            (Membership::Pair(own), Membership::Pair(other)) if own < other => return,
            (Membership::Alone, _) => Membership::Pair(self.now),
            (pair, _) => pair,
        };

        for machine in &mut self.machines {
            machine.disk.membership = membership;
            machine.disk.assigned = own.assigned;
        }
    }

    pub(super) fn renew_pair(&mut self) {
        if self.has_quorum() {
            for machine in &mut self.machines {
                machine.disk.membership = Membership::Pair(self.now);
            }
        }
    }

    fn repair(&mut self, at: usize) {
        let is_kept_off = self
            .overridden
            .is_some_and(|(by, when)| by != at && self.machines[by].last_round <= when);
        let machine = &mut self.machines[at];

        match self.rng.random_range(0..4) {
            0 => self.is_connected = true,
            1 => machine.reaches_witness = true,
            _ if machine.boot.is_none() && !is_kept_off => machine.boot = Some(self.now),
            _ => {}
        }
    }

    fn inject(&mut self, at: usize) {
        let fault = self.rng.random_range(0..8);
        match fault {
            0 | 1 => self.stop(at),
            2 | 3 => self.is_connected = false,
            4 => self.machines[at].reaches_witness = false,
            5 if self.flavour != Flavour::Operator => self.objects.clear(),
            6 if self.has_quorum() => {
                self.machines[1 - at].disk.membership = Membership::Alone;
                self.machines[at].disk.membership = Membership::Learner;
                self.stop(at);
            }
            _ => {
                if let Some((name, request)) = self.late.take() {
                    self.apply(at, &name, request);
                }
            }
        }
        self.note(format_args!("fault {fault} on machine {at}"));
    }

    fn stop(&mut self, at: usize) {
        self.machines[at].boot = None;
        self.machines[at].report = None;
    }

    fn inject_by_flavour(&mut self, at: usize) {
        match self.flavour {
            Flavour::MachineImages => self.use_image(at),
            Flavour::WitnessSnapshots => self.use_snapshot(),
            // The share is mounted, or not, when the machine starts.
            Flavour::UnmountedShare if self.machines[at].boot.is_none() || self.now < 200 => {
                self.machines[at].unmounted = self.rng.random_bool(0.5).then(Objects::new);
            }
            Flavour::Operator => self.take_over_without_witness(at),
            _ => {}
        }
    }

    /// Takes an image of one of two voters, or reverts to it once the node has completed a round since.
    fn use_image(&mut self, at: usize) {
        let is_current = self.machines[at].disk.assigned == self.assigned;
        let other = &self.machines[1 - at].disk;
        let has_other_copy = other.assigned == self.assigned;

        let machine = &mut self.machines[at];
        match machine.image.take() {
            // If both nodes lose entries, only frontends can tell.
            Some((taken, disk)) if machine.last_round > taken && has_other_copy => {
                machine.disk = disk;
                self.stop(at);
                self.counts.reverted_machines += 1;
                self.note(format_args!("machine {at} is reverted to {taken}"));
            }
            None if is_current && matches!(machine.disk.membership, Membership::Pair(_)) => {
                machine.image = Some((self.now, machine.disk.clone()));
            }
            image => machine.image = image,
        }
    }

    /// Takes a snapshot of the witness, or reverts to it once both nodes have completed a round since.
    fn use_snapshot(&mut self) {
        let rounds = self.machines.each_ref().map(|machine| machine.last_round);
        match self.snapshot.take() {
            Some((taken, objects)) if rounds.iter().all(|began| *began > taken) => {
                self.objects = objects;
                self.counts.reverted_witnesses += 1;
                self.note(format_args!("the witness is reverted to {taken}"));
            }
            None => self.snapshot = Some((self.now, self.objects.clone())),
            snapshot => self.snapshot = snapshot,
        }
    }

    fn take_over_without_witness(&mut self, at: usize) {
        let own = self.machines[at].disk.clone();
        let other = &self.machines[1 - at];
        let Membership::Pair(pair) = own.membership else {
            return;
        };

        // The command refuses if it finds the other node's claim. The operator knows of one that it cannot find.
        let is_claimed = self.objects.contains_key(&format!("{pair}.claim"));
        let is_confirmed = own
            .record
            .as_ref()
            .is_some_and(|it| it.pair == pair.to_string());
        let is_lost = other.boot.is_none() && other.disk.membership == own.membership;
        if is_lost && is_confirmed && !is_claimed {
            self.late = None;
            self.overridden = Some((at, self.now));
            self.take_over(at, &own);
        }
    }

    /// Usually for a reason, but a node can also be wrong about its partner.
    pub(super) fn suspects_partner(&mut self, at: usize) -> bool {
        let hears_of_more = self.machines[1 - at].disk.assigned > self.machines[at].disk.assigned;
        let chance = match self.can_talk() {
            true if hears_of_more => 0.0,
            true => 0.03,
            false => 0.5,
        };
        self.rng.random_bool(chance)
    }

    /// Restarts the node, as the only voter if its log is still as it was.
    pub(super) fn take_over(&mut self, at: usize, inspected: &Disk) {
        let disk = &mut self.machines[at].disk;
        if (disk.membership, disk.assigned) == (inspected.membership, inspected.assigned) {
            disk.membership = Membership::Alone;
            self.counts.takeovers += 1;
            self.note(format_args!("machine {at} takes over"));
        }

        self.stop(at);
        self.machines[at].boot = Some(self.now);
    }

    pub(super) fn ask_partner(&self, at: usize, pair: &str) -> Option<Partner> {
        let other = &self.machines[1 - at];
        let is_same_pair =
            matches!(other.disk.membership, Membership::Pair(id) if id.to_string() == pair);
        self.can_talk().then(|| Partner {
            is_caught_up: self.machines[at].disk.assigned >= other.disk.assigned,
            report: other.report.clone().filter(|_| is_same_pair),
        })
    }

    /// Returns the object's previous content.
    pub(super) fn send(
        &mut self,
        at: usize,
        name: &str,
        request: Request,
    ) -> Result<Option<String>, IoError> {
        let timeout = Err(IoError("timeout".to_owned()));
        if !self.machines[at].reaches_witness {
            return timeout;
        }

        match self.rng.random_range(0..200) {
            0 => {
                self.apply(at, name, request);
                timeout
            }
            1 if self.flavour != Flavour::UnmountedShare => {
                self.late = Some((name.to_owned(), request));
                timeout
            }
            _ => Ok(self.apply(at, name, request)),
        }
    }

    fn apply(&mut self, at: usize, name: &str, request: Request) -> Option<String> {
        let unmounted = self.machines[at].unmounted.as_mut();
        let objects = unmounted.unwrap_or(&mut self.objects);

        match request {
            Request::Delete => objects.remove(name),
            Request::Create(text)
                if !objects.contains_key(name) || self.flavour == Flavour::UnconditionalWrites =>
            {
                objects.insert(name.to_owned(), text);
                None
            }
            Request::Create(_) | Request::Read => objects.get(name).cloned(),
        }
    }
}
