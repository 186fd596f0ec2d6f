//! Once its buffers have grown, the packet path allocates only for new leases.

use super::fixture::{SERVER_DUID, ip, network};
use super::{Fixture, Msg, relayed};
use crate::codec::wire::{msg, opt};
use crate::engine::{Packet, ReplySink, ReplyTo};
use leasehold_model::session::ToStore;
use leasehold_proto::v1;

struct CountingSink {
    buffer: Vec<u8>,
    answers: u64,
}

impl ReplySink for CountingSink {
    fn begin(&mut self) -> &mut Vec<u8> {
        self.buffer.clear();
        &mut self.buffer
    }

    fn commit(&mut self, _to: ReplyTo) {
        self.answers += 1;
    }
}

fn fixture() -> Fixture {
    let mut wire = network();
    wire.limits = Some(v1::Limits {
        messages_per_client: Some(0),
        ..v1::Limits::default()
    });
    Fixture::with("fe-a", wire)
}

fn via_port(port: &[u8], message: Msg) -> Vec<u8> {
    relayed(
        "::",
        &[],
        relayed("2001:db8:1::1", &[(opt::INTERFACE_ID, port)], message),
    )
}

/// Counts the heap allocations needed to answer a message.
fn allocations(fx: &mut Fixture, bytes: &[u8]) -> u64 {
    let (source, source_port, destination, interface_index) = match bytes[0] {
        msg::RELAY_FORWARD => (ip("2001:db8:ff::1"), 547, ip("2001:db8:ff::2"), 3),
        _ => (ip("fe80::c"), 546, ip("ff02::1:2"), 1),
    };
    let packet = Packet {
        bytes,
        source,
        source_port,
        destination,
        interface_index,
        link_layer: None,
    };
    let mut sink = CountingSink {
        buffer: Vec::with_capacity(1500),
        answers: 0,
    };
    let counted = allocation_counter::measure(|| {
        fx.engine.begin_batch(fx.now);
        fx.engine.handle(fx.now, &packet, &mut sink);
    });
    assert_eq!(sink.answers, 1);
    fx.commit();
    counted.count_total
}

#[test]
fn messages_that_make_no_new_lease_allocate_nothing() {
    for is_relayed in [false, true] {
        let mut fx = fixture();
        let reply = fx
            .send(Msg::request().na(1, &[]).pd(2, &[]))
            .expect("a Reply");
        let address = reply.na().one().to_string();
        let prefix = reply.pd().one().to_string();

        let with_leases = |message: Msg| message.na(1, &[&address]).pd(2, &[&prefix]);
        let messages = [
            ("Solicit", Msg::solicit().na(7, &[]).pd(8, &[])),
            ("Request", with_leases(Msg::request())),
            ("Renew", with_leases(Msg::renew())),
            ("Rebind", with_leases(Msg::rebind())),
            ("Confirm", Msg::of(msg::CONFIRM).na(1, &[&address])),
            ("Information-request", Msg::of(msg::INFORMATION_REQUEST)),
        ];

        for (name, message) in messages {
            let bytes = if is_relayed {
                via_port(b"port-1", message)
            } else {
                message.as_ref().to_vec()
            };
            allocations(&mut fx, &bytes);
            assert_eq!(
                allocations(&mut fx, &bytes),
                0,
                "{name}, relayed: {is_relayed}"
            );
        }
    }
}

#[test]
fn new_lease_allocates_only_relay_path() {
    let mut fx = fixture();
    let request = |client: u8| {
        Msg::bare(msg::REQUEST)
            .client(&[0, 3, 0, 1, 2, 0, 0, 0, 9, client])
            .server(SERVER_DUID)
            .na(1, &[])
    };
    // Take the minimum, because tables grow occasionally (often while they are small).
    let direct = (0..120)
        .map(|client| allocations(&mut fx, request(client).as_ref()))
        .min();
    let relayed = (120..240)
        .map(|client| allocations(&mut fx, &via_port(b"port-1", request(client))))
        .min();
    assert_eq!((direct, relayed), (Some(0), Some(1)));
}

// Covers LQ-07.
#[test]
fn renewal_reports_relay_path_only_if_changed() {
    let mut fx = fixture();
    let reply = fx
        .send_relayed(&via_port(b"port-1", Msg::request().na(1, &[])))
        .expect("a Reply");
    let renew = || Msg::renew().na(1, &[&reply.na().one().to_string()]);
    let mut is_reported = |relay: &str, bytes: Vec<u8>| {
        fx.commit();
        fx.send_on(3, relay, 547, "2001:db8:ff::2", &bytes)
            .expect("a Reply");
        fx.to_store
            .iter()
            .any(|sent| matches!(sent, ToStore::Batch(batch) if batch.updates[0].extra.is_some()))
    };
    assert!(!is_reported("2001:db8:ff::1", via_port(b"port-1", renew())));
    assert!(
        is_reported("2001:db8:ff::1", via_port(b"port-2", renew())),
        "another port"
    );
    assert!(
        is_reported("2001:db8:ff::9", via_port(b"port-2", renew())),
        "another relay"
    );
    let shorter = relayed("2001:db8:1::1", &[(opt::INTERFACE_ID, b"port-2")], renew());
    assert!(is_reported("2001:db8:ff::9", shorter), "one relay less");
}
