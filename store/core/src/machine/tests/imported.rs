//! Leases that another server gave.

use super::lab::{Lab, VALID_SECS, address};
use crate::machine::{Command, Outcome};
use leasehold_proto::host::Access;
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::session::{StoreEvent, UpdateRefusal};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::v1::ImportChange::{Ended, Fixed, Known, Refused, Taken, Withdrawn};
use leasehold_proto::v1::{self, ChangeKind, ImportChange};

pub(super) fn lease(at: u16, client: u8, left_secs: u32) -> v1::ImportedLease {
    v1::ImportedLease {
        prefix: Some(address(at).into()),
        kind: v1::IaKind::Na.into(),
        duid: vec![0, 3, 0, 1, client],
        iaid: 1,
        preferred_lifetime_secs: 100,
        valid_lifetime_secs: 200,
        left_secs,
        declined: false,
        hardware_address: Vec::new(),
    }
}

/// Imports a lease, and checks that a dry run has said the same.
pub(super) fn import(lab: &mut Lab, lease: v1::ImportedLease, replace: bool) -> ImportChange {
    let import = v1::ImportLeases { leases: vec![lease], replace };
    let tried = lab.machine.try_import(&import);
    assert_eq!(lab.apply(vec![Command::ImportLeases(import)]).outcomes, [Outcome::Imported(tried.clone())]);
    tried[0].change()
}

#[test]
fn an_imported_lease_is_its_clients_until_it_ends() {
    let mut lab = Lab::new();
    assert_eq!(import(&mut lab, lease(0x10, 1, 100), false), Taken);
    assert_eq!(import(&mut lab, lease(0x10, 1, 100), false), Known);
    assert_eq!(import(&mut lab, lease(0x1f, 3, 100), false), Taken);
    let (a, b) = (lab.open("a"), lab.open("b"));
    let granted = lab.ask(a, lab.pool(), 1);
    assert!(granted.iter().any(|(_, event)| matches!(event, StoreEvent::Range(range) if !range.fresh)));
    assert_eq!(lab.promise(a, address(0x10), 2).unwrap_err(), UpdateRefusal::OtherClient);
    lab.promise(b, address(0x1f), 3).unwrap();
    let mut lab = lab.restarted();
    lab.pass(100);
    assert_eq!(lab.state(address(0x10)), LeaseState::Active);
    lab.pass(10);
    assert_eq!(lab.state(address(0x10)), LeaseState::Expired);
}

#[test]
fn a_later_import_replaces_an_earlier_one_and_only_by_order_what_a_frontend_may_have_given() {
    let mut lab = Lab::new();
    import(&mut lab, lease(0x10, 1, 100), false);
    assert_eq!(import(&mut lab, lease(0x10, 2, 50), false), Refused, "it is the older one");
    assert_eq!(import(&mut lab, lease(0x10, 2, 150), false), Taken);
    assert_eq!(lab.take_changes(), [ChangeKind::Leased, ChangeKind::Ended, ChangeKind::Leased]);
    let a = lab.open("a");
    lab.acknowledge(a);
    assert_eq!(import(&mut lab, lease(0x10, 1, 200), false), Refused, "a promise may be under way");
    lab.promise(a, address(0x10), 2).unwrap();
    assert_eq!(import(&mut lab, lease(0x10, 2, 200), false), Taken);
    assert_eq!(import(&mut lab, lease(0x10, 2, 0), false), Ended);
    assert_eq!(import(&mut lab, lease(0x10, 1, 200), true), Taken);
    assert_eq!(lab.lease(address(0x10)).binding.duid.as_bytes()[4], 1);
    assert_eq!(import(&mut lab, lease(0x10, 2, 0), false), Ended, "it is the end of another client's lease");
    assert_eq!(import(&mut lab, lease(0x10, 1, 0), false), Withdrawn);
    assert_eq!(lab.state(address(0x10)), LeaseState::Expired);
}

#[test]
fn a_hosts_own_lease_ends_what_was_in_its_way_and_outlasts_the_host() {
    let mut lab = Lab::new();
    let host = v1::Host {
        name: "h".into(),
        duid: vec![0, 3, 0, 1, 1],
        fixed: vec![address(0x11).into()],
        ..Default::default()
    };
    lab.apply(vec![Command::PutHosts { hosts: vec![host], replace: false }]);
    assert_eq!(import(&mut lab, lease(0x11, 1, 50), false), Fixed);
    assert_eq!(import(&mut lab, lease(0x11, 1, 0), false), Withdrawn);
    assert_eq!(import(&mut lab, lease(0x11, 1, 50), false), Fixed);
    assert_eq!(import(&mut lab, lease(0x11, 2, 20), false), Refused, "the host's lease is the later one");
    assert_eq!(import(&mut lab, lease(0x11, 2, u32::MAX), false), Taken);
    assert_eq!(lab.machine.reservation(address(0x11)).unwrap().lease, None);
    assert_eq!(
        import(&mut lab, lease(0x11, 1, 100), false),
        Refused,
        "the other client's lease is the later one"
    );
    assert_eq!(import(&mut lab, lease(0x11, 1, 100), true), Fixed);
    lab.pass(1);
    lab.pass(1);
    assert_eq!(lab.machine.reservation(address(0x11)).unwrap().access, Access::Open);
    lab.apply(vec![Command::RemoveHosts(vec!["h".into()])]);
    assert_eq!(import(&mut lab, lease(0x11, 1, 98), false), Known);
    lab.pass(90);
    assert!(lab.machine.reservation(address(0x11)).is_some());
    lab.pass(30);
    assert!(lab.machine.reservation(address(0x11)).is_none());
}

#[test]
fn what_no_pool_leases_gets_no_record_and_a_reservation_waits_for_another_clients_lease() {
    let mut lab = Lab::new();
    let host = v1::Host {
        name: "h".into(),
        duid: vec![0, 3, 0, 1, 1],
        fixed: vec![address(0x11).into(), address(0x98).into()],
        ..Default::default()
    };
    lab.apply(vec![Command::PutHosts { hosts: vec![host], replace: false }]);
    assert_eq!(import(&mut lab, lease(0x98, 1, 100), false), Fixed);
    for refused in [
        lease(0x98, 2, 100),
        lease(0x99, 1, 100),
        v1::ImportedLease { kind: v1::IaKind::Pd.into(), ..lease(0x10, 1, 100) },
        v1::ImportedLease { duid: Vec::new(), ..lease(0x10, 1, 100) },
        v1::ImportedLease { prefix: None, ..lease(0x10, 1, 100) },
    ] {
        assert_eq!(import(&mut lab, refused, true), Refused);
    }
    assert!(lab.machine.leases.is_empty());
    // The old server lets another client's lease run out before the host gets the address.
    assert_eq!(import(&mut lab, lease(0x11, 2, 100), false), Taken);
    let is_open = |lab: &Lab| lab.machine.reservation(address(0x11)).unwrap().access == Access::Open;
    lab.pass(100);
    assert!(!is_open(&lab));
    lab.pass(20);
    lab.pass(1);
    assert!(is_open(&lab));
}

#[test]
fn a_declined_address_stays_in_quarantine_and_an_endless_lease_holds_no_session_back() {
    let mut lab = Lab::new();
    import(&mut lab, v1::ImportedLease { declined: true, ..lease(0x10, 0, u32::MAX) }, false);
    assert_eq!(lab.state(address(0x10)), LeaseState::Abandoned);
    assert!(lab.lease(address(0x10)).valid_until < ClusterTime::NEVER);
    import(&mut lab, lease(0x11, 1, u32::MAX), false);
    let endless = lab.lease(address(0x11));
    assert_eq!(endless.valid_until, ClusterTime::NEVER);
    assert!(endless.acked_until.saturating_since(lab.now()).as_secs() <= VALID_SECS.into());
}

#[test]
fn the_hardware_address_tells_whether_a_client_is_the_host() {
    let mut lab = Lab::new();
    let (link_layer, fixed) = (vec![0, 1, 2, 0, 0, 0, 0, 9], vec![address(0x98).into()]);
    lab.apply(vec![Command::PutHosts {
        hosts: vec![v1::Host { name: "h".into(), link_layer, fixed, ..Default::default() }],
        replace: false,
    }]);
    for (hardware, change) in
        [(&[2, 0, 0, 0, 0, 8][..], Refused), (&[], ImportChange::PerhapsFixed), (&[2, 0, 0, 0, 0, 9], Fixed)]
    {
        let lease = v1::ImportedLease { hardware_address: hardware.into(), ..lease(0x98, 1, 100) };
        assert_eq!(import(&mut lab, lease, false), change);
    }
}

#[test]
fn a_duid_does_not_make_a_client_the_host_against_its_hardware_address() {
    let mut lab = Lab::new();
    let (link_layer, fixed) = (vec![0, 1, 2, 0, 0, 0, 0, 9], vec![address(0x11).into()]);
    lab.apply(vec![Command::PutHosts {
        hosts: vec![v1::Host { name: "h".into(), link_layer, fixed, ..Default::default() }],
        replace: false,
    }]);
    let (duid, hardware_address) = (vec![0, 3, 0, 1, 2, 0, 0, 0, 0, 9], vec![2, 0, 0, 0, 0, 8]);
    let of_clone = v1::ImportedLease { duid, hardware_address, ..lease(0x11, 1, 100) };
    assert_eq!(import(&mut lab, of_clone.clone(), false), Taken);
    let a = lab.open("a");
    lab.acknowledge(a);
    lab.pass(1);
    assert_ne!(lab.machine.reservation(address(0x11)).unwrap().access, Access::Open);
    assert_eq!(import(&mut lab, of_clone, false), Known);
}

#[test]
fn a_repeated_import_does_not_bring_back_what_was_released_here() {
    let mut lab = Lab::new();
    import(&mut lab, lease(0x10, 1, 100), false);
    let a = lab.open("a");
    lab.acknowledge(a);
    let release =
        LeaseUpdate { base_version: lab.index(), ..lab.update(UpdateKind::Release, address(0x10), 1) };
    lab.tell(a, release).unwrap();
    lab.acknowledge(a);
    assert_eq!(lab.state(address(0x10)), LeaseState::Free);
    assert_eq!(import(&mut lab, lease(0x10, 1, 100), false), Refused, "it may be another client's by now");
}
