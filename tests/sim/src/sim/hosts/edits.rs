//! Operators add, change and remove hosts, in the store and in the network file.

use crate::sim::client::Attachment;
use crate::sim::world::{World, trace};
use leasehold_model::host::Host;
use leasehold_proto::types::{IaKind, Prefix};
use leasehold_proto::v1;
use leasehold_store_core::machine::Command;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::net::Ipv6Addr;

/// Hosts share this many names, so that pools keep room for the other clients.
const NAMES: u8 = 6;

#[derive(Debug, Clone, Copy)]
pub(in crate::sim) enum HostEdit {
    /// A random edit.
    Random { seed: u64 },
    /// Reserves the first address of the first pool for this client or its port.
    FirstAddress { client: usize, by_port: bool },
}

fn validate(host: &v1::Host) -> Host {
    Host::try_from(host).expect("its prefixes are valid")
}

fn conflicts(one: &Host, other: &Host) -> bool {
    let overlap = one
        .fixed
        .iter()
        .any(|p| other.fixed.iter().any(|q| p.overlaps(*q)));
    one.name == other.name || one.key == other.key || overlap
}

fn first_address(pool: &v1::Pool) -> u128 {
    u128::from_be_bytes(pool.first.as_slice().try_into().expect("an address"))
}

impl World {
    pub(in crate::sim) fn edit_hosts(&mut self, edit: HostEdit) {
        match edit {
            HostEdit::Random { seed } => self.draw_edit(&mut SmallRng::seed_from_u64(seed)),
            HostEdit::FirstAddress { client, by_port } => {
                let fixed =
                    vec![Prefix::address(first_address(&self.plan.network.pools[0])).into()];
                let host = v1::Host {
                    name: "printer".into(),
                    fixed,
                    ..self.key_of(client, by_port)
                };
                self.submit(Command::PutHosts {
                    hosts: vec![host],
                    replace: true,
                });
            }
        }
    }

    /// Generates the hosts for the initial import.
    pub(in crate::sim) fn draw_first_hosts(&mut self, rng: &mut SmallRng) -> Vec<v1::Host> {
        for _ in 0..rng.random_range(0..NAMES) {
            let host = self.draw_host(rng);
            if !self
                .hosts
                .defined
                .iter()
                .any(|other| conflicts(&validate(other), &validate(&host)))
            {
                self.hosts.defined.push(host);
            }
        }
        self.hosts.defined.clone()
    }

    fn draw_edit(&mut self, rng: &mut SmallRng) {
        let recent = self.hosts.defined.len().saturating_sub(usize::from(NAMES));
        let host = match (
            rng.random_range(0..10),
            self.hosts.defined[recent..].choose(rng).cloned(),
        ) {
            (0 | 1, Some(old)) => return self.replace_hosts(&validate(&old), None, false),
            // Re-add the host, or move it between store and file.
            (2, Some(old)) => old,
            // Move its leases to another client, or identify the same client differently.
            (choice @ 3..=5, Some(old)) => {
                let key = validate(&old).key;
                let is_on_link = |c: &usize| self.clients[*c].plan.attachment.link() == old.link;
                let on_link = (0..self.clients.len()).filter(is_on_link);
                let clients: Vec<usize> = on_link
                    .filter(|c| choice < 5 || self.matches_host(*c, &key))
                    .collect();
                let client = *clients.choose(rng).expect("the host was made for a client");
                v1::Host {
                    name: old.name,
                    fixed: old.fixed,
                    ..self.draw_key(client, rng)
                }
            }
            _ => self.draw_host(rng),
        };
        self.hosts.defined.push(host.clone());
        self.replace_hosts(&validate(&host), Some(host), rng.random_bool(0.3));
    }

    /// Removes the hosts that conflict with `target` and adds `new`. Commands can be lost, so the store may still
    /// find a conflict.
    fn replace_hosts(&mut self, target: &Host, mut new: Option<v1::Host>, in_file: bool) {
        trace!(
            self,
            "an operator edits host {} with {:?}; kept: {}",
            target.name,
            target.fixed,
            new.is_some()
        );
        let file_host = if in_file { new.take() } else { None };
        let store_hosts = self
            .store
            .reference
            .hosts_after("")
            .filter(|host| conflicts(host, target));
        let removed = store_hosts.filter(|host| new.is_none() || host.name != target.name);
        self.submit(Command::RemoveHosts(
            removed.map(|host| host.name.to_string()).collect(),
        ));
        let kept = self
            .plan
            .network
            .hosts
            .iter()
            .filter(|host| !conflicts(&validate(host), target));
        let file: Vec<v1::Host> = kept.cloned().chain(file_host).collect();
        if file != self.plan.network.hosts {
            self.counts.host_files += 1;
            self.set_file_hosts(file);
            let network = Box::new(self.operator.network.clone());
            self.submit(Command::ApplyNetwork {
                expected_version: 0,
                network,
                about: Default::default(),
            });
        }
        if let Some(mut host) = new {
            // Reserve every other address by its suffix.
            let is_odd_address =
                |fixed: &mut v1::Prefix| fixed.length_bits == 128 && fixed.address[15] % 2 == 1;
            host.suffixes = host.fixed.extract_if(.., is_odd_address).collect();
            for suffix in &mut host.suffixes {
                suffix.address[..8].fill(0);
            }
            self.submit(Command::PutHosts {
                hosts: vec![host],
                replace: true,
            });
        }
    }

    /// Sets the network file's hosts. They survive when the operator reverts other changes.
    pub(in crate::sim) fn set_file_hosts(&mut self, hosts: Vec<v1::Host>) {
        self.operator.network.hosts.clone_from(&hosts);
        self.plan.network.hosts = hosts;
    }

    fn key_of(&self, client: usize, by_port: bool) -> v1::Host {
        let attachment = self.clients[client].plan.attachment;
        let host = v1::Host {
            link: attachment.link().to_owned(),
            ..Default::default()
        };
        if by_port && attachment != Attachment::Direct {
            v1::Host {
                interface_id: self.port_of(client),
                ..host
            }
        } else {
            v1::Host {
                duid: self.clients[client].duid.clone(),
                ..host
            }
        }
    }

    fn draw_key(&self, client: usize, rng: &mut SmallRng) -> v1::Host {
        let mut host = self.key_of(client, rng.random_bool(0.6));
        if !host.duid.is_empty() && rng.random_bool(0.2) {
            host.link_layer = std::mem::take(&mut host.duid).split_off(2);
            // The client is the host's second interface, and the first is unplugged.
            if self.identity(client).is_multiple_of(2) {
                host.other_link_layers.push(host.link_layer.clone());
                host.link_layer[2] ^= 0x80;
            }
        }
        host
    }

    fn draw_host(&self, rng: &mut SmallRng) -> v1::Host {
        let client = rng.random_range(0..self.clients.len());
        let mut fixed: Vec<Prefix> = Vec::new();
        for _ in 0..rng.random_range(1..=2) {
            let kind = self.clients[client]
                .associations
                .choose(rng)
                .expect("every client has an IA")
                .kind;
            let prefix = self.draw_fixed(client, kind, rng);
            if !fixed.iter().any(|other| other.overlaps(prefix)) {
                fixed.push(prefix);
            }
        }
        v1::Host {
            name: format!("host-{}", rng.random_range(0..NAMES)),
            fixed: fixed.into_iter().map(Into::into).collect(),
            valid_lifetime_secs: if rng.random_bool(0.2) {
                self.plan.lifetime_max_secs().min(rng.random_range(60..300))
            } else {
                0
            },
            ..self.draw_key(client, rng)
        }
    }

    /// Picks the client's own lease, another client's lease, a pool slot, or a prefix outside the pools.
    fn draw_fixed(&self, client: usize, kind: IaKind, rng: &mut SmallRng) -> Prefix {
        let link = self.clients[client].plan.attachment.link();
        let len = if kind == IaKind::Na { 128 } else { 60 };
        let subnet = if link == "direct" { 1 } else { 2 };
        let choice = rng.random_range(0..4);
        let on_link = self
            .clients
            .iter()
            .filter(|c| c.plan.attachment.link() == link);
        let ias = on_link
            .filter(|c| (c.number == client) == (choice == 0))
            .flat_map(|c| &c.associations);
        let held: Vec<_> = ias
            .filter(|ia| ia.kind == kind)
            .flat_map(|ia| &ia.leases)
            .collect();
        let pools: Vec<_> = self
            .plan
            .network
            .pools
            .iter()
            .filter(|p| p.link == link && p.length_bits == len)
            .collect();
        let (first, slots) = match (choice, held.choose(rng), pools.choose(rng)) {
            (0 | 1, Some((prefix, _)), _) => (prefix.bits(), 1),
            // Some of these fall in the region where a small pool grows and shrinks.
            (0..=2, _, Some(pool)) => (first_address(pool), [4, 20][rng.random_range(0..2)]),
            _ if kind == IaKind::Na => (
                Ipv6Addr::new(0x2001, 0xdb8, subnet, 0, 0, 0, 0, 0x100).to_bits(),
                4,
            ),
            _ => (
                Ipv6Addr::new(0x2001, 0xdba, subnet, 0, 0, 0, 0, 0).to_bits(),
                4,
            ),
        };
        let bits = first + (rng.random_range(0u128..slots) << (128 - len));
        let (bits, len) = match (kind, rng.random_range(0..4)) {
            (IaKind::Pd, 0) => (bits, 59),
            (IaKind::Pd, 1) => (bits | rng.random_range(0..4u128) << 66, 62),
            _ => (bits, len),
        };
        Prefix::containing(bits, len).expect("a length of at most 128")
    }
}
