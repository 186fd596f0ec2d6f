//! All that was measured: by contestant and figure, one value for each round.

use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Debug, Serialize)]
pub(crate) struct Figures {
    /// When, on what and how they were measured.
    conditions: serde_json::Value,
    /// In the order in which they were first measured.
    contestants: Vec<Series>,
}

#[derive(Debug, Serialize)]
struct Series {
    name: String,
    rounds: BTreeMap<String, Vec<f64>>,
}

impl Figures {
    pub(crate) fn new(options: &crate::Options) -> Self {
        let read = |file| std::fs::read_to_string(file).unwrap_or_default();
        let processors = read("/proc/cpuinfo");
        let model =
            processors.lines().find_map(|line| Some(line.strip_prefix("model name")?.split_once(": ")?.1));
        let conditions = serde_json::json!({
            "unix_secs": std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs(),
            "version": env!("CARGO_PKG_VERSION"),
            "processor": model,
            "cores": std::thread::available_parallelism().ok(),
            "kernel": read("/proc/sys/kernel/osrelease").trim(),
            "options": options,
        });
        Self { conditions, contestants: Vec::new() }
    }

    pub(crate) fn note(&mut self, name: &str, figure: &str, value: f64) {
        if self.series(name).is_none() {
            self.contestants.push(Series { name: name.to_owned(), rounds: BTreeMap::new() });
        }
        for series in self.contestants.iter_mut().filter(|series| series.name == name) {
            series.rounds.entry(figure.to_owned()).or_default().push(value);
        }
    }

    fn series(&self, name: &str) -> Option<&Series> {
        self.contestants.iter().find(|series| series.name == name)
    }

    /// The contestants that have this figure.
    pub(crate) fn with(&self, figure: &str) -> Vec<&str> {
        let have = self.contestants.iter().filter(|series| series.rounds.contains_key(figure));
        have.map(|series| series.name.as_str()).collect()
    }

    /// How many rounds have measured this figure.
    pub(crate) fn rounds(&self, name: &str, figure: &str) -> usize {
        self.series(name).and_then(|series| series.rounds.get(figure)).map_or(0, Vec::len)
    }

    pub(crate) fn median(&self, name: &str, figure: &str) -> Option<f64> {
        let mut values = self.series(name)?.rounds.get(figure)?.clone();
        values.sort_by(f64::total_cmp);
        let last = values.len().checked_sub(1)?;
        Some(f64::midpoint(values[last / 2], values[last.div_ceil(2)]))
    }

    /// The median of one contestant, divided by that of another.
    pub(crate) fn ratio(&self, name: &str, other: &str, figure: &str) -> Option<f64> {
        Some(self.median(name, figure)? / self.median(other, figure)?)
    }
}
