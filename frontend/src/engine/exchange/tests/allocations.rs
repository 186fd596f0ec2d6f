//! The way of a packet allocates nothing once its buffers have their size. Only a new lease takes memory.

use super::lab::{SERVER_DUID, ip, network};
use super::{Lab, Msg, relayed};
use crate::codec::wire::{msg, opt};
use crate::engine::{Packet, ReplySink, ReplyTo};
use leasehold_proto::session::ToStore;
use leasehold_proto::v1;

struct Counting {
    buffer: Vec<u8>,
    answers: u64,
}

impl ReplySink for Counting {
    fn begin(&mut self) -> &mut Vec<u8> {
        self.buffer.clear();
        &mut self.buffer
    }

    fn commit(&mut self, _to: ReplyTo) {
        self.answers += 1;
    }
}

fn lab() -> Lab {
    let mut wire = network();
    wire.limits = Some(v1::Limits { messages_per_client: Some(0), ..v1::Limits::default() });
    Lab::with("fe-a", wire)
}

fn through(port: &[u8], message: Msg) -> Vec<u8> {
    relayed("::", &[], relayed("2001:db8:1::1", &[(opt::INTERFACE_ID, port)], message))
}

/// The allocations for the answer to a message.
fn allocations(lab: &mut Lab, bytes: &[u8]) -> u64 {
    let (source, source_port, destination, interface_index) = match bytes[0] {
        msg::RELAY_FORWARD => (ip("2001:db8:ff::1"), 547, ip("2001:db8:ff::2"), 3),
        _ => (ip("fe80::c"), 546, ip("ff02::1:2"), 1),
    };
    let packet = Packet { bytes, source, source_port, destination, interface_index };
    let mut sink = Counting { buffer: Vec::with_capacity(1500), answers: 0 };
    let counted = allocation_counter::measure(|| {
        lab.engine.batch_begin(lab.now);
        lab.engine.handle(lab.now, &packet, &mut sink);
    });
    assert_eq!(sink.answers, 1);
    lab.commit();
    counted.count_total
}

#[test]
fn messages_that_make_no_new_lease_allocate_nothing() {
    for is_relayed in [false, true] {
        let mut lab = lab();
        let given = lab.send(Msg::request().na(1, &[]).pd(2, &[])).expect("a Reply");
        let (address, prefix) = (given.na().one().to_string(), given.pd().one().to_string());
        let held = |message: Msg| message.na(1, &[&address]).pd(2, &[&prefix]);
        let messages = [
            ("Solicit", Msg::solicit().na(7, &[]).pd(8, &[])),
            ("Request", held(Msg::request())),
            ("Renew", held(Msg::renew())),
            ("Rebind", held(Msg::rebind())),
            ("Confirm", Msg::of(msg::CONFIRM).na(1, &[&address])),
            ("Information-request", Msg::of(msg::INFORMATION_REQUEST)),
        ];
        for (name, message) in messages {
            let bytes = if is_relayed { through(b"port-1", message) } else { message.as_ref().to_vec() };
            allocations(&mut lab, &bytes);
            assert_eq!(allocations(&mut lab, &bytes), 0, "{name}, relayed: {is_relayed}");
        }
    }
}

#[test]
fn a_new_lease_allocates_only_the_way_to_its_client() {
    let mut lab = lab();
    let request = |client: u8| {
        Msg::bare(msg::REQUEST).client(&[0, 3, 0, 1, 2, 0, 0, 0, 9, client]).server(SERVER_DUID).na(1, &[])
    };
    // Tables grow now and then, and often while they are small.
    let direct = (0..120).map(|client| allocations(&mut lab, request(client).as_ref())).min();
    let relayed = (120..240).map(|client| allocations(&mut lab, &through(b"port-1", request(client)))).min();
    assert_eq!((direct, relayed), (Some(0), Some(1)));
}

#[test]
fn lq_07_a_renewal_tells_the_way_to_its_client_only_if_that_has_changed() {
    let mut lab = lab();
    let given = lab.send_relayed(&through(b"port-1", Msg::request().na(1, &[]))).expect("a Reply");
    let renew = || Msg::renew().na(1, &[&given.na().one().to_string()]);
    let mut is_told = |relay: &str, bytes: Vec<u8>| {
        lab.commit();
        lab.send_on(3, relay, 547, "2001:db8:ff::2", &bytes).expect("a Reply");
        lab.to_store
            .iter()
            .any(|sent| matches!(sent, ToStore::Batch(batch) if batch.updates[0].extra.is_some()))
    };
    assert!(!is_told("2001:db8:ff::1", through(b"port-1", renew())));
    assert!(is_told("2001:db8:ff::1", through(b"port-2", renew())), "another port");
    assert!(is_told("2001:db8:ff::9", through(b"port-2", renew())), "another relay");
    let shorter = relayed("2001:db8:1::1", &[(opt::INTERFACE_ID, b"port-2")], renew());
    assert!(is_told("2001:db8:ff::9", shorter), "one relay less");
}
