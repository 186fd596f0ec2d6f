//! Tests of the traffic checker.

use leasehold_frontend_core::codec::encode::Writer;
use leasehold_frontend_core::codec::ia::{IaKind, LeaseTimes, Timers};
use leasehold_frontend_core::codec::message::TransactionId;
use leasehold_frontend_core::codec::wire::{CLIENT_PORT, opt};

use super::*;

fn bytes(kind: u8, duid: &[u8], leases: &[(&str, u32)]) -> Vec<u8> {
    let mut buffer = Vec::new();
    let mut out = Writer::new(&mut buffer, 1000);
    out.message(kind, TransactionId([1, 2, 3])).unwrap();
    out.option(opt::CLIENT_ID, duid).unwrap();
    out.begin_ia(IaKind::Na, 1, Timers::default()).unwrap();
    for (address, valid_secs) in leases {
        let bits = address.parse::<Ipv6Addr>().unwrap().to_bits();
        out.ia_address(
            bits,
            LeaseTimes {
                preferred_secs: 0,
                valid_secs: *valid_secs,
            },
        )
        .unwrap();
    }
    out.end_option().unwrap();
    buffer
}

const SERVER: (Ipv6Addr, u16) = (Ipv6Addr::LOCALHOST, SERVER_PORT);
const CLIENT: (Ipv6Addr, u16) = (Ipv6Addr::LOCALHOST, CLIENT_PORT);

fn from_client(
    checker: &mut TrafficChecker,
    secs: u64,
    kind: u8,
    duid: &[u8],
    leases: &[(&str, u32)],
) {
    let payload = bytes(kind, duid, leases);
    let at = Duration::from_secs(secs);
    checker.observe(&Datagram {
        at,
        source: CLIENT,
        destination: SERVER,
        payload: &payload,
    });
}

fn from_server(
    checker: &mut TrafficChecker,
    secs: u64,
    kind: u8,
    duid: &[u8],
    leases: &[(&str, u32)],
) {
    let payload = bytes(kind, duid, leases);
    let at = Duration::from_secs(secs);
    checker.observe(&Datagram {
        at,
        source: SERVER,
        destination: CLIENT,
        payload: &payload,
    });
}

// Covers FO-912.
#[test]
fn duplicate_is_detected_unless_the_lease_was_released() {
    let mut checker = TrafficChecker::default();
    from_server(
        &mut checker,
        10,
        msg::REPLY,
        b"one",
        &[("2001:db8::1", 100)],
    );
    from_server(
        &mut checker,
        20,
        msg::REPLY,
        b"one",
        &[("2001:db8::1", 100)],
    );
    from_server(
        &mut checker,
        21,
        msg::ADVERTISE,
        b"two",
        &[("2001:db8::1", 100)],
    );
    assert_eq!(checker.duplicates(), 0, "an Advertise promises nothing");
    from_server(
        &mut checker,
        119,
        msg::REPLY,
        b"two",
        &[("2001:db8::1", 100)],
    );
    assert_eq!(checker.duplicates(), 1, "{:?}", checker.examples());
    from_client(
        &mut checker,
        130,
        msg::RELEASE,
        b"one",
        &[("2001:db8::1", 0)],
    );
    from_server(
        &mut checker,
        131,
        msg::REPLY,
        b"three",
        &[("2001:db8::1", 100)],
    );
    assert_eq!(
        checker.duplicates(),
        2,
        "another client's Release frees nothing"
    );
    from_client(
        &mut checker,
        132,
        msg::RELEASE,
        b"three",
        &[("2001:db8::1", 0)],
    );
    from_client(&mut checker, 133, msg::REQUEST, b"one", &[]);
    from_server(
        &mut checker,
        133,
        msg::REPLY,
        b"one",
        &[("2001:db8::1", 100)],
    );
    assert_eq!(
        (
            checker.duplicates(),
            checker.withdrawals().len(),
            checker.unreadable()
        ),
        (2, 0, 0)
    );
    assert_eq!(
        checker
            .held(Duration::from_secs(200))
            .into_values()
            .collect::<Vec<_>>(),
        [hex(b"one")]
    );
    assert!(checker.held(Duration::from_secs(233)).is_empty());
}

#[test]
fn withdrawal_is_counted_once() {
    let mut checker = TrafficChecker::default();
    from_server(&mut checker, 1, msg::REPLY, b"one", &[("2001:db8::1", 100)]);
    from_server(&mut checker, 2, msg::REPLY, b"one", &[("2001:db8::1", 0)]);
    from_server(&mut checker, 3, msg::REPLY, b"one", &[("2001:db8::1", 0)]);
    from_server(&mut checker, 4, msg::REPLY, b"two", &[("2001:db8::1", 100)]);
    assert_eq!((checker.duplicates(), checker.withdrawals().len()), (0, 1));
}

#[test]
fn wait_runs_from_first_transmission_to_a_reply_with_leases() {
    let mut checker = TrafficChecker::default();
    from_client(&mut checker, 10, msg::SOLICIT, b"one", &[]);
    from_client(&mut checker, 11, msg::SOLICIT, b"one", &[]);
    from_client(&mut checker, 12, msg::REQUEST, b"one", &[]);
    from_server(&mut checker, 13, msg::REPLY, b"one", &[]);
    from_server(
        &mut checker,
        14,
        msg::REPLY,
        b"one",
        &[("2001:db8::1", 100)],
    );
    from_client(&mut checker, 50, msg::RENEW, b"one", &[("2001:db8::1", 0)]);
    from_client(&mut checker, 60, msg::REBIND, b"one", &[("2001:db8::1", 0)]);
    let waits: Vec<_> = checker.waits_since(Duration::from_secs(14)).collect();
    let seconds = |n| Duration::from_secs(n);
    let found: Vec<_> = waits
        .iter()
        .map(|wait| (wait.kind, wait.since, wait.until))
        .collect();
    let expected = [
        (WaitKind::New, seconds(10), Some(seconds(14))),
        (WaitKind::Offered, seconds(12), Some(seconds(14))),
        (WaitKind::Renewal, seconds(50), None),
    ];
    assert_eq!(found, expected);
    assert_eq!(
        checker.waits_since(seconds(15)).count(),
        1,
        "waits that ended earlier are excluded"
    );
}

// Covers R9.
#[test]
fn second_lease_is_held_until_the_client_renews_the_other() {
    let mut checker = TrafficChecker::default();
    from_server(&mut checker, 1, msg::REPLY, b"one", &[("2001:db8::1", 100)]);
    from_server(&mut checker, 2, msg::REPLY, b"one", &[("2001:db8::2", 100)]);
    assert_eq!(checker.held(Duration::from_secs(3)).len(), 2);
    from_client(&mut checker, 4, msg::RENEW, b"one", &[("2001:db8::1", 0)]);
    from_server(&mut checker, 5, msg::REPLY, b"two", &[("2001:db8::2", 100)]);
    let flags: Vec<_> = checker
        .new_promises_since(Duration::ZERO)
        .map(|new| (new.is_second, new.is_reused))
        .collect();
    assert_eq!(
        (flags, checker.duplicates()),
        (vec![(false, false), (true, false), (false, true)], 0)
    );
}
