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
    let (needle, stale) = (Needle::new(&request.text), request.stale);
    let history_error = "the store runs an older release; use `leasehold history`".to_owned();
    let mut answer = v1::SearchAnswer {
        history_error,
        ..Default::default()
    };
    let test = |prefixes: &[Prefix], link: &str, identifiers: Identifiers| {
        if needle
            .prefix()
            .is_some_and(|wanted| prefixes.iter().any(|prefix| prefix.overlaps(wanted)))
        {
            return Some(Match::exact(Field::Address));
        }
        let hit = needle
            .best_match(&identifiers)
            .filter(|hit| request.partial || !hit.is_partial);
        hit.or(link
            .eq_ignore_ascii_case(needle.text())
            .then_some(Match::exact(Field::Link)))
    };
    // Returns false once the limit is exceeded.
    let mut add = |hit: Match, record| {
        answer.more = answer.results.len() >= request.limit as usize;
        if !answer.more {
            let matched_by = hit.by.name().to_owned();
            answer.results.push(v1::SearchResult {
                record: Some(record),
                matched_by,
                partial: hit.is_partial,
                matched_text: String::new(),
            });
        }
        !answer.more
    };
    let (mut pages, mut has_room) = (
        access.pages(&v1::ListLeasesRequest {
            stale,
            ..Default::default()
        }),
        true,
    );
    while has_room && let Some(page) = pages.next().await? {
        has_room = page.leases.into_iter().all(|info| {
            let prefix = info
                .lease
                .as_ref()
                .and_then(|lease| convert::prefix(lease.prefix.as_ref()?).ok());
            let hit = test(
                prefix.as_slice(),
                &info.link_name,
                Identifiers::of_info(&info),
            );
            hit.is_none_or(|hit| add(hit, Record::Lease(info.into())))
        });
    }
    let visit = |info: v1::HostInfo| {
        let host = info
            .host
            .as_ref()
            .and_then(|host| Host::try_from(host).ok());
        let hit =
            host.and_then(|host| test(&host.fixed, host.key.link(), Identifiers::of_host(&host)));
        hit.is_none_or(|hit| add(hit, Record::Host(info.into())))
    };
    hosts::for_each(
        access,
        v1::ListHostsRequest {
            stale,
            ..Default::default()
        },
        visit,
    )
    .await?;
    Ok(answer)
}
