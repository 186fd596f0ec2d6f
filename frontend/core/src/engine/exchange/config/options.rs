//! Selects and orders the options of a response, by scope precedence (OP-05).
//!
//! Scopes are merged once per configuration. A response gets the requestable options that the client asked for
//! (SV-202, SV-203) and forced options. Values are opaque here, and `reply`
//! enforces the size limit. Selection does not allocate for up to sixteen options.

use super::position::LinkAt;
use crate::codec::Oro;
use crate::codec::wire::opt;
use leasehold_proto::network::Network;
use leasehold_proto::options::{OptionValue, Options, is_requestable};
use leasehold_proto::types::PoolId;
use smallvec::SmallVec;
use std::collections::BTreeMap;

/// The most important options, in descending order. They are written first, so they are the last to be omitted from
/// an oversized response (SV-113). All others follow in file order.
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
pub(crate) struct Entry {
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

/// The options of one scope, including those inherited from scopes of lower precedence.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct OptionSet(Vec<Entry>);

impl OptionSet {
    /// The options of a single scope.
    pub(crate) fn of(options: &Options) -> Self {
        Self::default().overridden_by(options)
    }

    /// Merges in a scope of higher precedence. Each of its codes replaces all instances of that code, or for Vendor
    /// Opts, those of the same enterprise (OP-02). A forced option stays forced.
    pub(super) fn overridden_by(&self, above: &Options) -> Self {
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

    pub(crate) fn has_code(&self, code: u16) -> bool {
        self.0.iter().any(|entry| entry.key.0 == code)
    }

    fn has(&self, key: (u16, u32)) -> bool {
        self.0.iter().any(|entry| entry.key == key)
    }
}

/// The option sets that apply to a client, highest precedence first. The last one includes the link's options.
pub(crate) type ApplicableOptions<'s> = SmallVec<[&'s OptionSet; 6]>;

/// The options of one pool.
#[derive(Debug)]
struct PoolOptions {
    /// Position in the configuration. If two pools set the same code, the earlier pool wins, regardless of the order
    /// of the client's leases.
    position: usize,
    own: OptionSet,
    /// Its options merged with those of its link, for clients with leases from no other pool that has options.
    merged: OptionSet,
}

/// The options of every scope in a configuration.
#[derive(Debug)]
pub(crate) struct ScopedOptions {
    /// Each link's options merged with the network's, by link position.
    links: Vec<OptionSet>,
    /// Only pools that have options.
    pools: BTreeMap<PoolId, PoolOptions>,
    /// By position of the class.
    classes: Vec<OptionSet>,
}

impl ScopedOptions {
    /// Merges the options of network, links and pools.
    pub(crate) fn new(network: &Network) -> Self {
        let global = OptionSet::of(&network.options);
        let links: Vec<OptionSet> =
            network.links.iter().map(|link| global.overridden_by(&link.options)).collect();
        let link_options =
            |id| network.links.iter().zip(&links).find(|(link, _)| link.id == id).map(|(_, set)| set);
        let pools = network.pools.iter().enumerate().filter(|(_, pool)| !pool.options.is_empty());
        let pools = pools.filter_map(|(position, pool)| {
            let merged = link_options(pool.link)?.overridden_by(&pool.options);
            Some((pool.id, PoolOptions { position, own: OptionSet::of(&pool.options), merged }))
        });
        Self {
            pools: pools.collect(),
            classes: network.classes.iter().map(|class| OptionSet::of(&class.options)).collect(),
            links,
        }
    }

    /// Whether any pool has options, which makes responses depend on the client's leases.
    pub(crate) fn has_pool_options(&self) -> bool {
        !self.pools.is_empty()
    }

    /// The option sets of a client's host, classes, pools and link (OP-05). `pools` is called only if some pool has
    /// options.
    pub(crate) fn of<'s>(
        &'s self,
        link: LinkAt,
        classes: &[usize],
        host_options: Option<&'s OptionSet>,
        pools: impl FnOnce() -> SmallVec<[PoolId; 4]>,
    ) -> ApplicableOptions<'s> {
        let mut sets = ApplicableOptions::new();
        if let Some(host) = host_options {
            sets.push(host);
        }
        for class in classes.iter().filter_map(|at| self.classes.get(*at)) {
            sets.push(class);
        }
        if !self.has_pool_options() {
            sets.extend(self.links.get(link.0));
            return sets;
        }
        let mut pool_options: SmallVec<[&PoolOptions; 4]> =
            pools().iter().filter_map(|id| self.pools.get(id)).collect();
        if let [only] = pool_options.as_slice() {
            sets.push(&only.merged);
            return sets;
        }
        pool_options.sort_unstable_by_key(|pool| pool.position);
        sets.extend(pool_options.into_iter().map(|pool| &pool.own));
        sets.extend(self.links.get(link.0));
        sets
    }
}

/// Calls `send` for each selected option, most important first, and stops at the first error. Precedence determines
/// values but not order.
pub(crate) fn for_each_selected<'s, E>(
    sets: &[&'s OptionSet],
    oro: Oro<'_>,
    mut send: impl FnMut(u16, &'s [u8]) -> Result<(), E>,
) -> Result<(), E> {
    let is_wanted = |entry: &Entry| entry.forced || (entry.requestable && oro.contains(entry.key.0));
    // A single set is already in order.
    if let [only] = sets {
        return only.0.iter().filter(|e| is_wanted(e)).try_for_each(|e| send(e.key.0, &e.data));
    }
    let mut chosen: SmallVec<[&'s Entry; 16]> = SmallVec::new();
    for (at, set) in sets.iter().enumerate() {
        let (above, below) = (&sets[..at], &sets[at + 1..]);
        let wanted = set.0.iter().filter(|entry| {
            (is_wanted(entry) || below.iter().any(|below| below.forces(entry.key)))
                && !above.iter().any(|above| above.has(entry.key))
        });
        chosen.extend(wanted);
    }
    // The sort is stable, so options of equal rank keep their order. For so few options it allocates nothing.
    chosen.sort_by_key(|entry| rank(entry.key.0));
    chosen.into_iter().try_for_each(|entry| send(entry.key.0, &entry.data))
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
        let result: Result<(), ()> = for_each_selected(sets, oro, |code, data| {
            sent.push((code, data.to_vec()));
            Ok(())
        });
        result.map(|()| sent).expect("nothing fails here")
    }

    #[test]
    fn op_05_higher_scope_replaces_all_instances_of_a_code() {
        let global =
            OptionSet::of(&vec![value(23, b"g", false), value(56, b"a", false), value(56, b"b", false)]);
        let link = global.overridden_by(&vec![value(56, b"l", false)]);
        assert_eq!(sent(&[&link], &[0, 23, 0, 56]), [(23, b"g".to_vec()), (56, b"l".to_vec())]);
        let class = OptionSet::of(&vec![value(23, b"c", false)]);
        assert_eq!(sent(&[&class, &link], &[0, 23, 0, 56]), [(23, b"c".to_vec()), (56, b"l".to_vec())]);
    }

    #[test]
    fn sv_202_sv_203_sends_requested_and_forced_options() {
        let set = OptionSet::of(&vec![value(23, b"x", false), value(61, b"y", false), value(24, b"z", true)]);
        assert_eq!(sent(&[&set], &[]), [(24, b"z".to_vec())]);
        assert_eq!(sent(&[&set], &[0, 61, 0, 23]), [(23, b"x".to_vec()), (24, b"z".to_vec())]);
        let above = set.overridden_by(&vec![value(24, b"l", false)]);
        assert_eq!(sent(&[&above], &[]), [(24, b"l".to_vec())], "forced below stays forced");
        let class = OptionSet::of(&vec![value(24, b"c", false)]);
        assert_eq!(sent(&[&class, &set], &[]), [(24, b"c".to_vec())]);
    }

    #[test]
    fn op_02_vendor_options_are_replaced_by_enterprise() {
        let low =
            OptionSet::of(&vec![value(17, &[0, 0, 0, 1, 9], false), value(17, &[0, 0, 0, 2, 9], false)]);
        let high = low.overridden_by(&vec![value(17, &[0, 0, 0, 1, 7], false)]);
        let data: Vec<_> = sent(&[&high], &[0, 17]).into_iter().map(|(_, data)| data[3..].to_vec()).collect();
        assert_eq!(data, [[1, 7], [2, 9]]);
    }
}
