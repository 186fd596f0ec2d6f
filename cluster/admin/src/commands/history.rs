//! `leasehold history`: queries the lease history by address, client, line or period.

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args};
use leasehold_client::StoreAccess;
use leasehold_client::json::Wire;
use leasehold_client::selectors::{LinkLayer, parse_duid, parse_lease, parse_mac};
use leasehold_common::exit::Failure;
use leasehold_common::format::Output;
use leasehold_common::output;
use leasehold_common::table::{dash_if_empty, table, text};
use leasehold_proto::types::{Duid, Prefix};
use leasehold_proto::v1::find_holdings_request::Of;
use leasehold_proto::v1::{self, TimeSpan};
use leasehold_store_formats::history::{ChangeView, ClientView};

use super::history_csv;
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
    group(ArgGroup::new("something").args(["address", "duid", "mac", "line", "at", "from", "until"]).required(true).multiple(true)),
    after_help = "TIME is a local time (\"2026-03-01 14:30\"), a timestamp (2026-03-01T13:30:00Z), a date, or \
        a duration before now (2h, 3d). A date covers the whole day, and a time without seconds \
        covers the whole minute."
)]
pub(crate) struct HistoryArguments {
    /// Show the clients that had this address or prefix, a part of it, or a delegated prefix containing it.
    #[arg(value_parser = parse_query_address, conflicts_with = "duid")]
    address: Option<Prefix>,
    /// Show this client's leases (DUID in hex; colons or dashes are optional).
    #[arg(long, value_parser = parse_duid)]
    duid: Option<Duid>,
    /// Show the leases of clients with this MAC address, in any common notation.
    #[arg(long, conflicts_with_all = ["address", "duid"], value_parser = parse_mac)]
    mac: Option<LinkLayer>,
    /// Show the leases on the lines with this Interface-Id, Remote-Id or Subscriber-Id.
    ///
    /// Write it as for `leasehold find`.
    #[arg(long, value_name = "ID", conflicts_with_all = ["address", "duid", "mac"], value_parser = NonEmptyStringValueParser::new())]
    line: Option<String>,
    /// Time to look up.
    #[arg(long, value_name = "TIME", value_parser = datetime::parse, conflicts_with_all = ["from", "until"])]
    at: Option<TimeSpan>,
    /// Start of the period to search.
    #[arg(long, value_name = "TIME", value_parser = datetime::parse)]
    from: Option<TimeSpan>,
    /// End of the period to search.
    #[arg(long, value_name = "TIME", value_parser = datetime::parse)]
    until: Option<TimeSpan>,
    /// Print CSV, with times in UTC.
    #[arg(long)]
    csv: bool,
}

fn parse_query_address(text: &str) -> Result<Prefix, String> {
    let first = parse_lease(text)?;
    let length_bits = match text.split_once('/') {
        Some((_, length)) => length.trim().parse().unwrap_or(u32::MAX),
        None => 128,
    };
    Prefix::containing(first.to_bits(), length_bits).map_err(|error| error.to_string())
}

impl HistoryArguments {
    /// `None` asks for all changes.
    fn subject(&self) -> Option<Of> {
        Some(match (self.address, &self.duid, &self.mac, &self.line) {
            (Some(address), ..) if address.is_address() => {
                Of::Address(address.ip().octets().to_vec())
            }
            (Some(prefix), ..) => Of::Prefix(prefix.into()),
            (_, Some(duid), ..) => Of::Duid(duid.as_bytes().to_vec()),
            (_, _, Some(mac), _) => Of::Mac(mac.0.clone()),
            (.., line) => Of::Line(line.clone()?),
        })
    }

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
    let Some(of) = args.subject() else {
        changes(global, &access.sticky(), during, args.csv).await?;
        return Ok(String::new());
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
    if args.csv {
        return history_csv::assignments(&response.holdings);
    }
    global.render(&Wire(response), |Wire(found)| format_table(&found.holdings))
}

/// Prints all changes in a period, chunk by chunk. JSON has one change per line, like the history file.
async fn changes(
    global: &GlobalOptions,
    access: &StoreAccess,
    during: Option<TimeSpan>,
    is_csv: bool,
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

        let mut kept = Vec::new();
        for change in &chunk.changes {
            let shown = ChangeView::from(change);
            if global.filter.matches(&shown)? {
                kept.push((change.at_unix_ms, shown));
            }
        }

        // Only the first chunk has the header.
        let has_header = request.after.is_empty();
        let text = if is_csv {
            history_csv::changes(kept.iter().map(|(_, shown)| shown), has_header)?
        } else {
            format_changes(global.output, &kept, has_header)?
        };
        if !text.is_empty() {
            output::print(text)?;
        }

        if chunk.next.is_empty() {
            return Ok(());
        }
        request.after = chunk.next;
    }
}

/// Each change comes with its Unix time in milliseconds.
fn format_changes(
    output: Output,
    changes: &[(u64, ChangeView)],
    has_header: bool,
) -> Result<String, Failure> {
    if output != Output::Table {
        let lines = changes
            .iter()
            .map(|(_, shown)| output.render_item(shown, |_| String::new()));
        return Ok(lines.collect::<Result<Vec<_>, _>>()?.join("\n"));
    }

    let mut rows = table([
        "time", "change", "lease", "ia", "duid", "link", "relay", "port",
    ]);
    for (unix_ms, shown) in changes {
        let change = [datetime::text(*unix_ms), shown.change.to_owned()];
        rows.add_row(change.into_iter().chain(cells(&shown.holder)));
    }

    let text = text(&rows);
    Ok(Vec::from_iter(text.lines().skip(usize::from(!has_header))).join("\n"))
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
            "warning: the store was unavailable {}. Leases that expired or moved then or soon after may \
             appear to have done so later than they did",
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
