//! `hosts import --sync`: tracks which of the source's hosts the file lacks, and decides whether they may be removed.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use leasehold_common::exit::Failure;
use leasehold_common::output::LISTED_MAX;
use leasehold_config::HostNotation;
use leasehold_model::host::Host;
use leasehold_model::network::Network;
use leasehold_proto::types::FrontendId;
use leasehold_proto::v1;
use leasehold_proto_grpc::digest::host_digest;
use schemars::JsonSchema;
use serde::Serialize;

use super::csv_file::{HostReader, cells, titles};
use super::list::for_each;
use super::mentions::{self, Mark};
use super::merge;
use super::plan::Plan;
use super::row::Row;
use crate::StoreAccess;

/// How many of a source's hosts one import may remove without confirmation.
fn removals_max(total: usize) -> usize {
    (total / 10).clamp(5, 1000)
}

pub struct SyncOptions {
    pub source: String,
    /// Whether a row may replace a host that does not belong to the source.
    pub adopt: bool,
    /// Releases held removals if there are exactly this many, so a number left in a script cannot confirm all imports.
    pub confirm_removals: Option<usize>,
    /// How the caller's user sets `confirm_removals` to a number, for the message about held removals.
    pub confirmation_syntax: fn(usize) -> String,
}

/// Why removals are held back.
#[derive(Debug, thiserror::Error)]
pub(super) enum Doubt {
    #[error("some rows were refused")]
    RowsRefused,
    #[error("the file is one page of a longer listing")]
    Page,
    #[error("line {0} ends without a line break, so the file may have been cut")]
    Cut(usize),
    #[error("line {0} was skipped and has fewer cells than the header")]
    ShortRow(usize),
    #[error("line {0} has `#N/A` and fewer addresses than before, so a formula may have failed")]
    FailedFormula(usize),
    #[error(
        "host `{name}`, its client or its address still appears in text that was not read as its reservation{place}"
    )]
    StillNamed { name: String, place: String },
    #[error("one import may remove at most {max} of the source's {total} hosts")]
    TooMany { max: usize, total: usize },
}

/// Removals that were not made, because there are too many or the file may be damaged.
#[derive(Serialize, JsonSchema)]
pub struct HeldRemovals {
    /// The number with which to confirm them.
    count: usize,
    /// `rows_refused`, `incomplete`, `still_named` or `too_many`.
    code: &'static str,
    /// The reason, and what to do.
    pub message: String,
    /// Up to 10,000 of the hosts.
    pub(super) names: Vec<String>,
}

impl HeldRemovals {
    /// `None` if there is nothing to hold. `remedy` is given the number of removals.
    pub(super) fn new<'n>(
        doubt: &Doubt,
        names: impl Iterator<Item = &'n String>,
        remedy: impl FnOnce(usize) -> String,
    ) -> Option<Self> {
        let names = BTreeSet::from_iter(names);
        let count = names.len();
        let subject = match count {
            0 => return None,
            1 => "1 removal was".to_owned(),
            _ => format!("{count} removals were"),
        };

        let remedy = remedy(count);
        let code = match doubt {
            Doubt::RowsRefused => "rows_refused",
            Doubt::Page | Doubt::Cut(_) | Doubt::ShortRow(_) | Doubt::FailedFormula(_) => {
                "incomplete"
            }
            Doubt::StillNamed { .. } => "still_named",
            Doubt::TooMany { .. } => "too_many",
        };

        Some(Self {
            count,
            code,
            message: format!("{subject} held back, because {doubt}; {remedy}"),
            names: names.into_iter().take(LISTED_MAX).cloned().collect(),
        })
    }
}

/// What storing a row would do to the source's host of the same name.
pub(super) enum Effect {
    Update,
    /// It would have fewer addresses, which counts as a removal.
    Reduce,
}

pub(super) struct Inventory<'a> {
    options: &'a SyncOptions,
    notation: HostNotation,
    /// The number of the source's hosts before the import.
    total: usize,
    /// The source's hosts that no row has named yet.
    pub(super) absent: BTreeMap<String, Host>,
    /// The source's hosts whose rows have fewer addresses.
    pub(super) reduced: BTreeMap<String, Host>,
    /// The lines of those rows.
    reduced_lines: BTreeSet<usize>,
    /// Once the file has been read, the names of `absent` by client and by main identifier.
    renamable: Option<HashMap<Vec<u8>, String>>,
    /// The clients and addresses of the rows.
    listed: HashSet<Mark>,
    /// Set if the last row has no line break but ends like its stored host. Many programs write such files.
    is_last_row_whole: bool,
}

impl<'a> Inventory<'a> {
    pub(super) async fn load(
        access: &StoreAccess,
        options: &'a SyncOptions,
        notation: HostNotation,
    ) -> Result<Self, Failure> {
        FrontendId::new(&options.source)
            .map_err(|error| Failure::usage(format!("--sync: {error}")))?;

        let mut inventory = Self {
            options,
            notation,
            total: 0,
            absent: BTreeMap::new(),
            reduced: BTreeMap::new(),
            reduced_lines: BTreeSet::new(),
            listed: HashSet::new(),
            is_last_row_whole: false,
            renamable: None,
        };

        let visit = |info: v1::HostInfo| {
            if info.source() == "store"
                && let Some(host) = info.host
                && host.inventory == options.source
                && let Ok(stored) = Host::try_from(&host)
            {
                inventory.absent.insert(host.name, stored);
            }
            true
        };
        for_each(access, v1::ListHostsRequest::default(), visit).await?;

        inventory.total = inventory.absent.len();
        Ok(inventory)
    }

    /// Whether it is too early to tell if a row with a new name renames a host.
    pub(super) fn is_too_early_for_renames(&self) -> bool {
        self.renamable.is_none() && !self.absent.is_empty()
    }

    /// Called once every row with a known name has been claimed.
    pub(super) fn find_renamable(&mut self, network: &Network) {
        let renamable = self.renamable.insert(HashMap::new());
        for (name, host) in &self.absent {
            let host = v1::Host::from(host);
            renamable.insert(merge::client(&host, Some(network)), name.clone());
            renamable
                .entry(merge::main_identifier(&host))
                .or_insert_with(|| name.clone());
        }
    }

    /// The host that a row with a new name renames.
    pub(super) fn renamed_by(&self, host: &v1::Host, network: &Network) -> Option<v1::Host> {
        let renamable = self.renamable.as_ref()?;
        let client = merge::client(host, Some(network));
        let name = renamable
            .get(&client)
            .or_else(|| renamable.get(&merge::main_identifier(host)))?;

        let old = v1::Host::from(self.absent.get(name)?);
        merge::is_part_of(&client, &merge::client(&old, Some(network))).then_some(old)
    }

    /// Marks a row's host as the source's. Fails if it would replace another host, or was cut short.
    pub(super) fn claim(&mut self, row: &mut Row, checked: &Host) -> Result<Effect, String> {
        let stored = row.stored.as_deref();
        if let Some(other) = stored.map(|host| &host.inventory)
            && *other != self.options.source
            && !self.options.adopt
        {
            let owner = if other.is_empty() {
                "was not added by --sync".to_owned()
            } else {
                format!("belongs to `{other}`")
            };
            return Err(format!(
                "a host with this name exists and {owner}; rename the row, or use --adopt"
            ));
        }

        row.host.inventory.clone_from(&self.options.source);
        self.listed.extend(mentions::clients(checked));
        self.listed.extend(mentions::addresses(checked));

        self.absent.remove(&row.host.name);
        let own = stored.filter(|host| host.inventory == self.options.source);
        let Some(Ok(old)) = own.map(Host::try_from) else {
            return Ok(Effect::Update);
        };
        if !row.open_columns.is_empty() {
            self.check_end(&old, checked, &row.open_columns)?;
        }
        if checked.fixed.len() < old.fixed.len() {
            self.reduced.insert(row.host.name.clone(), old);
            self.reduced_lines.extend(row.line);
            return Ok(Effect::Reduce);
        }
        Ok(Effect::Update)
    }

    /// Compares the end of the file with the stored host, since half an address is often a valid address.
    fn check_end(
        &mut self,
        old: &Host,
        new: &Host,
        columns: &[Option<&str>],
    ) -> Result<(), String> {
        let old = cells(&self.notation, old.into());
        let new = cells(&self.notation, new.into());
        for (at, key) in titles().into_iter().enumerate() {
            if old[at] == new[at] {
                self.is_last_row_whole |= columns == [Some(key)];
            } else if columns.contains(&Some(key)) && old[at].starts_with(&new[at]) {
                return Err(format!(
                    "the file ends before `{key}` is complete; export it again, or add a line break if the row is right"
                ));
            }
        }
        Ok(())
    }

    /// The digests of hosts that are to be removed, as they were when the import started.
    pub(super) fn digests(&self, names: &[String]) -> Vec<Vec<u8>> {
        let hosts = names
            .iter()
            .map(|name| self.absent.get(name).map(v1::Host::from));
        hosts.map(|host| host_digest(host.as_ref())).collect()
    }

    /// The removals of a plan, if they need a confirmation that was not given. `reader` has read all of `text`.
    pub(super) fn review(
        &self,
        plan: &Plan,
        reader: &HostReader<'_>,
        text: &str,
    ) -> Option<HeldRemovals> {
        let total = self.total;
        let max = removals_max(total);
        let doubt = match self.find_damage(plan, reader, text) {
            Some(doubt) => doubt,
            None if plan.lost().count() > max => Doubt::TooMany { max, total },
            None => return None,
        };

        let remedy = |count: usize| {
            let confirmation = (self.options.confirmation_syntax)(count);
            format!("check the export, and if it is right, use {confirmation}")
        };
        HeldRemovals::new(&doubt, plan.lost_or_renamed(), remedy)
            .filter(|held| Some(held.count) != self.options.confirm_removals)
    }

    fn find_damage(&self, plan: &Plan, reader: &HostReader<'_>, text: &str) -> Option<Doubt> {
        if reader.is_page() {
            return Some(Doubt::Page);
        }
        if let Some(line) = reader.short_line.or(reader.last_short_line) {
            return Some(Doubt::ShortRow(line));
        }
        if let Some(line) = reader.open_line
            && !self.is_last_row_whole
        {
            return Some(Doubt::Cut(line));
        }

        // Elsewhere `#N/A` means an empty cell, since hosts without an IPv6 address commonly have it.
        for (number, line) in (1..).zip(text.lines()) {
            if self.reduced_lines.contains(&number) && line.contains("#N/A") {
                return Some(Doubt::FailedFormula(number));
            }
        }

        let lost = Vec::from_iter(
            plan.lost()
                .filter_map(|name| self.absent.get(name).or(self.reduced.get(name))),
        );
        let (host, line) = mentions::find(&lost, text, &reader.leftovers, &self.listed)?;
        Some(Doubt::StillNamed {
            name: host.name.to_string(),
            place: line
                .map(|line| format!(" (see line {line})"))
                .unwrap_or_default(),
        })
    }
}
