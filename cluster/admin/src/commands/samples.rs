//! `leasehold samples`: the traffic and pool usage of the last day.

use leasehold_client::StoreAccess;
use leasehold_common::exit::Failure;
use leasehold_common::table::{dash_if_empty, table, text};
use leasehold_proto::v1;

use crate::datetime;
use crate::options::GlobalOptions;

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    link: Option<&str>,
) -> Result<String, Failure> {
    let request = v1::ListSamplesRequest {
        stale: global.stale,
        link: link.unwrap_or_default().to_owned(),
    };
    let response = access
        .call(async |mut store| store.list_samples(request.clone()).await)
        .await?;
    global.render_messages(&response.samples, format_table)
}

fn format_table(samples: &[v1::Sample]) -> String {
    let mut rows = table(["time", "replies/min", "in use", "pools"]);
    for sample in samples {
        let rates = sample
            .traffic
            .iter()
            .map(|traffic| traffic.answers * 60_000 / traffic.duration_ms.max(1));
        let pools = Vec::from_iter(
            sample
                .pools
                .iter()
                .map(|pool| format!("{} {}", pool.name, pool.in_use)),
        );
        rows.add_row([
            datetime::text(sample.unix_ms),
            rates.sum::<u64>().to_string(),
            sample.in_use.to_string(),
            dash_if_empty(&pools.join(", ")),
        ]);
    }
    text(&rows)
}
