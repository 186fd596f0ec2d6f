//! Imported leases of reserved addresses.

use super::ports::claimed_by_another;
use super::renumber::site;
use super::{INSIDE, OUTSIDE, duid, host, port, serving};
use crate::machine::tests::fixture::{Fixture, address};
use crate::machine::tests::imported::{import, lease};
use leasehold_model::host::Access::Only;
use leasehold_proto::lease::UpdateKind::{Adopt, Promise};
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_proto::v1::ImportChange::{Fixed, Known, PerhapsFixed, Refused, Taken, Withdrawn};

// Covers R10.
#[test]
fn an_imported_lease_keeps_other_clients_off_a_port() {
    let (mut fx, a, _) = serving(port("flat", OUTSIDE));
    assert_eq!(import(&mut fx, lease(OUTSIDE, 1, 100), false), PerhapsFixed);
    fx.report_now(a, Adopt, OUTSIDE, 2);
    assert_eq!(fx.access(OUTSIDE), Some(Only(duid(1))));
}

// Covers R10.
#[test]
fn import_needs_replace_if_a_promise_may_be_unreported() {
    let (mut fx, _, _) = claimed_by_another();
    assert_eq!(import(&mut fx, lease(OUTSIDE, 3, 100), false), Refused);
    assert_eq!(import(&mut fx, lease(OUTSIDE, 3, 100), true), PerhapsFixed);
    assert_eq!(fx.access(OUTSIDE), Some(Only(duid(3))));
}

// Covers R10.
#[test]
fn a_renewal_at_the_other_server_outlasts_a_removed_host() {
    let mut fx = Fixture::new();
    fx.put(host("h", 1, INSIDE)).unwrap();
    assert_eq!(import(&mut fx, lease(INSIDE, 1, 50), false), Fixed);
    fx.remove_host("h").unwrap();
    assert_eq!(import(&mut fx, lease(INSIDE, 1, 500), false), Fixed);
    fx.advance(490);
    fx.advance(1);
    assert!(fx.machine.reservation(address(INSIDE)).is_some());
}

// Covers R2.
#[test]
fn an_import_never_shortens_a_fixed_lease() {
    let (mut fx, a, _) = serving(host("h", 1, INSIDE));
    fx.report_now(a, Promise, INSIDE, 1);
    let promised = fx.reserved(INSIDE).lease.as_ref().unwrap().valid_until;
    fx.put(host("h", 2, INSIDE)).unwrap();
    assert_eq!(import(&mut fx, lease(INSIDE, 1, 10), true), Taken);
    assert_eq!(fx.lease(address(INSIDE)).valid_until, promised);
}

// Covers R2.
#[test]
fn a_fixed_lease_keeps_the_longest_of_its_imported_lifetimes() {
    let (mut fx, _, _) = serving(host("h", 1, INSIDE));

    for secs in [100, 500, 200] {
        let mut imported = lease(INSIDE, 1, secs);
        imported.valid_lifetime_secs = secs;
        import(&mut fx, imported, false);
    }

    fx.remove_host("h").unwrap();
    assert_eq!(fx.obstacles(address(INSIDE))[0], "lease 507500");
}

// Covers R2.
#[test]
fn importing_part_of_a_fixed_lease_does_not_free_the_rest() {
    let [whole, half]: [Prefix; 2] =
        ["2001:db8:100::/55", "2001:db8:100::/56"].map(|text| text.parse().unwrap());
    let delegation = |prefix: Prefix| v1::ImportedLease {
        prefix: Some(prefix.into()),
        kind: v1::IaKind::Pd.into(),
        ..lease(0, 1, 500)
    };
    let mut fx = Fixture::new();
    fx.configure(&site(&["2001:db8:1::/64"], "2001:db8:100::/52"));
    fx.put(v1::Host {
        fixed: vec![whole.into()],
        ..host("h", 1, 0)
    })
    .unwrap();
    assert_eq!(import(&mut fx, delegation(whole), false), Fixed);
    fx.remove_host("h").unwrap();

    assert_eq!(import(&mut fx, delegation(half), false), Taken);
    fx.advance(490);
    fx.advance(1);
    assert!(fx.machine.reservation(whole).is_some());

    fx.advance(20);
    fx.advance(1);
    assert!(fx.machine.reservation(whole).is_none());
}

fn site_with_lookup(lookup: &str) -> Fixture {
    let mut network = site(&["2001:db8:1::/64"], "2001:db8:100::/52");
    network.links[0].lookup = lookup.into();

    let mut fx = Fixture::new();
    fx.configure(&network);
    fx
}

fn delegated(prefix: Prefix, client: u8, left_secs: u32) -> v1::ImportedLease {
    v1::ImportedLease {
        prefix: Some(prefix.into()),
        kind: v1::IaKind::Pd.into(),
        ..lease(0, client, left_secs)
    }
}

// Covers R10.
#[test]
fn a_lease_without_a_host_follows_the_other_server_until_it_expires() {
    let prefix: Prefix = "2001:db8:aa00::/56".parse().unwrap();
    assert_eq!(
        import(&mut site_with_lookup(""), delegated(prefix, 1, 100), false),
        Refused
    );

    let mut fx = site_with_lookup("aaa");
    for (client, secs, change) in [
        (1, 100, Taken),
        (1, 100, Known),
        (1, 0, Withdrawn),
        (1, 100, Taken),
        (2, 50, Refused),
        (2, 200, Taken),
        (2, 500, Taken),
    ] {
        assert_eq!(
            import(&mut fx, delegated(prefix, client, secs), false),
            change,
            "{client} {secs}"
        );
    }

    fx.advance(490);
    fx.advance(1);
    let restarted = fx.restarted();
    let lease = restarted
        .machine
        .reservation(prefix)
        .unwrap()
        .lease
        .as_ref();
    assert_eq!(lease.unwrap().binding.duid, duid(2));

    fx.advance(20);
    fx.advance(1);
    assert!(fx.machine.reservation(prefix).is_none());
}

// Covers R10.
#[test]
fn a_lease_without_a_host_outlasts_a_conflict_about_a_part_of_it() {
    let [whole, half]: [Prefix; 2] =
        ["2001:db8:100::/55", "2001:db8:100:100::/56"].map(|text| text.parse().unwrap());
    let mut fx = site_with_lookup("aaa");
    assert_eq!(import(&mut fx, delegated(whole, 1, 500), false), Taken);
    assert_eq!(import(&mut fx, delegated(half, 2, 600), false), Taken);

    fx.advance(490);
    fx.advance(1);
    assert!(fx.machine.reservation(whole).is_some());
}

#[test]
fn a_repeated_import_adds_relay_data() {
    let mut fx = Fixture::new();
    fx.put(host("h", 1, OUTSIDE)).unwrap();

    for at in [INSIDE, OUTSIDE] {
        let mut imported = lease(at, 1, 100);
        import(&mut fx, imported.clone(), false);
        imported.relay = Some(v1::RelayData {
            peer_address: vec![12; 16],
            relay_chain: vec![12; 34],
            ..Default::default()
        });
        import(&mut fx, imported, false);
    }

    assert!(fx.lease(address(INSIDE)).extra.is_some());
    assert!(fx.reserved(OUTSIDE).lease.as_ref().unwrap().extra.is_some());
}
