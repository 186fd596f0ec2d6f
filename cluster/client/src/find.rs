//! Sends a search to the store.

use leasehold_model::host::Host;
use leasehold_model::search::{Field, Identifiers, Match, Needle};
use leasehold_proto::types::Prefix;
use leasehold_proto::v1::search_result::Record;
use leasehold_proto::{convert, v1};
use tonic::{Code, Response};

use crate::hosts;
use crate::{AdminError, StoreAccess};

/// Searches by any identifier. The request must have a limit. Fails like [`StoreAccess::call`].
pub async fn search(
    access: &StoreAccess,
    request: &v1::SearchRequest,
) -> Result<v1::SearchAnswer, AdminError> {
    let answer = access.call(
        async |mut store| match store.search(request.clone()).await {
            Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(None)),
            answer => answer.map(|response| response.map(Some)),
        },
    );

    match answer.await? {
        Some(answer) => Ok(answer),
        None => scan(access, request).await,
    }
}

/// Release 0.2.0 cannot search, so this reads all of its leases and hosts.
async fn scan(
    access: &StoreAccess,
    request: &v1::SearchRequest,
) -> Result<v1::SearchAnswer, AdminError> {
    let needle = Needle::new(&request.text);
    let mut answer = v1::SearchAnswer {
        history_error: "the store runs an older release; use `leasehold history`".to_owned(),
        ..Default::default()
    };

    let mut pages = access.pages(&v1::ListLeasesRequest {
        stale: request.stale,
        ..Default::default()
    });
    while !answer.more
        && let Some(page) = pages.next().await?
    {
        for info in page.leases {
            let prefix = info
                .lease
                .as_ref()
                .and_then(|lease| convert::prefix(lease.prefix.as_ref()?).ok());
            let hit = find_match(
                &needle,
                request.partial,
                prefix.as_slice(),
                &info.link_name,
                &Identifiers::of_info(&info),
            );
            if let Some(hit) = hit
                && !add_result(&mut answer, request.limit, hit, Record::Lease(info.into()))
            {
                break;
            }
        }
    }

    let all_hosts = v1::ListHostsRequest {
        stale: request.stale,
        ..Default::default()
    };
    hosts::for_each(access, all_hosts, |info: v1::HostInfo| {
        let Some(Ok(host)) = info.host.as_ref().map(Host::try_from) else {
            return true;
        };
        let hit = find_match(
            &needle,
            request.partial,
            &host.fixed,
            host.key.link(),
            &Identifiers::of_host(&host),
        );
        match hit {
            Some(hit) => add_result(&mut answer, request.limit, hit, Record::Host(info.into())),
            None => true,
        }
    })
    .await?;
    Ok(answer)
}

/// How a lease or host matches: by address, or else by an identifier, or else by the name of its link.
fn find_match(
    needle: &Needle,
    allow_partial: bool,
    prefixes: &[Prefix],
    link: &str,
    identifiers: &Identifiers,
) -> Option<Match> {
    if let Some(wanted) = needle.prefix()
        && prefixes.iter().any(|prefix| prefix.overlaps(wanted))
    {
        return Some(Match::exact(Field::Address));
    }

    if let Some(hit) = needle.best_match(identifiers)
        && (allow_partial || !hit.is_partial)
    {
        return Some(hit);
    }

    link.eq_ignore_ascii_case(needle.text())
        .then_some(Match::exact(Field::Link))
}

/// Adds a result. If the answer is already full, marks it as incomplete instead and returns false.
fn add_result(answer: &mut v1::SearchAnswer, limit: u32, hit: Match, record: Record) -> bool {
    if answer.results.len() >= limit as usize {
        answer.more = true;
        return false;
    }

    answer.results.push(v1::SearchResult {
        record: Some(record),
        matched_by: hit.by.name().to_owned(),
        partial: hit.is_partial,
        matched_text: String::new(),
    });
    true
}
