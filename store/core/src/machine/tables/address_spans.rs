//! A grow-only address set stored as a bounded number of spans.
//!
//! Adjacent spans are merged, as are the two closest when the limit is exceeded. The set is therefore a superset of
//! the addresses added.

use super::records::Records;
use std::collections::BTreeSet;

const SPANS_MAX: usize = 4096;

/// Disjoint, non-adjacent spans with inclusive bounds.
#[derive(Debug, Default)]
pub(crate) struct AddressSpans {
    last_by_first: Records<u128, u128>,
    /// Each span but the last, by its distance to the next.
    by_gap: BTreeSet<(u128, u128)>,
}

impl AddressSpans {
    /// Whether any address in `first..=last` is in the set.
    pub(crate) fn intersects(&self, first: u128, last: u128) -> bool {
        self.last_by_first
            .range(..=last)
            .next_back()
            .is_some_and(|(_, end)| *end >= first)
    }

    pub(crate) fn spans(&self) -> impl Iterator<Item = (u128, u128)> + Clone + use<'_> {
        self.last_by_first
            .iter()
            .map(|(first, last)| (*first, *last))
    }

    pub(crate) fn last_of(&self, first: u128) -> Option<u128> {
        self.last_by_first.get(&first).copied()
    }

    /// Loads a span from its row.
    pub(crate) fn load(&mut self, first: u128, last: u128) {
        self.change_span(first, |spans| spans.load(first, last));
    }

    pub(crate) fn add(&mut self, mut first: u128, mut last: u128) {
        // Absorb the spans that overlap the new one or are adjacent to it.
        while let Some((from, to)) = self
            .last_by_first
            .range(..=last.saturating_add(1))
            .next_back()
            .map(|(from, to)| (*from, *to))
            .filter(|(_, to)| to.saturating_add(1) >= first)
        {
            self.change_span(from, |spans| {
                spans.remove(&from);
            });
            first = first.min(from);
            last = last.max(to);
        }

        self.change_span(first, |spans| spans.insert(first, last));
        if self.last_by_first.len() > SPANS_MAX {
            self.merge_closest();
        }
    }

    fn merge_closest(&mut self) {
        let Some(&(_, first)) = self.by_gap.first() else {
            return;
        };
        let Some((&next, &last)) = self.last_by_first.range(first..).nth(1) else {
            return;
        };

        self.change_span(next, |spans| {
            spans.remove(&next);
        });
        self.change_span(first, |spans| spans.insert(first, last));
    }

    /// Adds, changes or removes the span that starts at `first`, and updates the gaps beside it.
    fn change_span(&mut self, first: u128, change: impl FnOnce(&mut Records<u128, u128>)) {
        let previous = self
            .last_by_first
            .range(..first)
            .next_back()
            .map(|(previous, _)| *previous);
        let gaps = |spans: &Self| {
            [
                previous.and_then(|previous| spans.gap_after(previous)),
                spans.gap_after(first),
            ]
        };

        for gap in gaps(self).into_iter().flatten() {
            self.by_gap.remove(&gap);
        }
        change(&mut self.last_by_first);
        self.by_gap.extend(gaps(self).into_iter().flatten());
    }

    fn gap_after(&self, first: u128) -> Option<(u128, u128)> {
        let last = self.last_of(first)?;
        let (next, _) = self.last_by_first.range(first..).nth(1)?;
        Some((next.saturating_sub(last), first))
    }

    pub(crate) fn take_changed(&mut self) -> BTreeSet<u128> {
        self.last_by_first.take_changed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set_of(spans: &[(u128, u128)]) -> AddressSpans {
        let mut set = AddressSpans::default();
        for (first, last) in spans {
            set.load(*first, *last);
        }
        set
    }

    #[test]
    fn adjacent_spans_are_merged() {
        let spans = [(10, 19), (30, 39), (50, 59)];
        for (first, last, intersects) in [
            (0, 9, false),
            (0, 10, true),
            (19, 19, true),
            (20, 29, false),
            (0, u128::MAX, true),
            (60, 99, false),
        ] {
            assert_eq!(
                set_of(&spans).intersects(first, last),
                intersects,
                "{first}..={last}"
            );
        }
        let joined = |first, last| {
            let mut more = set_of(&spans);
            more.add(first, last);
            (
                more.spans().collect::<Vec<_>>(),
                more.take_changed().into_iter().collect::<Vec<_>>(),
            )
        };
        assert_eq!(joined(20, 29), (vec![(10, 39), (50, 59)], vec![10, 30]));
        assert_eq!(
            joined(35, 36),
            (vec![(10, 19), (30, 39), (50, 59)], vec![30])
        );
        assert_eq!(
            joined(21, 28),
            (vec![(10, 19), (21, 28), (30, 39), (50, 59)], vec![21])
        );
        assert_eq!(
            joined(0, u128::MAX),
            (vec![(0, u128::MAX)], vec![0, 10, 30, 50])
        );
    }

    #[test]
    fn closest_spans_are_merged_at_the_limit() {
        let mut set = AddressSpans::default();
        for n in 0..SPANS_MAX as u128 {
            set.load(n * 100, n * 100 + 9);
        }
        set.add(712, 720);
        assert_eq!(set.spans().count(), SPANS_MAX);
        assert_eq!(
            set.take_changed().into_iter().collect::<Vec<_>>(),
            [700, 712]
        );
        assert!(set.intersects(710, 711), "the gap is included");
        assert_eq!(set.last_of(700), Some(720));
    }
}
