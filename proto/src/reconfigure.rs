//! Reconfigure types shared by the store and frontends (RFC 9915 §18.3.11, §20.4): the cluster secret (SEC-07),
//! operator commands and replay values (SV-405). Frontends derive the keys and encode the messages.

use crate::convert::{ConvertError, convert_enum, required};
use crate::time::ClusterTime;
use crate::types::{Duid, LinkId, PoolId};
use crate::v1;
use crate::v1::reconfigure_whom::Whom;
use std::fmt;

/// The secret from which all reconfigure keys are derived (SV-402). Generated once by the operating system's RNG and
/// replicated. `Debug` output is redacted (SEC-07).
#[derive(Clone, PartialEq, Eq)]
pub struct ReconfigureSecret([u8; Self::LEN]);

impl ReconfigureSecret {
    /// Length in bytes.
    pub const LEN: usize = 32;

    /// `bytes` must come from the operating system's RNG or from a stored secret.
    #[must_use]
    pub const fn new(bytes: [u8; Self::LEN]) -> Self {
        Self(bytes)
    }

    /// The raw secret, only for key derivation, storage and sending to frontends. Never log or display it.
    #[must_use]
    pub const fn expose(&self) -> &[u8; Self::LEN] {
        &self.0
    }
}

impl fmt::Debug for ReconfigureSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReconfigureSecret(not shown)")
    }
}

/// The message that a Reconfigure asks the client to send (RFC 9915 §21.19).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReconfigureMessage {
    Renew,
    Rebind,
    InformationRequest,
}

impl ReconfigureMessage {
    /// The message type as encoded in the option.
    #[must_use]
    pub const fn msg_type(self) -> u8 {
        match self {
            Self::Renew => 5,
            Self::Rebind => 6,
            Self::InformationRequest => 11,
        }
    }
}

/// Selects the clients to reconfigure. Only those that accepted Reconfigure and have a lease are eligible (SV-401).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReconfigureScope {
    /// One client, on every link.
    Client(Duid),
    /// All clients on one link.
    Link(LinkId),
    /// All clients with a lease of one pool generation.
    Pool(PoolId),
    Everyone,
}

/// A committed operator request to reconfigure clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReconfigureCommand {
    pub scope: ReconfigureScope,
    pub message: ReconfigureMessage,
    /// Sequence number, starting at 1 when the cluster is bootstrapped.
    pub number: u64,
    /// Replay value for this command's Reconfigure messages.
    pub replay: u64,
}

/// How much each command raises later replay values. At about 70 minutes, this leaves room for 2^25 commands. Store
/// and frontend clocks may differ by half a step before a client rejects a message.
const COMMAND_STEP_MS: u64 = 1 << 22;
/// The largest replay value within one incarnation.
const INCARNATION_MAX: u64 = (1 << 48) - 1;

/// The replay value of command `number`.
///
/// It exceeds that of every earlier command, and of every key that a frontend sent before seeing this command
/// (SV-405). It depends only on the log, so this holds across restarts and leader changes. A restored cluster has a
/// higher incarnation.
#[must_use]
pub fn replay_for_command(incarnation: u16, number: u64, at: ClusterTime) -> u64 {
    let offset = number
        .saturating_mul(COMMAND_STEP_MS)
        .saturating_sub(COMMAND_STEP_MS / 2);
    replay(incarnation, offset, at)
}

/// The replay value of a Reply that carries a key. `at` is the frontend's estimate of cluster time. Clients compare
/// values across Replies and Reconfigures (RFC 9915 §20.3), so this exceeds the value of the last command seen.
///
/// The value is based on time because such a Reply has no log index. Limitation: it can decrease if a frontend's time
/// estimate ran ahead during a store outage, or if a disconnected frontend missed a Reconfigure request. A strict
/// client then retransmits its Request until the values catch up.
#[must_use]
pub fn replay_for_key(incarnation: u16, commands_seen: u64, at: ClusterTime) -> u64 {
    replay(
        incarnation,
        commands_seen.saturating_mul(COMMAND_STEP_MS),
        at,
    )
}

fn replay(incarnation: u16, offset: u64, at: ClusterTime) -> u64 {
    u64::from(incarnation) << 48 | offset.saturating_add(at.as_millis()).min(INCARNATION_MAX)
}

convert_enum!(ReconfigureMessage: Renew, Rebind, InformationRequest);

impl From<&ReconfigureSecret> for v1::ReconfigureSecret {
    fn from(secret: &ReconfigureSecret) -> Self {
        Self {
            octets: secret.expose().to_vec(),
        }
    }
}

impl TryFrom<&v1::ReconfigureSecret> for ReconfigureSecret {
    type Error = ConvertError;

    fn try_from(raw: &v1::ReconfigureSecret) -> Result<Self, ConvertError> {
        let bytes = raw.octets.as_slice().try_into();
        bytes
            .map(Self::new)
            .map_err(|_| ConvertError::SecretLength("reconfigure_secret", raw.octets.len()))
    }
}

impl From<&ReconfigureScope> for v1::ReconfigureWhom {
    fn from(whom: &ReconfigureScope) -> Self {
        let whom = match whom {
            ReconfigureScope::Client(duid) => Whom::Duid(duid.as_bytes().to_vec()),
            ReconfigureScope::Link(link) => Whom::Link(link.0),
            ReconfigureScope::Pool(pool) => Whom::Pool(pool.0),
            ReconfigureScope::Everyone => Whom::Everyone(true),
        };
        Self { whom: Some(whom) }
    }
}

impl TryFrom<&v1::ReconfigureWhom> for ReconfigureScope {
    type Error = ConvertError;

    fn try_from(raw: &v1::ReconfigureWhom) -> Result<Self, ConvertError> {
        Ok(match required(raw.whom.as_ref(), "whom")? {
            Whom::Duid(duid) => Self::Client(Duid::new(duid)?),
            Whom::Link(link) => Self::Link(LinkId(*link)),
            Whom::Pool(pool) => Self::Pool(PoolId(*pool)),
            Whom::Everyone(_) => Self::Everyone,
        })
    }
}

impl From<&ReconfigureCommand> for v1::ReconfigureOrder {
    fn from(command: &ReconfigureCommand) -> Self {
        Self {
            whom: Some((&command.scope).into()),
            message: v1::ReconfigureMessage::from(command.message).into(),
            number: command.number,
            replay: command.replay,
        }
    }
}

impl TryFrom<&v1::ReconfigureOrder> for ReconfigureCommand {
    type Error = ConvertError;

    fn try_from(raw: &v1::ReconfigureOrder) -> Result<Self, ConvertError> {
        Ok(Self {
            scope: required(raw.whom.as_ref(), "whom")?.try_into()?,
            message: raw.message.try_into()?,
            number: raw.number,
            replay: raw.replay,
        })
    }
}
#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> ClusterTime {
        ClusterTime::from_millis(ms)
    }

    // Covers SV-405.
    #[test]
    fn replay_values_increase_across_commands_and_keys() {
        let now = at(5_000_000);
        // The first key comes from a frontend that is half an hour ahead, the second from one that is half an hour
        // behind.
        let ahead = at(5_000_000 + 1_800_000);
        let behind = at(5_000_000 - 1_800_000);
        let before = replay_for_key(1, 6, ahead);
        let command = replay_for_command(1, 7, now);
        let after = replay_for_key(1, 7, behind);
        assert!(
            before < command && command < after,
            "{before} {command} {after}"
        );
        assert!(
            replay_for_command(1, 8, now) > command,
            "two commands within one millisecond"
        );
        assert!(replay_for_key(1, 7, at(5_000_001)) > replay_for_key(1, 7, now));
    }

    // Covers SV-405.
    #[test]
    fn replay_values_increase_after_restore() {
        let last = replay_for_key(1, u64::MAX, ClusterTime::NEVER);
        assert!(replay_for_command(2, 1, at(0)) > last && replay_for_key(2, 0, at(0)) > last);
    }

    // Covers SEC-07.
    #[test]
    fn the_secret_is_not_shown() {
        let shown = format!("{:?}", ReconfigureSecret::new([0xab; 32]));
        assert!(
            !shown.to_lowercase().contains("ab, ab") && !shown.contains("171"),
            "{shown}"
        );
    }
}
