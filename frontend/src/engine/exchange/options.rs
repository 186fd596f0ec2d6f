//! Which options an answer carries, and in which order: values of several places, by precedence (OP-05).
//!
//! Owns the merging of a place's options with those of lower precedence, done once for a configuration. Also owns the
//! choice among them for one message: options that the client asks for and may ask for (SV-202, SV-203), forced ones,
//! and those that relays supply (SV-176). Does not know what values mean, nor whether they fit into the answer: `reply`
//! writes them. Choosing allocates nothing for up to sixteen options.

use super::context::Context;
use super::pools::LinkAt;
use crate::codec::wire::opt;
use crate::codec::{Oro, RawOption, RelayChain};
use leasehold_proto::network::{Network, OptionValue, Options};
use leasehold_proto::options::catalogue::{Form, by_code};
use leasehold_proto::options::{enterprise_of, is_requestable};
use leasehold_proto::words::PoolId;
use smallvec::SmallVec;
use std::collections::BTreeMap;

/// The options that a client needs most, most important first. They are written first, so they are the last to be left
/// out when an answer would become too long (SV-113). All others follow in the order of the file.
const IMPORTANT: [u16; 9] = [
    opt::SOL_MAX_RT,
    opt::INF_MAX_RT,
    opt::INFO_REFRESH_TIME,
    opt::DNS_SERVERS,
    opt::AFTR_NAME,
    opt::S46_CONT_MAPE,
    opt::S46_CONT_MAPT,
    opt::S46_CONT_LW,
    opt::DOMAIN_LIST,
];

/// One option, ready to be sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    key: (u16, u32),
    data: Vec<u8>,
    forced: bool,
    requestable: bool,
}

impl Entry {
    fn new(value: &OptionValue) -> Self {
        Self {
            key: value.key(),
            data: value.data.clone(),
            forced: value.forced,
            requestable: is_requestable(value.code),
        }
    }
}

/// The options of one place, those of lower precedence included where they are not replaced.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::engine) struct OptionSet(Vec<Entry>);

impl OptionSet {
    /// The options of one place alone.
    pub(super) fn of(options: &Options) -> Self {
        Self::default().under(options)
    }

    /// These options merged with those of a place of higher precedence. A code there replaces all instances of this
    /// code here; for Vendor Opts, only those of the same enterprise (OP-02). An option that is forced here stays
    /// forced.
    pub(super) fn under(&self, above: &Options) -> Self {
        let mut entries: Vec<Entry> = above.iter().map(Entry::new).collect();
        for entry in &mut entries {
            entry.forced |= self.forces(entry.key);
        }
        let replaced = |key: (u16, u32)| above.iter().any(|value| value.key() == key);
        entries.extend(self.0.iter().filter(|entry| !replaced(entry.key)).cloned());
        entries.sort_by_key(|entry| rank(entry.key.0));
        Self(entries)
    }

    fn forces(&self, key: (u16, u32)) -> bool {
        self.0.iter().any(|entry| entry.key == key && entry.forced)
    }

    /// Whether the set has an option with this code.
    fn has_code(&self, code: u16) -> bool {
        self.0.iter().any(|entry| entry.key.0 == code)
    }

    fn has(&self, key: (u16, u32)) -> bool {
        self.0.iter().any(|entry| entry.key == key)
    }
}

/// The option sets that apply to one client, highest precedence first. The last one is that of its link, or has that
/// merged in.
pub(in crate::engine) type ApplicableOptions<'s> = SmallVec<[&'s OptionSet; 6]>;

/// The options of one pool.
#[derive(Debug)]
struct PoolOptions {
    /// Position of the pool in the configuration. If two pools have a value for one code, the first pool counts,
    /// whatever the order in which a client names its leases.
    place: usize,
    own: OptionSet,
    /// Its options merged with those of its link, for clients with leases from no other pool that has options.
    merged: OptionSet,
}

/// The options of every place of a configuration.
#[derive(Debug)]
pub(super) struct PlaceOptions {
    /// By position of the link: the options of the link merged with those of the network.
    links: Vec<OptionSet>,
    /// Only pools that have options.
    pools: BTreeMap<PoolId, PoolOptions>,
    /// By position of the class.
    classes: Vec<OptionSet>,
}

impl PlaceOptions {
    /// Merges the options of network, links and pools.
    pub(super) fn new(network: &Network) -> Self {
        let global = OptionSet::of(&network.options);
        let links: Vec<OptionSet> = network.links.iter().map(|link| global.under(&link.options)).collect();
        let of_link =
            |id| network.links.iter().zip(&links).find(|(link, _)| link.id == id).map(|(_, set)| set);
        let pools = network.pools.iter().enumerate().filter(|(_, pool)| !pool.options.is_empty());
        let pools = pools.filter_map(|(place, pool)| {
            let merged = of_link(pool.link)?.under(&pool.options);
            Some((pool.id, PoolOptions { place, own: OptionSet::of(&pool.options), merged }))
        });
        Self {
            pools: pools.collect(),
            classes: network.classes.iter().map(|class| OptionSet::of(&class.options)).collect(),
            links,
        }
    }

    /// Whether any pool has options of its own, so that answers depend on the client's leases.
    pub(super) fn has_of_pools(&self) -> bool {
        !self.pools.is_empty()
    }

    /// The options of one client: of its host entry, its classes, the pools from which it has leases, and its link
    /// (OP-05). `pools` is called only if a pool has options.
    pub(super) fn of<'s>(
        &'s self,
        link: LinkAt,
        classes: &[usize],
        of_host: Option<&'s OptionSet>,
        pools: impl FnOnce() -> SmallVec<[PoolId; 4]>,
    ) -> ApplicableOptions<'s> {
        let mut sets = ApplicableOptions::new();
        if let Some(host) = of_host {
            sets.push(host);
        }
        for class in classes.iter().filter_map(|at| self.classes.get(*at)) {
            sets.push(class);
        }
        if !self.has_of_pools() {
            sets.extend(self.links.get(link.0));
            return sets;
        }
        let mut of_pools: SmallVec<[&PoolOptions; 4]> =
            pools().iter().filter_map(|id| self.pools.get(id)).collect();
        if let [only] = of_pools.as_slice() {
            sets.push(&only.merged);
            return sets;
        }
        of_pools.sort_unstable_by_key(|pool| pool.place);
        sets.extend(of_pools.into_iter().map(|pool| &pool.own));
        sets.extend(self.links.get(link.0));
        sets
    }
}

/// Passes to `send` the options that are sent, most important first, whichever set they come from. Precedence decides
/// only which value counts.
///
/// Errors: the first error that `send` returns.
pub(super) fn each_chosen<'s, E>(
    sets: &[&'s OptionSet],
    oro: Oro<'_>,
    mut send: impl FnMut(u16, &'s [u8]) -> Result<(), E>,
) -> Result<(), E> {
    let is_asked_for = |entry: &Entry| entry.forced || (entry.requestable && oro.contains(entry.key.0));
    // A single set is already in order.
    if let [only] = sets {
        return only.0.iter().filter(|e| is_asked_for(e)).try_for_each(|e| send(e.key.0, &e.data));
    }
    let mut chosen: SmallVec<[&'s Entry; 16]> = SmallVec::new();
    for (at, set) in sets.iter().enumerate() {
        let (above, below) = (&sets[..at], &sets[at + 1..]);
        let wanted = set.0.iter().filter(|entry| {
            (is_asked_for(entry) || below.iter().any(|below| below.forces(entry.key)))
                && !above.iter().any(|above| above.has(entry.key))
        });
        chosen.extend(wanted);
    }
    // The sort is stable, so options of equal rank keep their order. For so few options it allocates nothing.
    chosen.sort_by_key(|entry| rank(entry.key.0));
    chosen.into_iter().try_for_each(|entry| send(entry.key.0, &entry.data))
}

/// The options that relays supply for this client and that are passed on, innermost level first (SV-176).
///
/// The configuration must list the code, the client must ask for it and be allowed to (SV-203), and the server must
/// have no value of its own. If several levels have the code, the innermost counts. If that level repeats an option
/// that may stand only once, the first one counts (SV-109). Source: RFC 6422 §6.
pub(super) fn supplied_by_relays<'a>(
    cx: &'a Context<'_, '_>,
    own: &'a [&'a OptionSet],
) -> impl Iterator<Item = (u16, &'a [u8])> {
    let levels = cx.relay.map(RelayChain::levels).unwrap_or_default();
    levels.iter().enumerate().rev().flat_map(move |(at, level)| {
        level.supplied.iter().enumerate().filter_map(move |(place, option)| {
            let code = option.code;
            let is_repeat = || level.supplied.iter().take(place).any(|before| excludes(before, option));
            let is_open = cx.topology.network().relay_supplied.binary_search(&code).is_ok()
                && cx.message.oro.contains(code)
                && is_requestable(code);
            let is_said_further_in =
                || levels[at + 1..].iter().any(|inner| inner.supplied.first(code).is_some());
            let has_own = || own.iter().any(|set| set.has_code(code));
            (is_open && !is_said_further_in() && !has_own() && !is_repeat()).then_some((code, option.data))
        })
    })
}

/// Whether `before` forbids `option` after it: some options may stand only once, others once for each enterprise
/// (OP-02).
fn excludes(before: RawOption<'_>, option: RawOption<'_>) -> bool {
    let code = option.code;
    before.code == code
        && match by_code(code).map(|entry| entry.form) {
            Some(Form::Once) => true,
            Some(Form::ByEnterprise) => enterprise_of(code, before.data) == enterprise_of(code, option.data),
            Some(Form::Repeated) | None => false,
        }
}

/// Position of a code in [`IMPORTANT`]; all other codes come last.
fn rank(code: u16) -> usize {
    IMPORTANT.iter().position(|important| *important == code).unwrap_or(IMPORTANT.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(code: u16, data: &[u8], forced: bool) -> OptionValue {
        OptionValue { code, data: data.to_vec(), forced }
    }

    fn sent(sets: &[&OptionSet], codes: &[u8]) -> Vec<(u16, Vec<u8>)> {
        let mut sent = Vec::new();
        let oro = Oro::read(codes).expect("a list of codes");
        let sound: Result<(), ()> = each_chosen(sets, oro, |code, data| {
            sent.push((code, data.to_vec()));
            Ok(())
        });
        sound.map(|()| sent).expect("nothing fails here")
    }

    #[test]
    fn op_05_a_place_of_higher_precedence_replaces_all_instances_of_a_code() {
        let global =
            OptionSet::of(&vec![value(23, b"g", false), value(56, b"a", false), value(56, b"b", false)]);
        let link = global.under(&vec![value(56, b"l", false)]);
        assert_eq!(sent(&[&link], &[0, 23, 0, 56]), [(23, b"g".to_vec()), (56, b"l".to_vec())]);
        let class = OptionSet::of(&vec![value(23, b"c", false)]);
        assert_eq!(sent(&[&class, &link], &[0, 23, 0, 56]), [(23, b"c".to_vec()), (56, b"l".to_vec())]);
    }

    #[test]
    fn sv_202_sv_203_what_is_asked_for_and_what_is_forced() {
        let set = OptionSet::of(&vec![value(23, b"x", false), value(61, b"y", false), value(24, b"z", true)]);
        assert_eq!(sent(&[&set], &[]), [(24, b"z".to_vec())]);
        assert_eq!(sent(&[&set], &[0, 61, 0, 23]), [(23, b"x".to_vec()), (24, b"z".to_vec())]);
        let above = set.under(&vec![value(24, b"l", false)]);
        assert_eq!(sent(&[&above], &[]), [(24, b"l".to_vec())], "forced below stays forced");
        let class = OptionSet::of(&vec![value(24, b"c", false)]);
        assert_eq!(sent(&[&class, &set], &[]), [(24, b"c".to_vec())]);
    }

    #[test]
    fn op_02_vendor_options_are_replaced_by_enterprise() {
        let low =
            OptionSet::of(&vec![value(17, &[0, 0, 0, 1, 9], false), value(17, &[0, 0, 0, 2, 9], false)]);
        let high = low.under(&vec![value(17, &[0, 0, 0, 1, 7], false)]);
        let data: Vec<_> = sent(&[&high], &[0, 17]).into_iter().map(|(_, data)| data[3..].to_vec()).collect();
        assert_eq!(data, [[1, 7], [2, 9]]);
    }
}
