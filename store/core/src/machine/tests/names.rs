//! The queue of DNS updates, and the changes of held leases that it follows.

use super::lab::{Lab, MCLT_SECS, address, network};
use crate::machine::Command;
use leasehold_proto::lease::{LeaseExtra, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::v1::UpdateState::{self, Done, Refused, Taken};
use leasehold_proto::v1::{self, NameUpdates};
use leasehold_proto::words::Epoch;
use std::ops::Bound;

const FORWARD: &str = "lab";
const REVERSE: &str = "8.b.d.0.1.0.0.2.ip6.arpa";

fn serving() -> (Lab, Epoch) {
    let zone =
        |name: &str| v1::Zone { name: name.into(), servers: vec!["[::1]:53".into()], key: String::new() };
    let names = v1::Names { update: NameUpdates::Both.into(), ..Default::default() };
    let mut lab = Lab::new();
    lab.configure(&v1::Network {
        names: Some(names),
        zones: [FORWARD, REVERSE].map(zone).into(),
        ..network()
    });
    let a = lab.open("a");
    lab.grant(a, 4);
    (lab, a)
}

fn with_name(update: LeaseUpdate, name: &str) -> LeaseUpdate {
    let name = Some(v1::NameState { fqdn: format!("{name}.lab"), flags: 1, dns_state: 0 });
    LeaseUpdate { extra: Some(LeaseExtra::new(None, false, name.as_ref())), ..update }
}

impl Lab {
    fn give_name(&mut self, epoch: Epoch, at: u16, client: u8, name: &str) {
        self.wait(1);
        self.tell(epoch, with_name(self.update(UpdateKind::Promise, address(at), client), name)).unwrap();
    }

    fn give_up(&mut self, epoch: Epoch, at: u16, client: u8) {
        let release = LeaseUpdate {
            base_version: self.index(),
            ..self.update(UpdateKind::Release, address(at), client)
        };
        self.tell(epoch, release).unwrap();
    }

    /// The result of the first update that waits for a zone.
    fn result(&self, zone: &str, state: UpdateState) -> v1::NameResult {
        let (address, _) = self.machine.names_waiting_for(zone).next().expect("an update waits");
        let job = self.machine.name_job(zone, address).unwrap();
        let v1::NameRow { address, version, removing, .. } = job.row;
        v1::NameResult {
            address,
            version,
            removing,
            reverse: job.is_reverse,
            state: state.into(),
            problem: String::new(),
        }
    }

    fn answer(&mut self, zone: &str, state: UpdateState) {
        self.apply(vec![Command::NameResults(vec![self.result(zone, state)])]);
    }

    /// Answers all updates, and lists them.
    fn updates(&mut self) -> Vec<String> {
        let mut sent = Vec::new();
        while let Some(zone) =
            [FORWARD, REVERSE].into_iter().find(|zone| self.machine.names_waiting_for(zone).next().is_some())
        {
            let (address, _) = self.machine.names_waiting_for(zone).next().unwrap();
            let job = self.machine.name_job(zone, address).unwrap();
            let (fqdn, removing) = job.subject();
            let kind = if zone == FORWARD { "AAAA" } else { "PTR" };
            sent.push(format!("{}{kind} {fqdn} {:x}", if removing { '-' } else { '+' }, address & 0xff));
            self.answer(zone, Done);
        }
        sent
    }
}

#[test]
fn dn_12_dn_17_a_renewal_sends_nothing_and_a_new_name_follows_the_removal_of_the_old() {
    let (mut lab, a) = serving();
    lab.give_name(a, 0x10, 1, "pc");
    assert_eq!(lab.machine.names_from(Bound::Unbounded).next().unwrap().ttl_secs, 600);
    assert_eq!(lab.updates(), ["+AAAA pc.lab 10", "+PTR pc.lab 10"]);
    lab.give_name(a, 0x10, 1, "pc");
    assert_eq!(lab.updates(), [""; 0]);
    ["one", "two", "new"].into_iter().for_each(|name| lab.give_name(a, 0x10, 1, name));
    assert_eq!(lab.updates(), ["-AAAA pc.lab 10", "+AAAA new.lab 10", "-PTR pc.lab 10", "+PTR new.lab 10"]);
}

#[test]
fn dn_14_dn_16_a_removal_outlives_the_lease_a_restart_and_a_late_result() {
    let (mut lab, a) = serving();
    lab.give_name(a, 0x10, 1, "pc");
    let late = lab.result(FORWARD, Done);
    lab.give_up(a, 0x10, 1);
    lab.acknowledge(a);
    lab.give_name(a, 0x10, 2, "next");
    let mut lab = lab.restarted();
    lab.apply(vec![Command::NameResults(vec![late])]);
    assert_eq!(lab.updates(), ["-AAAA pc.lab 10", "+AAAA next.lab 10", "-PTR pc.lab 10", "+PTR next.lab 10"]);
}

#[test]
fn dn_15_a_name_stays_while_a_frontend_that_is_not_heard_may_extend_its_lease() {
    let (mut lab, a) = serving();
    lab.give_name(a, 0x10, 1, "pc");
    lab.updates();
    lab.pass(u64::from(MCLT_SECS) + 20);
    assert_eq!((lab.state(address(0x10)), lab.updates()), (LeaseState::Expired, vec![]));
    lab.acknowledge(a);
    assert_eq!(lab.updates(), ["-AAAA pc.lab 10", "-PTR pc.lab 10"]);
    assert_eq!(lab.machine.name_counts(), Default::default());
}

#[test]
fn dn_15_a_fixed_lease_ends_once_every_session_was_heard_after_its_end() {
    let (mut lab, a) = serving();
    let host = v1::Host {
        name: "h".into(),
        duid: vec![0, 3, 0, 1, 1],
        fixed: vec![address(0x99).into()],
        ..Default::default()
    };
    lab.apply(vec![Command::PutHosts { hosts: vec![host], replace: false }]);
    let mut batch = lab.batch(a);
    let base_version = lab.machine.reservation(address(0x99)).unwrap().since;
    batch.fixed.push(with_name(
        LeaseUpdate { base_version, ..lab.update(UpdateKind::Promise, address(0x99), 1) },
        "h",
    ));
    assert_eq!(lab.send(batch).1.held.len(), 1);
    assert_eq!(lab.updates(), ["+AAAA h.lab 99", "+PTR h.lab 99"]);
    lab.pass(u64::from(MCLT_SECS) + 1);
    let mut lab = lab.restarted();
    assert_eq!((lab.machine.all_held().len(), lab.updates()), (1, vec![]));
    assert_eq!(lab.acknowledge(a).held[0].new, None);
    assert_eq!(lab.updates(), ["-AAAA h.lab 99", "-PTR h.lab 99"]);
}

#[test]
fn a_taken_name_gets_no_ptr_and_goes_to_the_client_that_waits_for_it() {
    let (mut lab, a) = serving();
    lab.give_name(a, 0x10, 1, "pc");
    lab.updates();
    lab.give_name(a, 0x11, 2, "pc");
    lab.answer(FORWARD, Taken);
    assert_eq!((lab.updates(), lab.machine.name_counts().taken), (vec![], 1));
    lab.give_up(a, 0x10, 1);
    assert_eq!(lab.updates(), ["-AAAA pc.lab 10", "+AAAA pc.lab 11", "-PTR pc.lab 10", "+PTR pc.lab 11"]);
}

#[test]
fn a_refused_update_is_repeated_by_a_renewal_or_an_operator_or_forgotten() {
    let (mut lab, a) = serving();
    let order = |forget| {
        vec![Command::RepeatNames(v1::RepeatNames {
            addresses: vec![address(0x10).ip().octets().into()],
            forget,
        })]
    };
    lab.give_name(a, 0x10, 1, "pc");
    lab.answer(FORWARD, Refused);
    lab.give_name(a, 0x10, 1, "pc");
    lab.answer(FORWARD, Refused);
    lab.apply(order(true));
    lab.apply(order(false));
    assert_eq!(lab.updates(), ["+AAAA pc.lab 10", "+PTR pc.lab 10"]);
    lab.give_up(a, 0x10, 1);
    lab.answer(FORWARD, Refused);
    assert_eq!((lab.updates().len(), lab.machine.name_counts().refused), (1, 1));
    lab.apply(order(true));
    assert_eq!(lab.machine.name_counts(), Default::default());
}

#[test]
fn a_reverse_zone_that_is_away_holds_up_no_aaaa_record_and_later_loses_the_old_ptr() {
    let (mut lab, a) = serving();
    lab.give_name(a, 0x10, 1, "pc");
    lab.updates();
    for (name, added) in [("second", Done), ("third", Taken)] {
        lab.give_name(a, 0x10, 1, name);
        lab.answer(FORWARD, Done);
        lab.answer(FORWARD, added);
    }
    let late = lab.result(REVERSE, Done);
    assert_eq!(lab.updates(), ["-PTR pc.lab 10"]);
    lab.apply(vec![Command::NameResults(vec![late])]);
    assert_eq!(
        lab.machine.names_from(Bound::Unbounded).next().unwrap().reverse.as_ref().unwrap().state(),
        UpdateState::Waiting
    );
}

#[test]
fn all_addresses_of_a_client_get_a_name_that_has_become_free() {
    let (mut lab, a) = serving();
    lab.give_name(a, 0x10, 1, "pc");
    lab.updates();
    for at in [0x11, 0x12] {
        lab.tell(a, with_name(lab.update(UpdateKind::Promise, address(at), 2), "pc")).unwrap();
        lab.answer(FORWARD, Taken);
    }
    lab.give_up(a, 0x10, 1);
    lab.updates();
    assert_eq!(lab.machine.name_counts().done, 2);
}

#[test]
fn a_client_that_has_moved_to_another_address_takes_its_name_along() {
    let (mut lab, a) = serving();
    lab.give_name(a, 0x10, 1, "pc");
    lab.updates();
    lab.give_name(a, 0x11, 1, "pc");
    assert_eq!(lab.updates(), ["-AAAA pc.lab 10", "+AAAA pc.lab 11", "-PTR pc.lab 10", "+PTR pc.lab 11"]);
    assert_eq!(lab.state(address(0x10)), LeaseState::Active);
}
