//! Log lines about links: leases that come near their limit, clients that reach theirs, and addresses that hosts
//! registered.
//!
//! Owns what was logged last. In: once a second, the crowded links and the engine's notes. Out: log lines, whose number
//! is bounded whatever hosts do.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::time::Duration;

use leasehold_proto::network::Network;
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::LinkId;

use crate::engine::Engine;
use crate::engine::leases::{ClientAtLimit, CrowdedLink, RegistrationNote, RegistrationOutcome};

/// After a line about a link, the same line is not logged again for this time.
const TOLD_EACH: Duration = Duration::from_secs(600);

/// What was logged last.
#[derive(Debug, Default)]
pub(super) struct LinkLog {
    /// By the link's name: whether the last line called it full, and when that was.
    crowded: BTreeMap<String, (bool, LocalTime)>,
    /// When a client at its limit was last logged, by link.
    at_limit: BTreeMap<LinkId, LocalTime>,
}

impl LinkLog {
    /// Logs what is due.
    pub(super) fn tell(&mut self, engine: &mut Engine, now: LocalTime, crowded: &[CrowdedLink]) {
        for link in self.due(now, crowded) {
            // Log reference: A link is at or near its lease limit. Raise `leases_per_link` if the site has
            // grown. Otherwise, run `leasehold admin leases --link NAME` to check for a host that is forging
            // DUIDs.
            tracing::warn!(
                event = "link_crowded",
                "{} Raise leases_per_link if the site has grown. Otherwise, run `leasehold admin leases \
                 --link {}` to check for a host that is forging DUIDs",
                link.sentence(),
                link.link
            );
        }
        let refused = self.refused_due(now, engine.take_clients_at_limit());
        let (notes, left_out) = engine.take_registration_notes();
        let network = engine.network().map(AsRef::as_ref);
        for ClientAtLimit { link, duid, max } in refused {
            // Log reference: A client was refused a lease because it has reached `leases_per_client`. Make
            // sure that cloned machines have unique DUIDs, or raise the limit.
            tracing::warn!(
                event = "client_at_limit",
                client = %duid,
                link = link_name(network, link),
                "refused a lease: the client has reached the limit of {max} on this link \
                 (leases_per_client). If cloned machines share this DUID, configure a unique one on each; \
                 otherwise raise the limit"
            );
        }
        notes.iter().for_each(|note| tell_registration(note, network));
        if left_out > 0 {
            tracing::info!(
                event = "registrations_left_out",
                left_out,
                "some address registrations in the last second were not logged"
            );
        }
    }

    /// Refused clients for which a line is due.
    fn refused_due(&mut self, now: LocalTime, mut refused: Vec<ClientAtLimit>) -> Vec<ClientAtLimit> {
        self.at_limit.retain(|_, told| now < *told + TOLD_EACH);
        refused.retain(|client| !self.at_limit.contains_key(&client.link));
        self.at_limit.extend(refused.iter().map(|client| (client.link, now)));
        refused
    }

    /// Links for which a line is due: they became crowded or full, or have been so for a long time.
    fn due<'l>(&mut self, now: LocalTime, crowded: &'l [CrowdedLink]) -> Vec<&'l CrowdedLink> {
        self.crowded.retain(|_, (_, told)| now < *told + TOLD_EACH);
        let due = crowded.iter().filter(|link| {
            let told = self.crowded.get(&link.link);
            told.is_none_or(|(said_full, _)| link.is_full() && !said_full)
        });
        let due: Vec<_> = due.collect();
        for link in &due {
            self.crowded.insert(link.link.clone(), (link.is_full(), now));
        }
        due
    }
}

fn link_name(network: Option<&Network>, link: LinkId) -> &str {
    network.and_then(|network| network.link(link)).map_or("", |link| link.name.as_str())
}

/// Logs one registration. The line names no client; `leasehold admin registrations` does, as long as the registration
/// lasts.
fn tell_registration(note: &RegistrationNote, network: Option<&Network>) {
    let address = Ipv6Addr::from_bits(note.address);
    let link = link_name(network, note.link);
    match note.outcome {
        RegistrationOutcome::Registered => {
            tracing::info!(event = "address_registered", %address, link, "a host registered an address")
        }
        // Log reference: A host registered an address that was registered to another host. If both use the
        // address, change it on one of them. The lease history identifies both hosts.
        RegistrationOutcome::TakenOver => tracing::warn!(
            event = "registration_taken_over",
            %address,
            link,
            "a host took over another host's address registration; if both use the address, neither will \
             be reliably reachable"
        ),
        RegistrationOutcome::Leased => {
            // Log reference: A host tried to register an address that is leased by DHCP. Run `leasehold admin
            // lease ADDRESS` to identify the client, and look for another host with that address configured
            // statically.
            tracing::warn!(
                event = "registration_of_leased",
                %address,
                link,
                "dropped a registration: the address is leased by DHCP"
            );
        }
        RegistrationOutcome::OffLink => {
            // Log reference: A host tried to register an address outside its link's prefixes. If the prefix
            // belongs to the link, add it to `prefixes`.
            tracing::warn!(
                event = "registration_off_link",
                %address,
                link,
                "dropped a registration: the address is not on this link"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(secs: u64) -> LocalTime {
        LocalTime::from_millis(secs * 1000)
    }

    fn lan(leases: u32) -> [CrowdedLink; 1] {
        [CrowdedLink { link: "lan".into(), leases, max: 100 }]
    }

    #[test]
    fn sec_02_a_crowded_link_is_told_once_and_again_when_it_is_full() {
        let mut log = LinkLog::default();
        let mut lines = 0;
        // A host that fills a link and empties it again and again for an hour.
        for second in 0..3600 {
            let link = match second % 10 {
                0..3 => Vec::new(),
                3..6 => lan(80).to_vec(),
                _ => lan(100).to_vec(),
            };
            lines += log.due(at(second), &link).len();
        }
        assert!((6..=13).contains(&lines), "{lines}");
        assert_eq!(log.due(at(9000), &lan(75)).len(), 1);
        assert_eq!(log.due(at(9001), &lan(80)).len(), 0);
        assert_eq!(log.due(at(9002), &lan(100)).len(), 1);
        assert_eq!(log.due(at(9003), &lan(100)).len(), 0);
    }

    #[test]
    fn sec_02_a_client_at_its_limit_is_told_once_for_each_link() {
        let mut log = LinkLog::default();
        let at_limit = |link| {
            let duid = leasehold_proto::words::Duid::new(&[0, 3, 0, 1, 7]).expect("a DUID");
            ClientAtLimit { link: LinkId(link), duid, max: 8 }
        };
        assert_eq!(log.refused_due(at(0), vec![at_limit(1), at_limit(2)]).len(), 2);
        assert_eq!(log.refused_due(at(599), vec![at_limit(1), at_limit(3)]), [at_limit(3)]);
        assert_eq!(log.refused_due(at(601), vec![at_limit(1), at_limit(3)]), [at_limit(1)]);
    }
}
