//! Applying a network configuration, and showing the one in force and earlier ones.
//!
//! Owns what is checked before a configuration is proposed, and the words of a refusal. The machine checks again what
//! may have changed meanwhile.

use super::super::clock;
use super::super::replica::lock;
use super::{AdminService, warnings, words};
use leasehold_proto::identity::Caller;
use leasehold_proto::network::{Network, complete};
use leasehold_proto::v1;
use leasehold_store_core::machine::{Command, NetworkRefusal, Outcome};
use tonic::Status;

/// The most octets of an operator's note.
const NOTE_LEN_MAX: usize = 1000;
/// Once a refusal is this long, no further line is added. Why 3000: an octet may take three in a header, and clients
/// accept 16 KiB of headers.
const REFUSAL_LEN: usize = 3000;
/// The most characters in one line of a refusal.
const REFUSAL_LINE_LEN: usize = 400;

/// A refusal with one line for each error. It has as many lines as fit into the headers that carry a status.
fn refusal(refused: NetworkRefusal) -> Status {
    let NetworkRefusal::Invalid(errors) = refused else { return Status::aborted(refused.to_string()) };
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

impl AdminService {
    pub(super) async fn apply(
        &self,
        request: v1::ApplyNetworkRequest,
        caller: &Caller,
    ) -> Result<v1::ApplyNetworkAnswer, Status> {
        if request.network.is_none() {
            return Err(Status::invalid_argument("the request contains no configuration"));
        }
        if request.note.len() > NOTE_LEN_MAX {
            let len = request.note.len();
            let message = format!("the note is too long: {len} bytes, and the limit is {NOTE_LEN_MAX}");
            return Err(Status::invalid_argument(message));
        }
        self.lead(words::no_quorum).await?;
        let (network, answer) = self.check(&request)?;
        if request.dry_run {
            return Ok(answer);
        }
        self.provide_secret(&network).await?;
        let about = v1::VersionNote {
            at_unix_ms: clock::unix_ms(),
            by: caller.identity().map(|identity| identity.name().to_owned()).unwrap_or_default(),
            note: request.note,
        };
        let expected_version = request.expected_version;
        let command = Command::ApplyNetwork { expected_version, network: Box::new(network), about };
        match self.propose(command).await? {
            Outcome::NetworkApplied { version } => {
                let what = format!("version {version} is in force");
                lock(&self.replica).note_event("network", &what, &super::super::audit::by(caller), false);
                Ok(v1::ApplyNetworkAnswer { version, ..answer })
            }
            Outcome::NetworkRefused(refused) => Err(refusal(refused)),
            other => Err(words::unexpected(&other)),
        }
    }

    /// Fills defaults in, so that the log says everything, and checks a configuration as the machine would. Also
    /// answers what it would change.
    fn check(
        &self,
        request: &v1::ApplyNetworkRequest,
    ) -> Result<(v1::Network, v1::ApplyNetworkAnswer), Status> {
        let replica = lock(&self.replica);
        let machine = &replica.machine;
        // Older nodes would drop what their release does not know, and their state would differ.
        let older = self.older_members(machine);
        if !older.is_empty() {
            return Err(Status::failed_precondition(words::older_members(&older)));
        }
        machine.check_expected(request.expected_version).map_err(refusal)?;
        let current = machine.network().map_or(0, |n| n.version);
        let mut network = request.network.clone().unwrap_or_default();
        complete(&mut network, machine.written_network().as_ref());
        machine.check_network(&network).map_err(refusal)?;
        if let Err(refusal) = super::hosts::need_frontends_with_hosts(&replica)
            && Network::from_wire(&network).ok().is_none_or(|network| network.needs_hosts())
        {
            return Err(refusal);
        }
        let changes = machine.consequences(&network);
        let links = network.links.iter().map(|link| link.name.as_str()).collect();
        let warnings = warnings::unknown_links(&replica, &links);
        let answer = v1::ApplyNetworkAnswer { version: current + 1, changes, warnings, counts_changes: true };
        Ok((network, answer))
    }

    /// The configuration in force, or an earlier version.
    pub(super) fn network_of(&self, version: u64) -> Result<v1::Network, Status> {
        let replica = lock(&self.replica);
        let machine = &replica.machine;
        let Some(in_force) = machine.network() else {
            let message =
                "no network configuration has been applied yet: run `leasehold admin network apply FILE`";
            return Err(Status::not_found(message));
        };
        let network = if version == 0 { machine.written_network() } else { machine.version(version) };
        network.ok_or_else(|| {
            let numbers = || machine.versions().map(|(number, _)| number);
            Status::not_found(words::no_version(version, in_force.version, numbers()))
        })
    }

    pub(super) fn network_versions(&self) -> v1::ListNetworkVersionsAnswer {
        let replica = lock(&self.replica);
        let info = |(version, about)| v1::NetworkVersionInfo { version, about: Some(about) };
        v1::ListNetworkVersionsAnswer { versions: replica.machine.versions().map(info).collect() }
    }
}
