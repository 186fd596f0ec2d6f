//! Lowering the `[timing]` settings.

use super::fixture::{AUTONOMY_SECS, Fixture, MCLT_SECS, VALID_SECS, address, network};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::Epoch;
use leasehold_proto::v1;

const LONG_FLIGHT_MS: u32 = 60_000;

/// Two sessions and a lease assigned under a large `flight`, which has just been lowered.
fn lowered() -> (Fixture, Epoch, Epoch) {
    let mut fx = Fixture::new();
    let timing = Some(v1::Timing {
        rho_ppm: 1000,
        flight_ms: LONG_FLIGHT_MS,
        send_ms: 1000,
    });
    fx.configure(&v1::Network {
        timing,
        ..network()
    });

    let a = fx.open("a");
    let b = fx.open("b");
    fx.grant(a, 1);
    fx.acknowledge(b);
    fx.promise(a, address(0x10), 1).unwrap();

    fx.configure(&network());
    (fx, a, b)
}

fn secs_until_expired(fx: &mut Fixture, last: u16) -> u64 {
    let start = fx.now();
    while fx.state(address(last)) == LeaseState::Active {
        fx.advance(1);
    }
    fx.now().saturating_since(start).as_secs()
}

// Covers R4.
#[test]
fn smaller_margin_applies_once_acknowledged_and_older_leases_expire() {
    let (mut fx, a, b) = lowered();
    fx.acknowledge(a);
    fx.acknowledge(b);
    let mut fx = fx.restarted();
    assert_eq!(secs_until_expired(&mut fx, 0x10), u64::from(MCLT_SECS) + 62);
    fx.promise(a, address(0x11), 2).unwrap();
    assert_eq!(secs_until_expired(&mut fx, 0x11), u64::from(MCLT_SECS) + 7);
}

// Covers R4.
#[test]
fn larger_margin_applies_until_silent_session_fully_expires() {
    let (mut fx, a, _silent) = lowered();
    let acknowledged = u64::from(MCLT_SECS / 2 + VALID_SECS);
    assert!(acknowledged > AUTONOMY_SECS);
    fx.acknowledge(a);
    fx.advance(acknowledged + u64::from(MCLT_SECS) + 61);
    assert_eq!(fx.machine.timing().packet_delay_ms, LONG_FLIGHT_MS);
    fx.advance(1);
    assert_eq!(fx.machine.timing().packet_delay_ms, 5000);
}
