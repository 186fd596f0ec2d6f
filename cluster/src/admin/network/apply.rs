//! Applies a network file: has the store check it, prints what changes, and asks first if clients would notice.

use std::collections::BTreeMap;

use std::time::{Duration, Instant};

use leasehold_proto::network::Network;
use leasehold_proto::v1;

use super::view::{self, AppliedView};
use super::{ApplyOptions, only, other, understood, unserved, version_of, wrong_file};
use crate::admin::connect::{AdminError, StoreAccess};
use crate::admin::hosts::waits;
use crate::admin::{AdminCommand, print};
use crate::config::{Checked, ConfigError, NetworkConfig, differences, in_place_of, network_toml};
use crate::exit::{ExitKind, Failure};
use crate::output;

const OLD_LEADER: &str = "warning: the store's leader runs the first release. It gives other addresses to the clients of \
    a pool that is renamed, moved or cut anew, and ignores keys that it does not know. Finish the upgrade first";

/// The network in force, if there is one. Waits a moment for a leader: a site's first network is applied just after its
/// nodes were started.
async fn in_force(access: &StoreAccess) -> Result<Option<v1::Network>, AdminError> {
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

/// Prints what a file changes, then applies it.
pub(super) async fn apply(
    command: &AdminCommand,
    access: &StoreAccess,
    file: &Checked<NetworkConfig>,
    how: &ApplyOptions,
    note: String,
) -> Result<String, Failure> {
    let mut request = v1::ApplyNetworkRequest {
        network: Some(file.config.to_wire()),
        expected_version: how.expected_version,
        dry_run: true,
        note,
    };
    let in_force = in_force(access).await?;
    let mut left_out = Vec::new();
    if let Some(name) = &how.only {
        let refused = |why: String| Failure::new(ExitKind::Configuration, format!("--only {name}: {why}"));
        let old = in_force
            .as_ref()
            .ok_or_else(|| refused("no network is in force yet: apply the whole file".into()))?;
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
        if how.expected_version == 0 {
            request.expected_version = old.version;
        }
    }
    let wanted = request.network.clone().unwrap_or_default();
    let reserved = changed_reservations(in_force.as_ref().map_or(&[], |old| &old.hosts), &wanted.hosts);
    let planned = access.call(async |mut store| store.apply_network(request.clone()).await).await?;
    if !planned.counts_changes && wanted.classes.iter().any(|class| !class.test.is_empty()) {
        let message =
            "the leader runs the first release, which would drop the `test` of a class: upgrade it first";
        return Err(Failure::new(ExitKind::Refused, message));
    }
    let mut change = AppliedView { left_out, ..AppliedView::of(&planned, how.dry_run) };
    let mut is_felt = !planned.changes.is_empty();
    if let Some(old) = &in_force {
        let new = understood(in_place_of(old, wanted));
        match understood(Network::from_wire(old)).and_then(|old| Ok((old, new?))) {
            Ok((old, new)) => {
                change.differences = Some(differences(&old, &new));
                change.unserved = unserved::ask(access, &old, &new).await;
                is_felt |= changes_server(&old, &new) || !change.unserved.is_empty();
            }
            // The store has accepted the file, and its check is the one that counts.
            Err(error) => output::tell(format_args!("what changes cannot be told: {error}")),
        }
    }
    if !how.dry_run {
        tell_all(view::changes(&change));
    }
    if !planned.counts_changes && change.differences.as_ref().is_some_and(|lines| !lines.is_empty()) {
        output::tell(OLD_LEADER);
        is_felt = true;
    }
    tell_all(planned.warnings);
    let unseen = unseen_frontends(access, file).await;
    tell_all(file.warnings.iter().chain(&unseen).map(ToString::to_string));
    if how.dry_run {
        return print(command, &change, view::applied);
    }
    if is_felt
        && !how.yes
        && let Some(mut terminal) = output::terminal()
    {
        let source = output::harmless(&command.store.source()?.to_string());
        let question = format!("This changes the network of {source}.\nClients will notice this. Apply it?");
        if !output::ask(&question, &mut terminal, &mut std::io::stdin().lock()) {
            return Err(other("nothing was changed"));
        }
        // The operator agreed to a change of this version only.
        request.expected_version = in_force.map_or(0, |network| network.version);
    }
    request.dry_run = false;
    let answer = access.call(async |mut store| store.apply_network(request.clone()).await).await?;
    change.version = answer.version;
    if !reserved.is_empty() {
        change.waits = waits::after_change(&access.staying(), reserved).await;
    }
    print(command, &change, view::applied)
}

/// A version as if it were read from a file.
pub(super) fn as_file(stored: &v1::Network) -> Result<Checked<NetworkConfig>, Failure> {
    let text = network_toml(&understood(Network::from_wire(stored))?).map_err(other)?;
    NetworkConfig::check_text(&format!("version {}", stored.version), &text).map_err(wrong_file)
}

/// The addresses and prefixes of the hosts that come, go or change.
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

fn tell_all(lines: impl IntoIterator<Item = String>) {
    lines.into_iter().for_each(output::tell);
}
