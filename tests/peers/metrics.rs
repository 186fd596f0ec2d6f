//! Benchmark results: one value per contestant, metric and round.

use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Debug, Serialize)]
pub(crate) struct Metrics {
    /// The time, hardware and options of the run.
    conditions: serde_json::Value,
    /// In the order in which they were first measured.
    contestants: Vec<Series>,
}

#[derive(Debug, Serialize)]
struct Series {
    name: String,
    rounds: BTreeMap<String, Vec<f64>>,
}

impl Metrics {
    pub(crate) fn new(options: &crate::Options) -> Self {
        let read = |file| std::fs::read_to_string(file).unwrap_or_default();
        let processors = read("/proc/cpuinfo");
        let model = processors
            .lines()
            .find_map(|line| Some(line.strip_prefix("model name")?.split_once(": ")?.1));
        let conditions = serde_json::json!({
            "unix_secs": std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs(),
            "version": env!("CARGO_PKG_VERSION"),
            "kea": crate::kea::version().ok(),
            "processor": model,
            "cores": std::thread::available_parallelism().ok(),
            "kernel": read("/proc/sys/kernel/osrelease").trim(),
            "options": options,
        });
        Self {
            conditions,
            contestants: Vec::new(),
        }
    }

    pub(crate) fn record(&mut self, name: &str, metric: &str, value: f64) {
        if self.series(name).is_none() {
            self.contestants.push(Series {
                name: name.to_owned(),
                rounds: BTreeMap::new(),
            });
        }
        for series in self
            .contestants
            .iter_mut()
            .filter(|series| series.name == name)
        {
            series
                .rounds
                .entry(metric.to_owned())
                .or_default()
                .push(value);
        }
    }

    fn series(&self, name: &str) -> Option<&Series> {
        self.contestants.iter().find(|series| series.name == name)
    }

    /// The contestants with results for this metric.
    pub(crate) fn contestants_with(&self, metric: &str) -> Vec<&str> {
        let matching = self
            .contestants
            .iter()
            .filter(|series| series.rounds.contains_key(metric));
        matching.map(|series| series.name.as_str()).collect()
    }

    /// The number of rounds that measured this metric.
    pub(crate) fn rounds(&self, name: &str, metric: &str) -> usize {
        self.series(name)
            .and_then(|series| series.rounds.get(metric))
            .map_or(0, Vec::len)
    }

    pub(crate) fn median(&self, name: &str, metric: &str) -> Option<f64> {
        let mut values = self.series(name)?.rounds.get(metric)?.clone();
        values.sort_by(f64::total_cmp);
        let last = values.len().checked_sub(1)?;
        Some(f64::midpoint(values[last / 2], values[last.div_ceil(2)]))
    }

    /// The median of one contestant, divided by that of another.
    pub(crate) fn ratio(&self, name: &str, other: &str, metric: &str) -> Option<f64> {
        Some(self.median(name, metric)? / self.median(other, metric)?)
    }
}
