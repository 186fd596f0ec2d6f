//! Selects and orders the options of a response, by scope precedence (OP-05).
//!
//! Scopes are merged once per configuration. A response gets the options that the client asked for
//! (SV-202, SV-203) and forced options. `reply` enforces the size limit. Selection does not allocate for up to sixteen
//! options, unless it has to merge vendor sub-options.

use super::position::LinkAt;
use crate::codec::Oro;
use crate::codec::wire::opt;
use leasehold_model::expression::ValueExpression;
use leasehold_model::network::{Link, Network};
use leasehold_model::options::{Dictionary, OptionValue, Options, inherit_data};
use leasehold_proto::types::PoolId;
use leasehold_proto::v1::{ComputedOption, OptionPath};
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
    /// The option code, and the enterprise number of a vendor option.
    key: (u16, u32),
    data: Vec<u8>,
    forced: bool,
}

impl Entry {
    fn new(value: &OptionValue) -> Self {
        Self {
            key: value.key(),
            data: value.data.clone(),
            forced: value.forced,
        }
    }
}

/// The options of one scope, including those inherited from scopes of lower precedence.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct OptionSet {
    entries: Vec<Entry>,
    unset: Vec<OptionPath>,
    computed: Option<Box<Computed>>,
}

/// A scope that has computed options.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Computed {
    options: Options,
    /// One for each computed option. `None` if it names a class that has since been removed.
    expressions: Vec<Option<ValueExpression>>,
}

impl OptionSet {
    pub(crate) fn new(options: &Options, network: &Network) -> Self {
        let mut set = Self::of(options);
        if !options.computed.is_empty() {
            let classes = Vec::from_iter(network.classes.iter().map(|class| class.name.as_str()));
            let parse = |option: &ComputedOption| {
                Some(ValueExpression::parse(&option.expression, &classes).ok()?.0)
            };
            let expressions = options.computed.iter().map(parse).collect();
            set.computed = Some(Box::new(Computed {
                options: options.clone(),
                expressions,
            }));
        }
        set
    }

    /// The set without the scope's computed options.
    fn of(options: &Options) -> Self {
        let mut entries: Vec<Entry> = options.values.iter().map(Entry::new).collect();
        entries.sort_by_key(|entry| rank(entry.key.0));
        Self {
            entries,
            unset: options.unset.clone(),
            computed: None,
        }
    }

    pub(crate) fn has_computed(&self) -> bool {
        self.computed.is_some()
    }

    fn forces(&self, code: u16) -> bool {
        let mut computed = self
            .computed
            .iter()
            .flat_map(|computed| &computed.options.computed);
        self.entries
            .iter()
            .any(|entry| entry.forced && entry.key.0 == code)
            || computed.any(|option| {
                option.forced && option.path.is_some_and(|path| path.code == u32::from(code))
            })
    }

    /// Whether the scope sets or unsets an option with this code.
    pub(crate) fn has_code(&self, code: u16) -> bool {
        self.entries.iter().any(|entry| entry.key.0 == code)
            || self.unset.iter().any(|path| path.code == u32::from(code))
    }

    fn get(&self, key: (u16, u32)) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.key == key)
    }

    fn unsets(&self, key: (u16, u32)) -> bool {
        self.unset.iter().any(|path| path.covers(key, None))
    }
}

/// The option sets that apply to a client, highest precedence first.
pub(crate) type ApplicableOptions<'s> = SmallVec<&'s OptionSet, 6>;

/// The options of one pool.
#[derive(Debug)]
struct PoolOptions {
    /// Position in the configuration. If two pools set the same code, the earlier pool wins, regardless of the order
    /// of the client's leases.
    position: usize,
    own: OptionSet,
    /// Its options merged with those of its link, for clients with leases from no other pool that has options.
    merged: Option<OptionSet>,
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
    /// The network's options. Set only if it has computed options, in which case no scopes are merged in advance.
    global: Option<OptionSet>,
    dictionary: Dictionary,
}

impl ScopedOptions {
    /// Merges the options of network, links and pools.
    pub(crate) fn new(network: &Network) -> Self {
        let merge = network.merges_vendor_options();
        let global = network
            .has_computed_options()
            .then(|| OptionSet::new(&network.options, network));
        let inherited = if global.is_some() {
            &Options::NONE
        } else {
            &network.options
        };
        let link_options = |link: &Link| link.options.inherit(inherited, merge);

        let pools = network
            .pools
            .iter()
            .enumerate()
            .filter(|(_, pool)| !pool.options.is_empty());
        let pools = pools.filter_map(|(position, pool)| {
            let link = network.link(pool.link)?;
            let merged = global
                .is_none()
                .then(|| OptionSet::of(&pool.options.inherit(&link_options(link), merge)));
            Some((
                pool.id,
                PoolOptions {
                    position,
                    own: OptionSet::new(&pool.options, network),
                    merged,
                },
            ))
        });

        Self {
            pools: pools.collect(),
            classes: network
                .classes
                .iter()
                .map(|class| OptionSet::new(&class.options, network))
                .collect(),
            links: network
                .links
                .iter()
                .map(|link| OptionSet::new(&link_options(link), network))
                .collect(),
            global,
            dictionary: Dictionary::new(&network.to_wire().definitions).unwrap_or_default(),
        }
    }

    /// Replaces the computed options that would be sent with their values. An option whose result is empty or invalid
    /// is unset. `on_invalid` receives the name of the latter.
    pub(crate) fn compute(
        &self,
        sets: &[&OptionSet],
        oro: Oro<'_>,
        evaluate: impl Fn(&ValueExpression) -> Option<Vec<u8>>,
        mut on_invalid: impl FnMut(&str),
    ) -> Vec<OptionSet> {
        let mut resolved: Vec<OptionSet> = Vec::with_capacity(sets.len());
        for set in sets {
            let Some(Computed {
                options,
                expressions,
            }) = set.computed.as_deref()
            else {
                resolved.push((*set).clone());
                continue;
            };

            let mut scope = Options {
                values: options.values.clone(),
                ..Options::NONE
            };
            let mut unset = options.unset.clone();
            for (option, expression) in options.computed.iter().zip(expressions) {
                let path = option.path.unwrap_or_default();
                let code = u16::try_from(path.code).unwrap_or_default();

                // Skip the evaluation if the result cannot affect the response.
                let is_overridden =
                    path.enterprise.is_none() && resolved.iter().any(|above| above.has_code(code));
                let is_sent = oro.contains(code) || sets.iter().any(|set| set.forces(code));
                if !is_sent || (is_overridden && !option.forced) {
                    continue;
                }

                let result = expression.as_ref().and_then(&evaluate);
                if result.as_ref().is_some_and(Vec::is_empty) {
                    unset.push(path);
                } else if let Some(value) =
                    result.and_then(|result| self.dictionary.encode_computed(option, &result))
                {
                    // A sub-option joins the others of its scope.
                    scope = Options {
                        values: vec![value],
                        ..Options::NONE
                    }
                    .inherit(&scope, true);
                } else {
                    on_invalid(&self.dictionary.path_text(&path));
                    unset.push(path);
                }
            }

            resolved.push(OptionSet::of(&Options { unset, ..scope }));
        }
        resolved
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
        pools: impl FnOnce() -> SmallVec<PoolId, 4>,
    ) -> ApplicableOptions<'s> {
        let mut sets = ApplicableOptions::new();
        if let Some(host) = host_options {
            sets.push(host);
        }
        for class in classes.iter().filter_map(|at| self.classes.get(*at)) {
            sets.push(class);
        }

        if self.has_pool_options() {
            let mut pool_options: SmallVec<&PoolOptions, 4> =
                pools().iter().filter_map(|id| self.pools.get(id)).collect();
            if let [
                PoolOptions {
                    merged: Some(merged),
                    ..
                },
            ] = pool_options.as_slice()
            {
                sets.push(merged);
                return sets;
            }

            pool_options.sort_unstable_by_key(|pool| pool.position);
            sets.extend(pool_options.into_iter().map(|pool| &pool.own));
        }

        sets.extend(self.links.get(link.0));
        sets.extend(&self.global);
        sets
    }
}

/// Calls `send` for each selected option, most important first, and stops at the first error. Precedence determines
/// values but not order. `merge` is the setting `merge_vendor_options`.
pub(crate) fn for_each_selected<'s, E>(
    sets: &[&'s OptionSet],
    merge: bool,
    oro: Oro<'_>,
    mut send: impl FnMut(u16, &[u8]) -> Result<(), E>,
) -> Result<(), E> {
    let is_wanted = |entry: &Entry| entry.forced || oro.contains(entry.key.0);
    // A single set is already in order.
    if let [only] = sets {
        for entry in only.entries.iter().filter(|entry| is_wanted(entry)) {
            send(entry.key.0, &entry.data)?;
        }
        return Ok(());
    }

    let mut chosen: SmallVec<&'s Entry, 16> = SmallVec::new();
    for (at, set) in sets.iter().enumerate() {
        let above = &sets[..at];
        let below = &sets[at + 1..];
        let wanted = set.entries.iter().filter(|entry| {
            (is_wanted(entry) || is_forced(below, entry.key))
                && !above
                    .iter()
                    .any(|above| above.get(entry.key).is_some() || above.unsets(entry.key))
        });
        chosen.extend(wanted);
    }
    // The sort is stable, so options of equal rank keep their order. For so few options it allocates nothing.
    chosen.sort_by_key(|entry| rank(entry.key.0));
    for &Entry { key, ref data, .. } in chosen {
        if key.0 != opt::VENDOR_OPTS {
            send(key.0, data)?;
            continue;
        }

        // Vendor options may inherit sub-options, starting from the scope of lowest precedence.
        let merged = sets.iter().rev().fold(None, |inherited, set| {
            inherit_data(
                key,
                set.get(key).map(|own| &own.data[..]),
                &set.unset,
                inherited,
                merge,
            )
        });
        if let Some(data) = merged {
            send(key.0, &data)?;
        }
    }
    Ok(())
}

/// Whether one of these scopes forces the option, and no scope before it has unset the option.
fn is_forced(sets: &[&OptionSet], key: (u16, u32)) -> bool {
    let mut reached = sets
        .iter()
        .take_while(|set| !set.unsets(key) || set.get(key).is_some());
    reached.any(|set| set.get(key).is_some_and(|entry| entry.forced))
}

/// Position of a code in [`IMPORTANT`]; all other codes come last.
fn rank(code: u16) -> usize {
    IMPORTANT
        .iter()
        .position(|important| *important == code)
        .unwrap_or(IMPORTANT.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(code: u16, data: &[u8], forced: bool) -> OptionValue {
        OptionValue {
            code,
            data: data.to_vec(),
            forced,
        }
    }

    /// Vendor Opts with one-byte sub-options.
    fn vendor(enterprise: u8, sub_options: &[(u8, u8)]) -> OptionValue {
        let encoded = sub_options
            .iter()
            .flat_map(|(code, byte)| [0, *code, 0, 1, *byte]);
        OptionValue {
            code: 17,
            data: [0, 0, 0, enterprise].into_iter().chain(encoded).collect(),
            forced: false,
        }
    }

    fn scope<const N: usize>(values: [OptionValue; N], unset: &[&str]) -> Options {
        let dictionary = Dictionary::default();
        Options {
            values: values.into(),
            unset: unset
                .iter()
                .map(|path| dictionary.parse_path(path).unwrap())
                .collect(),
            computed: Vec::new(),
        }
    }

    /// The options sent for `scopes`, narrowest first. Checks that it does not matter how many are merged in advance.
    fn sent(scopes: &[&Options], merge: bool, codes: &[u8]) -> Vec<OptionValue> {
        let mut outcomes = (0..scopes.len()).map(|at| {
            let merged = scopes[at..]
                .iter()
                .rfold(Options::NONE, |below, own| own.inherit(&below, merge));
            let sets: Vec<_> = scopes[..at]
                .iter()
                .copied()
                .chain([&merged])
                .map(OptionSet::of)
                .collect();
            let mut sent = Vec::new();
            let send = |code, data: &[u8]| {
                sent.push(value(code, data, false));
                Ok::<(), ()>(())
            };
            for_each_selected(
                &Vec::from_iter(&sets),
                merge,
                Oro::read(codes).unwrap(),
                send,
            )
            .unwrap();
            sent
        });
        let first = outcomes.next().unwrap();
        for other in outcomes {
            assert_eq!(other, first);
        }
        first
    }

    // Covers OP-05.
    #[test]
    fn higher_scope_replaces_all_instances_of_a_code() {
        let global = scope(
            [
                value(23, b"g", false),
                value(56, b"a", false),
                value(56, b"b", false),
            ],
            &[],
        );
        let link = scope([value(56, b"l", false)], &[]);
        assert_eq!(
            sent(&[&Options::NONE, &global], true, &[0, 23, 0, 56]),
            global.values
        );
        assert_eq!(
            sent(&[&link, &global], true, &[0, 23, 0, 56]),
            [value(23, b"g", false), value(56, b"l", false)]
        );
    }

    // Covers SV-202, SV-203.
    #[test]
    fn sends_requested_and_forced_options() {
        let global = scope(
            [
                value(23, b"x", false),
                value(61, b"y", false),
                value(24, b"z", true),
            ],
            &[],
        );
        assert_eq!(sent(&[&global], true, &[]), [value(24, b"z", false)]);
        assert_eq!(
            sent(&[&global], true, &[0, 61, 0, 23]),
            [
                value(23, b"x", false),
                value(24, b"z", false),
                value(61, b"y", false)
            ]
        );
        for unset in [&[][..], &["24"]] {
            let link = scope([value(24, b"l", false)], unset);
            assert_eq!(
                sent(&[&link, &global], true, &[]),
                link.values,
                "forced below stays forced"
            );
        }
    }

    // Covers OP-05.
    #[test]
    fn unset_option_is_not_sent_unless_a_narrower_scope_sets_it() {
        let global = scope([value(23, b"g", true)], &[]);
        let link = scope([], &["dns_servers"]);
        let host = scope([value(23, b"h", false)], &[]);
        assert_eq!(sent(&[&link, &global], true, &[0, 23]), []);
        assert_eq!(sent(&[&host, &link, &global], true, &[0, 23]), host.values);
        assert_eq!(sent(&[&host, &link, &global], true, &[]), []);
        assert!(
            OptionSet::of(&Options::NONE.inherit(&link, true)).has_code(23),
            "relays cannot supply it"
        );
    }

    // Covers OP-02.
    #[test]
    fn vendor_options_merge_by_sub_option() {
        let other = || vendor(2, &[(1, 0)]);
        let global = scope([vendor(1, &[(1, 0), (1, 1), (3, 0), (3, 1)]), other()], &[]);
        let link = scope([vendor(1, &[(0, 5), (3, 5), (4, 5)])], &[]);
        let sent = |host: Options, merge| sent(&[&host, &link, &global], merge, &[0, 17]);
        let own = || vendor(1, &[(2, 9), (4, 9)]);
        let all = vendor(1, &[(0, 5), (1, 0), (1, 1), (2, 9), (3, 5), (4, 9)]);
        assert_eq!(sent(scope([own()], &[]), true), [all, other()]);
        assert_eq!(sent(scope([own()], &[]), false), [own(), other()]);
        assert_eq!(sent(scope([own()], &["17.1"]), true), [own(), other()]);
        assert_eq!(sent(scope([own()], &["17"]), true), [own()]);
        assert_eq!(
            sent(scope([], &["17.1.1", "17.1.3", "17.2.1"]), true),
            [vendor(1, &[(0, 5), (4, 5)])]
        );
    }
}
