//! R10: hosts and reservations. The fixture's clock starts at 1,000 ms, and the margin is 6 s plus 0.1% of the
//! duration.

mod answers;
mod edit;
mod imported;
mod lifecycle;
mod lines;
mod ports;
mod renumber;
mod replace;
mod rows;
mod unconfirmed;

use super::fixture::{Fixture, VALID_SECS, address};
use crate::machine::{Applied, Command, Obstacle, Outcome};
use leasehold_model::host::{Access, Reservation};
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::types::{Duid, Epoch, PoolId, Prefix};
use leasehold_proto::v1::{self, HostChange};

/// The pool's first address, and one outside any pool.
const INSIDE: u16 = 0x10;
const OUTSIDE: u16 = 0x100;

fn duid(client: u8) -> Duid {
    Duid::new(&[0, 3, 0, 1, client]).unwrap()
}

fn host(name: &str, client: u8, at: u16) -> v1::Host {
    let duid = duid(client).as_bytes().to_vec();
    let fixed = vec![address(at).into()];
    v1::Host {
        name: name.into(),
        duid,
        fixed,
        ..Default::default()
    }
}

fn port(name: &str, at: u16) -> v1::Host {
    v1::Host {
        duid: Vec::new(),
        interface_id: name.into(),
        ..host(name, 0, at)
    }
}

/// Two sessions that have acknowledged this host.
fn serving(host: v1::Host) -> (Fixture, Epoch, Epoch) {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    fx.put(host).unwrap();
    fx.acknowledge_all([a, b]);
    (fx, a, b)
}

impl Fixture {
    fn edit(&mut self, command: Command) -> Result<HostChange, String> {
        match &self.apply(vec![command]).outcomes[..] {
            [Outcome::Hosts(results)] if results[0].refusal.is_empty() => Ok(results[0].change()),
            [Outcome::Hosts(results)] => Err(results[0].refusal.clone()),
            other => panic!("{other:?}"),
        }
    }

    fn put(&mut self, host: v1::Host) -> Result<HostChange, String> {
        self.edit(Command::PutHosts {
            hosts: vec![host],
            replace: true,
        })
    }

    fn remove_host(&mut self, name: &str) -> Result<HostChange, String> {
        self.edit(Command::RemoveHosts(vec![name.into()]))
    }

    fn acknowledge_all(&mut self, sessions: [Epoch; 2]) {
        for epoch in sessions {
            self.acknowledge(epoch);
        }
    }

    fn reserved(&self, at: u16) -> &Reservation {
        self.machine.reservation(address(at)).unwrap()
    }

    fn access(&self, at: u16) -> Option<Access> {
        self.machine
            .reservation(address(at))
            .map(|reservation| reservation.access.clone())
    }

    fn fixed_state(&self, at: u16) -> LeaseState {
        self.machine.fixed_lease(self.reserved(at)).unwrap().state
    }

    /// The obstacles, each with the time in milliseconds at which it clears.
    fn obstacles(&self, prefix: Prefix) -> Vec<String> {
        let name = |obstacle| match obstacle {
            Obstacle::Restore => "restore".to_owned(),
            Obstacle::Lease(_) => "lease".to_owned(),
            Obstacle::Session { frontend, .. } => frontend.to_string(),
            Obstacle::Reservation(other) => other.to_string(),
        };
        self.machine
            .obstacles_of(prefix)
            .map(|(o, until)| format!("{} {}", name(o), until.as_millis()))
            .collect()
    }

    /// A fixed lease update from a fully caught-up session.
    fn fixed(&self, kind: UpdateKind, at: u16, client: u8) -> LeaseUpdate {
        let is_end = matches!(kind, UpdateKind::Release | UpdateKind::Decline);
        let base_version = if is_end {
            self.index()
        } else {
            self.reserved(at).since
        };
        let valid = Lifetime::from_wire(VALID_SECS);
        let valid_until = self.now().after_lifetime(valid);
        LeaseUpdate {
            pool: PoolId(0),
            valid,
            valid_until,
            ack_until: ClusterTime::ZERO,
            base_version,
            ..self.update(kind, address(at), client)
        }
    }

    fn report_fixed(&mut self, epoch: Epoch, update: LeaseUpdate) -> Applied {
        let mut batch = self.batch(epoch);
        batch.fixed.push(update);
        self.send(batch).1
    }

    fn report_now(&mut self, epoch: Epoch, kind: UpdateKind, at: u16, client: u8) -> Applied {
        self.report_fixed(epoch, self.fixed(kind, at, client))
    }

    /// Asserts that work is due at `ms` and that the access does not change earlier. Returns the new access.
    fn changes_at(&mut self, at: u16, ms: u64) -> Option<Access> {
        let before = self.access(at);
        let remaining_ms = ms - 1 - self.now().as_millis();
        (0..remaining_ms % 1000).for_each(|_| self.tick());
        self.advance(remaining_ms / 1000);
        self.tick();
        assert_eq!(
            (self.access(at), self.machine.next_due()),
            (before, Some(self.now()))
        );
        self.advance(0);
        self.access(at)
    }
}
