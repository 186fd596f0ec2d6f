//! Plans a network change with a dry run on the store, and applies it.

use std::collections::BTreeMap;

use leasehold_common::exit::{ExitKind, Failure};
use leasehold_config::parser::Checked;
use leasehold_config::{ConfigError, NetworkConfig, compare, differences, resolve_against};
use leasehold_model::network::Network;
use leasehold_model::network::resolved_hosts;
use leasehold_proto::v1;
use leasehold_store_core::machine::SOURCE_BYTES_MAX;
use prost::Message;

use super::versions::{as_file, fetch_version, require_valid};
use super::view::AppliedView;
use super::{joined, only, unserved};
use crate::hosts::waits;
use crate::{AdminError, StoreAccess};

const OLD_LEADER_WARNING: &str = "warning: the store's leader runs release 0.1.0, which ignores unknown keys and \
    assigns new addresses to the clients of any pool that is renamed, moved or resized. Finish the \
    upgrade first";

/// Fetches the active configuration, if any.
pub async fn active_network(access: &StoreAccess) -> Result<Option<v1::Network>, AdminError> {
    match fetch_version(access, 0, false).await {
        Err(AdminError::NotFound { .. }) => Ok(None),
        result => result.map(Some),
    }
}

pub struct Plan {
    pub change: AppliedView,
    pub warnings: Vec<String>,
    pub file_warnings: Vec<ConfigError>,
    /// Set if clients would lose their leases or their server, or if that cannot be ruled out.
    pub is_disruptive: bool,
    /// The version being replaced; 0 if there is none.
    pub based_on: u64,
    request: v1::ApplyNetworkRequest,
    /// The addresses and prefixes of added, removed or changed hosts.
    reserved: Vec<v1::Prefix>,
}

impl Plan {
    /// Builds the plan without changing anything. `only` restricts it to one relationship.
    pub async fn new(
        access: &StoreAccess,
        file: &Checked<NetworkConfig>,
        source: Vec<v1::SourceFile>,
        expected_version: u64,
        only: Option<&str>,
        note: String,
    ) -> Result<Self, Failure> {
        let mut warnings = Vec::new();
        let mut source = v1::NetworkSource {
            version: 0,
            files: source,
        };
        if source.encoded_len() > SOURCE_BYTES_MAX {
            source.files.clear();
            let limit = SOURCE_BYTES_MAX >> 20;
            warnings.push(format!(
                "warning: the text exceeds {limit} MiB, so it is not stored for `network show --source`"
            ));
        }

        let active = active_network(access).await?;
        let mut whole = file.config.to_wire_after(active.as_ref());
        warnings.extend(joined::keep(access, &mut whole, active.as_ref(), false).await?);
        let mut request = v1::ApplyNetworkRequest {
            network: Some(whole.clone()),
            expected_version,
            dry_run: true,
            note,
            source: source.files,
            refuse_lease_loss: false,
        };

        let left_out = match only {
            Some(name) => restrict(&mut request, name, active.as_ref(), whole)?,
            None => Vec::new(),
        };

        let wanted = request.network.clone().unwrap_or_default();
        let old_hosts = active.as_ref().map(resolved_hosts).unwrap_or_default();
        let reserved = changed_reservations(&old_hosts, &resolved_hosts(&wanted));

        let planned = access
            .call(async |mut store| store.apply_network(request.clone()).await)
            .await?;

        // Only a leader of release 0.1.0 leaves `counts_changes` unset.
        if !planned.counts_changes && wanted.classes.iter().any(|class| !class.test.is_empty()) {
            let message =
                "the leader runs release 0.1.0, which drops class `test` keys; upgrade it first";
            return Err(Failure::new(ExitKind::Refused, message));
        }

        let mut change = AppliedView {
            left_out,
            ..AppliedView::new(&planned, true)
        };
        let mut is_disruptive = !planned.changes.is_empty();
        let mut is_uncertain = false;
        if planned.unchanged {
            change.differences = Some(Vec::new());
        } else if let Some(old) = &active {
            let new = require_valid(resolve_against(old, wanted));
            match require_valid(Network::from_wire(old)).and_then(|old| Ok((old, new?))) {
                Ok((old, new)) => {
                    change.details = compare(&old, &new);
                    change.differences = Some(
                        change
                            .details
                            .iter()
                            .map(|found| found.text.clone())
                            .collect(),
                    );
                    match unserved::check(access, &old, &new).await {
                        Ok(lines) => change.unserved = lines,
                        Err(error) => {
                            warnings.push(format!(
                                "cannot check whether all clients will have a running frontend: {error}"
                            ));
                            is_uncertain = true;
                        }
                    }
                    is_disruptive |= changes_server(&old, &new);
                }
                // Only a warning: the store has accepted the file, and its validation is authoritative.
                Err(error) => {
                    warnings.push(format!("cannot determine what will change: {error}"));
                    is_uncertain = true;
                }
            }
        }

        if !planned.counts_changes
            && change
                .differences
                .as_ref()
                .is_some_and(|lines| !lines.is_empty())
        {
            warnings.push(OLD_LEADER_WARNING.to_owned());
            is_uncertain = true;
        }

        is_disruptive |= !planned.renumbered.is_empty();
        change.takes_leases = planned.takes_leases.unwrap_or(is_disruptive)
            || is_uncertain
            || !change.unserved.is_empty();
        is_disruptive |= change.takes_leases;

        warnings.extend(planned.warnings);
        let file_warnings = [file.warnings.clone(), unseen_frontends(access, file).await].concat();
        let based_on = active.map_or(0, |network| network.version);
        Ok(Self {
            change,
            warnings,
            file_warnings,
            is_disruptive,
            based_on,
            request,
            reserved,
        })
    }

    /// Applies the plan. If `confirmed_version` is set, fails unless that version is still active.
    pub async fn apply(
        self,
        access: &StoreAccess,
        confirmed_version: Option<u64>,
        refuse_lease_loss: bool,
    ) -> Result<AppliedView, Failure> {
        // A second request would only add a record to the audit log.
        if !self.change.is_changed() {
            return Ok(AppliedView {
                dry_run: false,
                ..self.change
            });
        }

        let expected_version = confirmed_version.unwrap_or(self.request.expected_version);
        let request = v1::ApplyNetworkRequest {
            dry_run: false,
            expected_version,
            refuse_lease_loss,
            ..self.request
        };
        let response = access
            .call(async |mut store| store.apply_network(request.clone()).await)
            .await?;
        let v1::ApplyNetworkAnswer {
            version,
            unchanged,
            source_changed,
            mut warnings,
            ..
        } = response;

        warnings.retain(|warning| !self.warnings.contains(warning));
        let mut change = AppliedView {
            version,
            unchanged,
            source_changed,
            late_warnings: warnings,
            dry_run: false,
            ..self.change
        };

        if !self.reserved.is_empty() {
            change.waits = waits::after_change(&access.sticky(), self.reserved).await;
        }
        Ok(change)
    }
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

    // The rest of the configuration was copied from this version, so it must still be active.
    if request.expected_version == 0 {
        request.expected_version = old.version;
    }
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
