//! Chooses host names for rows whose names need not be unique: those of another tool's export, and derived ones.
//!
//! An import replaces hosts by name, so such a row may take the name of an existing host only if it describes the same
//! machine. The result does not depend on the order of the rows.

use std::collections::{HashMap, HashSet};

use leasehold_model::network::Network;
use leasehold_proto::v1;
use prost::Message;

use super::row::Row;
use super::{merge, names};

/// The stem of a name, and a client or an address.
type Key = (String, Vec<u8>);

pub(super) struct UniqueNames<'n> {
    network: Option<&'n Network>,
    stems: HashSet<String>,
    /// The names of existing hosts, and those chosen so far.
    taken: HashSet<String>,
    by_client: HashMap<Key, String>,
    /// The hosts that this import manages, by client. They keep their names if their rows have none.
    managed: HashMap<Vec<u8>, String>,
    /// The name and client of the existing host that has an address.
    by_address: HashMap<Key, (String, Vec<u8>)>,
    /// The same by [`merge::main_identifier`], for rows that lack the host's link, IAID or port.
    by_identifier: HashMap<Key, (String, Vec<u8>)>,
}

fn addresses(host: &v1::Host) -> impl Iterator<Item = Vec<u8>> {
    let suffixes = host
        .suffixes
        .iter()
        .map(|suffix| format!("{} {suffix:?}", host.link).into_bytes());
    host.fixed
        .iter()
        .map(Message::encode_to_vec)
        .chain(suffixes)
}

/// Whether a row may take the name of a stored host.
pub(super) fn is_same_machine(host: &v1::Host, stored: &v1::Host, network: &Network) -> bool {
    let [client, stored_client] = [host, stored].map(|host| merge::client(host, Some(network)));
    merge::is_part_of(&client, &stored_client)
        || addresses(host).any(|address| addresses(stored).any(|other| other == address))
}

impl<'n> UniqueNames<'n> {
    pub(super) fn new(rows: &[Row], network: Option<&'n Network>) -> Self {
        let stems = rows
            .iter()
            .map(|row| names::stem(&row.host.name).to_owned())
            .collect();
        Self {
            network,
            stems,
            taken: HashSet::new(),
            by_client: HashMap::new(),
            managed: HashMap::new(),
            by_address: HashMap::new(),
            by_identifier: HashMap::new(),
        }
    }

    pub(super) fn add_existing(&mut self, host: &v1::Host, is_managed: bool) {
        if is_managed {
            self.managed
                .insert(merge::client(host, self.network), host.name.clone());
        }

        let stem = names::stem(&host.name);
        if !self.stems.contains(stem) {
            return;
        }

        let client = merge::client(host, self.network);
        for address in addresses(host) {
            self.by_address.insert(
                (stem.to_owned(), address),
                (host.name.clone(), client.clone()),
            );
        }
        self.by_identifier
            .entry((stem.to_owned(), merge::main_identifier(host)))
            .or_insert_with(|| (host.name.clone(), client.clone()));
        self.by_client
            .insert((stem.to_owned(), client), host.name.clone());
        self.taken.insert(host.name.clone());
    }

    /// The name of each row. `is_explicit` tells whether another row of the file sets a name.
    pub(super) fn choose(
        mut self,
        rows: &[Row],
        is_explicit: impl Fn(&str) -> bool,
    ) -> Vec<String> {
        let clients: Vec<_> = rows
            .iter()
            .map(|row| merge::client(&row.host, self.network))
            .collect();
        let listed: HashSet<_> = clients.iter().collect();

        let mut order = Vec::from_iter(0..rows.len());
        order.sort_by_key(|at| (&clients[*at], &rows[*at].host.name));

        let mut chosen = vec![String::new(); rows.len()];
        let mut replaced = HashSet::new();
        let mut previous: Option<usize> = None;
        for at in order {
            let host = &rows[at].host;
            let client = &clients[at];

            let key = |bytes| (names::stem(&host.name).to_owned(), bytes);
            let managed = self
                .managed
                .get(client)
                .filter(|_| host.name == names::anonymous(host));
            let mut existing = self.by_client.get(&key(client.clone())).or(managed);

            for address in addresses(host) {
                // The same name and address with another client is a machine with a new network card.
                if existing.is_none()
                    && let Some((name, old_client)) = self.by_address.get(&key(address))
                    && !listed.contains(old_client)
                    && replaced.insert(name)
                {
                    existing = Some(name);
                }
            }

            if existing.is_none()
                && let Some((name, old_client)) =
                    self.by_identifier.get(&key(merge::main_identifier(host)))
                && merge::is_part_of(client, old_client)
                && !listed.contains(old_client)
                && replaced.insert(name)
            {
                existing = Some(name);
            }

            let repeated = previous.filter(|other| {
                clients[*other] == *client
                    && names::stem(&rows[*other].host.name) == names::stem(&host.name)
            });

            chosen[at] = match repeated.map(|other| &chosen[other]).or(existing) {
                Some(name) if !is_explicit(name) => name.clone(),
                _ if !is_explicit(&host.name) && self.taken.insert(host.name.clone()) => {
                    host.name.clone()
                }
                _ => {
                    // A host keeps its suffix when its network card moves to another machine.
                    let mut name = names::qualified(&host.name, client);
                    while is_explicit(&name) || !self.taken.insert(name.clone()) {
                        name = names::qualified(&host.name, name.as_bytes());
                    }
                    name
                }
            };
            // A repeated row gets the same name, and is then refused.
            previous = Some(at);
        }
        chosen
    }
}
