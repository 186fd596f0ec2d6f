//! Renders the medians as SVG bar charts.

use crate::metrics::Metrics;
use crate::tables::format_number;

const LABELS_WIDTH: f64 = 250.0;
const BARS_WIDTH: f64 = 400.0;
const ROW_HEIGHT: u32 = 26;

/// The file name and chart for each metric that was measured.
pub(crate) fn all(metrics: &Metrics) -> impl Iterator<Item = (&'static str, String)> {
    let charts = [
        (
            "bench-exchanges.svg",
            "New leases per second, four messages each",
            "exchanges.per_second",
        ),
        (
            "bench-renewals.svg",
            "Renewals per second",
            "renewals.per_second",
        ),
    ];
    charts
        .into_iter()
        .filter_map(|(file, title, metric)| Some((file, chart(metrics, title, metric)?)))
}

fn chart(metrics: &Metrics, title: &str, metric: &str) -> Option<String> {
    let names = metrics.contestants_with(metric).into_iter();
    let mut bars: Vec<(&str, f64)> = names
        .filter_map(|name| Some((name, metrics.median(name, metric)?)))
        .collect();
    bars.sort_by(|one, other| other.1.total_cmp(&one.1));
    let longest = bars.first()?.1;

    let mut shapes = String::new();
    let mut top = ROW_HEIGHT + 12;
    for (name, value) in bars {
        let width = value / longest * BARS_WIDTH;
        let line = top + 14;
        let colour = if name.starts_with("Leasehold") {
            "#1f6feb"
        } else {
            "#8c959f"
        };
        let name = name.replace('&', "&amp;").replace('<', "&lt;");
        shapes += &format!(
            "<text x='{}' y='{line}' text-anchor='end'>{name}</text>\
             <rect x='{LABELS_WIDTH}' y='{top}' width='{width:.1}' height='18' fill='{colour}'/>\
             <text x='{:.1}' y='{line}'>{}</text>\n",
            LABELS_WIDTH - 8.0,
            LABELS_WIDTH + width + 6.0,
            format_number(Some(value)),
        );
        top += ROW_HEIGHT;
    }

    Some(format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='730' height='{}' role='img' font-family='sans-serif' font-size='13'>\n\
         <title>{title}</title><rect width='100%' height='100%' fill='#fff'/>\n\
         <text x='12' y='22' font-weight='bold'>{title}</text>\n{shapes}</svg>\n",
        top + 6
    ))
}
