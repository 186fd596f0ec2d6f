//! Edge cases that have broken other servers: declined addresses, removed pools and links, all prefix lengths,
//! integer limits and malicious strings.

use super::fixture::{Sink, ip, prefix};
use super::hostile::{KINDS, minimal_message, send_checked, unlimited_fixture, unlimited_network};
use super::message::{DUID, OTHER_DUID};
use super::{Fixture, Msg, Response, relayed};
use crate::codec::wire::{msg, opt, status};
use crate::codec::{Discard, IaKind};
use crate::engine::{Engine, Limits, Packet, Settings};
use leasehold_model::network::{Network, fill_defaults};
use leasehold_model::session::{BatchOutcome, FromStore, StoreEvent, ToStore, Welcome};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::{ClusterId, Duid, Epoch, LogIndex, UpdateSeq};
use leasehold_proto::v1;
use std::sync::Arc;
use std::time::Duration;

/// A client message that lists one address.
fn message_for(kind: u8, duid: &[u8], address: &str) -> Msg {
    let message = Msg::bare(kind).client(duid);
    match kind {
        msg::REQUEST | msg::RENEW | msg::RELEASE | msg::DECLINE => {
            message.server(super::fixture::SERVER_DUID)
        }
        _ => message,
    }
    .na(1, &[address])
}

/// The leases in `answer` with a non-zero valid lifetime.
fn valid_leases(answer: &Response) -> Vec<String> {
    let leases = answer.ias.iter().flat_map(|ia| &ia.leases);
    leases
        .filter(|(_, _, valid)| *valid > 0)
        .map(|(prefix, _, _)| prefix.to_string())
        .collect()
}

fn apply_network(fx: &mut Fixture, mut wire: v1::Network, version: u64) {
    wire.version = version;
    fx.event(StoreEvent::Network(super::fixture::validated(wire)));
}

// Covers R7.
#[test]
fn quarantined_lease_is_withdrawn_only_within_autonomy() {
    let mut fx = unlimited_fixture();
    let address = "2001:db8:1::1010";
    fx.lease(address, DUID, 1, LeaseState::Abandoned);
    let reply = fx
        .send(message_for(msg::RENEW, DUID, address))
        .expect("a Reply");
    assert!(reply.na().leases.contains(&(prefix(address), 0, 0)));

    fx.wait(30 * 86_400_000);
    let reply = fx.send_and_wait(message_for(msg::RENEW, DUID, address).xid([9, 9, 9]));
    assert!(reply.is_none(), "{reply:?}");
}

// Covers SV-371.
#[test]
fn declined_address_is_never_assigned() {
    for state in [None, Some(LeaseState::Abandoned), Some(LeaseState::Reset)] {
        for committed in [false, true] {
            let mut fx = unlimited_fixture();
            let leased = fx
                .send(Msg::request().na(1, &[]))
                .expect("a Reply")
                .na()
                .one()
                .to_string();
            fx.commit();
            send_checked(&mut fx, message_for(msg::DECLINE, DUID, &leased).as_ref())
                .expect("a Reply");
            if committed {
                fx.commit();
            }
            if let Some(state) = state {
                fx.lease(&leased, DUID, 1, state);
            }
            for (round, duid) in [DUID, OTHER_DUID, DUID].into_iter().enumerate() {
                for kind in KINDS
                    .into_iter()
                    .filter(|kind| *kind != msg::INFORMATION_REQUEST)
                {
                    let message = message_for(kind, duid, &leased).xid([
                        9,
                        u8::try_from(round).unwrap_or(9),
                        kind,
                    ]);
                    if let Some(answer) = send_checked(&mut fx, message.as_ref()) {
                        assert!(
                            !valid_leases(&answer).contains(&leased),
                            "type {kind}: {answer:?}"
                        );
                    }
                }
                fx.wait(3000);
                fx.commit();
            }
        }
    }
}

// Covers FO-113.
#[test]
fn lease_of_removed_pool_is_never_extended() {
    for relayed_by in [None, Some("2001:db8:1::1")] {
        let mut fx = unlimited_fixture();
        let reply = fx.send(Msg::request().na(1, &[])).expect("a Reply");
        let leased = reply.na().one().to_string();
        let valid = reply.na().leases[0].2;
        fx.commit();

        let mut wire = unlimited_network();
        wire.pools.remove(0);
        // The other pool keeps its ID.
        wire.pools[0].id = super::fixture::PREFIXES.0;
        wire.relationships[0].pools.remove(0);
        apply_network(&mut fx, wire, 2);
        fx.wait(100_000);
        fx.commit();

        for kind in KINDS
            .into_iter()
            .filter(|kind| *kind != msg::INFORMATION_REQUEST)
        {
            let message = message_for(kind, DUID, &leased);
            let bytes = match relayed_by {
                None => message.as_ref().to_vec(),
                Some(link) => relayed(link, &[(opt::INTERFACE_ID, b"x")], message),
            };
            let Some(answer) = send_checked(&mut fx, &bytes) else {
                continue;
            };
            for ia in &answer.ias {
                for (address, _, remaining) in &ia.leases {
                    assert!(
                        *address == prefix(&leased) && remaining + 100 <= valid,
                        "type {kind}: {answer:?}"
                    );
                }
            }
        }

        // A new client gets `NoAddrsAvail`.
        let answer = send_checked(
            &mut fx,
            message_for(msg::REQUEST, OTHER_DUID, &leased).as_ref(),
        )
        .expect("a Reply");
        assert_eq!(answer.na().status, Some(status::NO_ADDRS_AVAIL));
    }
}

// Covers FO-113, SV-155.
#[test]
fn messages_from_removed_link_are_dropped() {
    let mut fx = unlimited_fixture();
    let leased = fx
        .send(Msg::request().na(1, &[]).pd(1, &[]))
        .expect("a Reply");
    let address = leased.na().one().to_string();
    let delegated = leased.pd().one().to_string();
    fx.commit();

    let mut wire = unlimited_network();
    wire.links.remove(0);
    wire.links[0].id = 2;
    wire.pools.clear();
    wire.relationships[0].pools.clear();
    apply_network(&mut fx, wire, 2);

    for kind in KINDS {
        let message = match kind {
            msg::INFORMATION_REQUEST => minimal_message(kind),
            _ => minimal_message(kind)
                .na(1, &[&address])
                .pd(1, &[&delegated]),
        };
        assert!(
            send_checked(&mut fx, message.as_ref()).is_none(),
            "type {kind}"
        );
        assert!(
            send_checked(&mut fx, &relayed("2001:db8:1::1", &[], message)).is_none(),
            "type {kind}"
        );
    }
    let dropped = fx.discarded(Discard::NoLink) + fx.discarded(Discard::UnknownLinkConfirm);
    assert_eq!(dropped, 2 * KINDS.len() as u64);

    // The link comes back, and the lease is still there.
    apply_network(&mut fx, unlimited_network(), 3);
    let again = send_checked(&mut fx, Msg::renew().na(1, &[&address]).as_ref()).expect("a Reply");
    assert_eq!(again.na().one().to_string(), address);
}

// Covers PD-02, PD-04.
#[test]
fn only_the_pools_prefix_length_is_assigned_whatever_length_is_requested() {
    for kind in KINDS
        .into_iter()
        .filter(|kind| *kind != msg::INFORMATION_REQUEST)
    {
        let mut fx = unlimited_fixture();
        for length in 0..=u8::MAX {
            let before = fx.discarded(Discard::BadPrefixLength);
            for address in [
                "::",
                "2001:db8:8000:100::",
                "2001:db8:8000:ffff:ffff:ffff:ffff:ffff",
                "ffff::",
            ] {
                let data = [
                    &[0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0][..],
                    &[0, 26, 0, 25, 0, 0, 0, 1, 0, 0, 0, 2, length],
                    &ip(address).octets(),
                ]
                .concat();
                let message = minimal_message(kind).opt(opt::IA_PD, &data);
                let Some(answer) = send_checked(&mut fx, message.as_ref()) else {
                    continue;
                };
                assert!(length <= 128);
                for ia in answer.ias.iter().filter(|ia| ia.kind == IaKind::Pd) {
                    for (assigned, _, valid) in &ia.leases {
                        assert!(
                            *valid == 0 || assigned.len_bits() == 56,
                            "/{length}: {assigned}"
                        );
                    }
                }
            }
            let refused = fx.discarded(Discard::BadPrefixLength) - before;
            assert_eq!(refused, if length > 128 { 4 } else { 0 }, "/{length}");
        }
        fx.commit();
    }
}

// Covers SV-109, SV-110.
#[test]
fn all_repeated_options_are_counted() {
    let mut fx = unlimited_fixture();
    let repeated = (0..250)
        .fold(Msg::solicit(), |message, _| message.elapsed_ms(1))
        .na(1, &[]);
    send_checked(&mut fx, repeated.as_ref()).expect("an Advertise");
    let ias = (0..250).fold(Msg::solicit(), |message, _| message.na(1, &[]));
    send_checked(&mut fx, ias.as_ref()).expect("an Advertise");
    let counters = fx.engine.counters();
    assert_eq!(
        (counters.repeated_options, counters.repeated_iaids),
        (249, 249)
    );
}

// Covers SV-115, SV-131.
#[test]
fn extreme_values_do_not_wrap() {
    for elapsed in [0, 1, 0x7fff, 0x8000, u16::MAX] {
        let mut fx = unlimited_fixture();
        for (iaid, xid) in [(0, [0; 3]), (u32::MAX, [0xff; 3]), (1 << 31, [0x80, 0, 0])] {
            for kind in KINDS
                .into_iter()
                .filter(|kind| *kind != msg::INFORMATION_REQUEST)
            {
                let message = minimal_message(kind)
                    .xid(xid)
                    .opt(opt::ELAPSED_TIME, &elapsed.to_be_bytes());
                let answer = send_checked(&mut fx, message.na(iaid, &[]).pd(iaid, &[]).as_ref());
                if kind == msg::REQUEST {
                    assert_eq!(answer.expect("a Reply").na().iaid, iaid);
                }
            }
        }
    }
}

/// A frontend whose clocks, epoch and log index are near their highest values.
// Covers FO-909.
#[test]
fn clocks_and_indexes_near_maximum_do_not_wrap() {
    let wire = {
        let mut wire = unlimited_network();
        for pool in &mut wire.pools {
            pool.preferred_lifetime_secs = u32::MAX;
            pool.valid_lifetime_secs = u32::MAX;
            pool.autonomy_ms = u64::MAX;
        }
        fill_defaults(&mut wire);
        Arc::new(Network::from_wire(&wire).expect("valid"))
    };

    for nanos in [u64::MAX - 10_000_000_000, u64::MAX - 1] {
        let settings = Settings {
            frontend: super::fixture::frontend("fe-a"),
            hash_key: [9; 16],
            limits: Limits::default(),
        };
        let mut engine = Engine::new(settings);
        engine.set_interfaces(vec![crate::engine::Interface {
            index: u32::MAX,
            name: "eth0".into(),
            link: Some("lan".into()),
            relays: true,
        }]);

        let mut sink = Sink::default();
        let mut to_store = Vec::new();
        let mut now = LocalTime::from_nanos(nanos);
        engine.connected(now);
        engine.drain(now, &mut to_store);
        engine.apply(
            now,
            FromStore::Welcome(Welcome {
                cluster: ClusterId(1),
                epoch: Epoch(u64::MAX - 1),
                index: LogIndex(u64::MAX - 100),
                resumed: false,
                applied_sequence: UpdateSeq(0),
                network: Some(Arc::clone(&wire)),
                supersedes: Epoch::NONE,
                draining: false,
                reconfigure_secret: None,
                reconfigure_commands: 0,
                hosts_follow: false,
                applied_nonce: 0,
            }),
            &mut sink,
        );

        let done = Some(LogIndex(u64::MAX - 100));
        let load = leasehold_model::session::LoadChunk {
            leases: vec![],
            ranges: vec![],
            registrations: vec![],
            done,
            ..Default::default()
        };
        engine.apply(now, FromStore::Load(load), &mut sink);

        for round in 0..20u64 {
            engine.drain(now, &mut to_store);
            for message in std::mem::take(&mut to_store) {
                let ToStore::Batch(batch) = message else {
                    continue;
                };
                let outcome = BatchOutcome {
                    unix_ms: 0,
                    sequence: batch.sequence,
                    unseen: Default::default(),
                    stamp: ClusterTime::from_millis(u64::MAX - 2),
                    extended: true,
                    refused: vec![],
                };
                let index = LogIndex(u64::MAX - 99 + round);
                let entry = leasehold_model::session::StreamEntry {
                    index,
                    events: vec![StoreEvent::Batch(outcome)],
                };
                engine.apply(now, FromStore::Entry(entry), &mut sink);
            }

            let message = Msg::request()
                .xid([1, 1, u8::try_from(round).unwrap_or(0)])
                .na(1, &[]);
            let packet = Packet {
                bytes: message.as_ref(),
                source: ip("fe80::c"),
                source_port: 546,
                destination: ip("ff02::1:2"),
                interface_index: u32::MAX,
                link_layer: None,
            };
            engine.begin_batch(now);
            engine.handle(now, &packet, &mut sink);
            engine.tick(now, &mut sink);
            now = now + Duration::from_secs(1);
        }

        assert_eq!(engine.counters().packets, 20);
        let _ = (
            engine.status(now),
            engine.survival_budget(now),
            engine.next_deadline(),
        );
    }
}

/// Injection payloads for terminals, logs, JSON and HTML.
const HOSTILE: [&[u8]; 6] = [
    b"\x1b[2J\x1b]0;h4x\x07",
    b"\r\nforged log line",
    b"\"}],\"h4x\":[{\"",
    b"<script>h4x</script>",
    b"\xff\xfe\xc0\x80h4x",
    b"h4x\0\x7f\xe2\x80\xae",
];

// Covers SV-106, SEC-09.
#[test]
fn client_and_relay_strings_are_never_printed_raw() {
    for text in HOSTILE {
        let mut fx = unlimited_fixture();
        fx.to_store.clear();
        let name = [&[1, u8::try_from(text.len()).unwrap_or(0)][..], text, &[0]].concat();
        let class = [
            &[0, 0, 0, 9, 0, u8::try_from(text.len()).unwrap_or(0)][..],
            text,
        ]
        .concat();
        let relay_id = [&[0, 2][..], text].concat();
        let message = Msg::bare(msg::REQUEST)
            .client(text)
            .server(super::fixture::SERVER_DUID)
            .opt(opt::CLIENT_FQDN, &name)
            .opt(opt::VENDOR_CLASS, &class)
            .opt(opt::USER_CLASS, &class[4..])
            .na(1, &[]);
        let relay_options: [(u16, &[u8]); 4] = [
            (opt::INTERFACE_ID, text),
            (opt::SUBSCRIBER_ID, text),
            (opt::REMOTE_ID, &class),
            (opt::RELAY_ID, &relay_id),
        ];
        send_checked(&mut fx, &relayed("2001:db8:1::1", &relay_options, &message))
            .expect("a Relay-reply")
            .na()
            .one();
        // Logs, the status socket and metrics are written from these.
        let now = fx.now;
        let mut outputs = vec![
            format!(
                "{:?} {:?}",
                fx.engine.status(now),
                fx.engine.survival_budget(now)
            ),
            format!("{:?} {:?}", fx.engine.notifications(), fx.engine.counters()),
        ];
        // The store receives the letters and digits of the name.
        let reported = format!("{:?}", fx.to_store);
        let (before, rest) = reported.split_once("fqdn: \"").unwrap_or((&reported, "\""));
        let after =
            rest.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "-.".contains(c));
        assert!(after.starts_with('"'), "{text:?} got into {reported}");
        outputs.push([before, after].concat());
        let duid = Duid::new(text).expect("valid length");
        outputs.push(format!("{duid} {duid:?}"));
        for output in &outputs {
            let is_plain = |c: char| c == ' ' || c.is_ascii_graphic();
            assert!(output.chars().all(is_plain), "{text:?} got into {output:?}");
            assert!(
                !output.contains("h4x") && !output.contains("forged"),
                "{text:?} got into {output}"
            );
        }
    }
}

// Covers SV-311.
#[test]
fn a_delegated_prefix_of_length_128_is_not_off_link() {
    let mut wire = unlimited_network();
    let pool = &mut wire.pools[1];
    pool.length_bits = 128;
    pool.last = prefix("2001:db8:8000::ff").ip().octets().to_vec();
    let mut fx = Fixture::with("fe-a", wire);

    let offered = fx.send(Msg::solicit().pd(1, &[])).unwrap().pd().one();
    for message in [Msg::request(), Msg::renew(), Msg::rebind()] {
        assert_eq!(
            fx.send(message.pd(1, &[&format!("{offered}/128")]))
                .unwrap()
                .pd()
                .one(),
            offered
        );
        fx.commit();
    }

    assert_eq!(
        fx.send(Msg::solicit().pd(1, &[])).unwrap().pd().one(),
        offered
    );
}
