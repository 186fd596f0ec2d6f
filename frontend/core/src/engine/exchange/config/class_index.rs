//! The configured classes, and the sets of them to which links and pools are restricted (SV-157).

use leasehold_model::expression::ExpressionIndex;
use leasehold_model::network::{ClientTest, Network};

/// The classes of a configuration, indexed for the packet path.
#[derive(Debug)]
pub(crate) struct ClassIndex {
    /// The field tests of each class, with sorted values. All must pass.
    pub(crate) tests: Vec<Vec<ClientTest>>,
    pub(crate) expressions: ExpressionIndex,
    /// Whether any class can be evaluated only after leases are chosen.
    pub(crate) needs_pools: bool,
    /// Whether any expression reads `mac`.
    pub(crate) needs_mac: bool,
}

impl ClassIndex {
    /// Sorts the values of all tests for binary search: there may be as many values as clients.
    pub(crate) fn new(network: &Network) -> Self {
        let sorted = |test: &ClientTest| {
            let mut test = test.clone();
            test.values.sort_unstable();
            test
        };
        Self {
            tests: network
                .classes
                .iter()
                .map(|class| class.tests.iter().map(sorted).collect())
                .collect(),
            expressions: ExpressionIndex::new(
                network
                    .classes
                    .iter()
                    .map(|class| class.expression.as_ref()),
            ),
            needs_pools: network.classes.iter().any(|class| class.needs_pools),
            needs_mac: network
                .classes
                .iter()
                .flat_map(|class| &class.expression)
                .any(|test| test.uses.mac),
        }
    }
}

/// The clients for which a link, pool or option is meant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Audience {
    All,
    /// Members of one of the classes at these positions.
    Classes(Box<[usize]>),
}

impl Audience {
    /// The audience with these class names. An empty list means all clients.
    pub(crate) fn new(network: &Network, names: &[String]) -> Self {
        if names.is_empty() {
            return Self::All;
        }
        let at = |name: &String| network.classes.iter().position(|class| class.name == *name);
        Self::Classes(names.iter().filter_map(at).collect())
    }

    /// Whether a client of these classes belongs to the audience.
    pub(super) fn includes(&self, classes: &[usize]) -> bool {
        match self {
            Self::All => true,
            Self::Classes(wanted) => classes.iter().any(|at| wanted.contains(at)),
        }
    }
}
