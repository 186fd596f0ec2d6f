//! `leasehold admin history`: who had an address, what a client had, or all changes of a span of time.

pub(super) mod moment;

use std::net::Ipv6Addr;

use clap::{ArgGroup, Args};
use leasehold_proto::v1::find_holdings_request::Of;
use leasehold_proto::v1::{self, TimeSpan};
use leasehold_proto::words::Duid;
use leasehold_store::history::{ShownChange, ShownHolder, moment_text};
use serde::Serialize;

use super::connect::StoreAccess;
use super::table::{dash_if_empty, table, text};
use super::{AdminCommand, Output, arguments, client, print};
use crate::exit::{ExitKind, Failure};
use crate::output;

/// Gaps shorter than this are not told. A node that does not lead is always a moment behind.
const GAP_MIN_MS: u64 = 500;

/// Arguments of `leasehold admin history`.
#[derive(Args, Debug)]
#[command(
    group(ArgGroup::new("something").args(["address", "duid", "at", "from", "until"]).required(true).multiple(true)),
    after_help = "TIME is a local time (\"2026-03-01 14:30\"), a timestamp (2026-03-01T13:30:00Z), a date, or \
        a duration before now (2h, 3d). A date covers the whole day, and a time without seconds \
        covers the whole minute."
)]
pub(super) struct HistoryArguments {
    /// Show the clients that had this address, or a delegated prefix containing it.
    #[arg(value_parser = parse_asked, conflicts_with = "duid")]
    address: Option<Asked>,
    /// Show this client's leases (DUID in hex; colons or dashes are optional).
    #[arg(long, value_parser = client::parse_duid)]
    duid: Option<Duid>,
    /// Time to look up.
    #[arg(long, value_name = "TIME", value_parser = moment::parse, conflicts_with_all = ["from", "until"])]
    at: Option<TimeSpan>,
    /// Start of the period to search.
    #[arg(long, value_name = "TIME", value_parser = moment::parse)]
    from: Option<TimeSpan>,
    /// End of the period to search.
    #[arg(long, value_name = "TIME", value_parser = moment::parse)]
    until: Option<TimeSpan>,
}

/// An address, or the first one of a prefix.
#[derive(Clone, Copy, Debug)]
struct Asked {
    first: Ipv6Addr,
    is_prefix: bool,
}

fn parse_asked(text: &str) -> Result<Asked, String> {
    let is_prefix = text.split_once('/').is_some_and(|(_, length)| length.trim() != "128");
    Ok(Asked { first: arguments::parse_lease(text)?, is_prefix })
}

impl HistoryArguments {
    fn during(&self) -> Result<Option<TimeSpan>, Failure> {
        let during = TimeSpan {
            from_unix_ms: self.from.map_or(0, |from| from.from_unix_ms),
            until_unix_ms: self.until.map_or(u64::MAX, |until| until.until_unix_ms),
        };
        if during.from_unix_ms > during.until_unix_ms {
            return Err(Failure::new(ExitKind::Usage, "--from must not be later than --until"));
        }
        Ok(self.at.or(self.from.or(self.until).map(|_| during)))
    }
}

/// The JSON form of an answer; field names are stable.
#[derive(Serialize)]
struct HoldingsView {
    holdings: Vec<HoldingView>,
    more: bool,
    missing: Vec<SpanView>,
    node: String,
    outages: Vec<SpanView>,
    recorded_from: Option<String>,
}

#[derive(Serialize)]
struct HoldingView {
    #[serde(flatten)]
    span: SpanView,
    end: String,
    #[serde(flatten)]
    holder: ShownHolder,
}

#[derive(Serialize)]
struct SpanView {
    from: Option<String>,
    until: Option<String>,
}

impl SpanView {
    fn of(from_unix_ms: u64, until_unix_ms: u64) -> Self {
        Self { from: moment_text(from_unix_ms), until: moment_text(until_unix_ms) }
    }
}

pub(super) async fn act(
    command: &AdminCommand,
    access: &StoreAccess,
    asked: &HistoryArguments,
) -> Result<String, Failure> {
    let (stale, during) = (command.stale, asked.during()?);
    let of = match (asked.address, &asked.duid) {
        (Some(address), _) => Of::Address(address.first.octets().to_vec()),
        (None, Some(duid)) => Of::Duid(duid.as_bytes().to_vec()),
        (None, None) => return changes(command, &access.staying(), during).await.map(|()| String::new()),
    };
    let request = v1::FindHoldingsRequest { stale, during, of: Some(of) };
    let answer = access.call(async |mut store| store.find_holdings(request.clone()).await).await?;
    tell_missing(&answer.node, &answer.missing);
    tell_outages(&answer.outages);
    tell_beginning(&answer, during);
    if answer.more {
        output::tell("warning: too many results, so later assignments are omitted; search a shorter period");
    }
    if let Some(Asked { first, is_prefix: true }) = asked.address {
        output::tell(format_args!(
            "note: the results cover only {first}, the first address of the prefix. To find other leases \
             in the prefix, query each address, or list all changes by passing only --from and --until"
        ));
    }
    if answer.holdings.is_empty() {
        let asked_for = during.map(|span| format!(" {}", span_text(span))).unwrap_or_default();
        output::tell(
            client::hint(asked.duid.as_ref()).unwrap_or_else(|| format!("no records found{asked_for}")),
        );
    }
    let view = |holding: &v1::Holding| HoldingView {
        span: SpanView::of(holding.from_unix_ms, holding.until_unix_ms),
        end: holding.end.clone(),
        holder: ShownHolder::from(&holding.holder.clone().unwrap_or_default()),
    };
    let mut rows = table(["from", "until", "end", "lease", "ia", "duid", "link", "relay", "port"]);
    let mut holdings = Vec::new();
    for holding in &answer.holdings {
        let shown = view(holding);
        if command.filter.keeps(&shown)? {
            let when = [
                moment::text(holding.from_unix_ms),
                moment::text(holding.until_unix_ms),
                holding.end.clone(),
            ];
            rows.add_row(when.into_iter().chain(cells(&shown.holder)));
            holdings.push(shown);
        }
    }
    let views =
        |spans: &[TimeSpan]| spans.iter().map(|s| SpanView::of(s.from_unix_ms, s.until_unix_ms)).collect();
    let view = HoldingsView {
        holdings,
        more: answer.more,
        missing: views(&answer.missing),
        outages: views(&answer.outages),
        recorded_from: moment_text(answer.recorded_from_unix_ms),
        node: answer.node,
    };
    print(command, &view, |_| text(&rows))
}

/// Prints all changes of a span, piece by piece. For programs each is one line, as in the history's file.
async fn changes(
    command: &AdminCommand,
    access: &StoreAccess,
    during: Option<TimeSpan>,
) -> Result<(), Failure> {
    let mut request = v1::ListChangesRequest { stale: command.stale, during, after: Vec::new() };
    let mut asked = String::new();
    loop {
        let piece = access.call(async |mut store| store.list_changes(request.clone()).await).await?;
        if piece.node != std::mem::replace(&mut asked, piece.node.clone()) {
            tell_missing(&piece.node, &piece.missing);
            tell_outages(&piece.outages);
        }
        let mut rows = table(["time", "change", "lease", "ia", "duid", "link", "relay", "port"]);
        let mut lines = Vec::new();
        for change in &piece.changes {
            let shown = ShownChange::from(change);
            if !command.filter.keeps(&shown)? {
                continue;
            }
            if command.output != Output::Table {
                lines.push(command.output.one_of_many(&shown, |_| String::new())?);
            } else {
                rows.add_row(
                    [moment::text(change.at_unix_ms), shown.change.to_owned()]
                        .into_iter()
                        .chain(cells(&shown.holder)),
                );
            }
        }
        if command.output == Output::Table {
            lines.extend(text(&rows).lines().skip((!request.after.is_empty()).into()).map(str::to_owned));
        }
        if !lines.is_empty() {
            output::print(lines.join("\n"))?;
        }
        if piece.next.is_empty() {
            return Ok(());
        }
        request.after = piece.next;
    }
}

fn cells(holder: &ShownHolder) -> [String; 6] {
    let ShownHolder {
        lease, ia, duid, link, relay, interface_id, remote_id, subscriber_id, link_layer, ..
    } = holder;
    let names = [
        ("interface", interface_id),
        ("remote", remote_id),
        ("subscriber", subscriber_id),
        ("mac", link_layer),
    ];
    let port: Vec<String> =
        names.into_iter().filter_map(|(what, name)| Some(format!("{what} {}", name.as_ref()?))).collect();
    [
        lease.clone(),
        (*ia).to_owned(),
        duid.clone(),
        link.clone(),
        dash_if_empty(relay.as_deref().unwrap_or_default()),
        dash_if_empty(&port.join(", ")),
    ]
}

fn span_text(span: TimeSpan) -> String {
    match span {
        TimeSpan { from_unix_ms: 0, until_unix_ms } => format!("up to {}", moment::text(until_unix_ms)),
        TimeSpan { from_unix_ms, until_unix_ms: u64::MAX } => format!("since {}", moment::text(from_unix_ms)),
        _ => format!("from {} to {}", moment::text(span.from_unix_ms), moment::text(span.until_unix_ms)),
    }
}

pub(super) fn is_told(gap: &TimeSpan) -> bool {
    gap.until_unix_ms.saturating_sub(gap.from_unix_ms) >= GAP_MIN_MS
}

fn tell_missing(node: &str, missing: &[TimeSpan]) {
    for gap in missing.iter().filter(|gap| is_told(gap)) {
        output::tell(format_args!("warning: {node} has no lease history {}", span_text(*gap)));
    }
}

/// Of what was given before the history begins, it knows only what changed later or is still in force.
fn tell_beginning(answer: &v1::FindHoldingsAnswer, during: Option<TimeSpan>) {
    let (node, from) = (&answer.node, answer.recorded_from_unix_ms);
    let begins = format!("the lease history on {node} starts at {}", moment::text(from));
    if answer.holdings.iter().any(|holding| holding.from_unix_ms < from) {
        output::tell(format_args!(
            "warning: {begins}. Assignments that started earlier show the first recorded relay port, \
             which may not be the original one"
        ));
    } else if during.is_none() || answer.holdings.is_empty() {
        output::tell(format_args!("note: {begins}; fixed leases last renewed before then may be missing"));
    }
}

fn tell_outages(outages: &[TimeSpan]) {
    for outage in outages {
        output::tell(format_args!(
            "warning: the store was unavailable {}. Changes in that period were recorded late or not at \
             all, so leases may appear to end later than they did",
            span_text(*outage)
        ));
    }
}
