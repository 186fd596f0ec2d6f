//! `leasehold history`: queries the lease history by address, client or period.

use std::net::Ipv6Addr;

use clap::{ArgGroup, Args};
use leasehold_client::StoreAccess;
use leasehold_client::json::Wire;
use leasehold_client::selectors::{LinkLayer, parse_duid, parse_lease, parse_mac};
use leasehold_common::exit::Failure;
use leasehold_common::format::Output;
use leasehold_common::output;
use leasehold_common::table::{dash_if_empty, table, text};
use leasehold_proto::types::Duid;
use leasehold_proto::v1::find_holdings_request::Of;
use leasehold_proto::v1::{self, TimeSpan};
use leasehold_store_formats::history::{ChangeView, ClientView};

use crate::datetime;
use crate::hints::duid_hint;
use crate::options::GlobalOptions;

/// Shorter gaps are not reported, because a follower always lags slightly.
const GAP_MIN_MS: u64 = 500;
/// The number of limited ports that are named.
const LIMITED_MAX: usize = 3;

/// Arguments of `leasehold history`.
#[derive(Args, Debug)]
#[command(
    group(ArgGroup::new("something").args(["address", "duid", "mac", "at", "from", "until"]).required(true).multiple(true)),
    after_help = "TIME is a local time (\"2026-03-01 14:30\"), a timestamp (2026-03-01T13:30:00Z), a date, or \
        a duration before now (2h, 3d). A date covers the whole day, and a time without seconds \
        covers the whole minute."
)]
pub(crate) struct HistoryArguments {
    /// Show the clients that had this address, or a delegated prefix containing it.
    #[arg(value_parser = parse_query_address, conflicts_with = "duid")]
    address: Option<QueryAddress>,
    /// Show this client's leases (DUID in hex; colons or dashes are optional).
    #[arg(long, value_parser = parse_duid)]
    duid: Option<Duid>,
    /// Show the leases of clients with this MAC address, in any common notation.
    #[arg(long, conflicts_with_all = ["address", "duid"], value_parser = parse_mac)]
    mac: Option<LinkLayer>,
    /// Time to look up.
    #[arg(long, value_name = "TIME", value_parser = datetime::parse, conflicts_with_all = ["from", "until"])]
    at: Option<TimeSpan>,
    /// Start of the period to search.
    #[arg(long, value_name = "TIME", value_parser = datetime::parse)]
    from: Option<TimeSpan>,
    /// End of the period to search.
    #[arg(long, value_name = "TIME", value_parser = datetime::parse)]
    until: Option<TimeSpan>,
}

/// An address, or the first one of a prefix.
#[derive(Clone, Copy, Debug)]
struct QueryAddress {
    first: Ipv6Addr,
    length_bits: u32,
}

fn parse_query_address(text: &str) -> Result<QueryAddress, String> {
    let length_bits = match text.split_once('/') {
        Some((_, length)) => length.trim().parse().unwrap_or(0),
        None => 128,
    };
    Ok(QueryAddress {
        first: parse_lease(text)?,
        length_bits,
    })
}

/// Whether there are assignments, and each covers the whole of the prefix that was asked for.
fn are_whole_prefix(holdings: &[v1::Holding], length_bits: u32) -> bool {
    let mut prefixes = holdings
        .iter()
        .filter_map(|holding| holding.holder.as_ref()?.prefix.as_ref());
    !holdings.is_empty() && prefixes.all(|prefix| prefix.length_bits <= length_bits)
}

impl HistoryArguments {
    fn during(&self) -> Result<Option<TimeSpan>, Failure> {
        let during = TimeSpan {
            from_unix_ms: self.from.map_or(0, |from| from.from_unix_ms),
            until_unix_ms: self.until.map_or(u64::MAX, |until| until.until_unix_ms),
        };
        if during.from_unix_ms > during.until_unix_ms {
            return Err(Failure::usage("--from must not be later than --until"));
        }

        if self.at.is_some() {
            return Ok(self.at);
        }
        Ok((self.from.is_some() || self.until.is_some()).then_some(during))
    }
}

pub(super) fn format_table(assignments: &[v1::Holding]) -> String {
    let mut rows = table([
        "from", "until", "end", "lease", "ia", "duid", "link", "relay", "port",
    ]);
    for assignment in assignments {
        let holder = ClientView::from(&assignment.holder.clone().unwrap_or_default());
        let period = [
            datetime::text(assignment.from_unix_ms),
            datetime::text(assignment.until_unix_ms),
            assignment.end.clone(),
        ];
        rows.add_row(period.into_iter().chain(cells(&holder)));
    }
    text(&rows)
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    args: &HistoryArguments,
) -> Result<String, Failure> {
    let during = args.during()?;
    let of = match (args.address, &args.duid, &args.mac) {
        (Some(address), ..) => Of::Address(address.first.octets().to_vec()),
        (_, Some(duid), _) => Of::Duid(duid.as_bytes().to_vec()),
        (.., Some(mac)) => Of::Mac(mac.0.clone()),
        (None, None, None) => {
            changes(global, &access.sticky(), during).await?;
            return Ok(String::new());
        }
    };

    let request = v1::FindHoldingsRequest {
        stale: global.stale,
        during,
        of: Some(of),
    };
    let mut response = access
        .call(async |mut store| store.find_holdings(request.clone()).await)
        .await?;

    warn_missing(&response.node, &response.missing);
    warn_outages(&response.outages);
    warn_limited(&response.limited);
    warn_history_start(&response, during);
    if response.more {
        output::eprint(
            "warning: too many results, so later assignments are omitted; search a shorter period",
        );
    }
    if let Some(QueryAddress { first, length_bits }) = args.address
        && length_bits < 128
        && !are_whole_prefix(&response.holdings, length_bits)
    {
        output::eprint(format_args!(
            "note: the results cover only {first}, the first address of the prefix. To find other leases \
             in the prefix, query each address, or list all changes by passing only --from and --until"
        ));
    }
    if response.holdings.is_empty() {
        let period = during
            .map(|span| format!(" {}", span_text(span)))
            .unwrap_or_default();
        output::eprint(
            duid_hint(args.duid.as_ref()).unwrap_or_else(|| format!("no records found{period}")),
        );
    }

    let kept = global
        .filter
        .apply(response.holdings.into_iter().map(Wire))?;
    response.holdings = kept.into_iter().map(|Wire(holding)| holding).collect();
    global.render(&Wire(response), |Wire(found)| format_table(&found.holdings))
}

/// Prints all changes in a period, chunk by chunk. JSON has one change per line, like the history file.
async fn changes(
    global: &GlobalOptions,
    access: &StoreAccess,
    during: Option<TimeSpan>,
) -> Result<(), Failure> {
    let mut request = v1::ListChangesRequest {
        stale: global.stale,
        during,
        after: Vec::new(),
    };
    let mut last_node = String::new();
    loop {
        let chunk = access
            .call(async |mut store| store.list_changes(request.clone()).await)
            .await?;

        // Each node has its own gaps, so report them again if another node responds.
        if chunk.node != last_node {
            last_node.clone_from(&chunk.node);
            warn_missing(&chunk.node, &chunk.missing);
            warn_outages(&chunk.outages);
            warn_limited(&chunk.limited);
        }

        let mut rows = table([
            "time", "change", "lease", "ia", "duid", "link", "relay", "port",
        ]);
        let mut lines = Vec::new();
        for change in &chunk.changes {
            let shown = ChangeView::from(change);
            if !global.filter.matches(&shown)? {
                continue;
            }
            if global.output != Output::Table {
                lines.push(global.output.render_item(&shown, |_| String::new())?);
            } else {
                rows.add_row(
                    [datetime::text(change.at_unix_ms), shown.change.to_owned()]
                        .into_iter()
                        .chain(cells(&shown.holder)),
                );
            }
        }

        if global.output == Output::Table {
            // Only the first chunk has the header.
            let skipped = usize::from(!request.after.is_empty());
            lines.extend(text(&rows).lines().skip(skipped).map(str::to_owned));
        }
        if !lines.is_empty() {
            output::print(lines.join("\n"))?;
        }

        if chunk.next.is_empty() {
            return Ok(());
        }
        request.after = chunk.next;
    }
}

fn cells(holder: &ClientView) -> [String; 6] {
    let ClientView {
        lease,
        ia,
        duid,
        link,
        relay,
        interface_id,
        remote_id,
        subscriber_id,
        link_layer,
        ..
    } = holder;
    let names = [
        ("interface", interface_id),
        ("remote", remote_id),
        ("subscriber", subscriber_id),
        ("mac", link_layer),
    ];
    let port: Vec<String> = names
        .into_iter()
        .filter_map(|(what, name)| Some(format!("{what} {}", name.as_ref()?)))
        .collect();
    [
        lease.clone(),
        (*ia).to_owned(),
        duid.clone(),
        link.clone(),
        dash_if_empty(relay.as_deref().unwrap_or_default()),
        dash_if_empty(&port.join(", ")),
    ]
}

pub(crate) fn span_text(span: TimeSpan) -> String {
    match span {
        TimeSpan {
            from_unix_ms: 0,
            until_unix_ms,
        } => format!("up to {}", datetime::text(until_unix_ms)),
        TimeSpan {
            from_unix_ms,
            until_unix_ms: u64::MAX,
        } => {
            format!("since {}", datetime::text(from_unix_ms))
        }
        _ => format!(
            "from {} to {}",
            datetime::text(span.from_unix_ms),
            datetime::text(span.until_unix_ms)
        ),
    }
}

fn is_reportable(gap: &TimeSpan) -> bool {
    gap.until_unix_ms.saturating_sub(gap.from_unix_ms) >= GAP_MIN_MS
}

pub(super) fn warn_missing(node: &str, missing: &[TimeSpan]) {
    for gap in missing.iter().filter(|gap| is_reportable(gap)) {
        output::eprint(format_args!(
            "warning: {node} has no lease history {}",
            span_text(*gap)
        ));
    }
}

/// Warns that leases assigned before the history starts appear only if they changed later or are still valid.
fn warn_history_start(response: &v1::FindHoldingsAnswer, during: Option<TimeSpan>) {
    let node = &response.node;
    let from = response.recorded_from_unix_ms;
    let begins = format!(
        "the lease history on {node} starts at {}",
        datetime::text(from)
    );

    if response
        .holdings
        .iter()
        .any(|assignment| assignment.from_unix_ms < from)
    {
        output::eprint(format_args!(
            "warning: {begins}. Assignments that started earlier show the first recorded relay port, \
             which may not be the original one. After a restore, their start can be late"
        ));
    } else if during.is_none() || response.holdings.is_empty() {
        output::eprint(format_args!(
            "note: {begins}; fixed leases last renewed before then may be missing"
        ));
    }
}

pub(super) fn warn_outages(outages: &[TimeSpan]) {
    for outage in outages {
        output::eprint(format_args!(
            "warning: the store was unavailable {}. Changes in that period were recorded late or not at \
             all, so leases may appear to end later than they did",
            span_text(*outage)
        ));
    }
}

pub(super) fn warn_limited(ports: &[v1::LimitedPort]) {
    let (earlier, latest) = ports.split_at(ports.len().saturating_sub(LIMITED_MAX));
    for limited in latest {
        output::eprint(format_args!(
            "note: some leases of under ten minutes were not recorded {}, because there were too many on {}",
            span_text(limited.during.unwrap_or_default()),
            output::sanitize(&limited.port)
        ));
    }

    if !earlier.is_empty() {
        let more = earlier.len();
        output::eprint(format_args!(
            "note: the same applies to {more} more; search a shorter period"
        ));
    }
}
