//! Renders the medians as Markdown tables.

use crate::contestant::Contestant;
use crate::metrics::Metrics;

pub(crate) fn all(metrics: &Metrics) -> String {
    let tables = [
        load_table(metrics, "at_100", "100 new leases per second"),
        load_table(metrics, "at_500", "500 new leases per second"),
        load_table(metrics, "exchanges", "new leases, four messages each"),
        load_table(metrics, "renewals", "renewals"),
        load_table(metrics, "light", "new leases at half of Kea's rate"),
        perfdhcp_table(metrics),
        cores_table(metrics),
        crash_table(metrics),
        scale_table(metrics),
    ];
    tables.into_iter().flatten().collect::<Vec<_>>().join("\n")
}

/// Formats with three significant digits and thousands separators. `None` becomes an empty string.
pub(crate) fn format_number(value: Option<f64>) -> String {
    match value {
        None => String::new(),
        Some(value) if value < 10.0 => format!("{value:.2}"),
        Some(value) if value < 100.0 => format!("{value:.1}"),
        Some(value) => {
            let step = 10_f64.powf(value.log10().floor() - 2.0);
            let mut text = format!("{:.0}", (value / step).round() * step);
            for at in (1..text.len()).rev().skip(2).step_by(3) {
                text.insert(at, ',');
            }
            text
        }
    }
}

pub(crate) fn table(head: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> Option<String> {
    let rows: String = rows
        .into_iter()
        .map(|cells| format!("| {} |\n", cells.join(" | ")))
        .collect();
    (!rows.is_empty()).then(|| {
        format!(
            "| {} |\n|{}\n{rows}",
            head.join(" | "),
            " --- |".repeat(head.len())
        )
    })
}

fn load_table(metrics: &Metrics, load: &str, title: &str) -> Option<String> {
    let rate = format!("{load}.per_second");
    let row = |name: &str| {
        let median = |metric: &str| metrics.median(name, &format!("{load}.{metric}"));
        let against_kea = metrics.ratio(name, Contestant::Kea.name(), &rate);
        let values = [
            median("per_second"),
            against_kea,
            median("cpu_us"),
            median("frontends_cpu_us"),
            median("stores_cpu_us"),
            median("p50_ms"),
            median("p99_ms"),
        ];
        [name.to_owned()]
            .into_iter()
            .chain(values.map(format_number))
            .collect()
    };
    let head = [
        title,
        "a second",
        "× Kea",
        "CPU each, µs",
        "of which frontends",
        "of which store nodes",
        "p50, ms",
        "p99, ms",
    ];
    // Omit servers that sustained the light load only in their fastest rounds, whose median would be biased.
    let in_all_rounds =
        |name: &&str| metrics.rounds(name, &rate) == metrics.rounds(name, "exchanges.per_second");
    table(
        &head,
        metrics
            .contestants_with(&rate)
            .into_iter()
            .filter(in_all_rounds)
            .map(row),
    )
}

fn perfdhcp_table(metrics: &Metrics) -> Option<String> {
    let rate = "perfdhcp.per_second";
    let row = |name: &str| {
        let values = [
            metrics.median(name, "exchanges.per_second"),
            metrics.median(name, rate),
            metrics.median(name, "perfdhcp.cpu_us"),
        ];
        [name.to_owned()]
            .into_iter()
            .chain(values.map(format_number))
            .collect()
    };
    table(
        &[
            "new leases by perfdhcp",
            "offered per second",
            "assigned per second",
            "CPU each at 80% of that, µs",
        ],
        metrics.contestants_with(rate).into_iter().map(row),
    )
}

fn cores_table(metrics: &Metrics) -> Option<String> {
    let rate = "burst.per_second";
    let row = |name: &str| {
        let values = [
            metrics.median(name, rate),
            metrics.ratio(name, &crate::cores::name(0), rate),
        ];
        [name.to_owned()]
            .into_iter()
            .chain(values.map(format_number))
            .collect()
    };
    table(
        &["a burst of Solicits", "answers per second", "ratio"],
        metrics.contestants_with(rate).into_iter().map(row),
    )
}

fn crash_table(metrics: &Metrics) -> Option<String> {
    let rows = crate::crash::RATES.into_iter().flat_map(|rate| {
        metrics
            .contestants_with(&format!("crash_{rate}.kept"))
            .into_iter()
            .map(move |name| {
                let values = ["per_second", "unreported", "kept"]
                    .map(|metric| metrics.median(name, &format!("crash_{rate}.{metric}")));
                [name.to_owned()]
                    .into_iter()
                    .chain(values.map(format_number))
                    .collect()
            })
    });
    table(
        &[
            "a frontend is killed",
            "new leases per second",
            "unreported",
            "kept by their clients",
        ],
        rows,
    )
}

fn scale_table(metrics: &Metrics) -> Option<String> {
    const ROWS: [(&str, &str); 16] = [
        ("leases", "scale.leases"),
        ("assigned per second", "scale.fill_per_second"),
        ("memory of the frontend, MiB", "scale.frontend_mib"),
        ("memory of the largest store node, MiB", "scale.store_mib"),
        (
            "new frontend: time to first lease, s",
            "scale.fresh_frontend_first_lease_s",
        ),
        (
            "new frontend: time to load all leases, s",
            "scale.fresh_frontend_loaded_s",
        ),
        (
            "full restart: time to first lease, s",
            "scale.restart_first_lease_s",
        ),
        (
            "updates committed per second by three nodes",
            "scale.committed_per_second",
        ),
        ("backup, s", "scale.backup_s"),
        ("backup, MiB", "scale.backup_mib"),
        (
            "backup: longest wait of a client, ms",
            "scale.backup_wait_ms",
        ),
        ("replacing a node, s", "scale.replacement_s"),
        (
            "replacing a node: longest wait of a client, ms",
            "scale.replacement_wait_ms",
        ),
        ("a million hosts: frontend, MiB", "hosts.frontend_mib"),
        ("a million hosts: store node, MiB", "hosts.store_mib"),
        (
            "CPU per new lease with the history, × without",
            "history.new",
        ),
    ];
    let rows = ROWS
        .into_iter()
        .filter(|(_, metric)| !metrics.contestants_with(metric).is_empty());
    let names = metrics.contestants_with(rows.clone().next()?.1);
    let row = |(what, metric): (&str, &str)| {
        [what.to_owned()]
            .into_iter()
            .chain(
                names
                    .iter()
                    .map(|name| format_number(metrics.median(name, metric))),
            )
            .collect()
    };
    table(&[&["at scale"], &names[..]].concat(), rows.map(row))
}
