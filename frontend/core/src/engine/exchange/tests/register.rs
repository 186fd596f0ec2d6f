//! Address registration (RFC 9686): SV-381.

use super::fixture::{
    ADDRESSES, EPOCH, LAN, MULTICAST, SERVER_DUID, frontend, ip, network, pool, prefix, validated,
};
use super::message::{DUID, OTHER_DUID, Response};
use super::{Fixture, Msg, relayed};
use crate::codec::reply::ServerMessageKind;
use crate::codec::wire::{msg, opt};
use crate::codec::{Discard, TransactionId};
use leasehold_model::session::{FromStore, RangeRecord, StoreEvent, ToStore, Welcome};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::registration::{Registration, RegistrationUpdate};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, Duid, Epoch, LinkId, LogIndex, RangeId, UpdateSeq};
use leasehold_proto::v1;
use std::sync::Arc;
use std::time::Duration;

/// On-link, but outside every pool.
const SLAAC_ADDR: &str = "2001:db8:1::abcd";
/// The first address in this frontend's first range.
const POOLED: &str = "2001:db8:1::1000";

fn registration_network() -> v1::Network {
    let mut wire = network();
    wire.links[0].register_addresses = true;
    wire
}

/// Data of an IA Address option.
fn ia_addr(address: &str, valid: u32) -> Vec<u8> {
    [
        ip(address).octets().as_slice(),
        &1000u32.to_be_bytes(),
        &valid.to_be_bytes(),
    ]
    .concat()
}

fn inform(address: &str, valid: u32) -> Msg {
    Msg::of(msg::ADDR_REG_INFORM).opt(opt::IA_ADDR, &ia_addr(address, valid))
}

/// Sends a message with `address` as its source, as a registering client does.
fn send(fx: &mut Fixture, address: &str, message: Msg) -> Option<Response> {
    fx.send_on(1, address, 546, MULTICAST, message.as_ref())
}

/// The registrations that were sent to the store since the last call.
fn updates(fx: &mut Fixture) -> Vec<RegistrationUpdate> {
    fx.drain();
    let reported = fx.to_store.iter().flat_map(|message| match message {
        ToStore::Batch(batch) => batch.registrations.clone(),
        _ => Vec::new(),
    });
    let reported = reported.collect();
    fx.commit();
    reported
}

/// Delivers the store's registration event, valid for `secs` seconds. 0 means not registered.
fn registration_event(fx: &mut Fixture, address: &str, secs: u64) {
    let valid_until = if secs == 0 {
        ClusterTime::ZERO
    } else {
        fx.cluster_now() + Duration::from_secs(secs)
    };
    fx.event(StoreEvent::Registration(Arc::new(Registration {
        address: ip(address).to_bits(),
        link: LAN,
        duid: Duid::new(OTHER_DUID).expect("a DUID"),
        valid_until,
        since: ClusterTime::ZERO,
        epoch: Epoch(5),
        version: LogIndex(fx.index + 1),
        extra: None,
    })));
}

/// Starts a new session without committing the old session's batches.
fn start_new_session(fx: &mut Fixture) {
    fx.engine.disconnected(fx.now);
    fx.engine.connected(fx.now);
    fx.drain();
    fx.apply(FromStore::Welcome(Welcome {
        cluster: ClusterId(1),
        epoch: Epoch(EPOCH + 1),
        index: LogIndex(fx.index),
        resumed: false,
        applied_sequence: UpdateSeq(0),
        network: Some(validated(registration_network())),
        supersedes: Epoch::NONE,
        draining: false,
        reconfigure_secret: None,
        reconfigure_commands: 0,
        hosts_follow: false,
        applied_nonce: 0,
    }));
}

/// The address offered in response to `hint`.
fn offered(fx: &mut Fixture, hint: &str) -> leasehold_proto::types::Prefix {
    fx.send(Msg::solicit().na(1, &[hint]))
        .expect("an Advertise")
        .na()
        .one()
}

// Covers SV-381.
#[test]
fn registration_is_recorded_and_answered_at_registered_address() {
    let mut fx = Fixture::with("fe-a", registration_network());
    let message = Msg::bare(msg::ADDR_REG_INFORM)
        .xid([7, 8, 9])
        .client(DUID)
        .opt(
            opt::IA_ADDR,
            &[ia_addr(SLAAC_ADDR, 3600), vec![0, 99, 0, 1, 5]].concat(),
        );
    let reply = send(&mut fx, SLAAC_ADDR, message).expect("an Addr-reg-reply");
    assert_eq!(
        (reply.kind, reply.transaction_id),
        (ServerMessageKind::AddrRegReply, TransactionId([7, 8, 9]))
    );
    assert_eq!((reply.to.address, reply.to.port), (ip(SLAAC_ADDR), 546));
    assert_eq!(reply.client_id.as_deref(), Some(DUID));
    assert_eq!(reply.server_id.as_deref(), Some(SERVER_DUID));
    let same = [ia_addr(SLAAC_ADDR, 3600), vec![0, 99, 0, 1, 5]].concat();
    assert_eq!(
        reply.option(opt::IA_ADDR),
        Some(same.as_slice()),
        "echoed verbatim"
    );
    assert_eq!(reply.options.len(), 3, "{reply:?}");
    let until = fx.cluster_now() + Duration::from_secs(3600);
    let reported = updates(&mut fx);
    let [update] = &reported[..] else {
        panic!("{reported:?}")
    };
    assert_eq!(
        (update.address, update.link, update.duid.as_bytes()),
        (ip(SLAAC_ADDR).to_bits(), LAN, DUID)
    );
    assert_eq!(update.valid_until, until);
    // Every refresh is reported to the store, and so is the end of the registration.
    send(
        &mut fx,
        SLAAC_ADDR,
        inform(SLAAC_ADDR, u32::MAX - 1).xid([1, 1, 1]),
    )
    .expect("a refresh");
    assert_eq!(
        updates(&mut fx)[0].valid_until,
        fx.cluster_now() + Duration::from_secs(u64::from(u32::MAX - 1))
    );
    send(
        &mut fx,
        SLAAC_ADDR,
        inform(SLAAC_ADDR, u32::MAX).xid([1, 1, 0]),
    )
    .expect("a refresh");
    assert_eq!(updates(&mut fx)[0].valid_until, ClusterTime::NEVER);
    send(&mut fx, SLAAC_ADDR, inform(SLAAC_ADDR, 0).xid([1, 1, 2])).expect("an end");
    assert_eq!(updates(&mut fx)[0].valid_until, ClusterTime::ZERO);
    send(&mut fx, SLAAC_ADDR, inform(SLAAC_ADDR, 0).xid([1, 1, 3])).expect("an end again");
    assert!(updates(&mut fx).is_empty(), "there is nothing to end");
}

// Covers SV-381.
#[test]
fn a_relayed_registration_goes_back_through_the_relay() {
    let mut fx = Fixture::with("fe-a", registration_network());
    let from = |peer: &str| {
        let mut bytes = relayed(
            "2001:db8:1::1",
            &[(opt::INTERFACE_ID, b"if-1")],
            inform(SLAAC_ADDR, 3600),
        );
        bytes[18..34].copy_from_slice(&ip(peer).octets());
        bytes
    };
    assert!(
        fx.send_relayed(&from("fe80::c")).is_none(),
        "wrong source address"
    );
    assert_eq!(fx.discarded(Discard::RegistrationSource), 1);
    let reply = fx
        .send_relayed(&from(SLAAC_ADDR))
        .expect("an Addr-reg-reply");
    assert_eq!(
        (reply.kind, reply.to.port),
        (ServerMessageKind::AddrRegReply, 547)
    );
    assert_eq!(
        (reply.levels.len(), reply.levels[0].0.peer_address),
        (1, ip(SLAAC_ADDR))
    );
    let [update] = &updates(&mut fx)[..] else {
        panic!("one update")
    };
    let relay = update
        .extra
        .as_ref()
        .and_then(|extra| extra.relay())
        .expect("its relay");
    assert!(relay.relay_chain.ends_with(b"if-1"), "{relay:?}");
    assert_eq!(
        RegistrationUpdate::try_from(&v1::Registration::from(update)).as_ref(),
        Ok(update)
    );
}

// Covers SV-381.
#[test]
fn invalid_registrations_are_discarded_by_reason() {
    let mut fx = Fixture::with("fe-a", registration_network());
    let bare = || Msg::bare(msg::ADDR_REG_INFORM);
    let twice = inform(SLAAC_ADDR, 60).opt(opt::IA_ADDR, &ia_addr("2001:db8:1::abce", 60));
    let cases = [
        (
            bare().opt(opt::IA_ADDR, &ia_addr(SLAAC_ADDR, 60)),
            Discard::NoClientId,
        ),
        (
            inform(SLAAC_ADDR, 60).server(SERVER_DUID),
            Discard::UnexpectedServerId,
        ),
        (inform(SLAAC_ADDR, 60).oro(&[]), Discard::OroInRegistration),
        (
            inform(SLAAC_ADDR, 60).oro(&[23]),
            Discard::OroInRegistration,
        ),
        (Msg::of(msg::ADDR_REG_INFORM), Discard::RegistrationAddress),
        (
            Msg::of(msg::ADDR_REG_INFORM).na(1, &[SLAAC_ADDR]),
            Discard::RegistrationAddress,
        ),
        (twice, Discard::RegistrationAddress),
        (inform("2001:db8:1::abce", 60), Discard::RegistrationSource),
        (
            Msg::of(msg::ADDR_REG_INFORM).opt(opt::IA_ADDR, &ia_addr(SLAAC_ADDR, 60)[..23]),
            Discard::BadOptionLength,
        ),
        (Msg::of(msg::ADDR_REG_REPLY), Discard::ServerMessage),
    ];
    for (message, reason) in cases {
        let before = fx.discarded(reason);
        assert!(send(&mut fx, SLAAC_ADDR, message).is_none(), "{reason:?}");
        assert_eq!(fx.discarded(reason), before + 1, "{reason:?}");
    }
    // A top-level IA Address is ignored in other message types.
    let solicit = Msg::solicit().na(1, &[]).opt(opt::IA_ADDR, &[1]);
    assert!(fx.send(solicit).is_some());
    assert!(updates(&mut fx).is_empty());
}

// Covers SV-381.
#[test]
fn an_address_of_another_link_or_a_leased_one_is_dropped() {
    let mut fx = Fixture::with("fe-a", registration_network());
    for elsewhere in ["2001:db8:2::7", "2001:db8:77::7", "fe80::c"] {
        assert!(send(&mut fx, elsewhere, inform(elsewhere, 60)).is_none());
    }
    assert_eq!(fx.discarded(Discard::RegistrationOffLink), 3);
    fx.lease("2001:db8:1::1810", OTHER_DUID, 1, LeaseState::Active);
    assert!(send(&mut fx, "2001:db8:1::1810", inform("2001:db8:1::1810", 60)).is_none());
    assert_eq!(fx.discarded(Discard::RegistrationLeased), 1);
    let delegated = "2001:db8:8000:100::7";
    fx.lease("2001:db8:8000:100::/56", OTHER_DUID, 1, LeaseState::Active);
    assert!(send(&mut fx, delegated, inform(delegated, 60)).is_none());
    assert!(updates(&mut fx).is_empty());
    let mut off = Fixture::new();
    assert!(send(&mut off, SLAAC_ADDR, inform(SLAAC_ADDR, 60)).is_none());
    assert_eq!(off.discarded(Discard::RegistrationOff), 1);
}

// Covers SV-381.
#[test]
fn an_address_in_its_own_clients_prefix_is_accepted() {
    let mut fx = Fixture::with("fe-a", registration_network());
    let inside = "2001:db8:8000:100::7";
    fx.lease("2001:db8:8000:100::/56", DUID, 1, LeaseState::Active);
    let reply = send(&mut fx, inside, inform(inside, 60)).expect("an Addr-reg-reply");
    assert_eq!(
        (reply.kind, reply.to.address),
        (ServerMessageKind::AddrRegReply, ip(inside))
    );
    assert_eq!(updates(&mut fx)[0].address, ip(inside).to_bits());
    let others = Msg::bare(msg::ADDR_REG_INFORM)
        .client(OTHER_DUID)
        .opt(opt::IA_ADDR, &ia_addr(inside, 60));
    assert!(
        send(&mut fx, inside, others).is_none(),
        "neither on-link nor in that client's prefix"
    );
    fx.lease("2001:db8:8000:100::/56", DUID, 1, LeaseState::Released);
    assert!(
        send(&mut fx, inside, inform(inside, 60).xid([4, 4, 4])).is_none(),
        "the prefix was released"
    );
    assert!(updates(&mut fx).is_empty());
}

// Covers SV-381.
#[test]
fn outcomes_are_logged_without_duids() {
    use crate::engine::leases::RegistrationOutcome::{Leased, OffLink, Registered, TakenOver};
    fn inform_from(duid: &[u8], address: &str, xid: [u8; 3]) -> Msg {
        Msg::bare(msg::ADDR_REG_INFORM)
            .client(duid)
            .opt(opt::IA_ADDR, &ia_addr(address, 60))
            .xid(xid)
    }
    let mut fx = Fixture::with("fe-a", registration_network());
    fx.lease("2001:db8:1::1810", OTHER_DUID, 1, LeaseState::Active);
    send(
        &mut fx,
        SLAAC_ADDR,
        inform_from(DUID, SLAAC_ADDR, [1, 0, 0]),
    )
    .expect("an answer");
    send(
        &mut fx,
        SLAAC_ADDR,
        inform_from(DUID, SLAAC_ADDR, [1, 0, 1]),
    )
    .expect("an answer");
    send(
        &mut fx,
        SLAAC_ADDR,
        inform_from(OTHER_DUID, SLAAC_ADDR, [1, 0, 2]),
    )
    .expect("an answer");
    assert_eq!(
        updates(&mut fx).last().expect("an update").duid.as_bytes(),
        OTHER_DUID,
        "replaced"
    );
    send(
        &mut fx,
        "2001:db8:1::1810",
        inform_from(DUID, "2001:db8:1::1810", [1, 0, 3]),
    );
    send(
        &mut fx,
        "2001:db8:77::7",
        inform_from(DUID, "2001:db8:77::7", [1, 0, 4]),
    );
    let (notes, omitted) = fx.engine.take_registration_log();
    let outcomes: Vec<_> = notes.iter().map(|note| note.outcome).collect();
    assert_eq!(
        (outcomes, omitted),
        (vec![Registered, TakenOver, Leased, OffLink], 0)
    );
    assert!(
        notes[..2]
            .iter()
            .all(|note| (note.address, note.link) == (ip(SLAAC_ADDR).to_bits(), LAN))
    );
    // A flood is counted, not listed.
    for n in 0..100 {
        let address = format!("2001:db8:1::beef:{n:x}");
        fx.wait(1000);
        send(
            &mut fx,
            &address,
            inform_from(&[0, 3, 0, 1, n], &address, [2, 0, n]),
        )
        .expect("an answer");
    }
    let (notes, omitted) = fx.engine.take_registration_log();
    assert_eq!((notes.len(), omitted), (20, 80));
    assert_eq!(fx.engine.take_registration_log(), (vec![], 0));
}

// Covers SV-381.
#[test]
fn registered_address_is_not_assigned() {
    let mut fx = Fixture::with("fe-a", registration_network());
    assert_eq!(offered(&mut fx, POOLED), prefix(POOLED), "free before");
    send(&mut fx, POOLED, inform(POOLED, 60)).expect("an Addr-reg-reply");
    assert_ne!(offered(&mut fx, POOLED), prefix(POOLED));
    send(&mut fx, POOLED, inform(POOLED, 0).xid([3, 3, 3])).expect("an Addr-reg-reply");
    assert_eq!(offered(&mut fx, POOLED), prefix(POOLED), "free again");
    // A registration at the partner also blocks the address, until the store reports its end.
    registration_event(&mut fx, POOLED, 60);
    assert_ne!(offered(&mut fx, POOLED), prefix(POOLED));
    registration_event(&mut fx, POOLED, 0);
    assert_eq!(offered(&mut fx, POOLED), prefix(POOLED));
    // The same in a range that is granted after the registration.
    registration_event(&mut fx, "2001:db8:1::1400", 60);
    fx.grant(ADDRESSES, 4);
    assert_ne!(
        offered(&mut fx, "2001:db8:1::1400"),
        prefix("2001:db8:1::1400")
    );
    assert_eq!(
        offered(&mut fx, "2001:db8:1::1401"),
        prefix("2001:db8:1::1401")
    );
}

// Covers SV-381.
#[test]
fn store_state_wins_until_client_registers_again() {
    let mut fx = Fixture::with("fe-a", registration_network());
    send(&mut fx, POOLED, inform(POOLED, 60)).expect("an Addr-reg-reply");
    assert_eq!(updates(&mut fx).len(), 1);
    // The store refused the registration, because the address was leased first.
    registration_event(&mut fx, POOLED, 0);
    assert_eq!(offered(&mut fx, POOLED), prefix(POOLED));
    fx.engine.disconnected(fx.now);
    send(&mut fx, POOLED, inform(POOLED, 60).xid([5, 5, 5]))
        .expect("answered without the store too");
    assert_ne!(offered(&mut fx, POOLED), prefix(POOLED));
}

// Covers SV-381.
#[test]
fn client_limit_evicts_least_recent_registration() {
    let mut wire = registration_network();
    // This test exceeds the per-client rate limit.
    wire.limits = Some(v1::Limits {
        messages_per_client: Some(0),
        ..v1::Limits::default()
    });
    let mut fx = Fixture::with("fe-a", wire);

    let register = |fx: &mut Fixture, n: u8, duid: &[u8]| {
        let address = format!("2001:db8:1::beef:{n:x}");
        let message = Msg::bare(msg::ADDR_REG_INFORM)
            .client(duid)
            .opt(opt::IA_ADDR, &ia_addr(&address, 60));
        send(fx, &address, message.xid([9, 9, n])).is_some()
    };
    let address = |n: u8| ip(&format!("2001:db8:1::beef:{n:x}")).to_bits();
    let stored = |fx: &mut Fixture| {
        let reported = updates(fx);
        for update in &reported {
            fx.index += 1;
            let RegistrationUpdate {
                address,
                link,
                duid,
                valid_until,
                extra,
                ..
            } = update.clone();
            let record = Registration {
                address,
                link,
                duid,
                valid_until,
                since: ClusterTime::ZERO,
                epoch: Epoch(EPOCH),
                version: LogIndex(fx.index),
                extra,
            };
            fx.event(StoreEvent::Registration(Arc::new(record)));
        }
        reported
    };

    for n in 0..32 {
        assert!(register(&mut fx, n, DUID), "four times its eight leases");
        assert_eq!(stored(&mut fx).len(), 1);
    }

    // The first address is registered again, so it is the newest.
    assert!(register(&mut fx, 0, DUID));
    stored(&mut fx);
    assert!(register(&mut fx, 32, DUID) && register(&mut fx, 33, OTHER_DUID));
    let reported = stored(&mut fx);
    let ended: Vec<u128> = reported
        .iter()
        .filter(|u| u.valid_until == ClusterTime::ZERO)
        .map(|u| u.address)
        .collect();
    assert_eq!((reported.len(), ended), (3, vec![address(1)]));

    // Registrations that were never reported are evicted without an update.
    fx.engine.disconnected(fx.now);
    assert!((100..200).all(|n| register(&mut fx, n, DUID)));
    start_new_session(&mut fx);
    let reported = updates(&mut fx);
    let active = reported
        .iter()
        .filter(|u| u.valid_until > ClusterTime::ZERO)
        .count();
    assert_eq!((reported.len(), active), (64, 32));
}

// Covers SV-381.
#[test]
fn registration_support_is_advertised() {
    let mut fx = Fixture::with("fe-a", registration_network());
    let offers = |answer: Option<Response>| {
        answer
            .expect("an answer")
            .option(opt::ADDR_REG_ENABLE)
            .map(<[u8]>::len)
    };
    assert_eq!(
        offers(fx.send(Msg::bare(msg::INFORMATION_REQUEST))),
        Some(0)
    );
    let answer = fx.send(Msg::bare(msg::INFORMATION_REQUEST).oro(&[opt::ADDR_REG_ENABLE]));
    assert_eq!(offers(answer), Some(0));
    assert_eq!(offers(fx.send(Msg::solicit().na(1, &[]))), None);
    assert_eq!(
        offers(fx.send(Msg::solicit().na(1, &[]).oro(&[opt::ADDR_REG_ENABLE]))),
        Some(0)
    );
    assert_eq!(
        offers(fx.send(Msg::request().na(1, &[]).oro(&[opt::ADDR_REG_ENABLE]))),
        Some(0)
    );
    let mut off = Fixture::new();
    let answer = off.send(Msg::bare(msg::INFORMATION_REQUEST).oro(&[opt::ADDR_REG_ENABLE]));
    assert_eq!(offers(answer), None);
}

// Covers SV-381.
#[test]
fn nothing_is_registered_before_leases_are_known() {
    let mut fx = Fixture::loading("fe-a", registration_network());
    assert!(send(&mut fx, SLAAC_ADDR, inform(SLAAC_ADDR, 60)).is_none());
    assert_eq!(fx.discarded(Discard::RegistrationNotNow), 1);
    fx.load_done();
    assert!(send(&mut fx, SLAAC_ADDR, inform(SLAAC_ADDR, 60)).is_some());
}

// Covers SV-381.
#[test]
fn registration_fails_over_to_partner() {
    let mut fx = Fixture::with("fe-b", registration_network());
    assert!(send(&mut fx, SLAAC_ADDR, inform(SLAAC_ADDR, 60)).is_none());
    let late = fx.liveness("fe-a", false);
    assert_eq!(
        late.iter().map(|a| a.kind).collect::<Vec<_>>(),
        [ServerMessageKind::AddrRegReply]
    );
    assert_eq!(late[0].to.address, ip(SLAAC_ADDR));
    assert_eq!(updates(&mut fx).len(), 1);
}

// Covers SV-381.
#[test]
fn new_session_resends_in_flight_registrations() {
    let mut fx = Fixture::with("fe-a", registration_network());
    send(&mut fx, SLAAC_ADDR, inform(SLAAC_ADDR, 60)).expect("an Addr-reg-reply");
    registration_event(&mut fx, POOLED, 60);
    fx.drain();
    fx.to_store.clear();
    // The batch is never acknowledged.
    start_new_session(&mut fx);
    let reported: Vec<_> = updates(&mut fx)
        .into_iter()
        .map(|update| update.address)
        .collect();
    assert_eq!(
        reported,
        [ip(SLAAC_ADDR).to_bits()],
        "the other one came from the store"
    );
    fx.load_done();
    fx.event(StoreEvent::Range(RangeRecord {
        ranges: RangeId {
            pool: ADDRESSES,
            index: 0,
        }
        .into(),
        owner: Epoch(EPOCH + 1),
        frontend: Some(frontend("fe-a")),
        closed: false,
        fresh: true,
        replaced: false,
    }));
    assert_eq!(
        offered(&mut fx, POOLED),
        prefix(POOLED),
        "absent from the load"
    );
}

// Covers SV-381.
#[test]
fn only_last_in_flight_update_is_resent() {
    let mut fx = Fixture::with("fe-a", registration_network());
    let xids = [
        (60, [1, 1, 1]),
        (0, [1, 1, 2]),
        (90, [1, 1, 3]),
        (0, [1, 1, 4]),
    ];
    for (valid, xid) in xids {
        send(&mut fx, SLAAC_ADDR, inform(SLAAC_ADDR, valid).xid(xid)).expect("an Addr-reg-reply");
        // Each update goes in a separate, unacknowledged batch.
        fx.drain();
    }
    let sent = fx
        .to_store
        .iter()
        .filter(|m| matches!(m, ToStore::Batch(b) if !b.registrations.is_empty()));
    assert_eq!(sent.count(), 4, "all in flight");
    fx.to_store.clear();
    start_new_session(&mut fx);
    let reported: Vec<_> = updates(&mut fx)
        .into_iter()
        .map(|update| update.valid_until)
        .collect();
    assert_eq!(reported, [ClusterTime::ZERO], "the client has ended it");
}

// Covers SV-381.
#[test]
fn link_is_selected_by_interface_not_address() {
    let mut wire = registration_network();
    wire.links[1].register_addresses = true;
    wire.pools.push(pool(
        "a2",
        "wan",
        v1::IaKind::Na,
        ("2001:db8:2::1000", "2001:db8:2::1fff"),
        128,
        8,
    ));
    wire.relationships[0].pools.push("a2".into());
    let mut fx = Fixture::with("fe-a", wire);
    // The address belongs to `lan`, but the message arrives on `wan`.
    assert!(
        fx.send_on(
            2,
            SLAAC_ADDR,
            546,
            MULTICAST,
            inform(SLAAC_ADDR, 60).as_ref()
        )
        .is_none()
    );
    assert_eq!(fx.discarded(Discard::RegistrationOffLink), 1);
    let address = "2001:db8:2::7";
    assert!(
        fx.send_on(2, address, 546, MULTICAST, inform(address, 60).as_ref())
            .is_some()
    );
    assert_eq!(updates(&mut fx)[0].link, LinkId(2));
}

// Covers SV-381.
#[test]
fn address_registered_before_grant_is_not_counted_as_free() {
    let mut fx = Fixture::with("fe-a", registration_network());
    let free = |fx: &Fixture| fx.engine.status(fx.now).leases.pools[0].slots_free;
    let before = free(&fx);
    registration_event(&mut fx, "2001:db8:1::1500", 1000);
    fx.grant(ADDRESSES, 5);
    assert_eq!(free(&fx), before + 255);
    registration_event(&mut fx, "2001:db8:1::1500", 0);
    assert_eq!(free(&fx), before + 256);
}

// Covers SV-381.
#[test]
fn registrations_are_dropped_during_shutdown() {
    let mut fx = Fixture::with("fe-a", registration_network());
    fx.commit();
    fx.engine.begin_stop(fx.now);
    assert!(send(&mut fx, SLAAC_ADDR, inform(SLAAC_ADDR, 1000)).is_none());
    assert_eq!(fx.discarded(Discard::RegistrationNotNow), 1);
}

// Covers SV-381.
#[test]
fn an_earlier_lease_is_not_offered_while_its_address_is_registered() {
    for state in [LeaseState::Active, LeaseState::Released] {
        let mut fx = Fixture::with("fe-a", registration_network());
        send(&mut fx, POOLED, inform(POOLED, 60)).expect("an Addr-reg-reply");

        // This frontend was behind the store, and learns only now of the lease.
        fx.lease(POOLED, OTHER_DUID, 1, state);

        let solicit = Msg::bare(msg::SOLICIT).client(OTHER_DUID).na(1, &[]);
        let advertise = fx.send(solicit).expect("an Advertise");
        assert_ne!(advertise.na().one(), prefix(POOLED));
    }
}

#[test]
fn an_unreported_registration_keeps_the_time_of_its_start() {
    let mut fx = Fixture::with("fe-a", registration_network());
    fx.engine.disconnected(fx.now);
    let started_secs = fx.unix_ms() / 1000;
    for _ in 0..2 {
        send(&mut fx, SLAAC_ADDR, inform(SLAAC_ADDR, 3000)).expect("an Addr-reg-reply");
        fx.wait(20_000);
    }

    fx.resume();
    fx.wait(100);
    let [update] = &updates(&mut fx)[..] else {
        panic!("one update")
    };
    assert_eq!(u64::from(update.unix_secs), started_secs);
}
