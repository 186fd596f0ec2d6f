//! Adding, changing and removing hosts, in the store and in the network file, and finding clashes between hosts.
//!
//! Limitation: a host keyed by DUID does not clash with one keyed by the hardware address inside that DUID.

use crate::machine::Machine;
use crate::machine::outcome::{Applied, Audience, NetworkRefusal, Outcome};
use leasehold_proto::host::{Host, HostEvent};
use leasehold_proto::network::{Network, NetworkError};
use leasehold_proto::session::StoreEvent;
use leasehold_proto::v1::{self, HostChange, HostResult};
use prost::Message;
use std::sync::Arc;

/// Maximum hosts in the store. Every store node and frontend keeps them all in memory.
pub const HOSTS_MAX: usize = 1 << 22;
/// Maximum hosts per command.
pub const HOSTS_PER_COMMAND: usize = 1000;
/// Maximum encoded size of a host. More options would not fit in a Reply.
const BYTES_MAX: usize = 4096;
/// Maximum hosts listed when a network is refused.
const CLASHES_MAX: usize = 20;

fn result(outcome: Result<HostChange, String>) -> HostResult {
    let change = outcome.as_ref().map_or(HostChange::Refused, |change| *change);
    HostResult { change: change.into(), refusal: outcome.err().unwrap_or_default() }
}

fn join_errors(errors: &[NetworkError]) -> String {
    errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

impl Machine {
    /// Adds hosts to the store, accepting or refusing each independently. With `replace`, a host replaces one of the
    /// same name.
    pub(in crate::machine) fn put_hosts(
        &mut self,
        hosts: &[v1::Host],
        replace: bool,
        out: &mut Applied,
    ) -> Outcome {
        let Some(network) = self.network.clone().filter(|_| self.cluster.is_some()) else {
            let refusal = result(Err("there is no network configuration yet: apply one first".to_owned()));
            return Outcome::Hosts(vec![refusal; hosts.len()]);
        };
        let put = |(raw, checked): (&v1::Host, Result<Host, Vec<NetworkError>>)| match checked {
            Err(errors) => Err(join_errors(&errors)),
            Ok(_) if raw.encoded_len() > BYTES_MAX => Err(format!(
                "a host reservation is limited to {BYTES_MAX} bytes: move its options to a class"
            )),
            Ok(host) => self.put_host(&network, Arc::new(host), replace, out),
        };
        Outcome::Hosts(hosts.iter().zip(network.check_hosts(hosts)).map(put).map(result).collect())
    }

    fn put_host(
        &mut self,
        network: &Network,
        host: Arc<Host>,
        replace: bool,
        out: &mut Applied,
    ) -> Result<HostChange, String> {
        let name = &host.name;
        match self.hosts.named(name) {
            Some(old) if *old == host => return Ok(HostChange::Unchanged),
            Some(_) if !replace => {
                return Err(format!("host `{name}` already exists: use --replace, or choose another name"));
            }
            None if network.host_named(name).is_some() => return Err(defined_in_file_error(name)),
            None if self.hosts.len() >= HOSTS_MAX => {
                return Err(format!("the store has reached its limit of {HOSTS_MAX} host reservations"));
            }
            _ => {}
        }
        if let Some(clash) = self.clash(&host, |other| other.name != *name) {
            return Err(clash);
        }
        let old = self.hosts.remove(name);
        if let Some(old) = &old {
            self.withdraw(old, Some(&host), out);
        }
        self.hosts.add(Arc::clone(&host));
        self.reserve_for(&host, out);
        out.emit(Audience::Everyone, StoreEvent::Host(HostEvent::Host(host)));
        Ok(if old.is_some() { HostChange::Changed } else { HostChange::Added })
    }

    pub(in crate::machine) fn remove_hosts(&mut self, names: &[String], out: &mut Applied) -> Outcome {
        if self.cluster.is_none() {
            return Outcome::NotBootstrapped;
        }
        let remove = |name: &String| match self.hosts.remove(name) {
            Some(old) => {
                self.withdraw(&old, None, out);
                Ok(HostChange::Removed)
            }
            None if self.host_named(name).is_some() => Err(defined_in_file_error(name)),
            None => Err(format!("there is no host `{name}`")),
        };
        Outcome::Hosts(names.iter().map(remove).map(result).collect())
    }

    /// Removes a host of the store and ends its reservations, except those that `new` keeps under the same key.
    fn withdraw(&mut self, old: &Host, new: Option<&Host>, out: &mut Applied) {
        let new = new.filter(|new| new.key == old.key);
        if new.is_none() {
            out.emit(Audience::Everyone, StoreEvent::Host(HostEvent::HostRemoved(old.key.clone())));
        }
        self.end_reservations(old, new, out);
    }

    /// Updates reservations to match the hosts of a newly applied network file.
    pub(in crate::machine) fn sync_file_hosts(
        &mut self,
        old: Option<&Network>,
        new: &Network,
        out: &mut Applied,
    ) {
        // Before the first reservation exists, no session can have assigned one under another network.
        if self.reservations.bounds_max().is_some() {
            self.reservations.network_changed(self.applied);
        }
        for host in old.iter().flat_map(|old| &old.hosts) {
            self.end_reservations(host, new.host_by_key(&host.key).map(AsRef::as_ref), out);
        }
        for host in &new.hosts {
            self.reserve_for(host, out);
        }
    }

    /// Describes a key or address conflict between `host` and another host selected by `include`.
    fn clash(&self, host: &Host, include: impl Fn(&Host) -> bool) -> Option<String> {
        let describe = |other: &Host| {
            let source = if self.hosts.named(&other.name).is_some() { "store" } else { "network file" };
            format!("host `{}` in the {source}", other.name)
        };
        if let Some(other) = self.host_with(&host.key).filter(|other| include(other)) {
            return Some(format!("{} matches the same client: keep only one of the two", describe(other)));
        }
        host.fixed.iter().flat_map(|prefix| self.reservations_at(*prefix)).find_map(|taken| {
            let other = self.host_with(taken.host.as_ref()?).filter(|other| include(other))?;
            Some(format!("{} is already reserved for {}", taken.prefix, describe(other)))
        })
    }

    /// Refuses a network whose hosts clash with those of the store.
    pub(in crate::machine) fn check_file_hosts(&self, new: &Network) -> Result<(), NetworkRefusal> {
        let clashes = new.hosts.iter().filter_map(|host| {
            let duplicate = self.hosts.named(&host.name).map(|_| {
                "a host with this name already exists in the store: remove one of the two".to_owned()
            });
            let clash =
                duplicate.or_else(|| self.clash(host, |other| self.hosts.named(&other.name).is_some()))?;
            Some(format!("host `{}` in the network file: {clash}", host.name))
        });
        refuse(clashes)
    }

    /// Refuses a network that removes the link or a class of one of the store's hosts, or that does not allow the
    /// host's addresses. This looks at every host, so it runs only before a network is proposed.
    pub(in crate::machine) fn check_store_hosts(&self, new: &Network) -> Result<(), NetworkRefusal> {
        let Some(old) = &self.network else { return Ok(()) };
        let has_class = |name: &String| new.classes.iter().any(|class| class.name == *name);
        let keeps_links = old
            .links
            .iter()
            .all(|link| new.link_named(&link.name).is_some_and(|new| new.prefixes == link.prefixes));
        let layout = |network: &Network| -> Vec<_> {
            let link = |id| network.link(id).map(|link| link.name.clone());
            network.pools.iter().map(|pool| (pool.geometry, pool.exclude, link(pool.link))).collect()
        };
        let keeps_layout = keeps_links && old.links.len() == new.links.len() && layout(old) == layout(new);
        if keeps_layout && old.classes.iter().all(|class| has_class(&class.name)) {
            return Ok(());
        }
        let missing = |host: &Host| {
            if let Some(class) = host.settings().classes.iter().find(|name| !has_class(name)) {
                return Some(format!("class `{class}`"));
            }
            let name = Some(host.key.link()).filter(|name| !name.is_empty())?;
            let Some(link) = new.link_named(name) else { return Some(format!("link `{name}`")) };
            if let Some(off) = host.fixed.iter().find(|prefix| link.is_off_link(**prefix)) {
                return Some(format!("a prefix on link `{name}` that contains {off}"));
            }
            host.fixed.iter().find_map(|prefix| {
                Some(format!(
                    "{prefix}, which in the new configuration {}",
                    new.reservation_error(link, *prefix)?
                ))
            })
        };
        refuse(self.hosts.values().filter_map(|host| {
            Some(format!(
                "host `{}` in the store needs {}: undo that change, or update the host first",
                host.name,
                missing(host)?
            ))
        }))
    }
}

fn defined_in_file_error(name: &str) -> String {
    format!("host `{name}` is defined in the network file: change it there")
}

fn refuse(reasons: impl Iterator<Item = String>) -> Result<(), NetworkRefusal> {
    let reasons: Vec<String> = reasons.take(CLASHES_MAX).collect();
    if reasons.is_empty() { Ok(()) } else { Err(NetworkRefusal::Invalid(reasons)) }
}
