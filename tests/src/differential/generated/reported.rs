//! Decides whether the import's report accounts for a difference.
//!
//! A statement counts only if it is about the client's own subnets or reservations, or is global, and only for the
//! kind of difference that it describes.

use super::client::Client;
use crate::dhcp::kind;
use crate::differential::Release;

#[derive(Debug)]
pub(super) struct Difference<'c> {
    pub(super) release: Release,
    pub(super) message_kind: u8,
    pub(super) aspect: String,
    pub(super) ours: Option<String>,
    pub(super) kea: Option<String>,
    /// The subnet of each lease that Leasehold assigned.
    pub(super) subnets: Vec<u16>,
    pub(super) client: &'c Client,
}

type Explains = fn(&Difference<'_>) -> bool;

/// For a statement that lists what it can change, which [`Difference::is_listed`] checks.
const AS_LISTED: Explains = |_| true;

/// Phrases of the report, and the differences that they explain. The narrowest come first.
const STATEMENTS: &[(&str, Explains)] = &[
    ("sent in every Advertise", |d| d.aspect == "option 7"),
    ("only in response to an Information-request", |d| {
        d.aspect == "option 32" && d.message_kind != kind::INFORMATION_REQUEST
    }),
    ("clients that do not identify the vendor", |d| {
        d.is("option 17.") && d.kea.is_none()
    }),
    ("vendor's own option request", |d| {
        d.is("option 17.") && d.kea.is_none() && d.client.vendor.is_some()
    }),
    ("add `force` there", |d| {
        d.is("option") && d.ours.is_none() && !d.client.requests_options
    }),
    ("is sent instead, because T1", |d| d.is("timers")),
    ("T1 is limited to T2", |d| {
        d.is("timers")
            && d.kea
                .as_ref()
                .is_some_and(|timers| timers.starts_with("0/"))
    }),
    ("reserved prefixes outside it", |d| {
        d.is("exclusion") && !d.client.reservations.is_empty()
    }),
    ("T1 and T2 are always sent", |d| d.is("timers")),
    ("shortened if an IA cannot be served", |d| {
        d.is("timers") && d.has_unserved_ia()
    }),
    ("follow the class's lifetimes", |d| {
        d.is("timers") || d.is("lifetimes") && d.message_kind != kind::SOLICIT
    }),
    ("limited to the pool's `mclt`", |d| {
        let has =
            |side: &Option<String>, text| side.as_ref().is_some_and(|side| side.contains(text));
        // T2 is 80% of the preferred lifetime, which falls from 4,500 to 3,600 s.
        d.is("lifetimes") && has(&d.ours, "/3600") && has(&d.kea, "/7200")
            || d.is("timers") && has(&d.ours, "/2880") && has(&d.kea, "/3600")
    }),
    ("encapsulates space inner", |d| {
        d.release == Release::Kea3 && d.aspect == "option 1004"
    }),
    ("Kea 2.2 uses 3600 s", |d| {
        d.release == Release::Kea2 && d.is("lifetimes|timers")
    }),
    ("fixed leases use the subnet's lifetimes", |d| {
        d.is("lifetimes|timers")
    }),
    ("a partial name stays partial", |d| {
        d.is("name") && d.ours.as_ref().map(|name| format!(r"{name}\x00")) == d.kea
    }),
    ("never returned with an empty name", |d| {
        d.is("name") && d.kea.as_ref().is_some_and(|name| name.ends_with(' '))
    }),
    ("with a single label", |d| {
        d.is("name") && d.client.name == Some("pc.")
    }),
    ("removed from client names", |d| {
        d.is("name") && d.client.name == Some("My_PC")
    }),
    ("still appends the suffix", |d| {
        d.release == Release::Kea2 && d.is("name")
    }),
    ("is not appended to this name", |d| d.is("name")),
    ("name settings of the link's first subnet", |d| d.is("name")),
    ("not all of its subnets enable it", |d| {
        d.is("type") && d.ours.is_some()
    }),
    ("request option 67", |d| {
        d.is("leases|pools") && !d.client.requests_options
    }),
    ("inside pools are assigned too", |d| {
        d.is("leases|pools") && !d.client.reservations.is_empty()
    }),
    ("other clients get no response", |d| {
        d.is("type") && d.ours.is_none()
    }),
    ("pools are tried in subnet ID order", |d| d.is("pools")),
    ("clients without a lease get the link's options", |d| {
        d.is("option") && d.subnets.is_empty()
    }),
    ("only for clients with a lease in this one", |d| {
        d.is("option") && d.subnets.is_empty()
    }),
    ("pools also apply to its Information-requests", |d| {
        d.is("option")
            && d.message_kind == kind::INFORMATION_REQUEST
            && d.client.is_reserved_in_pool
    }),
    ("so they override pool options", |d| d.is_other_value()),
    ("can override an option of another", |d| {
        d.is_other_value() && d.subnets.len() > 1
    }),
    ("not always that of the lease", |d| {
        d.asks_for_lease() && !d.is("type|leases")
    }),
    ("from different subnets", |d| {
        d.is("option|timers|name") && d.mixes_subnets()
    }),
    ("one order for all subnets and pools", |d| {
        d.is_other_value()
    }),
    ("Kea applies these first", |d| {
        d.is("option|lifetimes|timers")
    }),
    ("Kea selects one subnet", |d| {
        d.mixes_subnets() || d.kea.is_none() || d.is("leases|pools") && d.client.is_on_link()
    }),
    ("even if Kea selects no subnet", |d| {
        d.subnets.is_empty() || d.is("type|leases|pools")
    }),
    ("Kea tries the Interface-Id first", |d| {
        d.client
            .link_address
            .as_ref()
            .is_some_and(|address| !address.contains(":ee:"))
            && !d.client.is_on_link()
    }),
    ("this value alone selects another subnet", |d| {
        d.client.is_on_link()
            && d.client
                .interface_id
                .as_ref()
                .is_some_and(|id| id.starts_with("port"))
    }),
    ("matches several reservations", |d| {
        d.client.reservations.len() > 1
    }),
    ("to match Kea 3, set the test", |d| {
        d.release == Release::Kea3 && d.is("option|lifetimes|timers")
    }),
    // These change which reservation, classes or subnet a client has.
    ("commented out in the network file", |d| {
        !d.client.reservations.is_empty()
    }),
    ("Kea assigns them afterwards", AS_LISTED),
    ("only on the link that contains its address", |d| {
        d.mixes_subnets()
    }),
    ("even if Kea selects another on the link", AS_LISTED),
    ("have global reservations disabled", AS_LISTED),
    (
        "even if the client is not in the subnet's classes",
        AS_LISTED,
    ),
    ("looks up only after selecting a subnet", AS_LISTED),
];

impl Difference<'_> {
    /// The phrase of the report that explains the difference.
    pub(super) fn statement(&self, report: &str) -> Option<&'static str> {
        let lines: Vec<&str> = report
            .lines()
            .filter(|line| self.concerns_client(line))
            .collect();
        let mut candidates = STATEMENTS
            .iter()
            .filter(|(_, explains)| explains(self))
            .map(|(phrase, _)| *phrase);
        candidates.find(|phrase| {
            lines
                .iter()
                .filter_map(|line| line.split_once(phrase))
                .any(|(_, rest)| self.is_listed(rest))
        })
    }

    /// Whether the rest of a statement covers this aspect, if it has a list of what can change.
    fn is_listed(&self, rest: &str) -> bool {
        let statement = rest.split(';').next().unwrap_or_default();
        let Some((_, list)) = statement.split_once("this can change ") else {
            return true;
        };
        let aspects = [
            ("answered", "type"),
            ("leases", "leases|pools|exclusion"),
            ("lifetimes", "lifetimes|timers"),
            ("options", "option"),
            ("DNS names", "name"),
        ];
        aspects
            .iter()
            .any(|(word, aspects)| list.contains(word) && self.is(aspects))
    }

    fn concerns_client(&self, line: &str) -> bool {
        let path = line.split(": ").nth(1).unwrap_or_default();
        let is_in = |scopes: &[String]| scopes.iter().any(|scope| path.starts_with(scope));
        if path.contains("reservations[") {
            return is_in(&self.client.reservations);
        }
        !path.starts_with("subnet6") && !path.starts_with("shared-networks")
            || is_in(&self.client.scopes)
    }

    fn is(&self, aspects: &str) -> bool {
        aspects
            .split('|')
            .any(|aspect| self.aspect.starts_with(aspect))
    }

    fn is_other_value(&self) -> bool {
        self.is("option") && self.ours.is_some() && self.kea.is_some()
    }

    /// Kea handles a Solicit with Rapid Commit like a Request.
    fn asks_for_lease(&self) -> bool {
        self.message_kind == kind::REQUEST
            || self.message_kind == kind::SOLICIT && self.client.rapid_commit
    }

    fn has_unserved_ia(&self) -> bool {
        self.subnets.len() <= usize::from(self.client.requests_prefix)
    }

    /// Whether no single subnet supplies all of the client's IAs and reservations.
    fn mixes_subnets(&self) -> bool {
        self.has_unserved_ia()
            || self
                .subnets
                .iter()
                .chain(&self.client.reserved_in)
                .any(|subnet| *subnet != self.subnets[0])
    }
}
