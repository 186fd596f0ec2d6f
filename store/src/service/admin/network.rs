//! Applies a network configuration, and shows the active and earlier versions.
//!
//! A configuration is validated before it is proposed. The machine rechecks whatever may have changed meanwhile.

use std::sync::Arc;

use leasehold_model::host::Host;
use leasehold_model::lookup::describe_host;
use leasehold_model::network::{Network, SizeLimits, add_frontend};
use leasehold_proto::timers::TimerSettings;
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::{Caller, Identity};
use leasehold_store_core::machine::{
    AcceptedNetwork, Command, Machine, NetworkRefusal, Outcome, Preview, SOURCE_BYTES_MAX,
    accept_network, check_store_hosts,
};
use prost::Message;
use tonic::Status;

use super::{AdminService, errors, lease_loss, lines, lookups, warnings};
use crate::clock;

/// Maximum length of an operator's note, in bytes.
const NOTE_LEN_MAX: usize = 1000;
/// No more lines are added to a refusal of this length. A byte may take three when escaped in a header, and clients
/// accept 16 KiB of headers.
const REFUSAL_LEN: usize = 3000;
/// Maximum characters per line of a refusal.
const REFUSAL_LINE_LEN: usize = 400;
/// Maximum renumbered hosts, and displaced leases, that are listed.
const MOVES_MAX: usize = 20;

/// Hosts that are read while the lock is held.
const HOSTS_PER_LOCK: usize = 16_384;

/// Runs work that grows with the size of the network, without holding up other tasks.
async fn in_background<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, NetworkRefusal> + Send + 'static,
) -> Result<T, Status> {
    let result = tokio::task::spawn_blocking(work).await;
    result
        .map_err(|error| Status::internal(format!("cannot check the configuration: {error}")))?
        .map_err(refusal)
}

/// Builds a status with one line per error, truncated to fit in the response headers.
fn refusal(refused: NetworkRefusal) -> Status {
    let NetworkRefusal::Invalid(errors) = refused else {
        return Status::aborted(refused.to_string());
    };

    let mut text = "invalid configuration:".to_owned();
    let mut errors = errors.into_iter();
    while text.len() < REFUSAL_LEN
        && let Some(error) = errors.next()
    {
        text.push('\n');
        text.extend(error.chars().take(REFUSAL_LINE_LEN));
    }

    let more = errors.count();
    if more > 0 {
        text += &format!("\nand {more} more");
    }
    Status::invalid_argument(text)
}

fn describe_moves(moves: &[[Arc<Host>; 2]]) -> Vec<String> {
    let list = |host: &Host| {
        host.fixed
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(", ")
    };
    let lines = moves.iter().take(MOVES_MAX).map(|[before, after]| {
        format!(
            "host {}: will be renumbered from {} to {}",
            after.name,
            list(before),
            list(after)
        )
    });
    let mut lines: Vec<String> = lines.collect();

    let more = moves.len().saturating_sub(MOVES_MAX);
    if more > 0 {
        lines.push(format!("and {more} more hosts will be renumbered"));
    }
    lines
}

fn describe_displaced(machine: &Machine, new: &Network, moves: &[[Arc<Host>; 2]]) -> Vec<String> {
    let Some(old) = machine.network() else {
        return Vec::new();
    };

    let in_store = || {
        moves
            .iter()
            .filter(|[before, _]| old.host_named(&before.name).is_none())
    };
    let before = old
        .hosts
        .iter()
        .chain(in_store().map(|[before, _]| before))
        .map(Arc::as_ref);
    let after = new
        .hosts
        .iter()
        .chain(in_store().map(|[_, after]| after))
        .map(Arc::as_ref);

    let mut all = lease_loss::displaced(machine, before, after)
        .chain(lookups::displaced_answers(machine, new));
    let mut lines: Vec<String> = all
        .by_ref()
        .take(MOVES_MAX)
        .map(|(host, loss)| format!("{}: {loss}", describe_host(host)))
        .collect();
    if all.next().is_some() {
        lines.push("and more clients would lose their leases".to_owned());
    }
    lines
}

/// Whether nodes of the previous release would refuse a network, or ignore some of its settings.
fn has_new_settings(network: &v1::Network) -> bool {
    let of_links = network.links.iter().flat_map(|link| &link.lifetimes);
    let of_pools = network.pools.iter().flat_map(|pool| &pool.lifetimes);
    let mut lifetimes = of_links.chain(of_pools).chain(&network.lifetimes);
    let mut of_classes = network.classes.iter().flat_map(|class| &class.lifetimes);
    let mut names = network
        .links
        .iter()
        .flat_map(|link| &link.names)
        .chain(&network.names);

    SizeLimits::FORMAT_6.check(network).is_err()
        || network.name_if_sent
        || network.name_if_requested
        || names.any(|names| names.update() == v1::NameUpdates::UnlessQualified)
        || lifetimes.any(|table| (table.t1_secs, table.t2_secs) != (0, 0))
        || of_classes.any(|table| TimerSettings::from_wire(table) != TimerSettings::UNSET)
        || network
            .relationships
            .iter()
            .any(|server| !server.former_server_duids.is_empty())
        || network.hosts.iter().any(|host| !host.relay.is_empty())
        || network.links.iter().any(|link| link.prefix_per_relay)
        || network
            .links
            .iter()
            .any(|link| !link.description.is_empty())
        || network.pools.iter().any(|pool| pool.empty_by_unix_ms != 0)
}

/// A mistyped year would renumber all clients of a pool at once, which cannot be undone.
fn refuse_past_dates(new: &Network, active: Option<&Network>) -> Result<(), Status> {
    let now = clock::unix_ms();
    let is_known = |date| {
        active.is_some_and(|it| {
            it.pools
                .iter()
                .any(|pool| pool.empty_by_unix_ms == Some(date))
        })
    };

    for pool in &new.pools {
        if pool
            .empty_by_unix_ms
            .is_some_and(|date| date < now && !is_known(date))
        {
            return Err(Status::invalid_argument(format!(
                "pool `{}`: `empty_by` is in the past; set a later date, or remove the key",
                pool.name
            )));
        }
    }
    Ok(())
}

/// The last version that an operator applied. Automatic changes under `[auto]` may have followed it.
fn last_applied(machine: &Machine) -> u64 {
    machine
        .versions()
        .next_back()
        .map_or(0, |(number, _)| number)
}

impl AdminService {
    pub(super) async fn apply(
        &self,
        mut request: v1::ApplyNetworkRequest,
        caller: &Caller,
    ) -> Result<v1::ApplyNetworkAnswer, Status> {
        let Some(network) = request.network.take() else {
            return Err(Status::invalid_argument(
                "the request contains no configuration",
            ));
        };
        if request.note.len() > NOTE_LEN_MAX {
            let len = request.note.len();
            let message =
                format!("the note is too long: {len} bytes, and the limit is {NOTE_LEN_MAX}");
            return Err(Status::invalid_argument(message));
        }

        let source = v1::NetworkSource {
            version: 0,
            files: request.source.clone(),
        };
        if source.encoded_len() > SOURCE_BYTES_MAX {
            let message = format!(
                "the source files exceed {} MiB; omit them",
                SOURCE_BYTES_MAX >> 20
            );
            return Err(Status::invalid_argument(message));
        }

        self.require_leader(errors::no_quorum).await?;
        let _applying = self.applying.lock().await;
        let (accepted, mut response) = self.check(network, &request).await?;
        if request.dry_run {
            return Ok(response);
        }
        if request.refuse_lease_loss && response.takes_leases() {
            return Err(Status::failed_precondition(
                "clients would lose their leases; a dry run shows which",
            ));
        }

        if !self.replica.lock().machine.records_origins() {
            request.set_origin(v1::VersionOrigin::Unspecified);
        }

        let mut version = last_applied(&self.replica.lock().machine);
        self.ensure_secret(accepted.written().to_wire()).await?;
        if !response.unchanged {
            version = self.add_version(&accepted, request, caller).await?;
            response.version = version;
        } else if request.origin() == v1::VersionOrigin::File {
            self.propose(Command::AdoptVersion(version)).await?;
        }

        if response.source_changed {
            let saved = self
                .propose(Command::SaveSource(v1::NetworkSource { version, ..source }))
                .await;
            // The configuration is active, so the request has not failed.
            if saved.is_err() {
                response.source_changed = false;
                response
                    .warnings
                    .push("warning: failed to store the source text; apply the file again".into());
            }
        }
        Ok(response)
    }

    /// Adds a frontend that has joined to the active configuration, if that has a place for it.
    pub(crate) async fn enlist_frontend(&self, frontend: &Identity) -> Result<(), Status> {
        let Some(active) = self.replica.lock().machine.active_network() else {
            return Ok(());
        };

        let active = active.to_written();
        let mut network = active.clone();
        if !add_frontend(&mut network, frontend.name()) || network == active {
            return Ok(());
        }

        let request = v1::ApplyNetworkRequest {
            network: Some(network),
            expected_version: active.version,
            note: format!("frontend {} joined", frontend.name()),
            ..Default::default()
        };
        let caller = Caller::Authenticated(Arc::new(frontend.clone()));
        self.apply(request, &caller).await?;

        // A frontend stays drained when it is retired.
        let undrain = v1::DrainFrontendRequest {
            frontend: frontend.name().to_owned(),
            on: false,
        };
        self.drain(&undrain, &super::super::audit::by(&caller))
            .await
            .map(drop)
    }

    async fn add_version(
        &self,
        accepted: &AcceptedNetwork,
        request: v1::ApplyNetworkRequest,
        caller: &Caller,
    ) -> Result<u64, Status> {
        let about = v1::VersionNote {
            at_unix_ms: clock::unix_ms(),
            by: caller
                .identity()
                .map(|identity| identity.name().to_owned())
                .unwrap_or_default(),
            note: request.note,
            origin: request.origin,
        };
        let command = accepted.to_command(request.expected_version, about);

        match self.propose(command).await? {
            Outcome::NetworkApplied { version } => {
                let what = format!("version {version} is in force");
                self.replica.lock().record_event(
                    "network",
                    &what,
                    &super::super::audit::by(caller),
                    false,
                );
                Ok(version)
            }
            Outcome::NetworkRefused(refused) => Err(refusal(refused)),
            other => Err(errors::unexpected(&other)),
        }
    }

    /// The pools whose leases would end or move to another server.
    async fn preview(
        &self,
        accepted: Arc<AcceptedNetwork>,
        moves: Vec<[Arc<Host>; 2]>,
    ) -> Result<Vec<v1::PoolChange>, Status> {
        let replica = Arc::clone(&self.replica);
        in_background(move || {
            let Some(old) = replica.lock().machine.network().cloned() else {
                return Ok(Vec::new());
            };

            let mut preview = Preview::new(&old, accepted.planned(), &moves);
            while replica.lock().machine.continue_preview(&mut preview) {}
            Ok(preview.into_changes())
        })
        .await
    }

    /// Checks a valid configuration against the store's hosts, and returns warnings about them.
    async fn check_hosts(&self, accepted: &Arc<AcceptedNetwork>) -> Result<Vec<String>, Status> {
        let (old, renumbered) = {
            let machine = &self.replica.lock().machine;
            (
                machine.network().cloned(),
                machine.fit_hosts(accepted.planned()).map_err(refusal)?,
            )
        };

        let mut hosts: Vec<Arc<Host>> = Vec::new();
        loop {
            let count = hosts.len();
            let after = hosts
                .last()
                .map(|host| host.name.clone())
                .unwrap_or_default();
            hosts.extend(
                self.replica
                    .lock()
                    .machine
                    .hosts_after(&after)
                    .take(HOSTS_PER_LOCK)
                    .cloned(),
            );
            if hosts.len() < count + HOSTS_PER_LOCK {
                break;
            }
            tokio::task::yield_now().await;
        }

        let accepted = Arc::clone(accepted);
        in_background(move || {
            if let Some(old) = old {
                check_store_hosts(&old, &hosts, accepted.planned(), &renumbered)?;
            }
            Ok(accepted.written().hostname_warnings(hosts.iter()))
        })
        .await
    }

    /// Validates the configuration as the machine would, and reports what it would change.
    async fn check(
        &self,
        network: v1::Network,
        request: &v1::ApplyNetworkRequest,
    ) -> Result<(Arc<AcceptedNetwork>, v1::ApplyNetworkAnswer), Status> {
        let view = {
            let machine = &self.replica.lock().machine;
            // The version number may already belong to a configuration that the store has lost.
            if machine.is_rolled_back()
                && let Some(problem) = warnings::data_loss(machine, None)
            {
                return Err(Status::failed_precondition(problem));
            }
            machine
                .check_expected(request.expected_version)
                .map_err(refusal)?;
            machine.network_view()
        };

        let accepted = Arc::new(in_background(move || accept_network(&view, network)).await?);
        let checked = accepted.written();
        let unchanged = accepted.is_unchanged;

        if has_new_settings(checked.to_wire()) {
            self.require_upgraded()?;
        }

        let active = self.replica.lock().machine.network().cloned();
        refuse_past_dates(checked, active.as_deref())?;

        let host_warnings = self.check_hosts(&accepted).await?;

        let planned = accepted.planned();
        let moves = self.replica.lock().machine.renumbered_hosts(planned);
        let changes = if unchanged {
            Vec::new()
        } else {
            self.preview(Arc::clone(&accepted), moves.clone()).await?
        };

        let replica = self.replica.lock();
        let machine = &replica.machine;
        let current = machine.network().map_or(0, |n| n.version);

        let reasons = [
            lines::check_network(machine, checked),
            replica.check_lookups(checked),
        ]
        .concat();
        if !reasons.is_empty() {
            return Err(refusal(NetworkRefusal::Invalid(reasons)));
        }

        let stored = if unchanged {
            machine.source(last_applied(machine))
        } else {
            None
        };
        let displaced = describe_displaced(machine, checked, &moves);

        let mut warnings = warnings::unknown_links(&replica, checked);
        warnings.extend(warnings::data_loss(machine, Some(checked)));
        warnings.extend(warnings::unselectable_links(&replica, checked));
        warnings.extend(host_warnings);

        let response = v1::ApplyNetworkAnswer {
            version: current + u64::from(!unchanged),
            unchanged,
            source_changed: !request.source.is_empty()
                && stored.is_none_or(|old| old.files != request.source),
            takes_leases: Some(
                !displaced.is_empty()
                    || changes.iter().any(|pool| pool.run_out + pool.by_class > 0),
            ),
            displaced,
            changes,
            warnings,
            counts_changes: true,
            renumbered: describe_moves(&moves),
        };
        Ok((accepted, response))
    }

    /// Returns the given version of the configuration, or the active one for 0.
    pub(super) fn network_of(
        &self,
        version: u64,
        only: Option<&v1::LinkSelection>,
    ) -> Result<v1::Network, Status> {
        let Some(active) = self.replica.lock().machine.active_network() else {
            let message =
                "no network configuration has been applied yet: run `leasehold network apply FILE`";
            return Err(Status::not_found(message));
        };
        if version == 0 {
            return Ok(match only {
                Some(selection) => active.to_written_part(selection),
                None => active.to_written(),
            });
        }

        let machine = &self.replica.lock().machine;
        machine.version(version).ok_or_else(|| {
            let current = machine.network().map_or(0, |network| network.version);
            let numbers = machine.versions().map(|(number, _)| number);
            Status::not_found(errors::no_version(version, current, numbers))
        })
    }

    /// Returns the source of the given version, or of the active one for 0.
    pub(super) fn source_of(&self, version: u64) -> Result<v1::NetworkSource, Status> {
        self.network_of(version, Some(&v1::LinkSelection::default()))?;
        let replica = self.replica.lock();
        let machine = &replica.machine;
        let version = if version == 0 {
            last_applied(machine)
        } else {
            version
        };
        machine.source(version).cloned().ok_or_else(|| {
            let latest = machine.versions().rev().find_map(|(number, _)| machine.source(number));
            let hint =
                latest.map(|source| format!(" The latest version with a source is {}.", source.version));
            Status::not_found(format!(
                "version {version} has no source text: it was not applied from a file, or the text was not \
                 retained.{} Omit --source to print the configuration.",
                hint.unwrap_or_default()
            ))
        })
    }

    pub(super) fn network_versions(&self) -> v1::ListNetworkVersionsAnswer {
        let replica = self.replica.lock();
        let info = |(version, about)| v1::NetworkVersionInfo {
            version,
            about: Some(about),
        };
        v1::ListNetworkVersionsAnswer {
            versions: replica.machine.versions().map(info).collect(),
        }
    }
}
