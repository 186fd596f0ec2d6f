//! `leasehold leases`. JSON and YAML are printed page by page, to bound memory use.

use clap::{Args, ValueEnum};
use leasehold_client::StoreAccess;
use leasehold_client::selectors::{LinkLayer, parse_duid, parse_mac};
use leasehold_common::exit::Failure;
use leasehold_common::format::Output;
use leasehold_common::output;
use leasehold_common::progress::Counter;
use leasehold_proto::types::Duid;
use leasehold_proto::v1;
use leasehold_store_formats::lease::ClientLease;
use serde::{Serialize, Serializer};

use super::lease::view;
use crate::hints::{duid_hint, hint_if};
use crate::options::GlobalOptions;

#[derive(Args, Debug, Default, PartialEq)]
pub(crate) struct LeaseFilter {
    /// Show only this client (DUID in hex; colons or dashes are optional).
    #[arg(long, value_parser = parse_duid)]
    pub(crate) duid: Option<Duid>,
    /// Show only clients with this MAC address, in any common notation.
    #[arg(long, value_parser = parse_mac)]
    mac: Option<LinkLayer>,
    /// Show only leases on this link.
    #[arg(long)]
    pub(crate) link: Option<String>,
    /// Show only leases from this pool.
    #[arg(long)]
    pub(super) pool: Option<String>,
    /// Show only leases in this state.
    #[arg(long, value_enum, ignore_case = true)]
    pub(crate) state: Option<StateFilter>,
    /// Show only addresses (na) or only delegated prefixes (pd).
    #[arg(long, value_enum, ignore_case = true)]
    kind: Option<KindFilter>,
    /// Maximum number of leases to list [default: no limit].
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    pub(crate) limit: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum StateFilter {
    Active = v1::LeaseState::Active as isize,
    Expired = v1::LeaseState::Expired as isize,
    Released = v1::LeaseState::Released as isize,
    // JSON spells these states with an underscore.
    #[value(alias = "pending_free")]
    PendingFree = v1::LeaseState::PendingFree as isize,
    Free = v1::LeaseState::Free as isize,
    #[value(alias = "free_backup")]
    FreeBackup = v1::LeaseState::FreeBackup as isize,
    Abandoned = v1::LeaseState::Abandoned as isize,
    Reset = v1::LeaseState::Reset as isize,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum KindFilter {
    Na = v1::IaKind::Na as isize,
    Pd = v1::IaKind::Pd as isize,
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    filter: &LeaseFilter,
) -> Result<String, Failure> {
    let request = v1::ListLeasesRequest {
        stale: global.stale,
        link: filter.link.clone().unwrap_or_default(),
        pool: filter.pool.clone().unwrap_or_default(),
        duid: filter
            .duid
            .as_ref()
            .map(|duid| duid.as_bytes().to_vec())
            .unwrap_or_default(),
        mac: filter.mac.clone().map(|mac| mac.0).unwrap_or_default(),
        state: filter.state.map_or(0, |state| state as i32),
        kind: filter.kind.map_or(0, |kind| kind as i32),
        ended: false,
        after: None,
        // The limit counts the rows that `--filter` keeps.
        limit: if global.filter.is_empty() {
            filter.limit
        } else {
            0
        },
    };

    // A table needs all rows for the widths of its columns.
    let is_streaming = global.output != Output::Table && global.watch.is_none();
    let mut pages = access.pages(&request);
    let progress = Counter::new("leases read");
    let mut leases = Vec::new();
    let mut read = 0;
    let mut has_started = false;
    let mut remaining = if filter.limit == 0 {
        usize::MAX
    } else {
        filter.limit as usize
    };

    while remaining > 0
        && let Some(page) = pages.next().await?
    {
        read += page.leases.len() as u64;
        let mut kept = Vec::new();
        for info in page.leases {
            if global.filter.is_empty() || global.filter.matches(&ClientLease::from(&info))? {
                kept.push(info);
            }
        }
        kept.truncate(remaining);
        remaining -= kept.len();

        // Rows are printed only once later rows are known to follow, because the last part must
        // close the JSON list.
        if is_streaming && !leases.is_empty() && !kept.is_empty() {
            let part = if has_started {
                Part::Middle
            } else {
                Part::First
            };
            output::print(render_part(global.output, &leases, part)?)?;
            leases.clear();
            has_started = true;
        } else if !has_started {
            progress.set(read);
        }
        leases.extend(kept);
    }

    if has_started {
        return render_part(global.output, &leases, Part::Last);
    }
    hint_if(leases.is_empty(), duid_hint(filter.duid.as_ref()));
    global.render(&Resources(&leases), |_| view::format_table(&leases))
}

/// Converts each lease only while it is written, to save memory.
struct Resources<'a>(&'a [v1::LeaseInfo]);

impl Serialize for Resources<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(ClientLease::from))
    }
}

/// The position of some rows in a list that is printed in several parts.
#[derive(Clone, Copy)]
enum Part {
    First,
    Middle,
    Last,
}

/// Renders part of a longer list. YAML lists concatenate; JSON needs its brackets adjusted.
fn render_part(output: Output, leases: &[v1::LeaseInfo], part: Part) -> Result<String, Failure> {
    let whole = output.render(&Resources(leases), |_| String::new())?;
    let Some(rows) = whole
        .strip_prefix("[\n")
        .and_then(|rest| rest.strip_suffix("\n]"))
    else {
        return Ok(whole);
    };

    Ok(match part {
        Part::First => format!("[\n{rows},"),
        Part::Middle => format!("{rows},"),
        Part::Last => format!("{rows}\n]"),
    })
}
