//! FO-907: frontends hand over what they knew of a lost cluster.

use super::lab::{Lab, address, frontend};
use super::restore::{founded_as, wait_secs};
use crate::machine::Restored;
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::session::{Handover, RangeRecord};
use leasehold_proto::words::{Epoch, RangeId};
use std::num::NonZeroU64;

/// A cluster founded anew, and the sessions that `a` and `b` had in the old one. `a` owned the first range.
fn restored(is_same_network: bool) -> (Lab, [Epoch; 2]) {
    let mut old = Lab::new();
    let sessions = [old.open("a"), old.open("b")];
    old.grant(sessions[0], 1);
    (founded_from(&old, is_same_network), sessions)
}

fn founded_from(old: &Lab, is_same_network: bool) -> Lab {
    founded_as(old, Restored { without_waiting: false, ahead_seed: NonZeroU64::new(is_same_network.into()) })
}

fn nothing(lab: &Lab, epoch: Epoch) -> Handover {
    let network_version = lab.machine.network().unwrap().version;
    Handover { epoch, network_version, leases: Vec::new(), ranges: Vec::new(), is_last: true }
}

/// A frontend opens a session and hands over. Every node must know of that after a restart.
fn hand_over(lab: &mut Lab, name: &str, part: Handover) -> Epoch {
    let epoch = lab.open(name);
    let mut batch = lab.batch(epoch);
    batch.handover = Some(Box::new(part));
    lab.send(batch);
    *lab = lab.restarted();
    epoch
}

fn granted(lab: &mut Lab, epoch: Epoch) -> Vec<u64> {
    let mut slices: Vec<u64> = lab.grant(epoch, 4).iter().map(|range| range.slice).collect();
    slices.sort_unstable();
    slices
}

fn range_of_a(lab: &Lab, slice: u64, owner: Epoch, closed: bool) -> RangeRecord {
    let range = RangeId { pool: lab.pool(), slice };
    RangeRecord { range, owner, frontend: Some(frontend("a")), closed, fresh: false, replaced: false }
}

#[test]
fn fo_907_the_wait_ends_when_the_last_frontend_has_handed_over_and_old_leases_stay_held() {
    let (mut lab, [old_a, old_b]) = restored(true);
    let leases = vec![
        lab.update(UpdateKind::Promise, address(0x11), 1),
        lab.update(UpdateKind::Release, address(0x12), 2),
    ];
    let part = Handover { leases, ..nothing(&lab, old_a) };
    let a = hand_over(&mut lab, "a", part);
    assert_eq!([0x11, 0x12].map(|n| lab.state(address(n))), [LeaseState::Active, LeaseState::Reset]);
    assert_eq!(lab.machine.awaited_frontends().collect::<Vec<_>>(), [&frontend("b")]);
    let part = Handover { is_last: false, ..nothing(&lab, old_b) };
    hand_over(&mut lab, "b", part);
    assert_eq!(granted(&mut lab, a), [0; 0]);
    assert!(lab.machine.pool_views().all(|pool| pool.waits_after_restore));
    let part = nothing(&lab, old_b);
    hand_over(&mut lab, "b", part);
    assert_eq!(granted(&mut lab, a), [0, 1, 2, 3]);
    assert!(lab.machine.pool_views().all(|pool| !pool.waits_after_restore));
    lab.pass_with(a, wait_secs() - 90);
    assert_eq!([0x11, 0x12].map(|n| lab.state(address(n))), [LeaseState::Active, LeaseState::Reset]);
}

#[test]
fn fo_907_ranges_of_sessions_that_are_gone_wait_the_whole_time() {
    let mut old = Lab::new();
    let (crashed, old_b) = (old.open("a"), old.open("b"));
    old.grant(crashed, 1);
    let crashed_later = old.open("a");
    let mut lab = founded_from(&old, true);
    let old_a = old.open("a");
    let part = Handover { ranges: vec![range_of_a(&lab, 2, crashed_later, true)], ..nothing(&lab, old_a) };
    let a = hand_over(&mut lab, "a", part);
    let part = nothing(&lab, old_b);
    hand_over(&mut lab, "b", part);
    assert_eq!(granted(&mut lab, a), [1, 3]);
    lab.pass_with(a, wait_secs() + 20);
    assert_eq!(granted(&mut lab, a), [0, 2]);
}

#[test]
fn fo_907_any_doubt_leaves_the_wait_as_it_is() {
    type Doubt = fn(&Lab, &mut Handover);
    let doubts: [(&str, bool, Doubt); 6] = [
        ("no word of an operator", false, |_, _| {}),
        ("a later network", true, |_, part| part.network_version += 1),
        ("a session of a blank cluster", true, |_, part| part.network_version = 0),
        ("a session that is out of date", true, |_, part| part.epoch.0 -= 1),
        ("a later process of the partner", true, |lab, part| {
            part.ranges.push(range_of_a(lab, 1, Epoch(part.epoch.0 + 1), false));
        }),
        ("a lease in no pool", true, |lab, part| {
            part.leases.push(lab.update(UpdateKind::Promise, address(0x99), 1))
        }),
    ];
    for (what, is_same_network, doubt) in doubts {
        let (mut lab, [old_a, old_b]) = restored(is_same_network);
        let part = nothing(&lab, old_a);
        let a = hand_over(&mut lab, "a", part);
        let mut part = nothing(&lab, old_b);
        doubt(&lab, &mut part);
        hand_over(&mut lab, "b", part);
        assert_eq!(granted(&mut lab, a), [0; 0], "{what}");
    }
}

#[test]
fn fo_907_of_handovers_that_differ_the_later_lease_counts_in_any_order() {
    for is_stale_first in [true, false] {
        let (mut lab, [old_a, old_b]) = restored(true);
        let mut stale = vec![
            lab.update(UpdateKind::Promise, address(0x11), 1),
            lab.update(UpdateKind::Release, address(0x12), 2),
        ];
        // Contacts run ahead of cluster time while no node leads.
        let ended = lab.update(UpdateKind::Release, address(0x13), 4);
        let ahead = ended.client_last_contact + std::time::Duration::from_secs(500);
        stale.push(leasehold_proto::lease::LeaseUpdate { client_last_contact: ahead, ..ended });
        lab.wait(10);
        let later = vec![
            lab.update(UpdateKind::Promise, address(0x13), 5),
            lab.update(UpdateKind::Promise, address(0x11), 3),
            lab.update(UpdateKind::Promise, address(0x12), 2),
        ];
        let mut parts = [("a", old_a, stale), ("b", old_b, later.clone())];
        parts.rotate_left(usize::from(is_stale_first));
        for (name, epoch, leases) in parts {
            let part = Handover { leases, ..nothing(&lab, epoch) };
            hand_over(&mut lab, name, part);
        }
        for update in later {
            let lease = lab.lease(update.prefix);
            assert_eq!((&lease.binding, lease.state), (&update.binding, LeaseState::Active));
        }
    }
}
