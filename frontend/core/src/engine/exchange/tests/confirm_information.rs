//! Confirm and Information-request: SV-321 to SV-324, SV-351, and FO-911 for answers that need no lease.

use super::fixture::{CLIENT, MULTICAST, network};
use super::message::OTHER_DUID;
use super::{Fixture, Msg};
use crate::codec::Discard;
use crate::codec::wire::{msg, opt, status};
use leasehold_proto::lease::LeaseState;

fn confirm() -> Msg {
    Msg::of(msg::CONFIRM)
}

// Covers SV-321.
#[test]
fn on_link_check_sets_top_level_status() {
    let mut fx = Fixture::new();
    let on_link = fx
        .send(
            confirm()
                .na(1, &["2001:db8:1::7", "2001:db8:11::7"])
                .na(2, &[]),
        )
        .expect("a Reply");
    assert_eq!(
        (on_link.status, on_link.ias.len()),
        (Some(status::SUCCESS), 0)
    );
    let off_link = fx
        .send(
            confirm()
                .na(1, &["2001:db8:1::7"])
                .na(2, &["2001:db8:2::7"]),
        )
        .expect("a Reply");
    assert_eq!(
        (off_link.status, off_link.ias.len()),
        (Some(status::NOT_ON_LINK), 0)
    );
}

// Covers SV-322.
#[test]
fn confirm_without_an_address_or_a_link_gets_no_answer() {
    let mut fx = Fixture::new();
    for silent in [
        confirm(),
        confirm().na(1, &[]),
        confirm().pd(1, &["2001:db8:8000::/56"]),
    ] {
        assert!(fx.send(silent).is_none());
    }
    assert_eq!(fx.discarded(Discard::ConfirmWithoutAddress), 3);
    let message = confirm().na(1, &["2001:db8:1::7"]);
    assert!(
        fx.send_on(3, CLIENT, 546, MULTICAST, message.as_ref())
            .is_none()
    );
    assert_eq!(fx.discarded(Discard::UnknownLinkConfirm), 1);
}

// Covers SV-323.
#[test]
fn another_clients_address_is_on_link() {
    let mut fx = Fixture::new();
    fx.lease("2001:db8:1::1810", OTHER_DUID, 1, LeaseState::Active);
    let reply = fx
        .send(confirm().na(1, &["2001:db8:1::1810"]))
        .expect("a Reply");
    assert_eq!((reply.status, reply.ias.len()), (Some(status::SUCCESS), 0));
}

// Covers SV-324.
#[test]
fn an_ia_pd_in_a_confirm_is_ignored() {
    let mut fx = Fixture::new();
    let reply = fx
        .send(
            confirm()
                .na(1, &["2001:db8:1::7"])
                .pd(1, &["2001:db8:77::/56"]),
        )
        .expect("a Reply");
    assert_eq!(reply.status, Some(status::SUCCESS));
}

// Covers SV-351.
#[test]
fn information_request_gets_options_with_or_without_a_client_id() {
    let mut fx = Fixture::new();
    for (message, client_id) in [
        (Msg::bare(msg::INFORMATION_REQUEST), None),
        (
            Msg::of(msg::INFORMATION_REQUEST),
            Some(super::message::DUID.to_vec()),
        ),
        (
            Msg::to_server(msg::INFORMATION_REQUEST),
            Some(super::message::DUID.to_vec()),
        ),
    ] {
        let reply = fx.send(message.oro(&[opt::DNS_SERVERS])).expect("a Reply");
        assert_eq!(
            (reply.client_id.clone(), reply.status, reply.ias.len()),
            (client_id, None, 0)
        );
        assert!(reply.option(opt::DNS_SERVERS).is_some());
    }
}

// Covers FO-911.
#[test]
fn stateless_messages_are_answered_without_a_session() {
    // No lease is loaded and no range granted. There is only the configuration.
    let mut fx = Fixture::loading("fe-a", network());
    assert!(fx.send(confirm().na(1, &["2001:db8:1::7"])).is_some());
    assert!(fx.send(Msg::bare(msg::INFORMATION_REQUEST)).is_some());
}
