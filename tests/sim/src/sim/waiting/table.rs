//! The longest waits of many runs, by kind of fault.

use super::Waits;
use super::plans::FaultKind;
use crate::sim::clock::{Nanos, secs};
use std::collections::BTreeMap;
use std::fmt;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Row {
    /// The longest wait of each kind, with the limit in the run that had it.
    longest: [(Nanos, Nanos); 3],
    closed: usize,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WaitTable(BTreeMap<FaultKind, Row>);

impl WaitTable {
    pub(super) fn of_run(
        kind: FaultKind,
        waits: [Nanos; 3],
        limits: [Nanos; 3],
        closed: usize,
    ) -> Self {
        Self(
            [(
                kind,
                Row {
                    longest: std::array::from_fn(|i| (waits[i], limits[i])),
                    closed,
                },
            )]
            .into(),
        )
    }

    /// Adds other runs.
    pub fn add(&mut self, other: &Self) {
        for (kind, theirs) in &other.0 {
            let row = self.0.entry(*kind).or_default();
            row.longest = std::array::from_fn(|i| row.longest[i].max(theirs.longest[i]));
            row.closed = row.closed.max(theirs.closed);
        }
    }
}

impl fmt::Display for WaitTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return Ok(());
        }
        let [unused, ended, unserved] = Waits::NAMES;
        writeln!(
            f,
            "  {:<24}{unused:>17}{ended:>17}{unserved:>17}{:>18}",
            "longest wait (limit)", "closed addresses"
        )?;
        for (kind, row) in &self.0 {
            let cell = |(wait, limit): (Nanos, Nanos)| {
                format!("{} s ({})", wait / secs(1), limit / secs(1))
            };
            let name = format!("{kind:?}");
            let [unused, ended, unserved] = row.longest.map(cell);
            writeln!(
                f,
                "  {name:<24}{unused:>17}{ended:>17}{unserved:>17}{:>18}",
                row.closed
            )?;
        }
        Ok(())
    }
}
