//! Test fixture: a state machine with a manual clock, two partners and automatic batch numbering.

use crate::machine::{
    Applied, Audience, Bootstrap, Change, Command, CommandBatch, Event, FORMAT_VERSION, Machine,
    NetworkPlans, Outcome, invariants,
};
use leasehold_model::range_block::RangeBlock;
use leasehold_model::session::{
    BatchOutcome, HostProof, RangeRequest, SessionBatch, StoreEvent, UpdateRefusal,
};
use leasehold_proto::lease::{Lease, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::types::{
    BindingKey, ClusterId, Duid, Epoch, FrontendId, IaKind, Iaid, LogIndex, PoolId, Prefix,
    RangeId, UpdateSeq,
};
use leasehold_proto::v1;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(super) const VALID_SECS: u32 = 600;
pub(super) const MCLT_SECS: u32 = 60;
pub(super) const AUTONOMY_SECS: u64 = 300;

pub(super) struct Fixture {
    pub(super) machine: Machine,
    /// The format of the entries from [`Fixture::apply`].
    pub(super) format: u32,
    /// Together with the log index, the entropy of each entry.
    pub(super) seed: Option<u64>,
    /// Treats every link and pool of a new network as changed.
    pub(super) installs_everything: bool,
    /// The wall-clock time of each entry.
    pub(super) unix_ms: u64,
    index: u64,
    now_ms: u64,
    sequences: BTreeMap<Epoch, u64>,
    pub(super) changes: Vec<Change>,
}

pub(super) fn bits(text: &str) -> u128 {
    text.parse::<std::net::Ipv6Addr>().unwrap().to_bits()
}

pub(super) fn address(last: u16) -> Prefix {
    Prefix::address(bits("2001:db8:1::") + u128::from(last))
}

/// One link, a pool of 16 addresses in ranges of 4, one relationship of `a` and `b`.
pub(super) fn network() -> v1::Network {
    v1::Network {
        links: vec![v1::Link {
            name: "lan".into(),
            prefixes: vec!["2001:db8:1::/64".parse::<Prefix>().unwrap().into()],
            ..Default::default()
        }],
        pools: vec![v1::Pool {
            name: "pool".into(),
            link: "lan".into(),
            kind: v1::IaKind::Na.into(),
            first: bits("2001:db8:1::10").to_be_bytes().to_vec(),
            last: bits("2001:db8:1::1f").to_be_bytes().to_vec(),
            length_bits: 128,
            range_bits: Some(2),
            valid_lifetime_secs: VALID_SECS,
            preferred_lifetime_secs: VALID_SECS / 2,
            mclt_secs: MCLT_SECS,
            autonomy_ms: AUTONOMY_SECS * 1000,
            decline_quarantine_secs: 1000,
            ..Default::default()
        }],
        relationships: vec![v1::Relationship {
            name: "ab".into(),
            primary: "a".into(),
            secondary: "b".into(),
            pools: vec!["pool".into()],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// The command that applies a network, with its defaults filled in.
pub(super) fn network_command(mut network: v1::Network) -> Command {
    leasehold_model::network::fill_defaults(&mut network);
    Command::ApplyNetwork {
        expected_version: 0,
        network: Box::new(network),
        about: Default::default(),
    }
}

pub(super) fn frontend(name: &str) -> FrontendId {
    FrontendId::new(name).unwrap()
}

impl Fixture {
    /// A machine that has applied no entry.
    pub(super) fn empty(now: ClusterTime) -> Self {
        Self {
            machine: Machine::default(),
            format: FORMAT_VERSION,
            seed: Some(0),
            installs_everything: false,
            unix_ms: 0,
            index: 0,
            now_ms: now.as_millis(),
            sequences: BTreeMap::new(),
            changes: Vec::new(),
        }
    }

    /// A bootstrapped cluster with the default network applied.
    pub(super) fn new() -> Self {
        Self::in_format(FORMAT_VERSION)
    }

    /// Like [`Fixture::new`], for a cluster that has seen no newer format.
    pub(super) fn in_format(format: u32) -> Self {
        let mut fx = Self::empty(ClusterTime::from_millis(1000));
        fx.format = format;
        let bootstrap = Bootstrap {
            id: ClusterId(1),
            cluster: "test".into(),
            incarnation: 1,
            server_duid_seed: [7; 16],
            restored: None,
        };
        fx.apply(vec![Command::Bootstrap(bootstrap)]);
        let applied = fx.configure(&network());
        assert_eq!(applied.outcomes, [Outcome::NetworkApplied { version: 1 }]);
        fx
    }

    /// A replica rebuilt from this one's rows, as after a restart.
    pub(super) fn restarted(&self) -> Self {
        let machine = Machine::from_rows(&mut self.machine.rows()).unwrap();
        Self {
            machine,
            format: self.format,
            seed: self.seed,
            installs_everything: false,
            unix_ms: self.unix_ms,
            index: self.index,
            now_ms: self.now_ms,
            sequences: self.sequences.clone(),
            changes: Vec::new(),
        }
    }

    pub(super) fn apply(&mut self, commands: Vec<Command>) -> Applied {
        self.apply_as(self.format, commands)
    }

    /// Applies commands as an entry of this format.
    pub(super) fn apply_as(&mut self, format: u32, commands: Vec<Command>) -> Applied {
        self.index += 1;
        let entropy = self
            .seed
            .map(|seed| (u128::from(seed) << 64 | u128::from(self.index)).to_be_bytes());
        let batch = CommandBatch {
            format,
            stamp: self.now(),
            unix_ms: self.unix_ms,
            entropy,
            commands,
        };
        // Round-trip through the log encoding, so that every test exercises it.
        let batch = CommandBatch::decode(&batch.encode()).unwrap();
        let mut networks = NetworkPlans::of(&batch, || self.machine.network_view());
        if self.installs_everything {
            for (plan, _) in networks.plans.iter_mut().flatten() {
                plan.unchanged = Default::default();
            }
        }

        let index = LogIndex(self.index);
        let (applied, changes) = self
            .machine
            .apply_planned(index, &batch, &mut networks, true);
        self.changes.extend(changes);
        invariants::check(&self.machine).unwrap();
        assert!(
            applied.rows.iter().is_sorted_by(|one, next| one.0 < next.0),
            "one row for each key, in order"
        );
        applied
    }

    /// The changes for the history since the last call.
    pub(super) fn take_changes(&mut self) -> Vec<v1::ChangeKind> {
        self.changes.drain(..).map(|change| change.kind).collect()
    }

    pub(super) fn configure(&mut self, network: &v1::Network) -> Applied {
        self.apply(vec![network_command(network.clone())])
    }

    pub(super) fn now(&self) -> ClusterTime {
        ClusterTime::from_millis(self.now_ms)
    }

    pub(super) fn index(&self) -> LogIndex {
        LogIndex(self.index)
    }

    /// Jumps both the log index and the clock to `to`.
    pub(super) fn catch_up(&mut self, to: u64) {
        self.index = to;
        self.now_ms = to;
    }

    /// Advances the clock without applying an entry.
    pub(super) fn wait(&mut self, secs: u64) {
        self.now_ms += secs * 1000;
    }

    /// Like [`Fixture::wait`], for one millisecond.
    pub(super) fn tick(&mut self) {
        self.now_ms += 1;
    }

    /// Advances the clock and applies empty entries until nothing is due.
    pub(super) fn advance(&mut self, secs: u64) -> Vec<StoreEvent> {
        self.now_ms += secs * 1000;
        let mut events = Vec::new();
        for _ in 0..50 {
            events.extend(self.apply(Vec::new()).events.into_iter().map(|e| e.event));
            if self.machine.next_due().is_none_or(|due| due > self.now()) {
                return events;
            }
        }
        panic!("due work never finishes");
    }

    pub(super) fn open(&mut self, name: &str) -> Epoch {
        self.open_on(name, None)
    }

    /// Opens a session with a host proof.
    pub(super) fn open_on(&mut self, name: &str, host: Option<HostProof>) -> Epoch {
        let applied = self.apply(vec![Command::OpenSession {
            frontend: frontend(name),
            host,
            working_set: None,
        }]);
        match applied.outcomes[..] {
            [Outcome::SessionOpened(epoch)] => epoch,
            ref other => panic!("{other:?}"),
        }
    }

    pub(super) fn pool(&self) -> PoolId {
        self.machine.network().unwrap().pools[0].id
    }

    /// An empty batch with the session's next sequence number.
    pub(super) fn batch(&mut self, epoch: Epoch) -> SessionBatch {
        let sequence = self.sequences.entry(epoch).or_default();
        *sequence += 1;
        SessionBatch {
            epoch,
            sequence: UpdateSeq(*sequence),
            updates: Vec::new(),
            requests: Vec::new(),
            returned: Vec::new(),
            acked_index: LogIndex(0),
            closing: false,
            registrations: Vec::new(),
            fixed: Vec::new(),
            handover: None,
            nonce: 0,
            working_set_version: 0,
        }
    }

    pub(super) fn send(&mut self, batch: SessionBatch) -> (BatchOutcome, Applied) {
        let epoch = batch.epoch;
        let applied = self.apply(vec![Command::Session(Arc::new(batch))]);
        let outcome = applied
            .events
            .iter()
            .find_map(|e| match (&e.audience, &e.event) {
                (Audience::Session(to), StoreEvent::Batch(outcome)) if *to == epoch => {
                    Some(outcome.clone())
                }
                _ => None,
            });
        (
            outcome.unwrap_or_else(|| panic!("no outcome in {applied:?}")),
            applied,
        )
    }

    /// Advances the clock while one session keeps acknowledging.
    pub(super) fn advance_with(&mut self, epoch: Epoch, secs: u64) {
        for _ in 0..secs.div_ceil(60) {
            self.advance(60);
            self.acknowledge(epoch);
        }
    }

    /// Requests ranges and returns those granted.
    pub(super) fn grant(&mut self, epoch: Epoch, ranges: u32) -> Vec<RangeId> {
        let mut batch = self.batch(epoch);
        batch.requests.push(RangeRequest::new(self.pool(), ranges));
        let (_, applied) = self.send(batch);
        applied
            .events
            .iter()
            .filter_map(|e| match &e.event {
                StoreEvent::Range(r) if r.owner == epoch && !r.closed => Some(r.ranges),
                _ => None,
            })
            .flat_map(RangeBlock::iter)
            .collect()
    }

    /// Requests ranges of a pool and returns all events except the batch outcome, with one for each range.
    pub(super) fn request(
        &mut self,
        epoch: Epoch,
        pool: PoolId,
        ranges: u32,
    ) -> Vec<(Audience, StoreEvent)> {
        let mut batch = self.batch(epoch);
        batch.requests.push(RangeRequest::new(pool, ranges));

        let mut events = Vec::new();
        for Event { audience, event } in self.send(batch).1.events {
            match event {
                StoreEvent::Batch(_) => {}
                StoreEvent::Range(record) => {
                    events.extend(record.split().map(|one| (audience, StoreEvent::Range(one))))
                }
                other => events.push((audience, other)),
            }
        }
        events
    }

    pub(super) fn return_ranges(&mut self, epoch: Epoch, ranges: &[RangeId]) {
        let mut batch = self.batch(epoch);
        batch.returned = ranges.to_vec();
        self.send(batch);
    }

    /// Acknowledges every event so far.
    pub(super) fn acknowledge(&mut self, epoch: Epoch) -> Applied {
        let mut batch = self.batch(epoch);
        batch.acked_index = self.index();
        self.send(batch).1
    }

    pub(super) fn update(&self, kind: UpdateKind, prefix: Prefix, client: u8) -> LeaseUpdate {
        let network = self.machine.network().unwrap();
        LeaseUpdate {
            unix_secs: 0,
            requested: false,
            kind,
            prefix,
            pool: self.pool(),
            binding: BindingKey {
                link: network.links[0].id,
                duid: Duid::new(&[0, 3, 0, 1, client]).unwrap(),
                kind: IaKind::Na,
                iaid: Iaid(1),
            },
            valid_until: self.now() + Duration::from_secs(u64::from(MCLT_SECS)),
            preferred: Lifetime::from_wire(MCLT_SECS),
            valid: Lifetime::from_wire(MCLT_SECS),
            ack_until: self.now() + Duration::from_secs(u64::from(MCLT_SECS / 2 + VALID_SECS)),
            client_last_contact: self.now(),
            contact_unix_ms: 0,
            base_version: LogIndex(0),
            extra: None,
        }
    }

    /// Sends one update. Returns why it was refused, if it was.
    pub(super) fn report(
        &mut self,
        epoch: Epoch,
        update: LeaseUpdate,
    ) -> Result<Applied, UpdateRefusal> {
        let mut batch = self.batch(epoch);
        batch.updates.push(update);
        let (outcome, applied) = self.send(batch);
        match outcome.refused.first() {
            Some(refused) => Err(refused.refusal),
            None => Ok(applied),
        }
    }

    pub(super) fn promise(
        &mut self,
        epoch: Epoch,
        prefix: Prefix,
        client: u8,
    ) -> Result<Applied, UpdateRefusal> {
        self.report(epoch, self.update(UpdateKind::Promise, prefix, client))
    }

    pub(super) fn lease(&self, prefix: Prefix) -> Arc<Lease> {
        self.machine.lease(prefix).unwrap()
    }

    pub(super) fn state(&self, prefix: Prefix) -> LeaseState {
        self.lease(prefix).state
    }
}

/// The default network with a different last pool address.
pub(super) fn ending_at(last: u16) -> v1::Network {
    let mut network = network();
    network.pools[0].last = address(last).bits().to_be_bytes().to_vec();
    network
}

/// The default network with a pool of this prefix length at the start of the link, in ranges of the default size.
pub(super) fn slash(length: u32) -> v1::Network {
    let mut network = network();
    let pool = Prefix::new(address(0).bits(), length).unwrap();
    network.pools[0].first = pool.bits().to_be_bytes().to_vec();
    network.pools[0].last = pool.last_bits().to_be_bytes().to_vec();
    network.pools[0].range_bits = None;
    network
}
