//! Changes collected for the lease history.

use super::fixture::{Fixture, address};
use leasehold_proto::lease::UpdateKind;
use leasehold_proto::v1::ChangeKind::{Declined, Ended, Expired, Leased, Released, Renewed};
use std::time::Duration;

use crate::machine::{Command, RestoreOptions};

#[test]
fn each_lease_start_and_end_is_recorded_once() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 4);
    for client in 0..4 {
        fx.promise(a, address(0x10 + u16::from(client)), client)
            .unwrap();
    }
    assert_eq!(fx.take_changes(), [Leased; 4]);
    fx.report(a, fx.update(UpdateKind::Release, address(0x10), 0))
        .unwrap();
    fx.report(a, fx.update(UpdateKind::Decline, address(0x11), 1))
        .unwrap();
    fx.apply(vec![Command::FreeLease(address(0x12))]);
    fx.advance_with(a, 3000);
    assert_eq!(fx.take_changes(), [Released, Declined, Ended, Expired]);
}

#[test]
fn a_client_that_renews_without_a_pause_adds_six_changes_an_hour() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 4);
    for _ in 0..3600 {
        let mut update = fx.update(UpdateKind::Promise, address(0x10), 1);
        update.valid_until = fx.now() + Duration::from_secs(30);
        fx.report(a, update).unwrap();
        fx.wait(1);
    }
    assert_eq!(
        fx.take_changes(),
        [Leased, Renewed, Renewed, Renewed, Renewed, Renewed, Renewed]
    );
}

#[test]
fn first_renewal_after_restore_is_recorded() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 4);
    fx.promise(a, address(0x10), 1).unwrap();
    let mut new = super::restore::restore_with(
        &fx,
        RestoreOptions {
            without_waiting: true,
            ..RestoreOptions::default()
        },
    );
    let a = new.open("a");
    for _ in 0..2 {
        let mut renewal = new.update(UpdateKind::Promise, address(0x10), 1);
        renewal.base_version = new.index();
        new.report(a, renewal).unwrap();
    }
    assert_eq!(new.take_changes(), [Renewed]);
}
