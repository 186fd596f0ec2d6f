//! The results of adding, changing and removing hosts.

use leasehold_common::output;
use leasehold_model::host::Host;
use leasehold_model::network::Network;
use leasehold_proto::v1::{self, HostChange};
use schemars::JsonSchema;
use serde::Serialize;

use super::row::duid_warning;
use super::waits;
use crate::StoreAccess;
use crate::json::Wire;
use crate::view::non_empty;

/// The accumulated results of a command.
#[derive(Default, Serialize)]
pub struct Changes {
    /// The name of the host, if the command chose it.
    #[serde(skip_serializing_if = "Option::is_none")]
    host: Option<String>,
    pub added: u64,
    pub changed: u64,
    pub unchanged: u64,
    pub removed: u64,
    pub skipped: u64,
    pub refused: Vec<Refusal>,
    /// Includes the rows that `refused` omits in a very large import.
    pub refused_count: usize,
    /// `None` if the store could not be queried.
    waits: Option<Vec<Wire<v1::WaitInfo>>>,
    #[serde(skip)]
    pub(super) waiting: Vec<v1::Prefix>,
}

/// A row or host that was refused.
#[derive(Serialize, JsonSchema)]
pub struct Refusal {
    pub(super) line: Option<usize>,
    name: Option<String>,
    pub reason: String,
}

impl Refusal {
    pub(super) fn new(line: Option<usize>, name: &str, reason: &str) -> Self {
        Self {
            line,
            name: non_empty(&output::brief(name)),
            reason: output::brief(reason),
        }
    }

    pub fn text(&self) -> String {
        self.name.as_ref().map_or_else(
            || self.reason.clone(),
            |name| format!("{name}: {}", self.reason),
        )
    }
}

impl Changes {
    /// For a change to one host, which the summary then names.
    pub fn for_host(name: String) -> Self {
        Self {
            host: Some(name),
            ..Self::default()
        }
    }

    /// Counts the results, and returns the items that were refused, each with the reason.
    pub(super) fn count<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        response: v1::ChangeHostsAnswer,
    ) -> Vec<(T, String)> {
        self.waiting.extend(response.waiting);

        let mut refused = Vec::new();
        for (item, result) in items.into_iter().zip(response.results) {
            match result.change() {
                HostChange::Added => self.added += 1,
                HostChange::Changed => self.changed += 1,
                HostChange::Unchanged => self.unchanged += 1,
                HostChange::Removed => self.removed += 1,
                HostChange::Refused | HostChange::Unspecified => {
                    refused.push((item, result.refusal))
                }
            }
        }
        refused
    }

    /// Counts the results for the hosts with these names, and records the refusals.
    pub fn record(&mut self, names: &[String], response: v1::ChangeHostsAnswer) {
        for (name, reason) in self.count(names, response) {
            self.refused.push(Refusal::new(None, name, &reason));
            self.refused_count += 1;
        }
    }

    pub async fn fetch_waits(&mut self, access: &StoreAccess) {
        self.waits = waits::after_change(access, std::mem::take(&mut self.waiting)).await;
    }

    pub fn accepted(&self) -> u64 {
        self.added + self.changed + self.unchanged + self.removed
    }

    pub fn summary(&self) -> String {
        let counts = [
            (self.added, "added"),
            (self.changed, "changed"),
            (self.unchanged, "unchanged"),
            (self.removed, "removed"),
            (self.skipped, "skipped"),
            (self.refused_count as u64, "refused"),
        ];
        let counts: Vec<String> = counts
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, what)| format!("{count} {what}"))
            .collect();

        let subject = self
            .host
            .as_ref()
            .map_or_else(|| "Hosts".to_owned(), |name| format!("Host {name}"));

        match &self.waits {
            _ if counts.is_empty() => "The file contains no host reservations.".to_owned(),
            Some(waits) if self.accepted() > 0 => {
                format!(
                    "{subject}: {}.\n{}",
                    counts.join(", "),
                    waits::summary(waits)
                )
            }
            _ => format!("{subject}: {}.", counts.join(", ")),
        }
    }
}

/// Likely mistakes in a host that the store has accepted.
pub async fn host_warnings(access: &StoreAccess, host: &v1::Host) -> Vec<String> {
    let mut warnings = Vec::from_iter(duid_warning(host));
    if host.hostname.contains('.')
        && let Ok(wire) = access
            .call(async |mut store| store.show_network(v1::ShowNetworkRequest::default()).await)
            .await
        && let (Ok(network), Ok(host)) = (Network::from_wire(&wire), Host::try_from(host))
        && let Some(problem) = network.hostname_problem(&host)
    {
        warnings.push(format!("host {}: {problem}", host.name));
    }
    warnings
}
