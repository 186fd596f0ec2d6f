//! Logs links near their lease limit, clients at theirs, and address registrations. The output is rate-limited,
//! whatever clients do.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::time::Duration;

use leasehold_model::network::Network;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::LinkId;

use leasehold_frontend_core::engine::Engine;
use leasehold_frontend_core::engine::leases::{
    ClientAtLimit, CrowdedLink, RegistrationLogEntry, RegistrationOutcome,
};

/// The minimum interval between identical lines about a link.
const LOG_INTERVAL: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(super) struct LinkLog {
    /// By link name.
    crowded: BTreeMap<String, LoggedLink>,
    /// When a client at its limit was last logged, by link.
    at_limit: BTreeMap<LinkId, LocalTime>,
}

/// The last line about a crowded link.
#[derive(Debug)]
struct LoggedLink {
    was_full: bool,
    at: LocalTime,
}

impl LinkLog {
    /// Writes any lines that are due. Call once per second.
    pub(super) fn log(&mut self, engine: &mut Engine, now: LocalTime, crowded: &[CrowdedLink]) {
        for link in self.due(now, crowded) {
            // Log reference: A link is at or near its lease limit. Raise `leases_per_link` if the site has
            // grown. Otherwise, run `leasehold leases --link NAME` to check for a host that is forging
            // DUIDs.
            tracing::warn!(
                event = "link_crowded",
                "{} Raise leases_per_link if the site has grown. Otherwise, run `leasehold leases \
                 --link {}` to check for a host that is forging DUIDs",
                link.summary(),
                link.link
            );
        }

        let refused = self.refused_due(now, engine.take_clients_at_limit());
        let (entries, left_out) = engine.take_registration_log();
        let network = engine.network().map(AsRef::as_ref);
        for ClientAtLimit { link, max } in refused {
            let link = link_name(network, link);
            // Log reference: A client was refused a lease because it has reached `leases_per_client`.
            // `leasehold find LINK` shows which. Make sure that cloned machines have unique DUIDs, or raise the limit.
            tracing::warn!(
                event = "client_at_limit",
                link,
                "refused a lease: a client has reached the limit of {max} on this link (leases_per_client); \
                 `leasehold find {link}` shows which. If cloned machines share its DUID, configure a unique \
                 one on each; otherwise raise the limit"
            );
        }

        for entry in &entries {
            log_registration(entry, network);
        }
        if left_out > 0 {
            tracing::info!(
                event = "registrations_left_out",
                left_out,
                "some address registrations in the last second were not logged"
            );
        }
    }

    /// Filters refused clients by the per-link rate limit.
    fn refused_due(
        &mut self,
        now: LocalTime,
        mut refused: Vec<ClientAtLimit>,
    ) -> Vec<ClientAtLimit> {
        self.at_limit
            .retain(|_, last_logged| now < *last_logged + LOG_INTERVAL);
        refused.retain(|client| !self.at_limit.contains_key(&client.link));
        self.at_limit
            .extend(refused.iter().map(|client| (client.link, now)));
        refused
    }

    /// The links to log: newly crowded, newly full, or last logged at least [`LOG_INTERVAL`] ago.
    fn due<'l>(&mut self, now: LocalTime, crowded: &'l [CrowdedLink]) -> Vec<&'l CrowdedLink> {
        self.crowded
            .retain(|_, logged| now < logged.at + LOG_INTERVAL);

        let due = crowded.iter().filter(|link| {
            let logged = self.crowded.get(&link.link);
            logged.is_none_or(|logged| link.is_full() && !logged.was_full)
        });
        let due: Vec<_> = due.collect();

        for link in &due {
            let logged = LoggedLink {
                was_full: link.is_full(),
                at: now,
            };
            self.crowded.insert(link.link.clone(), logged);
        }
        due
    }
}

fn link_name(network: Option<&Network>, link: LinkId) -> &str {
    network
        .and_then(|network| network.link(link))
        .map_or("", |link| link.name.as_str())
}

/// Logs a registration without identifying the client. `leasehold registrations` shows the client while the
/// registration lasts.
fn log_registration(entry: &RegistrationLogEntry, network: Option<&Network>) {
    let address = Ipv6Addr::from_bits(entry.address);
    let link = link_name(network, entry.link);
    match entry.outcome {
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
            // Log reference: A host tried to register an address that is leased by DHCP. Run `leasehold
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
        [CrowdedLink {
            link: "lan".into(),
            leases,
            max: 100,
        }]
    }

    // Covers SEC-02.
    #[test]
    fn crowded_link_is_logged_once_and_again_when_full() {
        let mut log = LinkLog::default();
        let mut lines = 0;
        // A host repeatedly fills and empties the link for an hour.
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

    // Covers SEC-02.
    #[test]
    fn client_at_limit_is_logged_once_per_link() {
        let mut log = LinkLog::default();
        let at_limit = |link| ClientAtLimit {
            link: LinkId(link),
            max: 8,
        };
        assert_eq!(
            log.refused_due(at(0), vec![at_limit(1), at_limit(2)]).len(),
            2
        );
        assert_eq!(
            log.refused_due(at(599), vec![at_limit(1), at_limit(3)]),
            [at_limit(3)]
        );
        assert_eq!(
            log.refused_due(at(601), vec![at_limit(1), at_limit(3)]),
            [at_limit(1)]
        );
    }
}
