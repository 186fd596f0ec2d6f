//! Finds the first link whose selectors match a relay's data (SV-153), without comparing it with every selector.
//!
//! A selector sets some of five fields. For each combination that occurs, one binary search finds the selectors that
//! equal those fields of the relay's data.

use super::position::LinkAt;
use crate::codec::RelayLevel;
use leasehold_model::network::LinkSelector;
use std::collections::BTreeSet;

/// The relay's address, Relay-Id, Interface-Id, Remote-Id and Subscriber-Id.
type Fields<'a> = (Option<u128>, [Option<&'a [u8]>; 4]);

/// Which of the [`Fields`] are set.
type Combination = (bool, [bool; 4]);

#[derive(Debug)]
pub(super) struct SelectorIndex {
    /// Sorted by fields, and then by link.
    selectors: Vec<(LinkSelector, LinkAt)>,
    combinations: BTreeSet<Combination>,
}

impl SelectorIndex {
    /// Takes the selectors of each link, in the order of the configuration.
    pub(super) fn new<'a>(links: impl Iterator<Item = &'a [LinkSelector]>) -> Self {
        let mut selectors = Vec::new();
        let mut combinations = BTreeSet::new();
        for (position, of_link) in links.enumerate() {
            for selector in of_link {
                let (relay, options) = fields(selector);
                combinations.insert((relay.is_some(), options.map(|option| option.is_some())));
                selectors.push((selector.clone(), LinkAt(position)));
            }
        }

        selectors.sort_by(|(one, _), (other, _)| fields(one).cmp(&fields(other)));
        Self {
            selectors,
            combinations,
        }
    }

    /// `relay` is the relay's own address.
    pub(super) fn find(&self, level: &RelayLevel<'_>, relay: u128) -> Option<LinkAt> {
        let options = [
            level.relay_id,
            level.interface_id,
            level.remote_id,
            level.subscriber_id,
        ];
        self.first_match(relay, options)
    }

    fn first_match(&self, relay: u128, options: [Option<&[u8]>; 4]) -> Option<LinkAt> {
        let with_only = |(has_relay, has_option): &Combination| {
            let kept = std::array::from_fn(|n| if has_option[n] { options[n] } else { None });
            (has_relay.then_some(relay), kept)
        };
        self.combinations
            .iter()
            .filter_map(|combination| self.first_equal(with_only(combination)))
            .min_by_key(|link| link.0)
    }

    fn first_equal(&self, wanted: Fields<'_>) -> Option<LinkAt> {
        let at = self
            .selectors
            .partition_point(|(selector, _)| fields(selector) < wanted);
        let (selector, link) = self.selectors.get(at)?;
        (fields(selector) == wanted).then_some(*link)
    }
}

fn fields(selector: &LinkSelector) -> Fields<'_> {
    let options = [
        &selector.relay_id,
        &selector.interface_id,
        &selector.remote_id,
        &selector.subscriber_id,
    ];
    (selector.relay, options.map(Option::as_deref))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::{array, collection, option};

    fn any_options(set: f64) -> impl Strategy<Value = [Option<Vec<u8>>; 4]> {
        array::uniform4(option::weighted(set, collection::vec(0..2u8, 1)))
    }

    fn any_selector() -> impl Strategy<Value = LinkSelector> {
        (option::of(0..2u128), any_options(0.4)).prop_map(
            |(relay, [relay_id, interface_id, remote_id, subscriber_id])| LinkSelector {
                relay,
                relay_id,
                interface_id,
                remote_id,
                subscriber_id,
            },
        )
    }

    proptest! {
        // Covers SV-153.
        #[test]
        fn finds_the_first_link_whose_set_fields_are_equal(
            links in collection::vec(collection::vec(any_selector(), 0..3), 0..12),
            relay in 0..2u128,
            options in any_options(0.8),
        ) {
            let options = options.each_ref().map(Option::as_deref);
            let matches = |selector: &LinkSelector| {
                let (wanted_relay, wanted) = fields(selector);
                wanted_relay.is_none_or(|wanted| wanted == relay)
                    && wanted.iter().zip(options).all(|(wanted, sent)| wanted.is_none() || *wanted == sent)
            };

            let index = SelectorIndex::new(links.iter().map(Vec::as_slice));
            let expected = links.iter().position(|link| link.iter().any(matches));
            prop_assert_eq!(index.first_match(relay, options), expected.map(LinkAt));
        }
    }
}
