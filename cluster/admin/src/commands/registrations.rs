//! `leasehold registrations`: addresses that clients chose themselves and registered (RFC 9686).

use clap::Args;
use leasehold_client::registration::RegistrationView;
use leasehold_client::selectors::parse_duid;
use leasehold_client::{AdminError, StoreAccess};
use leasehold_common::exit::Failure;
use leasehold_common::progress::Counter;
use leasehold_common::table::{or_dash, table, text};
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
) -> Result<Vec<RegistrationView>, AdminError> {
    let access = access.sticky();
    let counter = Counter::new("registrations read");
    let mut views = Vec::new();

    loop {
        let response = access
            .call(async |mut store| store.list_registrations(request.clone()).await)
            .await?;

        let now = response.cluster_time_ms;
        let clock = WallClock::of_response(&response.clock, now, 0);
        views.extend(
            response
                .registrations
                .iter()
                .map(|info| RegistrationView::new(info, now, &clock)),
        );
        counter.set(views.len() as u64);

        if response.next.is_empty() {
            return Ok(views);
        }
        request.after = response.next;
    }
}

pub(super) fn format_table(views: &[RegistrationView]) -> String {
    let mut rows = table(["address", "link", "duid", "expires in", "frontend"]);
    for view in views {
        rows.add_row([
            or_dash(view.address.map(|address| address.to_string()).as_ref()),
            view.link.clone(),
            view.duid.clone(),
            if view.valid_until_ms == u64::MAX {
                "never".to_owned()
            } else {
                format_millis(view.valid_for_ms)
            },
            or_dash(view.frontend.as_ref()),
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
    let views = list(access, request).await?;
    hint_if(views.is_empty(), duid_hint(filter.duid.as_ref()));
    global.render_rows(views, format_table)
}
