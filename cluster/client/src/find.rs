//! The results of a search by any identifier.

use std::net::Ipv6Addr;

use leasehold_common::bytes::hex;
use leasehold_common::exit::Failure;
use leasehold_model::search::Identifiers;
use leasehold_proto::v1;
use leasehold_proto::v1::search_result::Record;
use leasehold_store_formats::history::{ClientView, format_timestamp};
use leasehold_store_formats::lease::{ClientLease, mac_text};
use leasehold_store_formats::wall_clock::WallClock;
use schemars::JsonSchema;
use serde::Serialize;

use crate::model::HostReservation;
use crate::unserved::{self, UnservedClient};
use crate::view::{address, non_empty};
use crate::{StoreAccess, hosts};

#[derive(Default, Serialize, JsonSchema)]
pub struct SearchResults {
    pub unserved: Vec<UnservedClient>,
    /// Why `unserved` may be incomplete.
    pub unserved_error: Option<String>,
    leases: Vec<LeaseMatch>,
    registrations: Vec<RegistrationMatch>,
    pub hosts: Vec<HostReservation>,
    /// How each of `hosts` matched, in the same order.
    host_matches: Vec<Matched>,
    history: Vec<HistoryMatch>,
    /// Why the lease history could not be searched.
    pub history_error: Option<String>,
    /// Whether some results are omitted.
    pub more: bool,
}

#[derive(Serialize, JsonSchema)]
struct LeaseMatch {
    #[serde(flatten)]
    lease: ClientLease,
    #[serde(flatten)]
    matched: Matched,
}

#[derive(Serialize, JsonSchema)]
struct Matched {
    #[serde(rename = "matched_by")]
    by: String,
    partial: bool,
    /// The whole identifier of a partial match.
    #[serde(rename = "matched_text")]
    text: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct RegistrationMatch {
    address: Option<Ipv6Addr>,
    link: String,
    duid: String,
    since: Option<String>,
    valid_until: Option<String>,
    frontend: Option<String>,
    #[serde(flatten)]
    matched: Matched,
}

/// A period in which a client had an address. `/v1/history` has the details.
#[derive(Serialize, JsonSchema)]
struct HistoryMatch {
    address: String,
    duid: String,
    mac: Option<String>,
    link: String,
    from: Option<String>,
    until: Option<String>,
    end: String,
    /// The lease at the end of the period. Null for a registration.
    resource: Option<ClientLease>,
}

impl SearchResults {
    /// Asks the store for its option definitions if a host needs them.
    pub async fn new(
        access: &StoreAccess,
        stale: bool,
        answer: &v1::SearchAnswer,
    ) -> Result<Self, Failure> {
        let (unserved, unserved_error) = unserved::of_search(answer);
        let mut results = Self {
            unserved,
            unserved_error,
            history_error: non_empty(&answer.history_error),
            more: answer.more || answer.unserved.as_ref().is_some_and(|found| found.more),
            ..Self::default()
        };
        if let Some(history) = &answer.history {
            results.history = history.holdings.iter().map(HistoryMatch::new).collect();
            results.more |= history.more;
        }

        let clock = WallClock::of_response(&answer.clock, answer.cluster_time_ms, 0);
        let mut found_hosts = Vec::new();
        for result in &answer.results {
            let matched = Matched {
                by: result.matched_by.clone(),
                partial: result.partial,
                text: non_empty(&result.matched_text),
            };
            match &result.record {
                Some(Record::Lease(info)) => results.leases.push(LeaseMatch {
                    lease: ClientLease::from(&**info),
                    matched,
                }),
                Some(Record::Registration(info)) => {
                    let found = RegistrationMatch::new(info, &clock, matched);
                    results.registrations.push(found);
                }
                Some(Record::Host(info)) => {
                    found_hosts.push((**info).clone());
                    results.host_matches.push(matched);
                }
                None => {}
            }
        }

        results.hosts = hosts::resources(access, stale, found_hosts).await?;
        Ok(results)
    }
}

impl RegistrationMatch {
    fn new(info: &v1::RegistrationInfo, clock: &WallClock, matched: Matched) -> Self {
        let registration = info.registration.clone().unwrap_or_default();
        Self {
            address: address(&registration.address),
            link: info.link_name.clone(),
            duid: hex(&registration.duid),
            since: clock.text(registration.since_ms),
            valid_until: clock.text(registration.valid_until_ms),
            frontend: non_empty(&info.frontend),
            matched,
        }
    }
}

impl HistoryMatch {
    fn new(holding: &v1::Holding) -> Self {
        let holder = holding.holder.clone().unwrap_or_default();
        let client = ClientView::from(&holder);

        Self {
            address: client.lease,
            duid: client.duid,
            mac: mac_text(&Identifiers::of_holder(&holder)),
            link: client.link,
            from: format_timestamp(holding.from_unix_ms),
            until: format_timestamp(holding.until_unix_ms),
            end: holding.end.clone(),
            resource: ClientLease::of_assignment(holding),
        }
    }
}
