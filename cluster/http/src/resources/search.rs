//! Searches by any identifier.

use std::net::Ipv6Addr;

use axum::Json;
use leasehold_client::find;
use leasehold_client::model::HostReservation;
use leasehold_client::registration::RegistrationView;
use leasehold_client::unserved::{self, UnservedClient};
use leasehold_model::search::Identifiers;
use leasehold_proto::v1;
use leasehold_proto::v1::search_result::Record;
use leasehold_store_formats::history::{ClientView, format_timestamp};
use leasehold_store_formats::lease::{ClientLease, mac_text};
use leasehold_store_formats::wall_clock::WallClock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::call::Call;
use crate::problem::Problem;
use crate::route::Route;

pub(super) fn routes() -> Vec<Route> {
    let summary = "Searches leases, registrations, host reservations, unserved clients and the lease history.";
    vec![
        Route::new("GET /v1/search", summary, search)
            .calls(&["Admin/Search"])
            .query::<SearchQuery>()
            .returns::<SearchResults>(),
    ]
}

#[derive(Deserialize, JsonSchema)]
struct SearchQuery {
    /// An address, prefix, MAC address, DUID, DNS name, host name, link name or relay identifier.
    #[schemars(example = &"2001:db8:1::77")]
    q: String,
    /// Also match identifiers that contain the text, which is slower.
    #[serde(default)]
    partial: bool,
    /// The maximum number of results of each kind. The default is 100.
    #[schemars(range(min = 1, max = 1000))]
    limit: Option<u32>,
    #[serde(default)]
    stale: bool,
}

#[derive(Default, Serialize, JsonSchema)]
struct SearchResults {
    unserved: Vec<UnservedClient>,
    /// Why `unserved` may be incomplete.
    unserved_error: Option<String>,
    leases: Vec<LeaseMatch>,
    registrations: Vec<RegistrationMatch>,
    hosts: Vec<HostReservation>,
    /// How each of `hosts` matched, in the same order.
    host_matches: Vec<Matched>,
    history: Vec<HistoryMatch>,
    /// Why the lease history could not be searched.
    history_error: Option<String>,
    /// Whether some results are omitted.
    more: bool,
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

impl From<v1::Holding> for HistoryMatch {
    fn from(holding: v1::Holding) -> Self {
        let resource = ClientLease::of_assignment(&holding);
        let holder = holding.holder.unwrap_or_default();
        let ClientView {
            lease: address,
            duid,
            link,
            ..
        } = (&holder).into();

        Self {
            address,
            duid,
            mac: mac_text(&Identifiers::of_holder(&holder)),
            link,
            from: format_timestamp(holding.from_unix_ms),
            until: format_timestamp(holding.until_unix_ms),
            end: holding.end,
            resource,
        }
    }
}

async fn search(call: Call) -> Result<Json<SearchResults>, Problem> {
    let SearchQuery {
        q: text,
        partial,
        limit,
        stale,
    } = call.query()?;
    let limit = limit.unwrap_or(100);
    if !(1..=1000).contains(&limit) {
        return Err(Problem::invalid("limit: expected a number from 1 to 1000"));
    }

    let request = v1::SearchRequest {
        stale,
        text,
        partial,
        limit,
        unserved: true,
    };
    let answer = find::search(&call.access, &request).await?;

    let clock = WallClock::of_response(&answer.clock, answer.cluster_time_ms, 0);
    let (unserved, unserved_error) = unserved::of_search(&answer);
    let history = answer.history.unwrap_or_default();
    let mut hosts = Vec::new();
    let mut results = SearchResults {
        history: history.holdings.into_iter().map(Into::into).collect(),
        history_error: Some(answer.history_error).filter(|why| !why.is_empty()),
        more: answer.more || history.more || answer.unserved.is_some_and(|found| found.more),
        unserved,
        unserved_error,
        ..Default::default()
    };

    for v1::SearchResult {
        record,
        matched_by,
        partial,
        matched_text,
    } in answer.results
    {
        let matched = Matched {
            by: matched_by,
            partial,
            text: Some(matched_text).filter(|text| !text.is_empty()),
        };
        match record {
            Some(Record::Lease(info)) => results.leases.push(LeaseMatch {
                lease: ClientLease::from(&*info),
                matched,
            }),
            Some(Record::Registration(info)) => {
                let RegistrationView {
                    address,
                    link,
                    duid,
                    since,
                    valid_until,
                    frontend,
                    ..
                } = RegistrationView::new(&info, answer.cluster_time_ms, &clock);
                results.registrations.push(RegistrationMatch {
                    address,
                    link,
                    duid,
                    since,
                    valid_until,
                    frontend,
                    matched,
                });
            }
            Some(Record::Host(info)) => {
                hosts.push(*info);
                results.host_matches.push(matched);
            }
            None => {}
        }
    }

    results.hosts = super::hosts::resources(&call.access, stale, hosts).await?;
    Ok(Json(results))
}
