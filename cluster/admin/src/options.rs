//! The global options of admin commands, and the rendering that they control.

use std::time::Duration;

use clap::Args;
use comfy_table::Table;
use leasehold_client::json::Timed;
use leasehold_common::exit::Failure;
use leasehold_common::format::Output;
use leasehold_common::table::{brief_text, details};
use leasehold_config::{format_duration, parse_duration};
use leasehold_store_formats::wall_clock::WallClock;
use prost::Message;
use serde::Serialize;

use crate::connection::StoreArguments;
use crate::filter::RowFilter;
use crate::resources::Selection;

/// Each round costs the leader a read.
const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// The options that every admin command accepts.
#[derive(Args, Debug)]
#[command(next_help_heading = "Output options")]
pub(crate) struct GlobalOptions {
    /// Output format.
    #[arg(long, global = true, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
    /// Show internal details in tables, such as epochs, ranges and log indexes.
    #[arg(long, global = true)]
    pub(crate) wide: bool,
    #[command(flatten)]
    pub(crate) filter: RowFilter,
    #[command(flatten)]
    pub(crate) selection: Selection,
    /// Repeat the command every 2s, or at the given interval (--watch=10s).
    ///
    /// Works with commands that show current state, such as `status`, `pools` and `events`.
    #[arg(long, global = true, value_name = "DURATION", value_parser = parse_interval)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "2s")]
    pub(crate) watch: Option<Duration>,
    /// Read one node's local state, which may be out of date but needs no quorum.
    #[arg(long, global = true)]
    pub(crate) stale: bool,
    #[command(flatten)]
    pub(crate) store: StoreArguments,
}

impl GlobalOptions {
    /// Renders a result in the selected format. Lists must already be filtered.
    pub(crate) fn render<V: Serialize>(
        &self,
        view: &V,
        table: impl FnOnce(&V) -> String,
    ) -> Result<String, Failure> {
        match self.watch {
            None => self.output.render(view, table),
            Some(_) => self.output.render_item(view, table),
        }
    }

    /// How many of a list's first rows are enough for [`Self::render_rows`]. `None` if it needs all.
    pub(crate) fn rows_needed(&self) -> Option<usize> {
        if self.filter.is_empty() && self.selection.name().is_none() {
            self.selection.limit
        } else {
            None
        }
    }

    /// Filters a list and renders it, or the one row that `show` asks for.
    pub(crate) fn render_rows<R: Serialize>(
        &self,
        rows: impl IntoIterator<Item = R>,
        table: impl FnOnce(&[R]) -> String,
    ) -> Result<String, Failure> {
        let rows = rows.into_iter().filter(|row| self.selection.matches(row));
        let mut rows = self.filter.apply(rows)?;
        if self.selection.name().is_some() {
            return self.render(self.selection.only(&rows)?, |_| table(&rows));
        }

        rows.truncate(self.selection.limit.unwrap_or(usize::MAX));
        self.render(&rows, |rows| table(rows))
    }

    /// Like [`Self::render_rows`], for messages without cluster times.
    pub(crate) fn render_messages<M: Message + Clone>(
        &self,
        messages: &[M],
        table: impl FnOnce(&[M]) -> String,
    ) -> Result<String, Failure> {
        self.render_timed(messages, &WallClock::default(), table)
    }

    /// Like [`Self::render_rows`], for the messages of a response with this clock.
    pub(crate) fn render_timed<M: Message + Clone>(
        &self,
        messages: &[M],
        clock: &WallClock,
        table: impl FnOnce(&[M]) -> String,
    ) -> Result<String, Failure> {
        let rows = messages.iter().map(|message| Timed { message, clock });
        self.render_rows(rows, |rows| {
            table(&Vec::from_iter(rows.iter().map(|row| row.message.clone())))
        })
    }

    /// Lays out all columns for `show` or with `--wide`, and otherwise the first `brief`.
    pub(crate) fn layout(&self, table: &Table, brief: usize) -> String {
        match self.selection.name() {
            Some(_) => details(table),
            None => brief_text(table, brief, self.wide),
        }
    }
}

pub(crate) fn parse_interval(text: &str) -> Result<Duration, String> {
    let interval = parse_duration(text)?;
    if interval < INTERVAL_MIN {
        Err(format!(
            "the interval must be at least {}",
            format_duration(INTERVAL_MIN)
        ))
    } else {
        Ok(interval)
    }
}

/// Decides whether a command supports `--watch` and `--filter`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommandKind {
    /// Prints a list.
    List,
    /// Prints a list incrementally.
    Stream,
    /// Prints a single object.
    Show,
    /// Read-only, but not meant to be repeated.
    ReadOnce,
    /// May modify the cluster.
    Mutation,
}

impl CommandKind {
    /// Rejects `--watch` and `--filter` on commands that do not support them.
    pub(crate) fn check(self, global: &GlobalOptions) -> Result<(), Failure> {
        let problem = if global.watch.is_some() && !matches!(self, Self::List | Self::Show) {
            "--watch works only with commands that show current state, such as `status`, `pools` and \
             `events`"
        } else if !global.filter.is_empty() && !matches!(self, Self::List | Self::Stream) {
            "--filter works only with commands that print a list, such as `leases`, `pools` and `events`"
        } else if global.selection.limit.is_some() && self != Self::List {
            "--limit works only with `list`"
        } else {
            return Ok(());
        };
        Err(Failure::usage(format!("{problem}; remove the option")))
    }
}
