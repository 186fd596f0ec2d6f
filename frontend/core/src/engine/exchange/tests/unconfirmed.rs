//! R11: restored leases and reservations are given out only once they are confirmed.

use super::adoption::batches;
use super::fixed::host;
use super::fixture::{ADDRESSES, PREFIXES, SERVER_DUID, network, prefix};
use super::message::{DUID, OTHER_DUID};
use super::{Fixture, Msg, Response};
use crate::codec::wire::msg;
use leasehold_model::host::{Access, FixedBounds, Host, HostEvent, Reservation};
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::Confirmation::{self, Disputed, Outdated, Restored};
use leasehold_proto::lease::LeaseState::{self, Active, Expired, Released};
use leasehold_proto::lease::{Lease, UpdateKind};
use leasehold_proto::types::LogIndex;

const RESERVED: &str = "2001:db8:1::5";
/// An address and a prefix in unowned ranges, and a reserved address.
const ALL: [&str; 3] = ["2001:db8:1::1e10", "2001:db8:8000:e000::/56", RESERVED];

/// A frontend with ranges for new leases, and a restored record of the default client.
fn restored(text: &str, state: LeaseState, confirmation: Confirmation) -> Fixture {
    let mut wire = network();
    wire.links[0].rapid_commit = true;
    with_record(Fixture::with("fe-a", wire), text, state, confirmation)
}

fn with_record(
    mut fx: Fixture,
    text: &str,
    state: LeaseState,
    confirmation: Confirmation,
) -> Fixture {
    let prefix = prefix(text);
    let pool = if prefix.is_address() {
        ADDRESSES
    } else {
        PREFIXES
    };
    let lease = fx.lease_record(prefix, pool, prefix.kind(), DUID, 1, state);
    if text == RESERVED {
        let host = Host::try_from(&host(DUID, &[text])).unwrap();
        let reservation = Reservation {
            holder: None,
            prefix,
            host: Some(host.key.clone()),
            access: Access::Open,
            confirmation,
            since: LogIndex(5),
            bounds: FixedBounds::from_wire(100_000, 4000),
            lease: Some(lease.into()),
        };
        fx.event(StoreEvent::Host(HostEvent::Host(host.into())));
        fx.event(StoreEvent::Host(HostEvent::Reservation(reservation.into())));
    } else {
        fx.event(StoreEvent::Lease(
            Lease {
                confirmation,
                ..lease
            }
            .into(),
        ));
    }
    fx.commit();
    fx
}

/// Sends a message with one IA of the same kind as `text`.
fn send(fx: &mut Fixture, message: Msg, text: &str, listed: &[&str]) -> Option<Response> {
    fx.send_and_wait(if text.contains('/') {
        message.pd(1, listed)
    } else {
        message.na(1, listed)
    })
}

fn reported(fx: &mut Fixture) -> Vec<UpdateKind> {
    fx.wait(100);
    batches(fx)
        .iter()
        .flat_map(|batch| batch.updates.iter().chain(&batch.fixed))
        .map(|u| u.kind)
        .collect()
}

fn other(kind: u8) -> Msg {
    Msg::bare(kind).client(OTHER_DUID)
}

// Covers R11.
#[test]
fn a_returning_client_gets_a_different_lease() {
    for text in ALL {
        for state in [Active, Released, Expired] {
            let hinting = [
                Msg::solicit(),
                Msg::solicit().rapid_commit(),
                Msg::request(),
            ]
            .map(|m| (m, vec![text]));
            for (message, listed) in hinting.into_iter().chain([(Msg::renew(), vec![])]) {
                let answer =
                    send(&mut restored(text, state, Restored), message, text, &listed).unwrap();
                assert_ne!(answer.ias[0].one(), prefix(text), "{state:?}");
            }
        }
    }
}

// Covers R11.
#[test]
fn a_renewal_confirms_a_lease_that_cannot_have_expired() {
    for text in ALL {
        for message in [Msg::renew(), Msg::rebind()] {
            let mut fx = restored(text, Active, Restored);
            assert_eq!(
                send(&mut fx, message, text, &[text]).unwrap().ias[0].one(),
                prefix(text)
            );
            assert_eq!(reported(&mut fx), [UpdateKind::Promise]);
        }
    }
}

// Covers R11.
#[test]
fn a_client_that_cannot_be_confirmed_moves_when_it_retransmits() {
    for text in ALL {
        for (state, confirmation) in [(Active, Outdated), (Active, Disputed), (Expired, Outdated)] {
            let mut fx = restored(text, state, confirmation);
            assert_eq!(send(&mut fx, Msg::renew(), text, &[text]), None);
            assert_eq!(reported(&mut fx), []);
            let new = send(&mut fx, Msg::renew().elapsed_ms(10_000), text, &[text])
                .unwrap()
                .ias[0]
                .one();
            assert_ne!(new, prefix(text));
            let new_text = if new.is_address() {
                new.ip().to_string()
            } else {
                new.to_string()
            };
            for xid in [1, 2] {
                let answer = send(
                    &mut fx,
                    Msg::renew().xid([xid; 3]),
                    text,
                    &[text, &new_text],
                )
                .unwrap();
                assert_eq!(answer.ias[0].one(), new, "listing both confirms nothing");
            }
        }
    }
}

// Covers R11.
#[test]
fn another_clients_claim_is_reported_and_not_withdrawn() {
    for text in ALL {
        let mut fx = restored(text, Active, Restored);
        assert_eq!(
            send(
                &mut fx,
                other(msg::RENEW).server(SERVER_DUID),
                text,
                &[text]
            ),
            None
        );
        assert_eq!(reported(&mut fx), [UpdateKind::Adopt]);
        assert_ne!(
            send(&mut fx, other(msg::REBIND), text, &[text])
                .unwrap()
                .ias[0]
                .one(),
            prefix(text)
        );
    }
}

// Covers R11.
#[test]
fn without_a_replacement_neither_client_is_answered() {
    for text in ALL {
        let mut fx = Fixture::loading("fe-a", network());
        fx.load_done();
        let mut fx = with_record(fx, text, Active, Disputed);
        fx.pool_exhausted(ADDRESSES);
        fx.pool_exhausted(PREFIXES);
        for message in [Msg::rebind(), other(msg::REBIND)] {
            assert_eq!(send(&mut fx, message, text, &[text]), None);
        }
    }
}
