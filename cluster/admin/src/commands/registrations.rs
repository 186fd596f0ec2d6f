//! `leasehold registrations`: addresses that clients chose themselves and registered (RFC 9686).

use clap::Args;
use leasehold_client::json::Timed;
use leasehold_client::selectors::parse_duid;
use leasehold_client::view::address;
use leasehold_client::{AdminError, StoreAccess};
use leasehold_common::bytes::hex;
use leasehold_common::exit::Failure;
use leasehold_common::progress::Counter;
use leasehold_common::table::{dash_if_empty, or_dash, table, text};
use leasehold_proto::time::format_millis;
use leasehold_proto::types::Duid;
use leasehold_proto::v1;
use leasehold_store_formats::wall_clock::WallClock;

use crate::hints::{duid_hint, hint_if};
use crate::options::GlobalOptions;

#[derive(Args, Debug)]
pub(crate) struct RegistrationFilter {
    /// Show only this client (DUID in hex; colons or dashes are optional).
    #[arg(long, value_parser = parse_duid)]
    pub(crate) duid: Option<Duid>,
    /// Show only registrations on this link.
    #[arg(long)]
    pub(crate) link: Option<String>,
}

/// Fetches all pages of matching registrations.
async fn list(
    access: &StoreAccess,
    mut request: v1::ListRegistrationsRequest,
) -> Result<Vec<v1::ListRegistrationsAnswer>, AdminError> {
    let access = access.sticky();
    let counter = Counter::new("registrations read");
    let mut pages = Vec::new();
    let mut read = 0;

    loop {
        let page = access
            .call(async |mut store| store.list_registrations(request.clone()).await)
            .await?;
        read += page.registrations.len() as u64;
        counter.set(read);

        request.after.clone_from(&page.next);
        pages.push(page);
        if request.after.is_empty() {
            return Ok(pages);
        }
    }
}

pub(super) fn format_table<'r>(
    registrations: impl IntoIterator<Item = &'r v1::RegistrationInfo>,
    now_ms: u64,
) -> String {
    let mut rows = table(["address", "link", "duid", "expires in", "frontend"]);
    for info in registrations {
        let registration = info.registration.clone().unwrap_or_default();
        rows.add_row([
            or_dash(
                address(&registration.address)
                    .map(|address| address.to_string())
                    .as_ref(),
            ),
            info.link_name.clone(),
            hex(&registration.duid),
            match registration.valid_until_ms {
                u64::MAX => "never".to_owned(),
                until_ms => format_millis(until_ms.saturating_sub(now_ms)),
            },
            dash_if_empty(&info.frontend),
        ]);
    }
    text(&rows)
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    filter: &RegistrationFilter,
) -> Result<String, Failure> {
    let request = v1::ListRegistrationsRequest {
        stale: global.stale,
        link: filter.link.clone().unwrap_or_default(),
        duid: filter
            .duid
            .as_ref()
            .map(|duid| duid.as_bytes().to_vec())
            .unwrap_or_default(),
        after: Vec::new(),
    };
    let pages = list(access, request).await?;
    let now_ms = pages.last().map_or(0, |page| page.cluster_time_ms);

    // A page has only the clock readings that its own times need.
    let clocks = Vec::from_iter(
        pages
            .iter()
            .map(|page| WallClock::of_response(&page.clock, page.cluster_time_ms, 0)),
    );
    let mut rows = Vec::new();
    for (page, clock) in pages.iter().zip(&clocks) {
        rows.extend(
            page.registrations
                .iter()
                .map(|message| Timed { message, clock }),
        );
    }

    hint_if(rows.is_empty(), duid_hint(filter.duid.as_ref()));
    global.render_rows(rows, |rows| {
        format_table(rows.iter().map(|row| row.message), now_ms)
    })
}
