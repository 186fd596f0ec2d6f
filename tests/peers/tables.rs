//! The medians as tables in Markdown.

use crate::contestant::Contestant;
use crate::figures::Figures;

pub(crate) fn all(figures: &Figures) -> String {
    let tables = [
        of_load(figures, "exchanges", "new leases, four messages each"),
        of_load(figures, "renewals", "renewals"),
        of_load(figures, "light", "new leases at half of Kea's rate"),
        of_perfdhcp(figures),
        of_cores(figures),
        of_scale(figures),
        ratios(figures),
        table(&["figure", "goal", "measured", "verdict"], crate::goals::rows(figures)),
    ];
    tables.into_iter().flatten().collect::<Vec<_>>().join("\n")
}

/// Three digits that count, and commas between thousands. Nothing for a figure that was not measured.
pub(crate) fn number(value: Option<f64>) -> String {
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

fn table(head: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> Option<String> {
    let rows: String = rows.into_iter().map(|cells| format!("| {} |\n", cells.join(" | "))).collect();
    (!rows.is_empty()).then(|| format!("| {} |\n|{}\n{rows}", head.join(" | "), " --- |".repeat(head.len())))
}

fn of_load(figures: &Figures, load: &str, title: &str) -> Option<String> {
    let rate = format!("{load}.per_second");
    let row = |name: &str| {
        let of = |figure: &str| figures.median(name, &format!("{load}.{figure}"));
        let against_kea = figures.ratio(name, Contestant::Kea.name(), &rate);
        let values = [
            of("per_second"),
            against_kea,
            of("cpu_us"),
            of("frontends_cpu_us"),
            of("stores_cpu_us"),
            of("p50_ms"),
            of("p99_ms"),
        ];
        [name.to_owned()].into_iter().chain(values.map(number)).collect()
    };
    let head = [
        title,
        "a second",
        "× Kea",
        "CPU each, µs",
        "of it frontends",
        "of it store nodes",
        "p50, ms",
        "p99, ms",
    ];
    // Whoever kept the light load's pace only in its fastest rounds would be flattered by their median.
    let in_all_rounds =
        |name: &&str| figures.rounds(name, &rate) == figures.rounds(name, "exchanges.per_second");
    table(&head, figures.with(&rate).into_iter().filter(in_all_rounds).map(row))
}

fn of_perfdhcp(figures: &Figures) -> Option<String> {
    let rate = "perfdhcp.per_second";
    let row = |name: &str| {
        let values = [figures.median(name, "exchanges.per_second"), figures.median(name, rate)];
        [name.to_owned()].into_iter().chain(values.map(number)).collect()
    };
    table(
        &["new leases by perfdhcp", "offered a second", "given a second"],
        figures.with(rate).into_iter().map(row),
    )
}

fn of_cores(figures: &Figures) -> Option<String> {
    let rate = "burst.per_second";
    let row = |name: &str| {
        let values = [figures.median(name, rate), figures.ratio(name, &crate::cores::name(0), rate)];
        [name.to_owned()].into_iter().chain(values.map(number)).collect()
    };
    table(&["a burst of Solicits", "answers a second", "ratio"], figures.with(rate).into_iter().map(row))
}

fn of_scale(figures: &Figures) -> Option<String> {
    const ROWS: [(&str, &str); 13] = [
        ("leases", "scale.leases"),
        ("CPU for a new lease in an empty cluster, µs", "few.cpu_us"),
        ("CPU for a new lease after all these, µs", "many.cpu_us"),
        ("memory of the frontend, MiB", "scale.frontend_mib"),
        ("that is for each lease, octets", "scale.frontend_octets_a_lease"),
        ("for each further lease, octets", "scale.frontend_octets_a_further_lease"),
        ("memory of the largest store node, MiB", "scale.store_mib"),
        ("that is for each lease, octets", "scale.store_octets_a_lease"),
        ("for each further lease, octets", "scale.store_octets_a_further_lease"),
        ("a fresh frontend gives its first lease after, s", "scale.fresh_frontend_first_lease_s"),
        ("it has loaded all leases after, s", "scale.fresh_frontend_loaded_s"),
        ("all processes killed and started: first lease after, s", "scale.restart_first_lease_s"),
        ("updates that three nodes commit in a second", "scale.committed_per_second"),
    ];
    let names = figures.with("scale.leases");
    let row = |(what, figure): (&str, &str)| {
        [what.to_owned()]
            .into_iter()
            .chain(names.iter().map(|name| number(figures.median(name, figure))))
            .collect()
    };
    table(&[&["at scale"], &names[..]].concat(), ROWS.into_iter().filter(|_| !names.is_empty()).map(row))
}

/// Each way to run Leasehold against the Kea that is nearest to it.
fn ratios(figures: &Figures) -> Option<String> {
    let pairs = [
        (Contestant::Leasehold, Contestant::Kea),
        (Contestant::LeaseholdPair, Contestant::KeaPair),
        (Contestant::LeaseholdCommitWait, Contestant::KeaPair),
        (Contestant::LeaseholdCommitWait, Contestant::KeaPostgresql),
    ];
    let row = |(ours, theirs): (Contestant, Contestant)| {
        let ratio = |figure| figures.ratio(ours.name(), theirs.name(), figure);
        let (new, renewals) = (ratio("exchanges.per_second")?, ratio("renewals.per_second"));
        Some(vec![ours.name().to_owned(), theirs.name().to_owned(), number(Some(new)), number(renewals)])
    };
    table(&["ratio of", "to", "new leases", "renewals"], pairs.into_iter().filter_map(row))
}
