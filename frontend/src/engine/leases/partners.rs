//! What the store's leader says of the service of the partners, and of this frontend itself.
//!
//! Owns the latest word on each frontend. Does not decide who answers. The leader's word on this frontend is kept too,
//! because both partners must decide from the same facts: this frontend must know what its partner was told of it
//! (FO-910). Invariant: a frontend of which the leader has said nothing counts as serving. While cut off from the
//! store, this frontend assumes that it serves, since nobody could tell it otherwise.

use super::{Leases, News};
use leasehold_proto::session::Liveness;
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::{FrontendId, LinkId};
use std::collections::BTreeMap;

/// How well a frontend serves one message, as the store's leader says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Service {
    /// The leader hears it, and it serves.
    pub is_live: bool,
    /// It serves its clients on the message's link (RFC 7031 §4.7).
    pub is_link_up: bool,
    /// It hears the relay through which the message came. True for direct messages, and if nothing is known.
    pub hears_relay: bool,
}

impl Service {
    /// Nothing is known to be wrong.
    pub const FULL: Self = Self { is_live: true, is_link_up: true, hears_relay: true };
}

/// The latest word on each frontend.
#[derive(Debug, Default)]
pub(super) struct Partners {
    words: BTreeMap<FrontendId, Liveness>,
    /// Since when a frontend is called lost.
    lost_since: BTreeMap<FrontendId, LocalTime>,
    /// Since when this frontend is cut off from the store.
    cut_off_since: Option<LocalTime>,
}

impl Partners {
    /// Takes the leader's word on a frontend; appends the changes to `news`.
    pub(super) fn take(&mut self, now: LocalTime, mut word: Liveness, news: &mut Vec<News>) {
        if word.live {
            self.lost_since.remove(&word.frontend);
        } else {
            self.lost_since.entry(word.frontend.clone()).or_insert(now);
        }
        // The store should send them sorted. Sorting again costs little.
        word.links_down.sort_unstable();
        word.relays_heard.iter_mut().for_each(|relays| relays.sort_unstable());
        let frontend = word.frontend.clone();
        let (live, links) = (word.live, word.links_down.clone());
        let had = self.words.insert(frontend.clone(), word);
        let latest = self.words.get(&frontend);
        if had.as_ref().map(|had| had.live) != Some(live) {
            news.push(News::Liveness { frontend: frontend.clone(), live });
        }
        let links_before = had.as_ref().map_or(&[][..], |had| &had.links_down);
        let down: Vec<LinkId> = links.iter().filter(|l| !links_before.contains(l)).copied().collect();
        let up: Vec<LinkId> = links_before.iter().filter(|l| !links.contains(l)).copied().collect();
        if !down.is_empty() || !up.is_empty() {
            news.push(News::Links { frontend: frontend.clone(), down, up });
        }
        if had.and_then(|had| had.relays_heard).as_ref() != latest.and_then(|word| word.relays_heard.as_ref())
        {
            news.push(News::Relays { frontend });
        }
    }

    /// Notes whether this frontend is connected to the store.
    pub(super) fn connected(&mut self, now: LocalTime, is_connected: bool) {
        self.cut_off_since = if is_connected { None } else { self.cut_off_since.or(Some(now)) };
    }

    fn service(&self, frontend: &FrontendId, link: LinkId, relay: Option<u128>) -> Service {
        let Some(word) = self.words.get(frontend) else { return Service::FULL };
        let hears = |relay: u128| match &word.relays_heard {
            Some(relays) => relays.binary_search(&relay).is_ok(),
            None => true,
        };
        Service {
            is_live: word.live,
            is_link_up: word.links_down.binary_search(&link).is_err(),
            hears_relay: relay.is_none_or(hears),
        }
    }
}

impl Leases {
    /// How a partner serves messages of a link, by the leader's latest word. `relay`: the source of the datagram, if a
    /// relay sent it.
    #[must_use]
    pub fn service_of(&self, frontend: &FrontendId, link: LinkId, relay: Option<u128>) -> Service {
        self.partners.service(frontend, link, relay)
    }

    /// Since when this frontend and a partner are out of touch, because one of them is cut off from the store or gone,
    /// or this process stood still. `None` while they are in touch.
    #[must_use]
    #[inline]
    pub fn apart_since(&self, now: LocalTime, partner: Option<&FrontendId>) -> Option<LocalTime> {
        let stood_still = self.stood_still_since(now);
        if self.partners.lost_since.is_empty() && self.partners.cut_off_since.or(stood_still).is_none() {
            return None;
        }
        let partner = partner?;
        let lost = self.partners.lost_since.get(partner).copied();
        lost.into_iter().chain(self.partners.cut_off_since).chain(stood_still).min()
    }

    /// The same for this frontend itself.
    #[must_use]
    pub fn own_service(&self, link: LinkId, relay: Option<u128>) -> Service {
        if !self.is_connected() {
            return Service::FULL;
        }
        self.partners.service(&self.frontend, link, relay)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn word(live: bool, links_down: &[u32], relays: Option<&[u128]>) -> Liveness {
        Liveness {
            frontend: FrontendId::new("fe-b").unwrap(),
            live,
            links_down: links_down.iter().map(|l| LinkId(*l)).collect(),
            relays_heard: relays.map(<[u128]>::to_vec),
        }
    }

    #[test]
    fn each_change_is_news_once_and_whoever_was_never_spoken_of_serves() {
        let mut partners = Partners::default();
        let fe = FrontendId::new("fe-b").unwrap();
        assert_eq!(partners.service(&fe, LinkId(1), Some(7)), Service::FULL);
        let mut news = Vec::new();
        partners.take(LocalTime::ZERO, word(true, &[2, 1], Some(&[9, 7])), &mut news);
        assert_eq!(news.len(), 3, "{news:?}");
        let service = partners.service(&fe, LinkId(1), Some(7));
        assert_eq!(service, Service { is_link_up: false, ..Service::FULL });
        assert!(!partners.service(&fe, LinkId(3), Some(8)).hears_relay);
        assert!(partners.service(&fe, LinkId(3), None).hears_relay, "a direct message");
        news.clear();
        partners.take(LocalTime::ZERO, word(true, &[1, 2], Some(&[7, 9])), &mut news);
        assert_eq!(news, [], "the same in another order");
        partners.take(LocalTime::ZERO, word(true, &[1, 3], Some(&[7, 9])), &mut news);
        let changed = News::Links { frontend: fe.clone(), down: vec![LinkId(3)], up: vec![LinkId(2)] };
        assert_eq!(news, [changed]);
        news.clear();
        partners.take(LocalTime::ZERO, word(false, &[1, 3], None), &mut news);
        assert_eq!(
            news,
            [News::Liveness { frontend: fe.clone(), live: false }, News::Relays { frontend: fe.clone() }]
        );
        assert!(partners.service(&fe, LinkId(2), Some(8)).hears_relay, "unknown again");
    }
}
