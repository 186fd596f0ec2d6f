//! When a smaller `[timing]` replaces a larger one.

use super::lab::{AUTONOMY_SECS, Lab, MCLT_SECS, VALID_SECS, address, network};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::v1;
use leasehold_proto::words::Epoch;

const GENEROUS_MS: u32 = 60_000;

/// Two sessions and one lease from the time of a generous `flight`, which has just been taken back.
fn lowered() -> (Lab, Epoch, Epoch) {
    let mut lab = Lab::new();
    let timing = Some(v1::Timing { rho_ppm: 1000, flight_ms: GENEROUS_MS, send_ms: 1000 });
    lab.configure(&v1::Network { timing, ..network() });
    let (a, b) = (lab.open("a"), lab.open("b"));
    lab.grant(a, 1);
    lab.acknowledge(b);
    lab.promise(a, address(0x10), 1).unwrap();
    lab.configure(&network());
    (lab, a, b)
}

fn secs_until_expired(lab: &mut Lab, last: u16) -> u64 {
    let began = lab.now();
    while lab.state(address(last)) == LeaseState::Active {
        lab.pass(1);
    }
    lab.now().saturating_since(began).as_secs()
}

#[test]
fn r4_smaller_allowances_count_once_all_have_read_them_and_earlier_leases_are_over() {
    let (mut lab, a, b) = lowered();
    lab.acknowledge(a);
    lab.acknowledge(b);
    let mut lab = lab.restarted();
    assert_eq!(secs_until_expired(&mut lab, 0x10), u64::from(MCLT_SECS) + 62);
    lab.promise(a, address(0x11), 2).unwrap();
    assert_eq!(secs_until_expired(&mut lab, 0x11), u64::from(MCLT_SECS) + 7);
}

#[test]
fn r4_larger_allowances_count_until_a_silent_session_is_dead_by_them() {
    let (mut lab, a, _silent) = lowered();
    let acknowledged = u64::from(MCLT_SECS / 2 + VALID_SECS);
    assert!(acknowledged > AUTONOMY_SECS);
    lab.acknowledge(a);
    lab.pass(acknowledged + u64::from(MCLT_SECS) + 61);
    assert_eq!(lab.machine.timing().flight_ms, GENEROUS_MS);
    lab.pass(1);
    assert_eq!(lab.machine.timing().flight_ms, 5000);
}
