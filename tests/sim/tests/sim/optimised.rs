//! Faults that showed only in optimised builds. The simulation suite optimises the cores, unlike their unit tests.

use leasehold_frontend_core::engine::{Engine, Limits, ReplySink, ReplyTo, Settings};
use leasehold_model::session::{FromStore, Welcome};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{ClusterId, Epoch, FrontendId, LogIndex, UpdateSeq};

struct Discard(Vec<u8>);

impl ReplySink for Discard {
    fn begin(&mut self) -> &mut Vec<u8> {
        &mut self.0
    }

    fn commit(&mut self, _to: ReplyTo) {}
}

/// Compilers before Rust 1.96.1 got `Engine::disconnected` wrong (rust-lang/rust#158206).
#[test]
#[ignore = "suite: simulation"]
fn a_frontend_that_loses_its_connection_remembers_having_reached_the_store() {
    let now = LocalTime::from_millis(1000);
    let mut engine = Engine::new(Settings {
        frontend: FrontendId::new("fe-a").unwrap(),
        hash_key: [7; 16],
        limits: Limits::default(),
    });
    let welcome = Welcome {
        cluster: ClusterId(1),
        epoch: Epoch(1),
        index: LogIndex(1),
        resumed: false,
        applied_sequence: UpdateSeq(0),
        network: None,
        supersedes: Epoch::NONE,
        draining: false,
        reconfigure_secret: None,
        reconfigure_commands: 0,
        hosts_follow: false,
        applied_nonce: 0,
    };

    engine.connected(now);
    engine.drain(now, &mut Vec::new());
    engine.apply(now, FromStore::Welcome(welcome), &mut Discard(Vec::new()));
    assert!(engine.has_reached_store());

    engine.disconnected(now);
    assert!(engine.has_reached_store());
}
