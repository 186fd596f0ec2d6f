//! `leasehold links`: lists the links with their usage and state.

use comfy_table::Table;
use leasehold_client::StoreAccess;
use leasehold_client::links::{fetch, fetch_named, require};
use leasehold_client::model::Link;
use leasehold_client::view::label;
use leasehold_common::exit::Failure;
use leasehold_common::output::sanitize;
use leasehold_common::table::{dash_if_empty, table};

use crate::options::GlobalOptions;

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    names: Option<&str>,
) -> Result<String, Failure> {
    if let Some(names) = names {
        require(access, global.stale, names).await?;
    }

    let links = match global.selection.name().or(names) {
        Some(names) => fetch_named(access, global.stale, names).await?,
        None => fetch(access, global.stale, None).await?,
    };
    let mut links = Vec::from_iter(links.into_values());
    links.sort_by_cached_key(|link| natural_key(&link.name));
    global.render_rows(links, |links| global.layout(&rows(links), usize::MAX))
}

/// Sorts `vlan11` before `vlan109`, by putting the length of each number before it.
fn natural_key(name: &str) -> Vec<(usize, Vec<u8>)> {
    let runs = name
        .as_bytes()
        .chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());

    let mut key = Vec::new();
    for run in runs {
        let rank = if run[0].is_ascii_digit() {
            run.len()
        } else {
            usize::MAX
        };
        key.push((rank, run.to_vec()));
    }
    key
}

fn rows(links: &[Link]) -> Table {
    let mut rows = table([
        "link",
        "state",
        "usage",
        "in use",
        "prefixes",
        "pools",
        "description",
    ]);
    for link in links {
        rows.add_row([
            link.name.clone(),
            label(&link.state),
            format!("{}%", link.usage_percent),
            link.in_use.to_string(),
            dash_if_empty(&link.prefixes.join(" ")),
            dash_if_empty(&link.pools.join(" ")),
            sanitize(&dash_if_empty(&link.description)),
        ]);
    }
    rows
}

#[cfg(test)]
mod tests {
    #[test]
    fn numbers_in_names_sort_by_value() {
        let mut names = ["vlan109", "wan", "vlan11-b", "vlan11", "10g", "vlan2"];
        names.sort_by_key(|name| super::natural_key(name));
        assert_eq!(
            names,
            ["10g", "vlan2", "vlan11", "vlan11-b", "vlan109", "wan"]
        );
    }
}
