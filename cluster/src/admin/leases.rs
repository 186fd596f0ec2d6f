//! `leasehold admin leases`. For programs it prints page by page, so that its memory does not grow with the list.

use leasehold_proto::v1;

use super::arguments::LeaseFilter;
use super::connect::StoreAccess;
use super::view::LeaseView;
use super::{AdminCommand, Output, client, print, table, tell_if};
use crate::exit::Failure;
use crate::output;
use crate::progress::Counter;

pub(super) async fn list(
    command: &AdminCommand,
    access: &StoreAccess,
    filter: &LeaseFilter,
) -> Result<String, Failure> {
    let request = v1::ListLeasesRequest {
        stale: command.stale,
        link: filter.link.clone().unwrap_or_default(),
        pool: filter.pool.clone().unwrap_or_default(),
        duid: filter.duid.as_ref().map(|duid| duid.as_bytes().to_vec()).unwrap_or_default(),
        state: filter.state.map_or(0, |state| state as i32),
        // The limit counts the rows that `--filter` keeps.
        limit: if command.filter.is_empty() { filter.limit } else { 0 },
    };
    // A table needs all rows for the widths of its columns.
    let is_piecewise = command.output != Output::Table && command.watch.is_none();
    let (mut pages, progress) = (access.pages(&request), Counter::new("leases read"));
    let (mut views, mut read, mut has_begun) = (Vec::new(), 0, false);
    let mut room = if filter.limit == 0 { usize::MAX } else { filter.limit as usize };
    while room > 0
        && let Some(page) = pages.next().await?
    {
        read += page.leases.len() as u64;
        let mut kept = command.filter.kept(page.leases.iter().map(LeaseView::of))?;
        kept.truncate(room);
        room -= kept.len();
        if is_piecewise && !views.is_empty() && !kept.is_empty() {
            output::print(part(command.output, &std::mem::take(&mut views), !has_begun, false)?)?;
            has_begun = true;
        } else if !has_begun {
            progress.set(read);
        }
        views.extend(kept);
    }
    if has_begun {
        return part(command.output, &views, false, true);
    }
    tell_if(views.is_empty(), client::hint(filter.duid.as_ref()));
    print(command, &views, |views| table::leases(views))
}

/// Some lines of a longer list. Lists of YAML join by themselves, and those of JSON lose their brackets.
fn part(output: Output, views: &[LeaseView], is_first: bool, is_last: bool) -> Result<String, Failure> {
    let whole = output.whole(&views, |_| String::new())?;
    Ok(match whole.strip_prefix("[\n").and_then(|rest| rest.strip_suffix("\n]")) {
        Some(rows) => {
            format!("{}{rows}{}", if is_first { "[\n" } else { "" }, if is_last { "\n]" } else { "," })
        }
        None => whole,
    })
}
