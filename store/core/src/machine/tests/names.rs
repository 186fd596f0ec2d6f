//! The DNS update queue and the lease changes that drive it.

use super::fixture::{Fixture, MCLT_SECS, address, network};
use super::restore::{restore_with, wait_secs};
use crate::machine::{Command, RestoreOptions};
use leasehold_model::network::names::{FLAG_RETURNED, FLAG_S};
use leasehold_model::session::RangeRequest;
use leasehold_proto::lease::{LeaseExtra, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::types::Epoch;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1::UpdateState::{self, Done, Refused, Taken};
use leasehold_proto::v1::{self, NameUpdates};
use std::ops::Bound;

const FORWARD: &str = "lab";
const REVERSE: &str = "8.b.d.0.1.0.0.2.ip6.arpa";

fn with_zones() -> v1::Network {
    let zone = |name: &str| v1::Zone {
        name: name.into(),
        servers: vec!["[::1]:53".into()],
        key: String::new(),
    };
    let names = v1::Names {
        domain: FORWARD.into(),
        update: NameUpdates::Both.into(),
        ..Default::default()
    };
    v1::Network {
        names: Some(names),
        zones: [FORWARD, REVERSE].map(zone).into(),
        ..network()
    }
}

fn serving() -> (Fixture, Epoch) {
    let mut fx = Fixture::new();
    fx.configure(&with_zones());
    let a = fx.open("a");
    fx.grant(a, 4);
    (fx, a)
}

fn with_name(update: LeaseUpdate, name: &str) -> LeaseUpdate {
    with_name_from(update, name, v1::NameState::FROM_CLIENT)
}

fn with_name_from(update: LeaseUpdate, name: &str, dns_state: u32) -> LeaseUpdate {
    let name = Some(v1::NameState {
        fqdn: format!("{name}.lab"),
        flags: 1,
        dns_state,
    });
    LeaseUpdate {
        extra: Some(LeaseExtra::new(None, false, name.as_ref())),
        ..update
    }
}

impl Fixture {
    fn assign_name(&mut self, epoch: Epoch, at: u16, client: u8, name: &str) {
        self.wait(1);
        self.report(
            epoch,
            with_name(self.update(UpdateKind::Promise, address(at), client), name),
        )
        .unwrap();
    }

    /// Assigns a pool address or a reserved one to a client that matches the host `db`.
    fn assign_to_host(&mut self, epoch: Epoch, at: u16, client: u8) {
        self.wait(1);
        let update = with_name_from(
            self.update(UpdateKind::Promise, address(at), client),
            "db",
            v1::NameState::FROM_HOST,
        );
        let mut batch = self.batch(epoch);
        match self.machine.reservation(address(at)) {
            Some(reserved) => batch.fixed.push(LeaseUpdate {
                base_version: reserved.since,
                ..update
            }),
            None => batch.updates.push(update),
        }
        self.send(batch);
    }

    /// Replaces the only host with one that has this hostname and these addresses, or removes it.
    fn set_host(&mut self, in_file: bool, host: Option<(&str, &[u16])>) {
        let hosts = Vec::from_iter(host.map(|(hostname, fixed)| v1::Host {
            name: "h".into(),
            link_layer: vec![0, 1, 2, 0, 0, 0, 0, 1],
            hostname: hostname.into(),
            fixed: fixed.iter().map(|at| address(*at).into()).collect(),
            ..Default::default()
        }));
        match host {
            _ if in_file => self.configure(&v1::Network {
                hosts,
                ..with_zones()
            }),
            Some(_) => self.apply(vec![Command::PutHosts {
                hosts,
                replace: true,
            }]),
            None => self.apply(vec![Command::RemoveHosts(vec!["h".into()])]),
        };
    }

    /// Completes all pending updates and returns the names that have records.
    fn published(&mut self) -> String {
        self.updates();
        let rows = self
            .machine
            .names_from(Bound::Unbounded)
            .filter(|row| row.claim() != v1::NameClaim::Denied);
        rows.map(|row| format!("{} {:x}", row.fqdn, row.address[15]))
            .collect::<Vec<_>>()
            .join(", ")
    }

    fn release(&mut self, epoch: Epoch, at: u16, client: u8) {
        let release = LeaseUpdate {
            base_version: self.index(),
            ..self.update(UpdateKind::Release, address(at), client)
        };
        self.report(epoch, release).unwrap();
    }

    /// Builds a result for the zone's first pending update.
    fn result(&self, zone: &str, state: UpdateState) -> v1::NameResult {
        let (address, _) = self
            .machine
            .pending_names(zone)
            .next()
            .expect("a pending update");
        let job = self.machine.name_job(zone, address).unwrap();
        let v1::NameRow {
            address,
            version,
            removing,
            ..
        } = job.row;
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

    /// Completes all pending updates and returns their descriptions.
    fn updates(&mut self) -> Vec<String> {
        let mut sent = Vec::new();
        while let Some(zone) = [FORWARD, REVERSE]
            .into_iter()
            .find(|zone| self.machine.pending_names(zone).next().is_some())
        {
            let (address, _) = self.machine.pending_names(zone).next().unwrap();
            let job = self.machine.name_job(zone, address).unwrap();
            let (fqdn, removing) = job.subject();
            let kind = if zone == FORWARD { "AAAA" } else { "PTR" };
            sent.push(format!(
                "{}{kind} {fqdn} {:x}",
                if removing { '-' } else { '+' },
                address & 0xff
            ));
            self.answer(zone, Done);
        }
        sent
    }
}

// Covers DN-12, DN-17.
#[test]
fn a_renewal_sends_nothing_and_a_new_name_follows_the_removal_of_the_old() {
    let (mut fx, a) = serving();
    fx.assign_name(a, 0x10, 1, "pc");
    assert_eq!(
        fx.machine
            .names_from(Bound::Unbounded)
            .next()
            .unwrap()
            .ttl_secs,
        600
    );
    assert_eq!(fx.updates(), ["+AAAA pc.lab 10", "+PTR pc.lab 10"]);
    fx.assign_name(a, 0x10, 1, "pc");
    assert_eq!(fx.updates(), [""; 0]);
    ["one", "two", "new"]
        .into_iter()
        .for_each(|name| fx.assign_name(a, 0x10, 1, name));
    assert_eq!(
        fx.updates(),
        [
            "-AAAA pc.lab 10",
            "+AAAA new.lab 10",
            "-PTR pc.lab 10",
            "+PTR new.lab 10"
        ]
    );
}

// Covers DN-14, DN-16.
#[test]
fn a_removal_outlives_the_lease_a_restart_and_a_late_result() {
    let (mut fx, a) = serving();
    fx.assign_name(a, 0x10, 1, "pc");
    let late = fx.result(FORWARD, Done);
    fx.release(a, 0x10, 1);
    fx.acknowledge(a);
    fx.assign_name(a, 0x10, 2, "next");
    let mut fx = fx.restarted();
    fx.apply(vec![Command::NameResults(vec![late])]);
    assert_eq!(
        fx.updates(),
        [
            "-AAAA pc.lab 10",
            "+AAAA next.lab 10",
            "-PTR pc.lab 10",
            "+PTR next.lab 10"
        ]
    );
}

// Covers DN-15.
#[test]
fn name_is_kept_while_silent_frontend_may_extend_lease() {
    let (mut fx, a) = serving();
    fx.assign_name(a, 0x10, 1, "pc");
    fx.updates();
    fx.advance(u64::from(MCLT_SECS) + 20);
    assert_eq!(
        (fx.state(address(0x10)), fx.updates()),
        (LeaseState::Expired, vec![])
    );
    fx.acknowledge(a);
    assert_eq!(fx.updates(), ["-AAAA pc.lab 10", "-PTR pc.lab 10"]);
    assert_eq!(fx.machine.name_counts(), Default::default());
}

// Covers DN-15.
#[test]
fn fixed_lease_ends_once_all_sessions_report_after_expiry() {
    let (mut fx, a) = serving();
    let host = v1::Host {
        name: "h".into(),
        duid: vec![0, 3, 0, 1, 1],
        fixed: vec![address(0x99).into()],
        ..Default::default()
    };
    fx.apply(vec![Command::PutHosts {
        hosts: vec![host],
        replace: false,
    }]);
    let mut batch = fx.batch(a);
    let base_version = fx.machine.reservation(address(0x99)).unwrap().since;
    batch.fixed.push(with_name(
        LeaseUpdate {
            base_version,
            ..fx.update(UpdateKind::Promise, address(0x99), 1)
        },
        "h",
    ));
    assert_eq!(fx.send(batch).1.held.len(), 1);
    assert_eq!(fx.updates(), ["+AAAA h.lab 99", "+PTR h.lab 99"]);
    fx.advance(u64::from(MCLT_SECS) + 1);
    let mut fx = fx.restarted();
    assert_eq!((fx.machine.all_held().len(), fx.updates()), (1, vec![]));
    assert_eq!(fx.acknowledge(a).held[0].new, None);
    assert_eq!(fx.updates(), ["-AAAA h.lab 99", "-PTR h.lab 99"]);
}

#[test]
fn a_taken_name_gets_no_ptr_and_goes_to_the_client_that_waits_for_it() {
    let (mut fx, a) = serving();
    fx.assign_name(a, 0x10, 1, "pc");
    fx.updates();
    fx.assign_name(a, 0x11, 2, "pc");
    fx.answer(FORWARD, Taken);
    assert_eq!((fx.updates(), fx.machine.name_counts().taken), (vec![], 1));
    fx.release(a, 0x10, 1);
    assert_eq!(
        fx.updates(),
        [
            "-AAAA pc.lab 10",
            "+AAAA pc.lab 11",
            "-PTR pc.lab 10",
            "+PTR pc.lab 11"
        ]
    );
}

#[test]
fn no_ptr_is_removed_for_a_name_that_was_taken() {
    let (mut fx, a) = serving();
    fx.assign_name(a, 0x10, 1, "pc");
    fx.answer(FORWARD, Taken);
    fx.release(a, 0x10, 1);
    assert_eq!(fx.updates(), ["-AAAA pc.lab 10"]);
    assert_eq!(fx.machine.name_counts(), Default::default());
}

#[test]
fn a_ptr_record_is_denied_for_the_name_of_another_client() {
    let (mut fx, a) = serving();
    fx.assign_name(a, 0x10, 1, "pc");
    fx.updates();

    for (at, fqdn, is_denied) in [(0x11, "pc.lab", true), (0x12, "own.lab", false)] {
        let name = v1::NameState {
            fqdn: fqdn.into(),
            flags: 0,
            dns_state: v1::NameState::FROM_CLIENT,
        };
        let update = LeaseUpdate {
            extra: Some(LeaseExtra::new(None, false, Some(&name))),
            ..fx.update(UpdateKind::Promise, address(at), u8::try_from(at).unwrap())
        };
        fx.report(a, update).unwrap();
        let job = fx.machine.name_job(REVERSE, address(at).bits()).unwrap();
        assert_eq!(job.is_denied, is_denied);
    }
}

#[test]
fn refused_update_can_be_retried_or_abandoned() {
    let (mut fx, a) = serving();
    let retry = |forget| {
        vec![Command::RetryNames(v1::RepeatNames {
            addresses: vec![address(0x10).ip().octets().into()],
            forget,
        })]
    };
    fx.assign_name(a, 0x10, 1, "pc");
    fx.answer(FORWARD, Refused);
    fx.assign_name(a, 0x10, 1, "pc");
    fx.answer(FORWARD, Refused);
    fx.apply(retry(true));
    fx.apply(retry(false));
    assert_eq!(fx.updates(), ["+AAAA pc.lab 10", "+PTR pc.lab 10"]);
    fx.release(a, 0x10, 1);
    fx.answer(FORWARD, Refused);
    assert_eq!(
        (fx.updates().len(), fx.machine.name_counts().refused),
        (1, 1)
    );
    fx.apply(retry(true));
    assert_eq!(fx.machine.name_counts(), Default::default());
}

#[test]
fn unreachable_reverse_zone_delays_only_ptr_updates() {
    let (mut fx, a) = serving();
    fx.assign_name(a, 0x10, 1, "pc");
    fx.updates();
    for (name, added) in [("second", Done), ("third", Taken)] {
        fx.assign_name(a, 0x10, 1, name);
        fx.answer(FORWARD, Done);
        fx.answer(FORWARD, added);
    }
    let late = fx.result(REVERSE, Done);
    assert_eq!(fx.updates(), ["-PTR pc.lab 10"]);
    fx.apply(vec![Command::NameResults(vec![late])]);
    assert_eq!(
        fx.machine
            .names_from(Bound::Unbounded)
            .next()
            .unwrap()
            .reverse
            .as_ref()
            .unwrap()
            .state(),
        UpdateState::Waiting
    );
}

#[test]
fn all_addresses_of_a_client_get_a_name_that_has_become_free() {
    let (mut fx, a) = serving();
    fx.assign_name(a, 0x10, 1, "pc");
    fx.updates();
    for at in [0x11, 0x12] {
        fx.report(
            a,
            with_name(fx.update(UpdateKind::Promise, address(at), 2), "pc"),
        )
        .unwrap();
        fx.answer(FORWARD, Taken);
    }
    fx.release(a, 0x10, 1);
    fx.updates();
    assert_eq!(fx.machine.name_counts().done, 2);
}

#[test]
fn name_follows_client_to_new_address() {
    let (mut fx, a) = serving();
    fx.assign_name(a, 0x10, 1, "pc");
    fx.updates();
    fx.assign_name(a, 0x11, 1, "pc");
    assert_eq!(
        fx.updates(),
        [
            "-AAAA pc.lab 10",
            "+AAAA pc.lab 11",
            "-PTR pc.lab 10",
            "+PTR pc.lab 11"
        ]
    );
    assert_eq!(fx.state(address(0x10)), LeaseState::Active);
}

#[test]
fn hostname_outranks_clients_and_follows_a_new_duid_until_the_host_is_removed() {
    for in_file in [false, true] {
        let (mut fx, a) = serving();
        fx.assign_name(a, 0x10, 9, "db");
        fx.set_host(in_file, Some(("DB", &[])));
        assert_eq!(fx.published(), "db.lab 10");
        fx.assign_to_host(a, 0x11, 1);
        assert_eq!(fx.published(), "db.lab 11");
        let mut fx = fx.restarted();
        fx.assign_to_host(a, 0x12, 2);
        fx.assign_name(a, 0x10, 9, "db");
        assert_eq!(fx.published(), "db.lab 12");
        fx.set_host(in_file, None);
        assert_eq!(fx.published(), "db.lab 10");
    }
}

#[test]
fn hostname_of_an_absent_host_is_denied_to_clients() {
    for (hostname, expected) in [("db", ""), ("db.lab.", ""), ("db.org", "db.lab 10")] {
        let (mut fx, a) = serving();
        fx.set_host(false, Some((hostname, &[])));
        fx.assign_name(a, 0x10, 9, "db");
        assert_eq!(fx.published(), expected);
    }
}

#[test]
fn name_of_a_fixed_lease_follows_edits_without_a_renewal() {
    for in_file in [false, true] {
        for (host, expected) in [
            (Some(("new", &[0x99][..])), "new.lab 99"),
            (Some(("db", &[0x99, 0x98])), "db.lab 99"),
            (Some(("db", &[0x98])), ""),
            (Some(("", &[0x99])), ""),
            (None, ""),
        ] {
            let (mut fx, a) = serving();
            fx.set_host(in_file, Some(("db", &[0x99])));
            fx.acknowledge(a);
            for client in [1, 2] {
                fx.assign_to_host(a, 0x99, client);
                assert_eq!(fx.published(), "db.lab 99");
            }
            fx.set_host(in_file, host);
            assert_eq!(fx.published(), expected, "{host:?}");
        }
    }
}

#[test]
fn host_keeps_its_name_with_an_older_frontend() {
    let (mut fx, a) = serving();
    fx.set_host(false, Some(("db", &[])));
    fx.report(
        a,
        with_name_from(fx.update(UpdateKind::Promise, address(0x10), 1), "db", 0),
    )
    .unwrap();
    assert_eq!(fx.published(), "db.lab 10");
}

#[test]
fn format_3_entry_leaves_the_name_of_a_removed_host() {
    let (mut fx, a) = serving();
    fx.set_host(false, Some(("db", &[0x99])));
    fx.assign_to_host(a, 0x99, 1);
    fx.apply_as(3, vec![Command::RemoveHosts(vec!["h".into()])]);
    assert_eq!(fx.published(), "db.lab 99");
}

#[test]
fn hostname_stays_on_the_fixed_address_until_the_host_is_replaced() {
    let (mut fx, a) = serving();
    fx.set_host(false, Some(("db", &[0x99])));
    fx.acknowledge(a);
    fx.assign_to_host(a, 0x10, 2);
    for (at, client) in [(0x99, 1), (0x10, 2), (0x11, 3)] {
        fx.assign_to_host(a, at, client);
        assert_eq!(fx.published(), "db.lab 99");
    }
    let host = v1::Host {
        name: "h".into(),
        link_layer: vec![0, 1, 2, 0, 0, 0, 0, 2],
        hostname: "db".into(),
        fixed: vec![address(0x99).into()],
        ..Default::default()
    };
    fx.apply(vec![Command::PutHosts {
        hosts: vec![host],
        replace: true,
    }]);
    fx.assign_to_host(a, 0x12, 4);
    assert_eq!(fx.published(), "db.lab 12");
}

// Covers R11.
#[test]
fn restored_names_are_sent_again_and_unknown_ones_are_stray_only_after_the_wait() {
    let (mut old, a) = serving();
    old.assign_name(a, 0x10, 1, "pc");
    old.updates();

    let mut fx = restore_with(&old, RestoreOptions::default());
    let now = fx.machine.unix_ms();
    let later = fx.machine.unix_ms() + 10_000;
    assert!(fx.machine.is_receiving_handover(now) && !fx.machine.may_have_stray_names(now));
    assert!(fx.machine.may_have_stray_names(later) && !old.machine.may_have_stray_names(later));

    assert!(
        fx.machine
            .name_job(FORWARD, address(0x10).bits())
            .unwrap()
            .is_unconfirmed
    );
    assert_eq!(fx.updates(), ["+AAAA pc.lab 10", "+PTR pc.lab 10"]);

    let strays = |fx: &Fixture| {
        [0x10, 0x11, 0xffff].map(|at| {
            fx.machine
                .is_stray_name(address(at).bits(), "other.lab", |_| false)
        })
    };
    assert_eq!(strays(&fx), [false; 3]);
    fx.advance(wait_secs());
    assert_eq!(strays(&fx), [true, true, false]);
}

#[test]
fn a_client_that_renews_on_two_links_has_its_name_on_both() {
    let mut network = with_zones();
    let other = crate::machine::tests::fixture::bits("2001:db8:2::21");
    network.links.push(v1::Link {
        name: "other".into(),
        prefixes: vec![Prefix::containing(other, 64).unwrap().into()],
        ..Default::default()
    });
    network.pools.push(v1::Pool {
        name: "other".into(),
        link: "other".into(),
        first: other.to_be_bytes().to_vec(),
        last: other.to_be_bytes().to_vec(),
        ..network.pools[0].clone()
    });
    network.relationships[0].pools.push("other".into());

    let mut fx = Fixture::new();
    fx.configure(&network);
    let a = fx.open("a");
    let pools = fx.machine.network().unwrap().pools.clone();
    let mut batch = fx.batch(a);
    batch.requests = pools
        .iter()
        .map(|pool| RangeRequest::new(pool.id, 4))
        .collect();
    fx.send(batch);

    let mut contact = |at: usize, flags: u8| {
        fx.wait(1);
        let name = v1::NameState {
            fqdn: "pc.lab".into(),
            flags: flags.into(),
            dns_state: v1::NameState::FROM_CLIENT,
        };
        let mut update = fx.update(UpdateKind::Promise, pools[at].geometry.prefix_at(0), 1);
        (update.pool, update.binding.link) = (pools[at].id, pools[at].link);
        update.extra = Some(LeaseExtra::new(None, false, Some(&name)));
        fx.report(a, update).unwrap();
        fx.published()
    };

    assert_eq!(contact(0, FLAG_S), "pc.lab 10");
    assert_eq!(contact(1, FLAG_S), "pc.lab 21");
    for at in [0, 1, 0] {
        assert_eq!(contact(at, FLAG_S), "pc.lab 10, pc.lab 21");
    }

    // A laptop moves, and stays.
    assert_eq!(contact(1, FLAG_S | FLAG_RETURNED), "pc.lab 21");
    assert_eq!(contact(1, FLAG_S), "pc.lab 21");
}
