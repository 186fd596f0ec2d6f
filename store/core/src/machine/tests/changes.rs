//! Which changes the machine lists for the history.

use super::lab::{Lab, address};
use leasehold_proto::lease::UpdateKind;
use leasehold_proto::v1::ChangeKind::{Declined, Ended, Expired, Leased, Released, Renewed};
use std::time::Duration;

use crate::machine::{Command, Restored};

#[test]
fn each_way_in_which_a_lease_begins_and_ends_is_listed_once() {
    let mut lab = Lab::new();
    let a = lab.open("a");
    lab.grant(a, 4);
    for client in 0..4 {
        lab.promise(a, address(0x10 + u16::from(client)), client).unwrap();
    }
    assert_eq!(lab.take_changes(), [Leased; 4]);
    lab.tell(a, lab.update(UpdateKind::Release, address(0x10), 0)).unwrap();
    lab.tell(a, lab.update(UpdateKind::Decline, address(0x11), 1)).unwrap();
    lab.apply(vec![Command::FreeLease(address(0x12))]);
    lab.pass_with(a, 3000);
    assert_eq!(lab.take_changes(), [Released, Declined, Ended, Expired]);
}

#[test]
fn a_client_that_renews_without_a_pause_adds_six_changes_an_hour() {
    let mut lab = Lab::new();
    let a = lab.open("a");
    lab.grant(a, 4);
    for _ in 0..3600 {
        let mut update = lab.update(UpdateKind::Promise, address(0x10), 1);
        update.valid_until = lab.now() + Duration::from_secs(30);
        lab.tell(a, update).unwrap();
        lab.wait(1);
    }
    assert_eq!(lab.take_changes(), [Leased, Renewed, Renewed, Renewed, Renewed, Renewed, Renewed]);
}

#[test]
fn the_first_renewal_of_what_a_backup_brought_back_is_listed() {
    let mut lab = Lab::new();
    let a = lab.open("a");
    lab.grant(a, 4);
    lab.promise(a, address(0x10), 1).unwrap();
    let mut new = super::restore::founded_as(&lab, Restored { without_waiting: true, ahead_seed: None });
    let a = new.open("a");
    for _ in 0..2 {
        let mut renewal = new.update(UpdateKind::Promise, address(0x10), 1);
        renewal.base_version = new.index();
        new.tell(a, renewal).unwrap();
    }
    assert_eq!(new.take_changes(), [Renewed]);
}
