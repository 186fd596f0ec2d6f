//! A snapshot of metrics and its encoding for Prometheus.

use std::fmt;
use std::time::Duration;

use leasehold_proto::histogram::{BUCKETS_US, Histogram};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

pub(crate) trait GaugeValue {
    fn to_f64(self) -> f64;
}

macro_rules! impl_gauge_value {
    ($($kind:ty),+) => {$(
        impl GaugeValue for $kind {
            fn to_f64(self) -> f64 {
                self as f64
            }
        }
    )+};
}
impl_gauge_value!(i32, u64, u128, usize);

impl GaugeValue for bool {
    fn to_f64(self) -> f64 {
        self.into()
    }
}

impl GaugeValue for Duration {
    fn to_f64(self) -> f64 {
        if self == Self::MAX {
            f64::INFINITY
        } else {
            self.as_secs_f64()
        }
    }
}

type Labels = Vec<(&'static str, String)>;

#[derive(Debug)]
enum Samples {
    Counters(Vec<(Labels, u64)>),
    Gauges(Vec<(Labels, f64)>),
    Histogram(Histogram),
}

/// Metrics with their names and help texts. Names get the prefix `leasehold_`, and counters the suffix `_total`.
#[derive(Debug, Default)]
pub(crate) struct MetricSet(Vec<(&'static str, &'static str, Samples)>);

fn labels<const N: usize>(names: [&'static str; N], values: [&str; N]) -> Labels {
    names.into_iter().zip(values.map(str::to_owned)).collect()
}

impl MetricSet {
    pub(super) fn counter(&mut self, name: &'static str, help: &'static str, count: u64) {
        self.counters(name, help, [], [([], count)]);
    }

    pub(super) fn counters<'v, const N: usize>(
        &mut self,
        name: &'static str,
        help: &'static str,
        names: [&'static str; N],
        rows: impl IntoIterator<Item = ([&'v str; N], u64)>,
    ) {
        let rows = rows
            .into_iter()
            .map(|(values, count)| (labels(names, values), count));
        self.0.push((name, help, Samples::Counters(rows.collect())));
    }

    pub(super) fn gauge(&mut self, name: &'static str, help: &'static str, value: impl GaugeValue) {
        self.gauges(name, help, [], [([], value)]);
    }

    pub(super) fn gauges<'v, const N: usize>(
        &mut self,
        name: &'static str,
        help: &'static str,
        names: [&'static str; N],
        rows: impl IntoIterator<Item = ([&'v str; N], impl GaugeValue)>,
    ) {
        let rows = rows
            .into_iter()
            .map(|(values, value)| (labels(names, values), value.to_f64()));
        self.0.push((name, help, Samples::Gauges(rows.collect())));
    }

    pub(super) fn histogram(
        &mut self,
        name: &'static str,
        help: &'static str,
        histogram: &Histogram,
    ) {
        self.0
            .push((name, help, Samples::Histogram(histogram.clone())));
    }

    /// Encodes the metrics as OpenMetrics text.
    pub(super) fn text(self) -> String {
        let mut registry = Registry::with_prefix("leasehold");
        registry.register_collector(Box::new(self));
        let mut text = String::new();
        // Writing into a String cannot fail.
        let _ = prometheus_client::encoding::text::encode(&mut text, &registry);
        text
    }
}

fn encode_rows<V>(
    family: &mut MetricEncoder<'_>,
    rows: &[(Labels, V)],
    encode: impl Fn(&mut MetricEncoder<'_>, &V) -> fmt::Result,
) -> fmt::Result {
    for (labels, value) in rows {
        if labels.is_empty() {
            encode(family, value)?;
        } else {
            encode(&mut family.encode_family(labels)?, value)?;
        }
    }
    Ok(())
}

impl Collector for MetricSet {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for (name, help, samples) in &self.0 {
            match samples {
                Samples::Counters(rows) => {
                    let mut family =
                        encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
                    encode_rows(&mut family, rows, |row, count| {
                        row.encode_counter::<NoLabelSet, _, u64>(count, None)
                    })?;
                }
                Samples::Gauges(rows) => {
                    let mut family =
                        encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
                    encode_rows(&mut family, rows, |row, value| row.encode_gauge(value))?;
                }
                Samples::Histogram(Histogram { counts, sum }) => {
                    let bounds = BUCKETS_US
                        .iter()
                        .map(|us| Duration::from_micros(*us).as_secs_f64())
                        .chain([f64::MAX]);
                    let buckets: Vec<(f64, u64)> = bounds.zip(*counts).collect();
                    let mut family =
                        encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
                    family.encode_histogram::<NoLabelSet>(
                        sum.as_secs_f64(),
                        counts.iter().sum(),
                        &buckets,
                        None,
                    )?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_escaped_and_unlimited_is_infinity() {
        let mut metrics = MetricSet::default();
        metrics.gauges(
            "left_seconds",
            "Left",
            ["pool"],
            [(["a\"} 1\nb\\"], Duration::MAX)],
        );
        metrics.counter("things", "Things", 7);
        let text = metrics.text();
        assert!(
            text.contains("\nleasehold_left_seconds{pool=\"a\\\"} 1\\nb\\\\\"} inf\n"),
            "{text}"
        );
        assert!(
            text.ends_with("\nleasehold_things_total 7\n# EOF\n"),
            "{text}"
        );
    }
}
