//! A set of addresses that only grows, kept as a bounded number of spans.
//!
//! Spans that touch are joined. When there are too many, the two nearest are joined. So the set may have more addresses
//! than were added, and never fewer.

use super::records::Records;
use std::collections::BTreeSet;

/// The most spans that are kept.
const SPANS_MAX: usize = 4096;

/// The first and last address of each span. Spans do not touch.
#[derive(Debug, Default)]
pub(super) struct AddressSpans {
    last_by_first: Records<u128, u128>,
}

impl AddressSpans {
    /// Whether one of these addresses lies in a span.
    pub(super) fn touches(&self, first: u128, last: u128) -> bool {
        self.last_by_first.range(..=last).next_back().is_some_and(|(_, end)| *end >= first)
    }

    pub(super) fn spans(&self) -> impl Iterator<Item = (u128, u128)> + Clone + use<'_> {
        self.last_by_first.iter().map(|(first, last)| (*first, *last))
    }

    pub(super) fn last_of(&self, first: u128) -> Option<u128> {
        self.last_by_first.get(&first).copied()
    }

    /// Adds a span as its row has it.
    pub(super) fn read(&mut self, first: u128, last: u128) {
        self.last_by_first.read(first, last);
    }

    /// Adds these addresses.
    pub(super) fn add(&mut self, mut first: u128, mut last: u128) {
        while let Some((from, to)) = self
            .last_by_first
            .range(..=last.saturating_add(1))
            .next_back()
            .map(|(from, to)| (*from, *to))
            .filter(|(_, to)| to.saturating_add(1) >= first)
        {
            self.last_by_first.remove(&from);
            (first, last) = (first.min(from), last.max(to));
        }
        self.last_by_first.insert(first, last);
        if self.last_by_first.len() > SPANS_MAX {
            self.join_nearest();
        }
    }

    /// Joins the two spans that are nearest to each other.
    fn join_nearest(&mut self) {
        let pairs = self.last_by_first.iter().zip(self.last_by_first.iter().skip(1));
        let nearest = pairs
            .min_by_key(|((_, last), (next, _))| next.saturating_sub(**last))
            .map(|((first, _), (next, _))| (*first, *next));
        if let Some((first, next)) = nearest
            && let Some(last) = self.last_by_first.remove(&next)
        {
            self.last_by_first.insert(first, last);
        }
    }

    pub(super) fn take_changed(&mut self) -> BTreeSet<u128> {
        self.last_by_first.take_changed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(spans: &[(u128, u128)]) -> AddressSpans {
        let mut before = AddressSpans::default();
        for (first, last) in spans {
            before.read(*first, *last);
        }
        before
    }

    #[test]
    fn what_touches_is_one_span() {
        let spans = [(10, 19), (30, 39), (50, 59)];
        for (first, last, touches) in [
            (0, 9, false),
            (0, 10, true),
            (19, 19, true),
            (20, 29, false),
            (0, u128::MAX, true),
            (60, 99, false),
        ] {
            assert_eq!(of(&spans).touches(first, last), touches, "{first}..={last}");
        }
        let joined = |first, last| {
            let mut more = of(&spans);
            more.add(first, last);
            (more.spans().collect::<Vec<_>>(), more.take_changed().into_iter().collect::<Vec<_>>())
        };
        assert_eq!(joined(20, 29), (vec![(10, 39), (50, 59)], vec![10, 30]));
        assert_eq!(joined(35, 36), (vec![(10, 19), (30, 39), (50, 59)], vec![30]));
        assert_eq!(joined(21, 28), (vec![(10, 19), (21, 28), (30, 39), (50, 59)], vec![21]));
        assert_eq!(joined(0, u128::MAX), (vec![(0, u128::MAX)], vec![0, 10, 30, 50]));
    }

    #[test]
    fn of_too_many_spans_the_nearest_are_one() {
        let mut before = AddressSpans::default();
        for n in 0..SPANS_MAX as u128 {
            before.read(n * 100, n * 100 + 9);
        }
        before.add(712, 720);
        assert_eq!(before.spans().count(), SPANS_MAX);
        assert_eq!(before.take_changed().into_iter().collect::<Vec<_>>(), [700, 712]);
        assert!(before.touches(710, 711), "taken with them");
        assert_eq!(before.last_of(700), Some(720));
    }
}
