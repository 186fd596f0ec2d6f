//! R12: what a process writes to its files, and what the next one reports from them.

use super::fixed::{host, reserve};
use super::fixture::{MULTICAST, SERVER_DUID, Sink, frontend, ip, network};
use super::message::DUID;
use super::{Fixture, Msg};
use crate::codec::wire::{msg, opt};
use crate::engine::{Engine, JournalFiles, JournalWrite, Limits, Settings};
use leasehold_model::host::Access;
use leasehold_model::session::{FromStore, HostProof, JournalSummary, SessionBatch, ToStore};
use leasehold_proto::types::UpdateSeq;
use leasehold_proto::v1;
use std::sync::Arc;

const HOST: HostProof = HostProof {
    boot_id: [1; 16],
    lock_id: [2; 16],
    generation: 1,
};

fn open_journal(engine: &mut Engine, generation: u64, journal: &[u8]) {
    let host = HostProof { generation, ..HOST };
    let files = JournalFiles {
        journal,
        marker: &[],
        working_set: None,
        hardware: &v1::Hardware::default(),
    };
    engine.open_journal(host, files);
}

fn with_journal() -> Fixture {
    let mut wire = network();
    wire.links[0].register_addresses = true;
    let mut fx = Fixture::with("fe-a", wire);
    fx.commit();
    open_journal(&mut fx.engine, 1, &[]);
    fx
}

fn write(fx: &mut Fixture, file: &mut Vec<u8>) {
    let Some(JournalWrite::At(offset, bytes)) = fx.engine.journal_write(fx.now) else {
        panic!("nothing was written");
    };
    file.truncate(usize::try_from(offset).unwrap());
    file.extend(bytes);
}

/// Starts the next process. Returns the journal that it offers to the store.
fn restart(fx: &mut Fixture, file: &[u8]) -> JournalSummary {
    fx.engine = Engine::new(Settings {
        frontend: frontend("fe-a"),
        hash_key: [8; 16],
        limits: Limits::default(),
    });
    open_journal(&mut fx.engine, 2, file);
    fx.engine.connected(fx.now);

    let mut sent = Vec::new();
    fx.engine.drain(fx.now, &mut sent);
    let ToStore::Hello(hello) = sent.remove(0) else {
        panic!("Hello is not first");
    };
    *hello.predecessor.journal.unwrap()
}

fn request_batch(fx: &mut Fixture, sequence: UpdateSeq) -> Arc<SessionBatch> {
    fx.apply(FromStore::JournalRequest(sequence));
    match fx.to_store.pop() {
        Some(ToStore::JournalBatch(batch)) => batch,
        other => panic!("{other:?}"),
    }
}

/// Assigns a lease, and returns the batch that reports it, unless too many are in flight.
fn report_lease(fx: &mut Fixture, client: u8) -> Option<Arc<SessionBatch>> {
    fx.to_store.clear();
    let request = Msg::bare(msg::REQUEST)
        .client(&[0, 4, client, client])
        .server(SERVER_DUID);
    fx.send(request.na(1, &[])).unwrap();
    fx.wait(200);

    fx.to_store.iter().find_map(|message| match message {
        ToStore::Batch(batch) => Some(Arc::clone(batch)),
        _ => None,
    })
}

// Covers R12.
#[test]
fn journal_has_queued_fixed_leases_and_registrations() {
    let mut fx = with_journal();
    let mut file = Vec::new();
    let printer = host(DUID, &["2001:db8:1::5", "2001:db8:1::6"]);
    reserve(&mut fx, &printer, &Access::Open);
    fx.engine.disconnected(fx.now);
    write(&mut fx, &mut file);

    fx.send(Msg::request().na(1, &[])).unwrap();
    for last in 1..=4 {
        let registered = &format!("2001:db8:1::a:{last}");
        let lifetime = 1000_u32.to_be_bytes();
        let ia_addr = [&ip(registered).octets()[..], &lifetime, &lifetime].concat();
        let inform = Msg::of(msg::ADDR_REG_INFORM).opt(opt::IA_ADDR, &ia_addr);
        fx.send_on(1, registered, 546, MULTICAST, inform.as_ref())
            .unwrap();
    }
    write(&mut fx, &mut file);

    let journal = restart(&mut fx, &file);
    let batch = request_batch(&mut fx, journal.last_batch.next());
    assert_eq!(batch.fixed.len(), 2);
    assert_eq!(batch.registrations.len(), 4);
}

// Covers R12.
#[test]
fn journal_has_every_batch_in_flight_and_recognises_the_one_before() {
    let mut fx = with_journal();
    let mut file = Vec::new();
    let applied = report_lease(&mut fx, 0).unwrap();
    write(&mut fx, &mut file);
    fx.commit();

    let in_flight: Vec<_> = (1..20)
        .map_while(|client| report_lease(&mut fx, client))
        .collect();
    assert_eq!(in_flight.len(), 8);
    write(&mut fx, &mut file);

    let journal = restart(&mut fx, &file);
    assert!(journal.continues(applied.sequence, applied.nonce));
    assert!(!journal.continues(applied.sequence, !applied.nonce));
    for sent in in_flight {
        assert_eq!(request_batch(&mut fx, sent.sequence).updates, sent.updates);
    }
}

// Covers R12.
#[test]
fn failed_erasure_is_retried_after_a_second_and_a_failed_write_after_a_minute() {
    for (is_erased, pause_ms) in [(false, 1000), (true, 60_000)] {
        let mut fx = with_journal();
        write(&mut fx, &mut Vec::new());
        fx.engine.journal_failed(fx.now, is_erased);

        fx.wait(pause_ms - 1);
        assert_eq!(fx.engine.journal_write(fx.now), None);

        fx.wait(1);
        let retry = fx.engine.journal_write(fx.now).unwrap();
        assert_eq!(retry == JournalWrite::Erase, !is_erased);
    }
}

// Covers R12.
#[test]
fn working_set_is_not_written_again_until_it_is_synced() {
    let mut fx = Fixture::new();
    let files = JournalFiles {
        working_set: Some(&[]),
        journal: &[],
        marker: &[],
        hardware: &v1::Hardware::default(),
    };
    fx.engine.open_journal(HOST, files);
    fx.send(Msg::solicit().na(1, &[])).unwrap();
    let first = fx.engine.working_set_write(fx.now).unwrap();

    fx.send(Msg::solicit().pd(1, &[])).unwrap();
    assert_eq!(fx.engine.working_set_write(fx.now), None);

    fx.engine
        .working_set_synced(fx.now, first.version, &mut Sink::default());
    assert!(fx.engine.working_set_write(fx.now).is_some());
}
