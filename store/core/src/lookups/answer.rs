//! Turns a system's answer into a host, and tells whether a stored one is still in use.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use data_encoding::HEXLOWER;
use leasehold_model::host::{Host, HostKey, KeyField};
use leasehold_model::identity::Identity;
use leasehold_model::line::has_pseudo_duid;
use leasehold_model::lookup::{AnswerKeys, is_same_device, stored_query};
use leasehold_model::network::names::check_hostname;
use leasehold_model::network::{Link, Network};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Duid, Prefix};
use leasehold_proto::v1;
use prost::Message;
use sha2::{Digest, Sha256};

use crate::machine::Machine;

/// How long an answer is kept for a client that takes no lease. Anyone can invent such clients.
const KEPT_WITHOUT_LEASE: Duration = Duration::from_secs(60);
/// How long an answer is kept after the last lease, for a client that returns during an outage.
const KEPT_AFTER_LEASE: Duration = Duration::from_secs(24 * 3600);

/// A hash follows, so that answers are spread evenly over the order of names.
pub const NAME_PREFIX: &str = "lookup-";
const NAME_HASH_LEN: usize = 12;

/// Whether a host's name has the form of an answer's.
#[must_use]
pub fn is_answer_name(name: &str) -> bool {
    name.strip_prefix(NAME_PREFIX)
        .and_then(|hash| HEXLOWER.decode(hash.as_bytes()).ok())
        .is_some_and(|hash| hash.len() == NAME_HASH_LEN)
}

fn name_of(key: &HostKey) -> String {
    format!(
        "{NAME_PREFIX}{}",
        HEXLOWER.encode(&Sha256::digest(key.as_bytes())[..NAME_HASH_LEN])
    )
}

/// The answers after this name, in order. Other hosts whose names begin alike are included, to bound the search.
pub fn after<'m>(
    machine: &'m Machine,
    name: &str,
) -> impl Iterator<Item = &'m Arc<Host>> + use<'m> {
    machine
        .hosts_after(name)
        .take_while(|host| host.name.starts_with(NAME_PREFIX))
}

/// Adds the name, the key and the query to an answer, and validates it. `old` is the client's last answer.
pub(super) fn complete(
    mut host: v1::Host,
    network: &Network,
    query: &v1::HostQuery,
    keys: &AnswerKeys,
    old: Option<&Host>,
    now: ClusterTime,
) -> Result<Host, String> {
    let identifiers = [
        &host.duid,
        &host.link_layer,
        &host.interface_id,
        &host.remote_id,
        &host.subscriber_id,
    ];
    if identifiers.iter().any(|id| !id.is_empty())
        || host.iaid.is_some()
        || !host.identify_by.is_empty()
    {
        return Err(
            "an answer must not identify the client; leave out `duid`, `mac` and the like"
                .to_owned(),
        );
    }
    if !host.link.is_empty() && host.link != query.link {
        return Err(format!("link: the client is on `{}`", query.link));
    }
    if !network.to_wire().zones.is_empty() {
        check_hostname(&host.hostname).map_err(|why| format!("hostname: {why}"))?;
    }

    // A database join repeats rows.
    let mut seen = BTreeSet::new();
    host.fixed
        .retain(|prefix| seen.insert((prefix.address.clone(), prefix.length_bits)));
    let mut seen = BTreeSet::new();
    host.classes.retain(|class| seen.insert(class.clone()));

    let given_name = std::mem::replace(&mut host.name, name_of(&keys.key));
    if host.description.is_empty() {
        host.description = given_name;
    }
    host.link.clone_from(&query.link);
    host.inventory = String::new();
    host.duid = keys.key.fields()[KeyField::Duid as usize].to_vec();

    let old = old.and_then(Host::answer);
    let answer = host.answer.get_or_insert_default();
    answer.since_ms = old.map_or(now.as_millis(), |old| old.since_ms);
    answer.duid.clone_from(&query.duid);
    answer.query = query.encode_to_vec();
    answer.alias = keys
        .alias
        .as_ref()
        .map(|alias| alias.as_bytes().to_vec())
        .unwrap_or_default();

    let checked = network.check_hosts([&host]).swap_remove(0);
    checked.map_err(|errors| Vec::from_iter(errors.iter().map(ToString::to_string)).join("; "))
}

/// Undoes [`complete`], so that a stored answer can be given again.
pub(super) fn as_given(host: &Host) -> v1::Host {
    v1::Host {
        name: String::new(),
        link: String::new(),
        duid: Vec::new(),
        ..host.into()
    }
}

/// How many addresses and prefixes a response reserves. A database join may have repeated them.
pub(super) fn count_reserved(host: &v1::Host) -> usize {
    let prefixes = host.fixed.iter().chain(&host.suffixes);
    BTreeSet::from_iter(prefixes.map(|prefix| (&prefix.address, prefix.length_bits))).len()
}

/// Whether a stored answer reserves more than `count`. As in a response, a suffix counts once.
pub(super) fn reserves_more(host: &Host, count: usize) -> bool {
    host.fixed.len() > count && count_reserved(&host.into()) > count
}

/// Whether one of these classes leaves its members unanswered.
pub(super) fn has_class_that_drops(network: &Network, names: &[String]) -> bool {
    let mut classes = network.classes.iter();
    classes.any(|class| class.drop && names.contains(&class.name))
}

/// Whether an answer under another key is this client's own: it has moved, has changed its DUID, or is now heard
/// through another relay.
pub(super) fn is_for(machine: &Machine, host: &Host, query: &v1::HostQuery) -> bool {
    let client = Identity::of_query(query);
    let Some(asked) = stored_query(host) else {
        return false;
    };

    if !has_pseudo_duid(&host.key) {
        return asked.duid == query.duid || is_same_device(&asked, query);
    }
    if client.is_same_router(Identity::of_query(&asked)) {
        return true;
    }

    // With redundant relays, the answer may name one of them and its router's lease the other.
    let Some(link) = machine
        .network()
        .and_then(|network| network.link_named(&query.link))
    else {
        return false;
    };
    let setting = link.identify_by.as_deref();
    leases_of(machine, host).iter().any(|lease| {
        let holder = Identity::of(&lease.binding, lease.extra.as_ref());
        lease.binding.link == link.id
            && holder.is_same_subscriber(client, setting)
            && holder.is_same_subscriber(Identity::of_query(&asked), setting)
    })
}

/// Whether a client has the active fixed lease of this address or prefix.
pub(super) fn holds(machine: &Machine, query: &v1::HostQuery, prefix: Prefix) -> bool {
    let link = machine
        .network()
        .and_then(|network| network.link_named(&query.link));
    let lease = machine
        .reservation(prefix)
        .and_then(|reservation| machine.fixed_lease(reservation));
    let Some((link, lease)) = link.zip(lease) else {
        return false;
    };

    let holder = Identity::of(&lease.binding, lease.extra.as_ref());
    lease.state == LeaseState::Active
        && lease.binding.link == link.id
        && holder.is_same_subscriber(Identity::of_query(query), link.identify_by.as_deref())
}

/// The query of a stored answer, and the keys that it has in this network.
pub fn query_of(network: &Network, host: &Host) -> Option<(v1::HostQuery, AnswerKeys)> {
    let query = stored_query(host)?;
    let keys = AnswerKeys::of_client(network.link_named(&query.link)?, Identity::of_query(&query))?;
    Some((query, keys))
}

/// Like [`query_of`], if the answer's link uses this lookup.
pub fn query_for(
    lookup: &str,
    network: &Network,
    host: &Host,
) -> Option<(v1::HostQuery, AnswerKeys)> {
    if network.link_named(host.key.link())?.lookup.as_ref()?.name == lookup {
        query_of(network, host)
    } else {
        None
    }
}

/// The fixed leases of an answer, and its client's pool leases, including ended ones.
pub fn leases_of(machine: &Machine, host: &Host) -> Vec<Arc<Lease>> {
    let fixed = host
        .fixed
        .iter()
        .filter_map(|prefix| machine.fixed_lease(machine.reservation(*prefix)?));
    let mut leases: Vec<_> = fixed.collect();
    if let Some(link) = machine
        .network()
        .and_then(|network| network.link_named(host.key.link()))
        && let Some(query) = stored_query(host)
    {
        leases.extend(pool_leases_of(machine, link, &query));
    }
    leases
}

pub(super) fn pool_leases_of(
    machine: &Machine,
    link: &Link,
    query: &v1::HostQuery,
) -> Vec<Arc<Lease>> {
    let Ok(duid) = Duid::new(&query.duid) else {
        return Vec::new();
    };

    // Routers on other lines may have the same DUID.
    let mut leases = Vec::from_iter(machine.leases_of_client(link.id, &duid));
    leases.retain(|lease| {
        let holder = Identity::of(&lease.binding, lease.extra.as_ref());
        holder.is_same_subscriber(Identity::of_query(query), link.identify_by.as_deref())
    });
    leases
}

/// When an answer was last needed: when it was stored, or when its client's last lease ended.
pub(super) fn last_use(machine: &Machine, host: &Host) -> LastUse {
    let leases = leases_of(machine, host);
    if leases.iter().any(|lease| lease.state == LeaseState::Active) {
        return LastUse::Now;
    }
    let stored = ClusterTime::from_millis(host.answer().map_or(0, |answer| answer.since_ms));
    match leases.iter().map(|lease| lease.state_since).max() {
        Some(ended) if ended >= stored => LastUse::LeaseEnded(ended),
        _ => LastUse::Stored(stored),
    }
}

pub(super) enum LastUse {
    /// The client has an active lease.
    Now,
    LeaseEnded(ClusterTime),
    /// The client has had no lease since.
    Stored(ClusterTime),
}

/// Whether an answer's client has been gone for long enough to remove it.
#[must_use]
pub fn is_unused(machine: &Machine, host: &Host, now: ClusterTime) -> bool {
    // The store may not know the client's lease.
    if machine.is_rolled_back() || machine.unconfirmed() != (0, 0) {
        return false;
    }

    match last_use(machine, host) {
        LastUse::Now => false,
        LastUse::LeaseEnded(at) => at + KEPT_AFTER_LEASE < now,
        LastUse::Stored(at) => at + KEPT_WITHOUT_LEASE < now,
    }
}

/// Those of these answers that a new network has made invalid, or would store under another key.
#[must_use]
pub fn invalid_in(network: &Network, answers: Vec<Arc<Host>>) -> Vec<Arc<Host>> {
    let raw: Vec<v1::Host> = answers.iter().map(|host| host.as_ref().into()).collect();
    let mut invalid = Vec::new();
    for (host, checked) in answers.into_iter().zip(network.check_hosts(&raw)) {
        let has_same_key = query_of(network, &host).is_some_and(|(_, keys)| keys.key == host.key);
        if checked.as_ref() != Ok(&host) || !has_same_key {
            invalid.push(host);
        }
    }
    invalid
}

/// Removes the answers that [`invalid_in`] has found. Those whose key has changed with `identify_by` are stored again.
#[must_use]
pub fn replace_invalid(machine: &Machine, invalid: &[Arc<Host>]) -> v1::ChangeAnswers {
    let is_in_use = |host: &Host| matches!(last_use(machine, host), LastUse::Now);

    let mut put = BTreeMap::new();
    for old in invalid {
        let Some(new) = with_current_key(machine, old) else {
            continue;
        };

        // A line's former routers may have answers too.
        let rival = put
            .get(&new.name)
            .or(machine.host_named(&new.name).map(AsRef::as_ref));

        // An answer replaces its rival only if it is in use and the rival is not.
        if rival.is_none_or(|rival| is_in_use(old) && !is_in_use(rival)) {
            put.insert(new.name.clone(), new);
        }
    }

    v1::ChangeAnswers {
        remove: invalid.iter().map(|host| host.name.to_string()).collect(),
        put: put.values().map(Into::into).collect(),
        ..Default::default()
    }
}

fn with_current_key(machine: &Machine, old: &Host) -> Option<Host> {
    let network = machine.network()?;
    let (query, keys) = query_of(network, old).filter(|(_, keys)| keys.key != old.key)?;

    let now = machine.time();
    complete(as_given(old), network, &query, &keys, Some(old), now).ok()
}
