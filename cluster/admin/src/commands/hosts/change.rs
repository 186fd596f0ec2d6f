//! Adds and removes hosts, and reports the results.

use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::format::Output;
use leasehold_common::output;
use leasehold_common::progress::Counter;
use leasehold_proto::host::Host;
use leasehold_proto::network::Network;
use leasehold_proto::v1::{self, HostChange};
use leasehold_store_core::machine::HOSTS_PER_COMMAND;
use schemars::JsonSchema;
use serde::Serialize;

use super::row::duid_warning;
use super::waits::{self, WaitView};
use crate::client::StoreAccess;
use crate::options::GlobalOptions;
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
    waits: Option<Vec<WaitView>>,
    #[serde(skip)]
    waiting: Vec<v1::Prefix>,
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
        Self { line, name: non_empty(&output::brief(name)), reason: output::brief(reason) }
    }

    pub(super) fn text(&self) -> String {
        self.name.as_ref().map_or_else(|| self.reason.clone(), |name| format!("{name}: {}", self.reason))
    }
}

impl Changes {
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
                HostChange::Refused | HostChange::Unspecified => refused.push((item, result.refusal)),
            }
        }
        refused
    }

    fn record(&mut self, names: &[String], response: v1::ChangeHostsAnswer) {
        for (name, reason) in self.count(names, response) {
            self.refused.push(Refusal::new(None, name, &reason));
            self.refused_count += 1;
        }
    }

    pub(super) async fn fetch_waits(&mut self, access: &StoreAccess) {
        self.waits = waits::after_change(access, std::mem::take(&mut self.waiting)).await;
    }

    pub(super) fn accepted(&self) -> u64 {
        self.added + self.changed + self.unchanged + self.removed
    }

    pub(super) fn summary(&self) -> String {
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
        let subject = self.host.as_ref().map_or_else(|| "Hosts".to_owned(), |name| format!("Host {name}"));
        match &self.waits {
            _ if counts.is_empty() => "The file contains no host reservations.".to_owned(),
            Some(waits) if self.accepted() > 0 => {
                format!("{subject}: {}.\n{}", counts.join(", "), waits::summary(waits))
            }
            _ => format!("{subject}: {}.", counts.join(", ")),
        }
    }

    /// Returns the text to print. If a host was refused, prints the text here and fails with the reasons.
    async fn finish(mut self, global: &GlobalOptions, access: &StoreAccess) -> Result<String, Failure> {
        self.fetch_waits(access).await;
        let text = global.render(&self, Self::summary)?;
        if self.refused.is_empty() {
            return Ok(text);
        }
        if self.accepted() > 0 || global.output != Output::Table {
            output::print(text)?;
        }
        let lines: Vec<String> = self.refused.iter().map(Refusal::text).collect();
        Err(Failure::new(ExitKind::Refused, lines.join("\n")))
    }
}

pub(super) async fn add(
    global: &GlobalOptions,
    access: &StoreAccess,
    host: v1::Host,
    replace: bool,
    refuse_lease_loss: bool,
) -> Result<String, Failure> {
    let mut changes = Changes::default();
    let request = || v1::PutHostsRequest {
        hosts: vec![host.clone()],
        replace,
        refuse_lease_loss,
        ..Default::default()
    };
    let response = access.call(async |mut store| store.put_hosts(request()).await).await?;
    changes.record(std::slice::from_ref(&host.name), response);
    if changes.accepted() > 0 {
        for warning in host_warnings(access, &host).await {
            output::eprint(format_args!("warning: {warning}"));
        }
    }
    changes.finish(global, access).await
}

/// Reports the result of a change to one host.
pub(crate) async fn report(
    global: &GlobalOptions,
    access: &StoreAccess,
    name: String,
    response: v1::ChangeHostsAnswer,
) -> Result<String, Failure> {
    let mut changes = Changes { host: Some(name.clone()), ..Changes::default() };
    changes.record(&[name], response);
    changes.finish(global, access).await
}

/// Likely mistakes in a host that the store has accepted.
pub async fn host_warnings(access: &StoreAccess, host: &v1::Host) -> Vec<String> {
    let mut warnings = Vec::from_iter(duid_warning(host));
    if host.hostname.contains('.')
        && let Ok(wire) =
            access.call(async |mut store| store.show_network(v1::ShowNetworkRequest::default()).await).await
        && let (Ok(network), Ok(host)) = (Network::from_wire(&wire), Host::try_from(host))
        && let Some(problem) = network.hostname_problem(&host)
    {
        warnings.push(format!("host {}: {problem}", host.name));
    }
    warnings
}

pub(super) async fn remove(
    global: &GlobalOptions,
    access: &StoreAccess,
    names: &[String],
) -> Result<String, Failure> {
    let mut changes = Changes::default();
    let counter = Counter::new("hosts removed");
    for names in names.chunks(HOSTS_PER_COMMAND) {
        counter.set(changes.removed);
        let response = access
            .call(async |mut store| {
                store
                    .remove_hosts(v1::RemoveHostsRequest { names: names.to_vec(), ..Default::default() })
                    .await
            })
            .await?;
        changes.record(names, response);
    }
    drop(counter);
    changes.finish(global, access).await
}
