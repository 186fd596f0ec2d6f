//! R7 with the store and partner live: a client presents an unrecorded lease from a partner-owned or unowned range.
//! The frontend queries whoever could have promised it before answering.

use super::fixture::{ADDRESSES, network, prefix};
use super::message::{DUID, OTHER_DUID, Response};
use super::{Fixture, Msg};
use crate::codec::Discard;
use leasehold_model::session::{FromStore, Inquiry, ToStore};
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::types::{BindingKey, Duid, Epoch, IaKind, Iaid};

/// In the partner's range.
const PARTNER_ADDR: &str = "2001:db8:1::1810";
/// In an unowned range.
const UNOWNED_ADDR: &str = "2001:db8:1::1e10";
/// In a range of this frontend.
const OWN_ADDR: &str = "2001:db8:1::1042";

/// Takes the sent inquiries. Asserts that a batch follows them, because the store responds only after committing it.
fn take_inquiries(fx: &mut Fixture) -> Vec<Inquiry> {
    fx.drain();
    let sent = std::mem::take(&mut fx.to_store);
    let last = sent
        .iter()
        .rposition(|message| matches!(message, ToStore::Inquire(_)));
    let batch = sent
        .iter()
        .rposition(|message| matches!(message, ToStore::Batch(_)));
    assert!(last <= batch, "a batch follows");
    sent.into_iter()
        .filter_map(|m| {
            if let ToStore::Inquire(i) = m {
                Some(i)
            } else {
                None
            }
        })
        .collect()
}

fn deny(fx: &mut Fixture, inquiries: &[Inquiry]) -> Vec<Response> {
    inquiries
        .iter()
        .flat_map(|inquiry| fx.apply(FromStore::Denied(inquiry.clone())))
        .collect()
}

// Covers R7, SV-334.
#[test]
fn denied_lease_is_replaced() {
    for claimed in [PARTNER_ADDR, UNOWNED_ADDR] {
        let mut fx = Fixture::new();
        fx.commit();
        assert!(
            fx.send(Msg::renew().na(1, &[claimed])).is_none(),
            "no Reply during the inquiry"
        );
        let inquiries = take_inquiries(&mut fx);
        assert_eq!(inquiries.len(), 1);
        assert_eq!(
            (inquiries[0].prefix, inquiries[0].pool),
            (prefix(claimed), ADDRESSES)
        );
        assert!(inquiries[0].may_assign);
        let mut answers = deny(&mut fx, &inquiries);
        // The frontend requests the unowned range, but it is never granted.
        answers.extend(fx.wait(300));
        assert_eq!(answers.len(), 1);
        assert_eq!(
            answers[0].na().lifetimes_of(claimed),
            Some((0, 0)),
            "SV-332: it names this server"
        );
        assert_eq!(
            answers[0]
                .na()
                .leases
                .iter()
                .filter(|(_, _, valid)| *valid > 0)
                .count(),
            1
        );
        assert!(fx.wait(5000).is_empty(), "only once");
    }
}

// Covers R5.
#[test]
fn lease_assigned_by_range_owner_is_extended_once_recorded() {
    for client in [DUID, OTHER_DUID] {
        let mut fx = Fixture::new();
        fx.commit();
        assert!(fx.send(Msg::renew().na(1, &[PARTNER_ADDR])).is_none());
        assert_eq!(take_inquiries(&mut fx).len(), 1);
        let record = fx.lease_record(
            prefix(PARTNER_ADDR),
            ADDRESSES,
            IaKind::Na,
            client,
            1,
            LeaseState::Active,
        );
        let answers = fx.event(leasehold_model::session::StoreEvent::Lease(record.into()));
        let valid = if client == DUID { 4000 } else { 0 };
        assert_eq!(
            answers[0]
                .na()
                .lifetimes_of(PARTNER_ADDR)
                .map(|(_, valid)| valid),
            Some(valid)
        );
    }
}

// Covers SV-344.
#[test]
fn unanswered_inquiry_drops_message() {
    let mut fx = Fixture::new();
    fx.commit();
    assert!(fx.send(Msg::renew().na(1, &[PARTNER_ADDR])).is_none());
    assert!(fx.wait(2000).is_empty());
    assert_eq!(fx.discarded(Discard::UnrecordedLease), 1);
    // No inquiry is sent while disconnected.
    fx.engine.disconnected(fx.now);
    assert!(
        fx.send(Msg::renew().xid([7, 7, 7]).na(1, &[PARTNER_ADDR]))
            .is_none()
            && fx.wait(2000).is_empty()
    );
    assert_eq!(fx.discarded(Discard::UnrecordedLease), 2);
}

// Covers R7.
#[test]
fn inquiry_falls_back_to_adoption_when_owner_goes_down() {
    let mut fx = Fixture::new();
    fx.commit();
    assert!(fx.send(Msg::renew().na(1, &[PARTNER_ADDR])).is_none());
    assert_eq!(take_inquiries(&mut fx).len(), 1);
    fx.liveness("fe-b", false);
    fx.drain();
    let adopts = |message: &ToStore| match message {
        ToStore::Batch(batch) => batch
            .updates
            .iter()
            .any(|update| update.kind == UpdateKind::Adopt),
        _ => false,
    };
    assert!(
        fx.to_store.iter().any(adopts),
        "the store is asked to adopt it"
    );
}

// Covers SV-331.
#[test]
fn all_ias_of_a_message_are_answered_at_once() {
    let mut fx = Fixture::new();
    let leased = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    fx.commit();
    let delegated = "2001:db8:8000:8100::/56";
    assert!(
        fx.send(
            Msg::renew()
                .na(1, &[&leased])
                .na(2, &[PARTNER_ADDR])
                .pd(3, &[delegated])
        )
        .is_none()
    );
    let inquiries = take_inquiries(&mut fx);
    assert_eq!(inquiries.len(), 2);
    assert!(
        deny(&mut fx, &inquiries[..1]).is_empty(),
        "one is not decided"
    );
    let answers = deny(&mut fx, &inquiries[1..]);
    assert_eq!((answers.len(), answers[0].ias.len()), (1, 3));
    let has_one = |ia: &super::message::IaView| {
        ia.leases.iter().filter(|(_, _, valid)| *valid > 0).count() == 1
    };
    assert!(answers[0].ias.iter().all(has_one));
}

fn inquiry(claimed: &str, client: &[u8], may_assign: bool) -> Inquiry {
    let duid = Duid::new(client).expect("a DUID");
    Inquiry {
        extra: None,
        binding: BindingKey {
            link: super::fixture::LAN,
            duid,
            kind: IaKind::Na,
            iaid: Iaid(1),
        },
        prefix: prefix(claimed),
        pool: ADDRESSES,
        may_assign,
        is_returning: false,
        requester: Epoch(5),
    }
}

/// After a migration, a client presents its address from the previous server. The range is still unowned.
// Covers SV-344.
#[test]
fn unavailable_pool_address_is_withdrawn_and_replaced() {
    for (message, has_lease) in [
        (Msg::rebind(), false),
        (Msg::rebind(), true),
        (Msg::renew(), true),
    ] {
        let mut fx = Fixture::new();
        let mut listed = vec![UNOWNED_ADDR];
        let leased = fx
            .send(Msg::request().na(1, &[]))
            .expect("a Reply")
            .na()
            .one()
            .to_string();
        fx.commit();
        if has_lease {
            listed.push(&leased);
        }
        assert!(
            fx.send(message.na(if has_lease { 1 } else { 7 }, &listed))
                .is_none(),
            "an inquiry is pending"
        );
        let inquiries = take_inquiries(&mut fx);
        let mut answers = deny(&mut fx, &inquiries);
        answers.extend(fx.wait(300));
        let [reply] = &answers[..] else {
            panic!("{answers:?}")
        };
        let leases = &reply.na().leases;
        assert_eq!(
            leases.iter().map(|lease| lease.2).collect::<Vec<_>>(),
            [4000, 0],
            "the new one first"
        );
        assert_eq!(leases[1].0, prefix(UNOWNED_ADDR));
    }
}

/// Delivers the partner's inquiry. Returns whether it was denied and the number of updates sent.
fn inquire(fx: &mut Fixture, inquiry: &Inquiry) -> (bool, usize) {
    fx.commit();
    assert!(fx.apply(FromStore::Inquire(inquiry.clone())).is_empty());
    fx.drain();
    let denies = fx.to_store.contains(&ToStore::Denied(inquiry.clone()));
    let updates = fx.to_store.iter().map(|m| {
        if let ToStore::Batch(b) = m {
            b.updates.len()
        } else {
            0
        }
    });
    (denies, updates.sum())
}

// Covers R1.
#[test]
fn range_owner_assigns_free_addresses_and_denies_others() {
    let mut fx = Fixture::new();
    assert_eq!(
        inquire(&mut fx, &inquiry(OWN_ADDR, DUID, true)),
        (false, 1),
        "assigned and reported"
    );
    assert_eq!(
        inquire(&mut fx, &inquiry(OWN_ADDR, DUID, true)),
        (false, 0),
        "its record is on its way"
    );
    assert_eq!(
        inquire(&mut fx, &inquiry(OWN_ADDR, OTHER_DUID, true)),
        (true, 0),
        "somebody else has it"
    );
    assert_eq!(
        inquire(&mut fx, &inquiry("2001:db8:1::1043", DUID, false)),
        (true, 0),
        "assignment is not allowed"
    );
    for not_ours in [PARTNER_ADDR, UNOWNED_ADDR] {
        assert_eq!(
            inquire(&mut fx, &inquiry(not_ours, DUID, true)),
            (false, 0),
            "it cannot know"
        );
    }
    let mut loading = Fixture::loading("fe-a", network());
    loading.grant(ADDRESSES, 0);
    assert_eq!(
        inquire(&mut loading, &inquiry(OWN_ADDR, DUID, true)),
        (false, 0)
    );
}

// Covers R11.
#[test]
fn owner_counts_unknown_leases_that_it_assigns_for_its_partner() {
    let mut fx = Fixture::new();
    assert_eq!(inquire(&mut fx, &inquiry(OWN_ADDR, DUID, true)), (false, 1));
    assert_eq!(fx.engine.status(fx.now).leases.unknown_renewals, 1);
}

// Covers R4, R7.
#[test]
fn past_its_autonomy_a_frontend_decides_nothing_about_unrecorded_leases() {
    for claimed in [OWN_ADDR, PARTNER_ADDR, UNOWNED_ADDR] {
        let mut fx = Fixture::new();
        fx.commit();
        fx.lease(claimed, DUID, 1, LeaseState::Free);
        fx.liveness("fe-b", false);
        fx.wait(30 * 86_400_000);
        assert!(
            fx.send_and_wait(Msg::renew().na(1, &[claimed])).is_none(),
            "{claimed}"
        );
        assert_eq!(take_inquiries(&mut fx), [], "{claimed}");
        assert_eq!(fx.discarded(Discard::UnrecordedLease), 1, "{claimed}");
    }
}

// Covers R7.
#[test]
fn the_store_is_asked_to_return_a_free_lease_in_an_unowned_range() {
    let mut fx = Fixture::new();
    fx.commit();
    fx.lease(UNOWNED_ADDR, DUID, 1, LeaseState::Free);
    assert!(fx.send(Msg::renew().na(1, &[UNOWNED_ADDR])).is_none());
    assert_eq!(fx.engine.status(fx.now).leases.adoptions_in_flight, 1);
    assert_eq!(take_inquiries(&mut fx), []);
}
