//! The `Search` RPC: current records, unserved clients and lease history by any identifier.

use leasehold_model::search::{Field, Match, Needle};
use leasehold_proto::v1::{self, search_result};
use leasehold_store_formats::history::text_or_hex;
use tonic::Status;

use super::history::Subjects;
use super::matches::Matches;
use super::{AdminService, hosts, registrations, view};
use crate::replica::Replica;
use crate::search::Record;

pub(super) const TEXT_LEN_MAX: usize = 1000;
const LIMIT_DEFAULT: usize = 100;
const LIMIT_MAX: usize = 1000;

impl AdminService {
    pub(super) async fn handle_search(
        &self,
        request: &v1::SearchRequest,
    ) -> Result<v1::SearchAnswer, Status> {
        if !(1..=TEXT_LEN_MAX).contains(&request.text.trim().len()) {
            return Err(Status::invalid_argument(format!(
                "the search text must be 1 to {TEXT_LEN_MAX} bytes long"
            )));
        }
        let limit = if request.limit == 0 {
            LIMIT_DEFAULT
        } else {
            LIMIT_MAX.min(request.limit as usize)
        };

        let needle = Needle::new(&request.text);
        let mut matches = Matches::new(&self.replica, limit);
        if let Some(prefix) = needle.prefix() {
            matches.add_overlapping(prefix);
        }
        matches.add_exact(&needle).await;
        matches.add_clients_of_hosts().await;
        let is_link = matches.add_link(needle.text()).await;
        if request.partial {
            matches.add_partial(&needle).await;
        }
        matches.add_reserved();

        let mut answer = v1::SearchAnswer {
            results: matches
                .iter()
                .map(|(hit, record)| result(&self.replica.lock(), &needle, *hit, record))
                .collect(),
            more: matches.more,
            ..Default::default()
        };
        answer.results.sort_by_key(|result| result.partial);
        answer.cluster_time_ms = self.replica.lock().time().as_millis();
        answer.clock = self.replica.lock().wall_clock.readings().to_vec();

        if request.unserved {
            let search = v1::UnservedSearch {
                id: 0,
                text: needle.text().to_owned(),
                partial: request.partial,
                limit: u32::try_from(limit).unwrap_or(u32::MAX),
            };
            answer.unserved = Some(self.find_unserved(search, &matches).await);
        }

        if !is_link && !matches.more && self.history(request.stale).is_ok() {
            match self
                .assignments_of(Subjects::of_search(needle, &matches), None, request.stale)
                .await
            {
                Ok(mut history) => {
                    let excess = history.holdings.len().saturating_sub(limit);
                    history.holdings.drain(..excess);
                    history.more |= excess > 0;
                    answer.history = Some(history);
                }
                Err(status) => answer.history_error = status.message().to_owned(),
            }
        }
        Ok(answer)
    }
}

fn result(replica: &Replica, needle: &Needle, hit: Match, record: &Record) -> v1::SearchResult {
    let matched_text = matched_text(needle, hit, record).unwrap_or_default();
    let record = match record {
        Record::Lease(lease) => search_result::Record::Lease(view::lease(replica, lease).into()),
        Record::Registration(record) => {
            search_result::Record::Registration(registrations::info(replica, record).into())
        }
        Record::Host(host) => {
            search_result::Record::Host(hosts::info(&replica.machine, host).into())
        }
    };
    v1::SearchResult {
        record: Some(record),
        matched_by: hit.by.name().to_owned(),
        partial: hit.is_partial,
        matched_text,
    }
}

/// The whole identifier of a partial match, as other commands show it.
fn matched_text(needle: &Needle, hit: Match, record: &Record) -> Option<String> {
    if !hit.is_partial {
        return None;
    }

    let identifiers = record.identifiers();
    let value = needle.matched_value(&identifiers, hit.by)?;
    let digits = || Vec::from_iter(value.iter().map(|byte| format!("{byte:02x}")));
    Some(match hit.by {
        Field::Mac => digits().join(":"),
        Field::Duid => digits().concat(),
        Field::Description => String::from_utf8_lossy(value).into_owned(),
        Field::RemoteId => {
            let (enterprise, id) = value.split_first_chunk()?;
            format!("{}:{}", u32::from_be_bytes(*enterprise), text_or_hex(id))
        }
        _ => text_or_hex(value),
    })
}
