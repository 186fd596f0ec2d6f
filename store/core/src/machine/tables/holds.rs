//! How long each address waits after a restore (R11).
//!
//! Holds belong to addresses, so they outlast any change to the pools. They only shorten the cluster's overall wait,
//! which applies in full to addresses without one.

use leasehold_model::session::Span;
use leasehold_proto::convert::ConvertError;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::v1;
use std::collections::BTreeMap;

/// What is known about the lost cluster's promises for some addresses.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Hold {
    pub(crate) until: ClusterTime,
    /// The lost cluster had a pool here. Otherwise the wait is a precaution for a pool that was added since.
    pub(crate) is_known: bool,
    /// A client may have a delegated prefix here, which a random address would not miss.
    pub(crate) has_prefixes: bool,
    /// An operator has ended the wait. Later evidence does not restart it.
    pub(crate) is_opened: bool,
}

impl Hold {
    pub(crate) fn merged(self, other: Self) -> Self {
        Self {
            until: self.until.max(other.until),
            is_known: self.is_known || other.is_known,
            has_prefixes: self.has_prefixes || other.has_prefixes,
            is_opened: self.is_opened || other.is_opened,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Holds {
    /// Disjoint spans by first address, each with its last address.
    spans: BTreeMap<u128, (u128, Hold)>,
    /// The least that any address waits. `NEVER` after a restore before format 5, which kept only the overall wait.
    floor: ClusterTime,
    /// The rows were saved during the wait after an earlier restore.
    is_inherited: bool,
    is_changed: bool,
}

impl Default for Holds {
    fn default() -> Self {
        Self {
            spans: BTreeMap::new(),
            floor: ClusterTime::NEVER,
            is_inherited: false,
            is_changed: false,
        }
    }
}

impl Holds {
    /// The spans that intersect this one, in order.
    pub(crate) fn at(&self, (first, last): Span) -> impl Iterator<Item = (Span, Hold)> {
        let before = self
            .spans
            .range(..first)
            .next_back()
            .filter(|(_, (end, _))| *end >= first);
        before
            .into_iter()
            .chain(self.spans.range(first..=last))
            .map(|(from, (to, hold))| ((*from, *to), *hold))
    }

    /// Each span with the end of its wait.
    pub(crate) fn ends(&self) -> impl Iterator<Item = (Span, ClusterTime)> {
        self.spans
            .iter()
            .map(|(first, (last, hold))| ((*first, *last), self.end_of(*hold)))
    }

    fn end_of(&self, hold: Hold) -> ClusterTime {
        if hold.is_opened {
            ClusterTime::ZERO
        } else {
            hold.until.max(self.floor)
        }
    }

    /// When the last of the holds in `span` that `counts` selects ends. `NEVER` if some address has no hold.
    pub(crate) fn until(&self, span: Span, counts: impl Fn(Hold) -> bool) -> ClusterTime {
        let mut until = ClusterTime::ZERO;
        let mut next = span.0;
        for ((first, last), hold) in self.at(span) {
            if first > next {
                break;
            }
            if counts(hold) {
                until = until.max(self.end_of(hold));
            }
            if last >= span.1 {
                return until;
            }
            next = last + 1;
        }
        ClusterTime::NEVER
    }

    /// Merges `hold` into the holds of exactly these addresses.
    pub(crate) fn cover(&mut self, span: Span, hold: Hold) {
        for ((first, last), old) in self.at(span).collect::<Vec<_>>() {
            if old.merged(hold) == old {
                continue;
            }

            // Split the old span, so that its addresses outside `span` keep their hold.
            if first < span.0 {
                self.set((first, span.0 - 1), old);
            }
            self.set((first.max(span.0), last.min(span.1)), old.merged(hold));
            if last > span.1 {
                self.set((span.1 + 1, last), old);
            }
        }

        self.fill(span, hold);
    }

    /// Gives `hold` to the addresses in `span` that have none.
    pub(crate) fn fill(&mut self, span: Span, hold: Hold) {
        let mut next = span.0;
        for ((first, last), _) in self.at(span).collect::<Vec<_>>() {
            if first > next {
                self.set((next, first - 1), hold);
            }
            if last >= span.1 {
                return;
            }
            next = last + 1;
        }
        self.set((next, span.1), hold);
    }

    /// Merges `hold` into the whole of each span that intersects this one, so that single leases add no spans.
    pub(crate) fn raise(&mut self, span: Span, hold: Hold) {
        let lower: Vec<_> = self
            .at(span)
            .filter(|(_, old)| old.merged(hold) != *old)
            .collect();
        for (span, old) in lower {
            self.set(span, old.merged(hold));
        }
    }

    pub(crate) fn raise_floor(&mut self, until: ClusterTime) {
        self.is_changed |= until > self.floor;
        self.floor = self.floor.max(until);
    }

    /// Keeps what remains at `now` of the wait in restored rows, which lasts at most until `overall`.
    pub(crate) fn inherit(&mut self, now: ClusterTime, overall: ClusterTime) {
        self.spans.retain(|_, (_, hold)| {
            hold.until = hold.until.max(self.floor).min(overall);
            !hold.is_opened && now < hold.until
        });

        self.floor = self.floor.min(overall);
        self.is_inherited = now < overall;
        self.is_changed = true;
    }

    pub(crate) fn is_inherited(&self) -> bool {
        self.is_inherited
    }

    fn set(&mut self, (first, last): Span, hold: Hold) {
        self.spans.insert(first, (last, hold));
        self.is_changed = true;
    }

    pub(crate) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.is_changed)
    }

    pub(crate) fn to_row(&self) -> Option<v1::HoldsRow> {
        if self.floor == ClusterTime::NEVER && self.spans.is_empty() && !self.is_inherited {
            return None;
        }

        let holds = self.spans.iter().map(|(first, (last, hold))| v1::HoldRow {
            span: Some((*first, *last).into()),
            until_ms: hold.until.as_millis(),
            known: hold.is_known,
            prefixes: hold.has_prefixes,
            opened: hold.is_opened,
        });
        Some(v1::HoldsRow {
            floor_ms: self.floor.as_millis(),
            holds: holds.collect(),
            inherited: self.is_inherited,
        })
    }

    pub(crate) fn from_row(row: &v1::HoldsRow) -> Result<Self, ConvertError> {
        let mut spans = BTreeMap::new();
        for raw in &row.holds {
            let (first, last) =
                Span::try_from(raw.span.as_ref().ok_or(ConvertError::Missing("span"))?)?;
            let until = ClusterTime::from_millis(raw.until_ms);
            let hold = Hold {
                until,
                is_known: raw.known,
                has_prefixes: raw.prefixes,
                is_opened: raw.opened,
            };
            spans.insert(first, (last, hold));
        }

        let floor = ClusterTime::from_millis(row.floor_ms);
        Ok(Self {
            spans,
            floor,
            is_inherited: row.inherited,
            is_changed: false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// The addresses are the highest ones, where an overflow would show.
        #[test]
        fn holds_match_one_time_per_address(steps in prop::collection::vec((0..8usize, 0..8usize, 1..9u64), 0..8)) {
            let span = |from: usize, to: usize| (u128::MAX - 7 + from as u128, u128::MAX - 7 + to as u128);
            let mut holds = Holds::default();
            let mut model = [None; 8];
            holds.inherit(ClusterTime::ZERO, ClusterTime::ZERO);
            for (one, other, ms) in steps {
                let from = one.min(other);
                let to = one.max(other);
                let until = ClusterTime::from_millis(ms);
                holds.cover(span(from, to), Hold { until, ..Hold::default() });
                for time in &mut model[from..=to] {
                    *time = Some(until).max(*time);
                }
            }

            let holds = Holds::from_row(&holds.to_row().unwrap()).unwrap();
            for from in 0..8 {
                for to in from..8 {
                    let expected = model[from..=to].iter().map(|time| time.unwrap_or(ClusterTime::NEVER)).max();
                    prop_assert_eq!(Some(holds.until(span(from, to), |_| true)), expected);
                }
            }
        }
    }
}
