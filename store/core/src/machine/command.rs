//! What a log entry asks the machine to do, and its Protobuf form.

use super::QuarantineOrder;
use leasehold_proto::convert::ConvertError;
use leasehold_proto::reconfigure::{ReconfigureMessage, ReconfigureSecret, ReconfigureWhom};
use leasehold_proto::session::{HostProof, SessionBatch};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::v1;
use leasehold_proto::words::{Epoch, FrontendId, Prefix};
use std::num::NonZeroU64;
use std::sync::Arc;

/// The version of the form in which commands and rows are written, and of how the machine applies them. Every node
/// applies an entry by the rules of the entry's own version.
///
/// Version 3 adds T1 and T2 of pools, links that other servers serve too, bounds on the leases of a link, requests for
/// a specific range, and what the `FORMAT_*` constants below describe.
pub const FORMAT_VERSION: u32 = 3;
/// The format of the first release. This program reads all formats from here on.
pub const FORMAT_FIRST: u32 = 2;
/// Since this format, a frontend that left the configuration changes nothing once it has acknowledged this, and its
/// sessions are not extended.
pub(super) const FORMAT_BELONGING: u32 = 3;
/// Since this format the times in a session's updates are bounded by what it can have promised.
pub(super) const FORMAT_TIMES_BOUNDED: u32 = 3;
/// Since this format a link has no more free records than it may have leases, and pools forget their oldest ones.
pub(super) const FORMAT_FREE_BOUNDED: u32 = 3;
/// Since this format, links and relationships that are taken out and put back are the same ones.
pub(super) const FORMAT_NAMES_KEPT: u32 = 3;
/// Since this format, the server DUIDs that the store makes have ten octets and not eighteen.
pub(super) const FORMAT_SHORT_DUIDS: u32 = 3;
/// Since this format, a registration lasts as long as the client registered it for, and its address may lie in the
/// client's own delegated prefix.
pub(super) const FORMAT_AS_REGISTERED: u32 = 3;

/// Since this format, a session may ask for a specific range, or for ranges only as a reserve. Its partner is asked to
/// give back as many ranges as the session needs.
pub(super) const FORMAT_RANGES_CHOSEN: u32 = 3;

/// Since this format, leases go over to the pool that has their addresses after a change, and a pool that is only
/// renamed keeps its generation.
pub(super) const FORMAT_LEASES_FOLLOW: u32 = 3;

/// Since this format, the versions of the network that operators apply are kept.
pub(super) const FORMAT_VERSIONS_KEPT: u32 = 3;

/// Since this format, the store switches to smaller allowances after a wait. And a session that is proven gone or shut
/// out does not hold a lease back for an `acked_until` that was acknowledged later.
pub(super) const FORMAT_WAITS_END: u32 = 3;

/// Since this format, an address goes back into quarantine if a promise of it is told after its quarantine has ended.
pub(super) const FORMAT_QUARANTINE_RESUMES: u32 = 3;

/// Since this format, frontends hand over what they know to a cluster that was founded anew.
pub(super) const FORMAT_HANDOVER: u32 = 3;

/// The content of one log entry.
#[derive(Debug, Clone, PartialEq)]
pub struct CommandBatch {
    /// The format in which it was written. An entry of an earlier format does what it did then.
    pub format: u32,
    /// The leader's cluster time when it made the batch.
    pub stamp: ClusterTime,
    /// The leader's time of day, in milliseconds since 1970. It is for people, and the machine does not read it. 0: not
    /// told.
    pub unix_ms: u64,
    /// Commands in the order in which they are applied. May be empty: then only time passes.
    pub commands: Vec<Command>,
}

/// One command.
#[derive(Debug, Clone, PartialEq)]
pub enum Command {
    /// Founds the cluster. It is the first command of a cluster's life.
    Found(Found),
    /// A frontend starts a new session (R6).
    OpenSession {
        /// The frontend that opens it.
        frontend: FrontendId,
        /// A proof of the machine on which the frontend runs, if it sent one.
        host: Option<HostProof>,
    },
    /// The next batch in the sequence of a session.
    Session(Arc<SessionBatch>),
    /// A new network configuration.
    ApplyNetwork {
        /// The version on which the new configuration is based. 0: any version.
        expected_version: u64,
        /// The configuration by names. The machine gives numbers to what is new.
        network: Box<v1::Network>,
        /// Who applies it, when and why.
        about: v1::VersionNote,
    },
    /// Rows of an old cluster, as keys and values, before a cluster is founded from them (FO-907).
    RestoreRows {
        /// Whether these are the first rows. Then rows of an earlier attempt are dropped.
        first: bool,
        /// Keys and values.
        rows: OldRows,
    },
    /// An operator says that a frontend is down: its autonomy ends now (R4). This is an override. If the operator is
    /// wrong, an address may get a second owner.
    DeclareDown {
        /// The frontend that is down.
        frontend: FrontendId,
        /// The newest session of any frontend when the operator said so. Sessions that were opened later are not meant.
        newest: Epoch,
    },
    /// The operator takes the declaration back, before anything followed from it.
    WithdrawDown {
        /// The frontend that was declared down.
        frontend: FrontendId,
    },
    /// Drains a frontend, which then gives its ranges back and gets no new ones; or lets it serve again.
    Drain {
        /// The frontend.
        frontend: FrontendId,
        /// Whether it is drained from now on. If not, it serves again.
        on: bool,
    },
    /// An operator says that a frontend never comes back. It is declared down, and forgotten once it is dead for
    /// certain.
    RemoveFrontend {
        /// The frontend.
        frontend: FrontendId,
        /// As in [`Command::DeclareDown`].
        newest: Epoch,
    },
    /// An operator frees a lease, without waiting for sessions that are gone. This is an override, too.
    FreeLease(Prefix),
    /// An operator ends a lease, puts it into quarantine, or lifts that. Every promise is waited for.
    Quarantine(QuarantineOrder),
    /// An operator adds hosts to the store.
    PutHosts {
        /// Each is taken or refused by itself.
        hosts: Vec<v1::Host>,
        /// Whether a host may replace one of the same name.
        replace: bool,
    },
    /// An operator removes the store's hosts of these names.
    RemoveHosts(Vec<String>),
    /// An operator brings leases that another server gave.
    ImportLeases(v1::ImportLeases),
    /// DNS servers have answered updates.
    NameResults(Vec<v1::NameResult>),
    /// An operator has DNS updates sent again, or gives them up.
    RepeatNames(v1::RepeatNames),
    /// Adds events to the journal.
    NoteEvents(Vec<v1::EventRow>),
    /// Adds calls to the audit, or their results.
    NoteCalls(Vec<v1::AuditRecord>),
    /// Takes the next step of the `[auto]` relationships towards balance, if there is one.
    Respread,
    /// A new random secret, from which clients' reconfigure keys are derived. It is kept only if the cluster has none
    /// yet.
    KeepSecret(ReconfigureSecret),
    /// An operator wants a Reconfigure sent to clients.
    Reconfigure {
        /// The clients to ask.
        whom: ReconfigureWhom,
        /// The message that they are to send.
        message: ReconfigureMessage,
    },
}

/// Rows, as keys and values. Their `Debug` form gives only their number, since one of them holds the cluster's secret
/// (SEC-07).
#[derive(Clone, PartialEq, Eq, Default)]
pub struct OldRows(pub Vec<(Vec<u8>, Vec<u8>)>);

impl std::fmt::Debug for OldRows {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} rows", self.0.len())
    }
}

/// The data with which a cluster is founded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    /// Its name, as in certificates.
    pub cluster: String,
    /// 1, or a larger number than that of the cluster whose backup was restored.
    pub incarnation: u16,
    /// Random octets from which server DUIDs are made.
    pub server_duid_seed: [u8; 16],
    /// Set if the cluster is founded from the rows of an old cluster, which were taken before.
    pub restored: Option<Restored>,
}

/// How a cluster is founded from an old one's rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Restored {
    /// An operator's override: ranges are granted at once, although promises of the old cluster may still be in force.
    pub without_waiting: bool,
    /// Set if an operator says that the network was not changed after the export. Then very large pools grant at once,
    /// from slices that the old cluster cannot have reached (`ranges/ahead`). This random number chooses the slices.
    pub ahead_seed: Option<NonZeroU64>,
}

/// An entry that this program cannot apply. The node must stop, or its state would differ from that of the other nodes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// Written in a format that this program does not read.
    #[error("command {0}")]
    Format(#[from] FormatError),
    /// Not Protobuf.
    #[error("the entry cannot be decoded: {0}")]
    Decode(String),
    /// It has a command that this program does not know, or one that makes no sense.
    #[error("the entry cannot be applied: {0}")]
    Content(#[from] ConvertError),
}

/// A format that this program does not read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// Written by a newer program.
    #[error("format {0} is newer than the supported format {FORMAT_VERSION}: upgrade this node")]
    Newer(u32),
    /// Written before the first release.
    #[error("format {0} was never released: the first released format is {FORMAT_FIRST}")]
    Unreleased(u32),
}

/// Checks whether this program reads a format.
pub(super) fn check_format(format: u32) -> Result<(), FormatError> {
    match format {
        ..FORMAT_FIRST => Err(FormatError::Unreleased(format)),
        FORMAT_FIRST..=FORMAT_VERSION => Ok(()),
        _ => Err(FormatError::Newer(format)),
    }
}

impl CommandBatch {
    /// A new batch, in the present format.
    #[must_use]
    pub fn new(stamp: ClusterTime, commands: Vec<Command>) -> Self {
        Self { format: FORMAT_VERSION, stamp, unix_ms: 0, commands }
    }

    /// Reads an entry's payload.
    ///
    /// # Errors
    /// When its format is not read by this program, or it makes no sense.
    pub fn decode(payload: &[u8]) -> Result<Self, CommandError> {
        // The updates of a session are slices of this one copy.
        let raw: v1::CommandBatch = prost::Message::decode(bytes::Bytes::copy_from_slice(payload))
            .map_err(|e| CommandError::Decode(e.to_string()))?;
        let format = raw.format_version;
        check_format(format)?;
        let commands = raw.commands.into_iter().map(Command::from_wire).collect::<Result<_, _>>()?;
        Ok(Self { format, stamp: ClusterTime::from_millis(raw.stamp_ms), unix_ms: raw.unix_ms, commands })
    }

    /// Writes an entry's payload.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let raw = v1::CommandBatch {
            format_version: self.format,
            stamp_ms: self.stamp.as_millis(),
            unix_ms: self.unix_ms,
            commands: self.commands.iter().map(Command::to_wire).collect(),
        };
        prost::Message::encode_to_vec(&raw)
    }
}

impl Command {
    fn from_wire(raw: v1::Command) -> Result<Self, CommandError> {
        use v1::command::Body;
        Ok(match raw.body.ok_or(ConvertError::Missing("command"))? {
            Body::Found(f) => Self::Found(Found {
                cluster: f.cluster,
                incarnation: u16::try_from(f.incarnation)
                    .map_err(|_| ConvertError::Unknown("incarnation", i64::from(f.incarnation)))?,
                server_duid_seed: leasehold_proto::convert::address(&f.server_duid_seed, "server_duid_seed")?
                    .to_be_bytes(),
                restored: f.restored.map(|r| Restored {
                    without_waiting: r.without_waiting,
                    ahead_seed: NonZeroU64::new(r.ahead_seed),
                }),
            }),
            Body::Open(o) => Self::OpenSession {
                frontend: FrontendId::new(&o.frontend).map_err(ConvertError::from)?,
                host: o.host.as_ref().map(HostProof::try_from).transpose()?,
            },
            Body::Restore(r) => {
                let rows = r.rows.into_iter().map(|row| (row.key, row.value)).collect();
                Self::RestoreRows { first: r.first, rows: OldRows(rows) }
            }
            Body::DeclareDown(d) => {
                let frontend = FrontendId::new(&d.frontend).map_err(ConvertError::from)?;
                if d.withdraw {
                    Self::WithdrawDown { frontend }
                } else {
                    Self::DeclareDown { frontend, newest: Epoch(d.newest) }
                }
            }
            Body::Drain(d) => {
                Self::Drain { frontend: FrontendId::new(&d.frontend).map_err(ConvertError::from)?, on: d.on }
            }
            Body::RemoveFrontend(r) => Self::RemoveFrontend {
                frontend: FrontendId::new(&r.frontend).map_err(ConvertError::from)?,
                newest: Epoch(r.newest),
            },
            Body::FreeLease(e) => Self::FreeLease(leasehold_proto::convert::prefix(
                e.prefix.as_ref().ok_or(ConvertError::Missing("prefix"))?,
            )?),
            Body::PutHosts(v1::PutHosts { hosts, replace }) => Self::PutHosts { hosts, replace },
            Body::RemoveHosts(v1::RemoveHosts { names }) => Self::RemoveHosts(names),
            Body::ImportLeases(import) => Self::ImportLeases(import),
            Body::NameResults(v1::NameResults { results }) => Self::NameResults(results),
            Body::RepeatNames(order) => Self::RepeatNames(order),
            Body::NoteEvents(v1::NoteEvents { events }) => Self::NoteEvents(events),
            Body::NoteCalls(v1::NoteCalls { records }) => Self::NoteCalls(records),
            Body::Quarantine(order) => Self::Quarantine(QuarantineOrder::from_wire(&order)?),
            Body::Respread(v1::Respread {}) => Self::Respread,
            Body::KeepSecret(secret) => Self::KeepSecret((&secret).try_into()?),
            Body::Reconfigure(r) => Self::Reconfigure {
                whom: r.whom.as_ref().ok_or(ConvertError::Missing("whom"))?.try_into()?,
                message: r.message.try_into()?,
            },
            Body::Session(b) => Self::Session(Arc::new(SessionBatch::try_from(&b)?)),
            Body::Network(n) => Self::ApplyNetwork {
                expected_version: n.expected_version,
                network: Box::new(n.network.ok_or(ConvertError::Missing("network"))?),
                about: n.about.unwrap_or_default(),
            },
        })
    }

    fn to_wire(&self) -> v1::Command {
        use v1::command::Body;
        let body = match self {
            Self::Found(f) => Body::Found(v1::Found {
                cluster: f.cluster.clone(),
                incarnation: u32::from(f.incarnation),
                server_duid_seed: f.server_duid_seed.to_vec(),
                restored: f.restored.map(|r| v1::Restored {
                    without_waiting: r.without_waiting,
                    ahead_seed: r.ahead_seed.map_or(0, NonZeroU64::get),
                }),
            }),
            Self::OpenSession { frontend, host } => Body::Open(v1::OpenSession {
                frontend: frontend.as_str().to_owned(),
                host: host.as_ref().map(Into::into),
            }),
            Self::RestoreRows { first, rows } => Body::Restore(v1::RestoreRows {
                first: *first,
                rows: rows
                    .0
                    .iter()
                    .map(|(key, value)| v1::OldRow { key: key.clone(), value: value.clone() })
                    .collect(),
            }),
            Self::DeclareDown { frontend, newest } => Body::DeclareDown(v1::DeclareDown {
                frontend: frontend.as_str().to_owned(),
                withdraw: false,
                newest: newest.0,
            }),
            Self::WithdrawDown { frontend } => Body::DeclareDown(v1::DeclareDown {
                frontend: frontend.as_str().to_owned(),
                withdraw: true,
                newest: Epoch::NONE.0,
            }),
            Self::Drain { frontend, on } => {
                Body::Drain(v1::DrainFrontend { frontend: frontend.as_str().to_owned(), on: *on })
            }
            Self::RemoveFrontend { frontend, newest } => Body::RemoveFrontend(v1::RemoveFrontend {
                frontend: frontend.as_str().to_owned(),
                newest: newest.0,
            }),
            Self::FreeLease(prefix) => Body::FreeLease(v1::FreeLease { prefix: Some((*prefix).into()) }),
            Self::PutHosts { hosts, replace } => {
                Body::PutHosts(v1::PutHosts { hosts: hosts.clone(), replace: *replace })
            }
            Self::RemoveHosts(names) => Body::RemoveHosts(v1::RemoveHosts { names: names.clone() }),
            Self::ImportLeases(import) => Body::ImportLeases(import.clone()),
            Self::NameResults(results) => Body::NameResults(v1::NameResults { results: results.clone() }),
            Self::RepeatNames(order) => Body::RepeatNames(order.clone()),
            Self::NoteEvents(events) => Body::NoteEvents(v1::NoteEvents { events: events.clone() }),
            Self::NoteCalls(records) => Body::NoteCalls(v1::NoteCalls { records: records.clone() }),
            Self::Quarantine(order) => Body::Quarantine(order.to_wire()),
            Self::Respread => Body::Respread(v1::Respread {}),
            Self::KeepSecret(secret) => Body::KeepSecret(secret.into()),
            Self::Reconfigure { whom, message } => Body::Reconfigure(v1::AskReconfigure {
                whom: Some(whom.into()),
                message: v1::ReconfigureMessage::from(*message).into(),
            }),
            Self::Session(batch) => Body::Session(batch.as_ref().into()),
            Self::ApplyNetwork { expected_version, network, about } => Body::Network(v1::ApplyNetwork {
                expected_version: *expected_version,
                network: Some(network.as_ref().clone()),
                about: Some(about.clone()),
            }),
        };
        v1::Command { body: Some(body) }
    }
}
