//! A change of the network that the store has checked: what it would do, and doing it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use leasehold_proto::network::Network;
use leasehold_proto::v1;

use super::view::AppliedView;
use super::{as_file, only, understood, unserved, version_of};
use crate::admin::connect::{AdminError, StoreAccess};
use crate::admin::hosts::waits;
use crate::config::{Checked, ConfigError, NetworkConfig, differences, in_place_of};
use crate::exit::{ExitKind, Failure};

const OLD_LEADER: &str = "warning: the store's leader runs release 0.1.0, which ignores unknown keys and \
    assigns new addresses to the clients of any pool that is renamed, moved or resized. Finish the \
    upgrade first";

/// The network in force, if there is one. Waits a moment for a leader: a site's first network is applied just after its
/// nodes were started.
pub(in crate::admin) async fn in_force(access: &StoreAccess) -> Result<Option<v1::Network>, AdminError> {
    const LEADER_WITHIN: Duration = Duration::from_secs(5);
    let began = Instant::now();
    loop {
        match version_of(access, 0, false).await {
            Ok(network) => return Ok(Some(network)),
            Err(AdminError::NotFound { .. }) => return Ok(None),
            Err(AdminError::Unable { .. }) if began.elapsed() < LEADER_WITHIN => {}
            Err(error) => return Err(error),
        }
        tokio::time::sleep(LEADER_WITHIN / 25).await;
    }
}

pub(in crate::admin) struct Plan {
    pub(in crate::admin) change: AppliedView,
    pub(in crate::admin) warnings: Vec<String>,
    pub(in crate::admin) file_warnings: Vec<ConfigError>,
    /// Whether clients lose their leases or their server, or whether that cannot be ruled out.
    pub(in crate::admin) is_felt: bool,
    /// The version that is changed; 0 if there is none.
    pub(in crate::admin) based_on: u64,
    request: v1::ApplyNetworkRequest,
    /// The addresses and prefixes of the hosts that come, go or change.
    reserved: Vec<v1::Prefix>,
}

impl Plan {
    /// Changes nothing. `only` names the one relationship that is taken from the file.
    pub(in crate::admin) async fn make(
        access: &StoreAccess,
        file: &Checked<NetworkConfig>,
        expected_version: u64,
        only: Option<&str>,
        note: String,
    ) -> Result<Self, Failure> {
        let mut request = v1::ApplyNetworkRequest {
            network: Some(file.config.to_wire()),
            expected_version,
            dry_run: true,
            note,
        };
        let in_force = in_force(access).await?;
        let mut left_out = Vec::new();
        if let Some(name) = only {
            let refused =
                |why: String| Failure::new(ExitKind::Configuration, format!("--only {name}: {why}"));
            let old = in_force.as_ref().ok_or_else(|| {
                refused("there is no network configuration yet; apply the whole file".into())
            })?;
            let part =
                only::part(name, &as_file(old)?.config.to_wire(), &file.config.to_wire()).map_err(refused)?;
            // If the part is not consistent, the store says why.
            if let (Ok(part), Ok(whole)) =
                (in_place_of(old, part.clone()), in_place_of(old, file.config.to_wire()))
            {
                left_out = differences(&part, &whole);
            }
            request.network = Some(part);
            request.note = format!("{} (only {name})", request.note).trim_start().to_owned();
            // Everything outside the part was copied from this version, so it must still be in force.
            if expected_version == 0 {
                request.expected_version = old.version;
            }
        }
        let wanted = request.network.clone().unwrap_or_default();
        let reserved = changed_reservations(in_force.as_ref().map_or(&[], |old| &old.hosts), &wanted.hosts);
        let planned = access.call(async |mut store| store.apply_network(request.clone()).await).await?;
        if !planned.counts_changes && wanted.classes.iter().any(|class| !class.test.is_empty()) {
            let message = "the leader runs release 0.1.0, which drops class `test` keys; upgrade it first";
            return Err(Failure::new(ExitKind::Refused, message));
        }
        let mut change = AppliedView { left_out, ..AppliedView::of(&planned, true) };
        let mut warnings = Vec::new();
        let mut is_felt = !planned.changes.is_empty();
        if let Some(old) = &in_force {
            let new = understood(in_place_of(old, wanted));
            match understood(Network::from_wire(old)).and_then(|old| Ok((old, new?))) {
                Ok((old, new)) => {
                    change.differences = Some(differences(&old, &new));
                    match unserved::ask(access, &old, &new).await {
                        Ok(lines) => change.unserved = lines,
                        Err(error) => {
                            warnings.push(format!(
                                "cannot check whether all clients will have a running frontend: {error}"
                            ));
                            is_felt = true;
                        }
                    }
                    is_felt |= changes_server(&old, &new) || !change.unserved.is_empty();
                }
                // The store has accepted the file, and its check is the one that counts.
                Err(error) => {
                    warnings.push(format!("cannot determine what will change: {error}"));
                    is_felt = true;
                }
            }
        }
        if !planned.counts_changes && change.differences.as_ref().is_some_and(|lines| !lines.is_empty()) {
            warnings.push(OLD_LEADER.to_owned());
            is_felt = true;
        }
        warnings.extend(planned.warnings);
        let file_warnings = [file.warnings.clone(), unseen_frontends(access, file).await].concat();
        let based_on = in_force.map_or(0, |network| network.version);
        Ok(Self { change, warnings, file_warnings, is_felt, based_on, request, reserved })
    }

    /// Puts it in force. If a person has agreed to a change of one version, no other version is changed.
    pub(in crate::admin) async fn carry_out(
        self,
        access: &StoreAccess,
        agreed_to: Option<u64>,
    ) -> Result<AppliedView, Failure> {
        let expected_version = agreed_to.unwrap_or(self.request.expected_version);
        let request = v1::ApplyNetworkRequest { dry_run: false, expected_version, ..self.request };
        let answer = access.call(async |mut store| store.apply_network(request.clone()).await).await?;
        let mut change = AppliedView { version: answer.version, dry_run: false, ..self.change };
        if !self.reserved.is_empty() {
            change.waits = waits::after_change(&access.staying(), self.reserved).await;
        }
        Ok(change)
    }
}

fn changed_reservations(old: &[v1::Host], new: &[v1::Host]) -> Vec<v1::Prefix> {
    let only_in = |one: &[v1::Host], other: &[v1::Host]| -> Vec<v1::Prefix> {
        let other: BTreeMap<_, _> = other.iter().map(|host| (&host.name, host)).collect();
        one.iter()
            .filter(|host| other.get(&host.name) != Some(host))
            .flat_map(|host| host.fixed.clone())
            .collect()
    };
    [only_in(old, new), only_in(new, old)].concat()
}

/// Whether a relationship gets another server DUID, so that its clients have to find the server again.
fn changes_server(old: &Network, new: &Network) -> bool {
    let duids: BTreeMap<_, _> = old.relationships.iter().map(|r| (&r.name, &r.server_duid)).collect();
    new.relationships.iter().any(|r| duids.get(&r.name).is_some_and(|duid| **duid != r.server_duid))
}

/// Warnings about frontends that a network names and the store has not seen yet. None if the store cannot be asked.
async fn unseen_frontends(access: &StoreAccess, file: &Checked<NetworkConfig>) -> Vec<ConfigError> {
    let request = v1::ListFrontendsRequest { stale: false };
    let answer = access.call(async |mut store| store.list_frontends(request).await).await;
    // The store also lists frontends that it knows from the network alone. They have no session yet.
    let has_come = |frontend: &v1::FrontendInfo| frontend.epoch != 0;
    let seen = answer.map(|answer| answer.frontends.into_iter().filter(has_come).map(|f| f.name).collect());
    seen.map(|seen| file.unseen_frontends(&seen)).unwrap_or_default()
}
