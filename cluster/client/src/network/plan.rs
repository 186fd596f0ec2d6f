//! Plans a network change with a dry run on the store, and applies it.

use std::collections::BTreeMap;

use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::progress::with_spinner;
use leasehold_config::parser::{Checked, is_json};
use leasehold_config::{ConfigError, NetworkConfig, differences, resolve_against};
use leasehold_model::network::Network;
use leasehold_model::network::resolved_hosts;
use leasehold_proto::v1::{self, VersionOrigin};
use leasehold_store_core::machine::SOURCE_BYTES_MAX;
use prost::Message;
use serde::Deserialize;
use tokio::task::{JoinHandle, spawn_blocking};

use super::change::{NetworkChange, effects};
use super::edits::Edits;
use super::versions::{as_file, fetch_version, list_versions, require_valid};
use super::{joined, only, unserved};
use crate::hosts::waits;
use crate::json::Wire;
use crate::{AdminError, StoreAccess};

/// Fetches the active configuration, if any.
pub async fn active_network(access: &StoreAccess) -> Result<Option<v1::Network>, AdminError> {
    match fetch_version(access, 0, false).await {
        Err(AdminError::NotFound { .. }) => Ok(None),
        result => result.map(Some),
    }
}

/// Returns `None` if a change was aborted because the network is no longer the expected one.
pub fn unless_outdated<T>(result: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match result {
        Err(failure) if failure.code == Some(tonic::Code::Aborted.into()) => Ok(None),
        result => result.map(Some),
    }
}

/// A network that an operator wants to apply.
#[derive(Clone)]
pub struct Proposal<'a> {
    pub file: &'a Checked<NetworkConfig>,
    /// The text to store with the version.
    pub source: Vec<v1::SourceFile>,
    pub origin: VersionOrigin,
    /// The version that the author has seen and that must be active, or 0.
    pub expected_version: u64,
    /// The version that the file was fetched from, if it was.
    pub copy_of: Option<u64>,
    /// The [`printed_version`] of the file as its author sent it.
    pub printed_from: Option<u64>,
    /// Otherwise, planning fails unless the caller may apply the plan.
    pub is_dry_run: bool,
    /// Restricts the change to one relationship.
    pub only: Option<&'a str>,
    pub note: String,
}

/// A change that has been applied.
pub struct Applied {
    pub change: NetworkChange,
    /// Those of its warnings that the dry run did not return.
    pub late_warnings: Vec<String>,
    /// Pending reservation changes. `None` if no reservation changed or the query failed.
    pub waits: Option<Vec<Wire<v1::WaitInfo>>>,
}

pub struct Plan {
    /// The outcome of the dry run.
    pub change: NetworkChange,
    /// Set if clients would lose their leases, or if that cannot be ruled out.
    pub takes_leases: bool,
    request: v1::ApplyNetworkRequest,
    /// The addresses and prefixes of added, removed or changed hosts.
    reserved: Vec<v1::Prefix>,
    /// Whether the store must learn that this file has taken over the edits, even if nothing changes.
    adopts_edits: bool,
}

impl Plan {
    /// Builds the plan without changing anything.
    pub async fn new(access: &StoreAccess, proposal: Proposal<'_>) -> Result<Self, Failure> {
        let access = &access.sticky();
        with_spinner("waiting for the store", Self::dry_run(access, proposal)).await
    }

    async fn dry_run(access: &StoreAccess, proposal: Proposal<'_>) -> Result<Self, Failure> {
        let Proposal {
            file,
            source,
            expected_version,
            only,
            ..
        } = &proposal;
        let mut warnings = Vec::new();
        let mut source = v1::NetworkSource {
            version: 0,
            files: source.clone(),
        };
        if source.encoded_len() > SOURCE_BYTES_MAX {
            source.files.clear();
            let limit = SOURCE_BYTES_MAX >> 20;
            warnings.push(format!(
                "warning: the text exceeds {limit} MiB, so it is not stored for `network show --source`"
            ));
        }

        let active = active_network(access).await?;
        let based_on = active.as_ref().map_or(0, |network| network.version);
        let (unseen_edits, origin, adopts_edits) =
            compare_with_edits(access, &proposal, based_on).await?;
        let mut whole = file.config.to_wire_after(active.as_ref());
        warnings.extend(joined::keep(access, &mut whole, active.as_ref(), false).await?);
        let mut request = v1::ApplyNetworkRequest {
            network: None,
            expected_version: *expected_version,
            dry_run: true,
            note: proposal.note.clone(),
            source: source.files,
            refuse_lease_loss: false,
            origin: origin.into(),
            will_apply: !proposal.is_dry_run,
        };

        // The whole file counts, because `only` copies its global options into links, where they would hide an edit.
        let undone = match &active {
            Some(old) => undone_edits(access, &unseen_edits, old, &whole).await?,
            None => Vec::new(),
        };
        let left_out = match only {
            Some(name) => restrict(&mut request, name, active.as_ref(), whole)?,
            None => {
                request.network = Some(whole);
                Vec::new()
            }
        };

        let wanted = request.network.clone().unwrap_or_default();
        let old_hosts = active.as_ref().map(resolved_hosts).unwrap_or_default();
        let reserved = changed_reservations(&old_hosts, &resolved_hosts(&wanted));

        // In a large network, this takes as long as the dry run.
        let comparison = active.map(|old| spawn_blocking(move || Comparison::new(old, wanted)));
        let planned = access
            .call(async |mut store| store.apply_network(request.clone()).await)
            .await?;

        let mut plan = Self {
            change: NetworkChange {
                changed: !planned.unchanged || planned.source_changed,
                dry_run: true,
                version: planned.version,
                based_on,
                differences: None,
                effects: effects(&planned),
                warnings,
                disruptive: !planned.changes.is_empty() || !planned.renumbered.is_empty(),
                undone,
                left_out,
                files: None,
            },
            takes_leases: planned.takes_leases(),
            request,
            reserved,
            adopts_edits,
        };

        if planned.unchanged {
            plan.change.differences = Some(Vec::new());
        } else if let Some(comparison) = comparison
            && let Err(warning) = plan.compare(access, comparison).await
        {
            // Only a warning: the store has accepted the file, and its validation is authoritative.
            plan.change.warnings.push(warning);
            plan.takes_leases = true;
        }
        plan.change.disruptive |= plan.takes_leases;

        let unseen = unseen_frontends(access, file).await;
        let file_warnings = file.warnings.iter().chain(&unseen).map(ToString::to_string);
        plan.change.warnings.extend(planned.warnings);
        plan.change.warnings.extend(file_warnings);
        Ok(plan)
    }

    /// Adds the differences, and the effects that the store does not report. Fails with the text of a warning.
    async fn compare(
        &mut self,
        access: &StoreAccess,
        comparison: JoinHandle<Result<Comparison, Failure>>,
    ) -> Result<(), String> {
        let Comparison {
            old,
            new,
            differences,
        } = comparison
            .await
            .unwrap_or_else(|error| Err(Failure::other(error)))
            .map_err(|error| format!("cannot determine what will change: {error}"))?;
        self.change.differences = Some(differences);
        self.change.disruptive |= changes_server(&old, &new);

        let unserved = unserved::check(access, &old, &new).await.map_err(|error| {
            format!("cannot check whether all clients will have a running frontend: {error}")
        })?;
        self.takes_leases |= !unserved.is_empty();
        self.change.effects.extend(unserved);
        Ok(())
    }

    /// Applies the plan. Fails unless the version that it is based on is still active.
    pub async fn apply(
        self,
        access: &StoreAccess,
        refuse_lease_loss: bool,
    ) -> Result<Applied, Failure> {
        let mut change = self.change;
        change.dry_run = false;

        // A second request would only add a record to the audit log.
        if !change.changed && !self.adopts_edits {
            return Ok(Applied {
                change,
                late_warnings: Vec::new(),
                waits: None,
            });
        }

        let request = v1::ApplyNetworkRequest {
            dry_run: false,
            expected_version: change.based_on.max(self.request.expected_version),
            refuse_lease_loss,
            ..self.request
        };
        let response = access
            .call(async |mut store| store.apply_network(request.clone()).await)
            .await?;
        change.version = response.version;
        change.changed = !response.unchanged || response.source_changed;

        let mut late_warnings = response.warnings;
        late_warnings.retain(|warning| !change.warnings.contains(warning));
        change.warnings.extend_from_slice(&late_warnings);

        let waits = if self.reserved.is_empty() {
            None
        } else {
            waits::after_change(&access.sticky(), self.reserved).await
        };
        let pending = waits.as_deref().filter(|all| !all.is_empty());
        change.warnings.extend(pending.map(waits::summary));

        Ok(Applied {
            change,
            late_warnings,
            waits,
        })
    }
}

/// The active network and the one that would replace it.
struct Comparison {
    old: Network,
    new: Network,
    differences: Vec<String>,
}

impl Comparison {
    fn new(active: v1::Network, wanted: v1::Network) -> Result<Self, Failure> {
        let old = require_valid(Network::try_from(active))?;
        let new = require_valid(resolve_against(old.to_wire(), wanted))?;
        Ok(Self {
            differences: differences(&old, &new),
            old,
            new,
        })
    }
}

/// Returns the edits that the author has not seen, the origin to record, and whether that ends the protection of any
/// edit.
async fn compare_with_edits(
    access: &StoreAccess,
    proposal: &Proposal<'_>,
    active_version: u64,
) -> Result<(Edits, VersionOrigin, bool), AdminError> {
    if proposal.origin == VersionOrigin::Edit {
        return Ok((Edits::default(), proposal.origin, false));
    }

    let versions = list_versions(access, false).await?;
    let (mut edits, mut origin) = match proposal.copy_of {
        Some(_) => (Edits::all(&versions), VersionOrigin::Edit),
        None => (
            Edits::since_last_file(&versions, proposal.origin),
            proposal.origin,
        ),
    };

    // A part of a file does not take over the edits, and the rest of the file must be able to follow it.
    if proposal.only.is_some() {
        origin = VersionOrigin::Unspecified;
    }
    let adopts_edits = origin == VersionOrigin::File && !edits.is_empty();

    // A later number is from another cluster.
    let printed = proposal
        .printed_from
        .filter(|version| *version <= active_version);
    edits.forget_until(proposal.copy_of.or(printed).unwrap_or(0));
    edits.forget_until(proposal.expected_version);
    Ok((edits, origin, adopts_edits))
}

/// The version that a file names, if it was printed as JSON.
#[must_use]
pub fn printed_version(file: &Checked<NetworkConfig>) -> Option<u64> {
    #[derive(Deserialize)]
    struct Printed {
        version: u64,
    }

    let files = file.source.files();
    let (_, text) = files.first().filter(|(_, text)| is_json(text))?;
    let printed: Printed = serde_json::from_str(text).ok()?;
    Some(printed.version)
}

async fn undone_edits(
    access: &StoreAccess,
    edits: &Edits,
    active: &v1::Network,
    wanted: &v1::Network,
) -> Result<Vec<String>, Failure> {
    if edits.is_empty() {
        return Ok(Vec::new());
    }

    // If the new configuration is invalid, the store reports the error.
    let Ok(new) = resolve_against(active, wanted.clone()) else {
        return Ok(Vec::new());
    };
    let old = require_valid(Network::from_wire(active))?;
    edits.undone_by(access, &old, &new).await
}

/// Restricts `request` to one relationship's part of `whole`. Returns the changes that are left out.
fn restrict(
    request: &mut v1::ApplyNetworkRequest,
    name: &str,
    active: Option<&v1::Network>,
    whole: v1::Network,
) -> Result<Vec<String>, Failure> {
    let refused =
        |why: String| Failure::new(ExitKind::Configuration, format!("--only {name}: {why}"));
    let old = active.ok_or_else(|| {
        refused("there is no network configuration yet; apply the whole file".into())
    })?;
    let part = only::merge(name, &as_file(old)?.config.to_wire(), &whole).map_err(refused)?;

    // If the merged configuration is invalid, the store reports the error.
    let left_out = match (
        resolve_against(old, part.clone()),
        resolve_against(old, whole),
    ) {
        (Ok(part), Ok(whole)) => differences(&part, &whole),
        _ => Vec::new(),
    };

    request.network = Some(part);
    // The file does not describe the merged configuration.
    request.source.clear();
    request.note = format!("{} (only {name})", request.note)
        .trim_start()
        .to_owned();
    Ok(left_out)
}

fn changed_reservations(old: &[v1::Host], new: &[v1::Host]) -> Vec<v1::Prefix> {
    let only_in = |one: &[v1::Host], other: &[v1::Host]| -> Vec<v1::Prefix> {
        let other: BTreeMap<_, _> = other.iter().map(|host| (&host.name, host)).collect();
        one.iter()
            .filter(|host| other.get(&host.name) != Some(host))
            .flat_map(|host| host.fixed.iter().chain(&host.resolved).cloned())
            .collect()
    };
    [only_in(old, new), only_in(new, old)].concat()
}

/// Whether a relationship gets another server DUID, so that its clients have to find the server again.
fn changes_server(old: &Network, new: &Network) -> bool {
    let duids: BTreeMap<_, _> = old
        .relationships
        .iter()
        .map(|r| (&r.name, &r.server_duid))
        .collect();
    new.relationships.iter().any(|r| {
        duids
            .get(&r.name)
            .is_some_and(|duid| **duid != r.server_duid)
    })
}

/// Warns about configured frontends that have never connected. Empty if the query fails.
async fn unseen_frontends(access: &StoreAccess, file: &Checked<NetworkConfig>) -> Vec<ConfigError> {
    let request = v1::ListFrontendsRequest {
        stale: false,
        latest: false,
    };
    let Ok(response) = access
        .call(async |mut store| store.list_frontends(request).await)
        .await
    else {
        return Vec::new();
    };

    // The list includes frontends that are configured but have no session yet.
    let seen = response
        .frontends
        .into_iter()
        .filter(|frontend| frontend.epoch != 0)
        .map(|frontend| frontend.name)
        .collect();
    file.unseen_frontends(&seen)
}
