//! Property test: under random configuration changes, grants, promises, restarts and acknowledgements, no address has
//! two clients and every correct frontend's promise is accepted.
//!
//! Each simulated frontend acts only on the events it has read, assigning free addresses from ranges it believes it
//! owns. The test tracks promises independently of the store. All are reported immediately, so a claim of an old
//! lease must never be adopted (R7).

use super::fixture::{network, network_command};
use crate::machine::{Bootstrap, Command, CommandBatch, Machine, Outcome, invariants};
use leasehold_model::network::Network;
use leasehold_model::pool::Pool;
use leasehold_model::session::{RangeRequest, SessionBatch, StoreEvent};
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::types::{
    BindingKey, ClusterId, Duid, Epoch, FrontendId, IaKind, Iaid, LogIndex, Prefix, RangeId,
    UpdateSeq,
};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const VALID: Duration = Duration::from_secs(60);

#[derive(Debug, Clone)]
enum Step {
    Open(usize),
    Advance(u64),
    /// Reads everything and acknowledges it.
    Read(usize),
    Request(usize),
    Promise {
        session: usize,
        address: u16,
        client: u8,
    },
    /// A client rolled back to an old state claims a lease that it held then.
    Claim {
        session: usize,
        held: usize,
    },
    Return(usize),
    Configure {
        first: u16,
        last: u16,
        bits: u32,
        other: u16,
        swap: bool,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let configure = (0..3u16, 0..24u16, 0..3u32, 0..3u16, any::<bool>());
    prop_oneof![
        1 => (0..2usize).prop_map(Step::Open),
        2 => prop_oneof![1..40u64, 200..500u64].prop_map(Step::Advance),
        6 => (0..3usize).prop_map(Step::Read),
        4 => (0..3usize).prop_map(Step::Request),
        10 => (0..3usize, 0..40u16, 0..6u8)
            .prop_map(|(session, address, client)| Step::Promise { session, address, client }),
        3 => (0..3usize, any::<usize>()).prop_map(|(session, held)| Step::Claim { session, held }),
        1 => (0..3usize).prop_map(Step::Return),
        3 => configure.prop_map(|(first, last, bits, other, swap)| Step::Configure { first, last, bits, other, swap }),
    ]
}

fn configuration(
    first: u16,
    last: u16,
    range_bits: u32,
    other: u16,
    swap: bool,
) -> leasehold_proto::v1::Network {
    let at = |n: u16| {
        super::fixture::address(0x10 + n)
            .bits()
            .to_be_bytes()
            .to_vec()
    };

    let mut network = network();
    let mut second = network.pools[0].clone();
    let from = if first == 0 { 2 } else { 0 };
    let to = 4 + last;
    network.pools[0].first = at(from);
    network.pools[0].last = at(to);
    network.pools[0].range_bits = Some(range_bits);

    if other > 0 {
        // The second pool directly follows the first, so it gains the addresses that the first loses.
        second.name = "second".into();
        second.first = at(to + 1);
        second.last = at(to + 4 * other);
        second.range_bits = Some(2);
        network.pools.push(second);
        network.relationships[0].pools.push("second".into());
        if swap {
            network.relationships[0].pools.pop();
            network
                .relationships
                .push(leasehold_proto::v1::Relationship {
                    name: "ba".into(),
                    primary: "b".into(),
                    secondary: "a".into(),
                    pools: vec!["second".into()],
                    ..Default::default()
                });
        }
    }
    network
}

/// What a session has read.
#[derive(Default)]
struct Reader {
    sequence: u64,
    read: u64,
    network: Option<Arc<Network>>,
    owned: BTreeSet<RangeId>,
    extended_at: ClusterTime,
}

struct Model {
    machine: Machine,
    index: u64,
    now: u64,
    readers: BTreeMap<Epoch, Reader>,
    /// All events, with their log indexes. Each reader picks those that it needs.
    stream: Vec<(u64, StoreEvent)>,
    /// For each address, the client to which it was promised last, and until when.
    promised: BTreeMap<Prefix, (u8, ClusterTime)>,
    /// Every address and client pair ever promised.
    history: BTreeSet<(Prefix, u8)>,
}

impl Model {
    fn apply(&mut self, commands: Vec<Command>) -> Result<Vec<Outcome>, TestCaseError> {
        self.index += 1;
        let batch = CommandBatch::new(ClusterTime::from_millis(self.now), commands);
        let applied = self.machine.apply(LogIndex(self.index), &batch);
        invariants::check(&self.machine).map_err(|e| TestCaseError::fail(e.to_string()))?;
        let index = self.index;
        self.stream
            .extend(applied.events.into_iter().map(|e| (index, e.event)));
        Ok(applied.outcomes)
    }

    fn session(&self, n: usize) -> Option<Epoch> {
        self.readers.keys().rev().nth(n).copied()
    }

    fn send(
        &mut self,
        epoch: Epoch,
        fill: impl FnOnce(&mut SessionBatch),
    ) -> Result<Vec<StoreEvent>, TestCaseError> {
        let Some(reader) = self.readers.get_mut(&epoch) else {
            return Ok(Vec::new());
        };
        reader.sequence += 1;
        let mut batch = SessionBatch {
            epoch,
            sequence: UpdateSeq(reader.sequence),
            updates: Vec::new(),
            requests: Vec::new(),
            returned: Vec::new(),
            acked_index: LogIndex(reader.read),
            closing: false,
            registrations: Vec::new(),
            fixed: Vec::new(),
            handover: None,
            nonce: 0,
            working_set_version: 0,
        };
        fill(&mut batch);
        let from = self.stream.len();
        self.apply(vec![Command::Session(Arc::new(batch))])?;
        let events: Vec<StoreEvent> = self.stream[from..].iter().map(|(_, e)| e.clone()).collect();
        let extended = events
            .iter()
            .any(|e| matches!(e, StoreEvent::Batch(o) if o.extended));
        let time = self.machine.time();
        if let Some(reader) = self.readers.get_mut(&epoch)
            && extended
        {
            reader.extended_at = time;
        }
        Ok(events)
    }

    fn read(&mut self, epoch: Epoch) {
        let Some(reader) = self.readers.get_mut(&epoch) else {
            return;
        };
        let read = reader.read;
        for (index, event) in self.stream.iter().filter(|(index, _)| *index > read) {
            match event {
                StoreEvent::Network(network) => reader.network = Some(Arc::clone(network)),
                StoreEvent::Range(r) if r.owner == epoch && !r.closed => {
                    reader.owned.extend(r.ranges.iter());
                }
                StoreEvent::Range(r) => {
                    for range in r.ranges.iter() {
                        reader.owned.remove(&range);
                    }
                }
                _ => {}
            }
            reader.read = *index;
        }
    }

    fn promise(&mut self, epoch: Epoch, prefix: Prefix, client: u8) -> Result<(), TestCaseError> {
        let now = self.machine.time();
        let Some(reader) = self.readers.get(&epoch) else {
            return Ok(());
        };
        let Some(network) = reader.network.clone() else {
            return Ok(());
        };
        let Some(pool) = network
            .pools
            .iter()
            .find(|p| p.geometry.slot_of(prefix).is_some())
        else {
            return Ok(());
        };
        let Some(range) = pool.range_of(prefix) else {
            return Ok(());
        };
        // R4: autonomy is 300 s here. R1: the range is its own. R2: the address is free, and the frontend has read
        // this.
        let within_autonomy = now.saturating_since(reader.extended_at) < Duration::from_secs(300);
        let record = self.machine.lease(prefix);
        let is_taken = record.as_ref().is_some_and(|l| {
            l.binding.duid != duid(client)
                && (l.state != LeaseState::Free || l.version.0 > reader.read)
        });
        let extends = record.as_ref().is_some_and(|l| {
            l.binding.duid == duid(client)
                && l.state == LeaseState::Active
                && l.version.0 <= reader.read
        });
        if !within_autonomy || is_taken || !(extends || reader.owned.contains(&range)) {
            return Ok(());
        }
        let update = update(UpdateKind::Promise, pool, prefix, client, now);
        self.record_promise(prefix, client, update.valid_until)?;
        let events = self.send(epoch, |batch| batch.updates.push(update))?;
        let refused = events.iter().find_map(|e| match e {
            StoreEvent::Batch(outcome) => outcome.refused.first().map(|r| r.refusal),
            _ => None,
        });
        prop_assert!(
            refused.is_none(),
            "a promise of {prefix} by {epoch} was refused: {refused:?}"
        );
        Ok(())
    }

    fn record_promise(
        &mut self,
        prefix: Prefix,
        client: u8,
        until: ClusterTime,
    ) -> Result<(), TestCaseError> {
        let now = self.machine.time();
        if let Some((owner, before)) = self.promised.get(&prefix) {
            prop_assert!(
                *owner == client || *before <= now,
                "{prefix} is {owner}'s until {before:?} and was promised to {client} at {now:?}"
            );
        }
        self.promised.insert(prefix, (client, until));
        self.history.insert((prefix, client));
        Ok(())
    }

    fn claim(&mut self, epoch: Epoch, held: usize) -> Result<(), TestCaseError> {
        let nth = held
            .checked_rem(self.history.len())
            .and_then(|n| self.history.iter().nth(n));
        let Some((prefix, client)) = nth.copied() else {
            return Ok(());
        };
        let network = self.readers.get(&epoch).and_then(|r| r.network.clone());
        let Some(network) = network else {
            return Ok(());
        };
        let Some(pool) = network
            .pools
            .iter()
            .find(|p| p.geometry.slot_of(prefix).is_some())
        else {
            return Ok(());
        };

        let own = self
            .machine
            .lease(prefix)
            .filter(|lease| lease.binding.duid == duid(client));
        if own
            .as_ref()
            .is_some_and(|lease| lease.state != LeaseState::Free)
        {
            return Ok(());
        }

        let claim = update(UpdateKind::Adopt, pool, prefix, client, self.machine.time());
        let adopted = self.machine.counters().adopted;
        let until = claim.valid_until;
        self.send(epoch, |batch| batch.updates.push(claim))?;
        let after = self.machine.counters().adopted;
        if adopted == after {
            return Ok(());
        }

        prop_assert!(
            own.is_some(),
            "{} was adopted for {}, which was not its last client",
            prefix,
            client
        );
        self.record_promise(prefix, client, until)
    }
}

fn update(
    kind: UpdateKind,
    pool: &Pool,
    prefix: Prefix,
    client: u8,
    now: ClusterTime,
) -> LeaseUpdate {
    LeaseUpdate {
        unix_secs: 0,
        requested: false,
        kind,
        prefix,
        pool: pool.id,
        binding: BindingKey {
            link: pool.link,
            duid: duid(client),
            kind: IaKind::Na,
            iaid: Iaid(1),
        },
        valid_until: now + VALID,
        preferred: Lifetime::from_wire(60),
        valid: Lifetime::from_wire(60),
        ack_until: now + Duration::from_secs(630),
        client_last_contact: now,
        contact_unix_ms: 0,
        base_version: LogIndex(0),
        extra: None,
    }
}

fn duid(client: u8) -> Duid {
    Duid::new(&[0, 3, 0, 1, client]).unwrap()
}

#[expect(clippy::too_many_lines, reason = "one arm for each kind of step")]
fn run(steps: Vec<Step>) -> Result<(), TestCaseError> {
    let mut model = Model {
        machine: Machine::default(),
        index: 0,
        now: 1000,
        readers: BTreeMap::new(),
        stream: Vec::new(),
        promised: BTreeMap::new(),
        history: BTreeSet::new(),
    };
    let bootstrap = Bootstrap {
        id: ClusterId(1),
        cluster: "test".into(),
        incarnation: 1,
        server_duid_seed: [7; 16],
        restored: None,
    };
    model.apply(vec![
        Command::Bootstrap(bootstrap),
        network_command(network()),
    ])?;
    for step in steps {
        match step {
            Step::Open(which) => {
                let frontend = FrontendId::new(if which == 0 { "a" } else { "b" }).unwrap();
                let outcomes = model.apply(vec![Command::OpenSession {
                    frontend,
                    host: None,
                    working_set: None,
                }])?;
                if let [Outcome::SessionOpened(epoch)] = outcomes[..] {
                    let reader = Reader {
                        extended_at: model.machine.time(),
                        ..Reader::default()
                    };
                    model.readers.insert(epoch, reader);
                    model.read(epoch);
                }
            }
            Step::Advance(secs) => {
                model.now += secs * 1000;
                for _ in 0..20 {
                    model.apply(Vec::new())?;
                }
            }
            Step::Read(n) => {
                if let Some(epoch) = model.session(n) {
                    model.read(epoch);
                    model.send(epoch, |_| {})?;
                }
            }
            Step::Request(n) => {
                if let Some(epoch) = model.session(n)
                    && let Some(network) = model.readers.get(&epoch).and_then(|r| r.network.clone())
                {
                    let requests: Vec<_> = network
                        .pools
                        .iter()
                        .map(|p| RangeRequest::new(p.id, 2))
                        .collect();
                    model.send(epoch, |batch| batch.requests = requests)?;
                }
            }
            Step::Promise {
                session,
                address,
                client,
            } => {
                if let Some(epoch) = model.session(session) {
                    model.promise(epoch, super::fixture::address(0x10 + address), client)?;
                }
            }
            Step::Claim { session, held } => {
                if let Some(epoch) = model.session(session) {
                    model.claim(epoch, held)?;
                }
            }
            Step::Return(n) => {
                if let Some(epoch) = model.session(n)
                    && let Some(reader) = model.readers.get_mut(&epoch)
                    && let Some(range) = reader.owned.pop_first()
                {
                    model.send(epoch, |batch| batch.returned.push(range))?;
                }
            }
            Step::Configure {
                first,
                last,
                bits,
                other,
                swap,
            } => {
                let outcomes = model.apply(vec![network_command(configuration(
                    first, last, bits, other, swap,
                ))])?;
                prop_assert!(
                    matches!(outcomes[..], [Outcome::NetworkApplied { .. }]),
                    "{outcomes:?}"
                );
            }
        }
    }
    // After all sessions catch up and time passes, no truncated or retired pool may remain.
    for _ in 0..4 {
        for n in 0..model.readers.len() {
            if let Some(epoch) = model.session(n) {
                model.read(epoch);
                model.send(epoch, |_| {})?;
            }
        }
        model.now += 2_000_000;
        for _ in 0..20 {
            model.apply(Vec::new())?;
        }
    }
    let current = model.machine.network().map_or(0, |n| n.pools.len());
    let views: Vec<_> = model.machine.pool_views().collect();
    prop_assert!(
        views.len() == current && views.iter().all(|p| !p.shrinking && !p.retired),
        "{views:?}"
    );
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn reshaping_never_assigns_an_address_twice(steps in prop::collection::vec(step(), 1..150)) {
        run(steps)?;
    }
}
