//! The metrics reference, from what running processes serve at `/metrics`.

use std::collections::BTreeSet;

use leasehold_frontend_core::codec::Discard;

use super::{heading, row, table};

/// A table row for each metric that has a sample.
fn rows(served: &str) -> BTreeSet<String> {
    let after = |prefix: &str| served.lines().find_map(|line| line.strip_prefix(prefix));
    let families = served
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    let describe = |(name, kind): (&str, &str)| {
        after(name)?;
        let help = after(&format!("# HELP {name} ")).unwrap();
        let name = if kind == "counter" {
            format!("{name}_total")
        } else {
            name.to_owned()
        };
        let pairs = after(&format!("{name}{{"))
            .into_iter()
            .flat_map(|labels| labels.split(','));
        let labels: Vec<_> = pairs
            .map(|pair| format!("`{}`", pair.split('=').next().unwrap()))
            .collect();
        Some(row(&[&format!("`{name}`"), kind, &labels.join(", "), help]))
    };
    families.filter_map(describe).collect()
}

/// The page, from the metrics of a leader, a follower and a frontend.
pub(crate) fn page(served: &[String; 3]) -> String {
    let [leader, follower, frontend] = served.each_ref().map(|served| rows(served));
    let mut page = heading(
        "Metrics",
        "`/metrics` and tests/tests/integration/reference/metrics.md",
    ) + include_str!("metrics.md");
    for (placeholder, rows) in [
        ("{common}", &frontend & &follower),
        ("{frontend}", &frontend - &follower),
        ("{store}", &follower - &frontend),
        ("{leader}", &leader - &follower),
    ] {
        let text = table(&["Name", "Type", "Labels", "Description"]) + &String::from_iter(rows);
        page = page.replace(placeholder, text.trim());
    }
    page += &table(&["Value", "Meaning"]);
    page.extend(
        Discard::ALL
            .iter()
            .map(|reason| row(&[&format!("`{}`", reason.name()), &reason.to_string()])),
    );
    page
}
