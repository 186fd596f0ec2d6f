//! `leasehold admin leases`. JSON and YAML are printed page by page, to bound memory use.

use leasehold_proto::v1;

use super::arguments::LeaseFilter;
use super::connect::StoreAccess;
use super::view::LeaseView;
use super::{AdminCommand, Output, client, hint_if, render, table};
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
    let is_streaming = command.output != Output::Table && command.watch.is_none();
    let (mut pages, progress) = (access.pages(&request), Counter::new("leases read"));
    let (mut views, mut read, mut has_started) = (Vec::new(), 0, false);
    let mut remaining = if filter.limit == 0 { usize::MAX } else { filter.limit as usize };
    while remaining > 0
        && let Some(page) = pages.next().await?
    {
        read += page.leases.len() as u64;
        let mut kept = command.filter.apply(page.leases.iter().map(LeaseView::new))?;
        kept.truncate(remaining);
        remaining -= kept.len();
        if is_streaming && !views.is_empty() && !kept.is_empty() {
            output::print(render_part(command.output, &std::mem::take(&mut views), !has_started, false)?)?;
            has_started = true;
        } else if !has_started {
            progress.set(read);
        }
        views.extend(kept);
    }
    if has_started {
        return render_part(command.output, &views, false, true);
    }
    hint_if(views.is_empty(), client::hint(filter.duid.as_ref()));
    render(command, &views, |views| table::leases(views))
}

/// Renders part of a longer list. YAML lists concatenate; JSON needs its brackets adjusted.
fn render_part(
    output: Output,
    views: &[LeaseView],
    is_first: bool,
    is_last: bool,
) -> Result<String, Failure> {
    let whole = output.render(&views, |_| String::new())?;
    Ok(match whole.strip_prefix("[\n").and_then(|rest| rest.strip_suffix("\n]")) {
        Some(rows) => {
            format!("{}{rows}{}", if is_first { "[\n" } else { "" }, if is_last { "\n]" } else { "," })
        }
        None => whole,
    })
}
