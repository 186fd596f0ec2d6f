//! The commands in a log entry, and their Protobuf encoding.

use super::format::{FORMAT_VERSION, FormatError, check_format};
use leasehold_model::session::{
    HostProof, JournalSummary, PreviousSession, SessionBatch, WorkingSet,
};
use leasehold_proto::convert::{self, ConvertError, required};
use leasehold_proto::reconfigure::{ReconfigureMessage, ReconfigureScope, ReconfigureSecret};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{BindingKey, ClusterId, Epoch, FrontendId, LogIndex, Prefix};
use leasehold_proto::v1;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

/// The content of one log entry.
#[derive(Debug, Clone, PartialEq)]
pub struct CommandBatch {
    /// The format that the entry was written in, which determines its semantics.
    pub format: u32,
    /// The leader's cluster time when it made the batch.
    pub stamp: ClusterTime,
    /// The leader's wall-clock time in Unix milliseconds, or 0 if unknown. Never determines an expiry.
    pub unix_ms: u64,
    /// Drawn from the operating system for this entry alone. Without it, no range is granted at a random position.
    pub entropy: Option<[u8; 16]>,
    /// Applied in order. An empty batch only advances time.
    pub commands: Vec<Command>,
}

/// A state machine command.
#[derive(Debug, Clone, PartialEq)]
pub enum Command {
    /// Bootstraps the cluster.
    Bootstrap(Bootstrap),
    /// Opens a session (R6).
    OpenSession {
        frontend: FrontendId,
        /// Proof of the host that the frontend runs on, if it sent one.
        host: Option<HostProof>,
        /// The working set of an earlier session (R12).
        working_set: Option<Box<WorkingSet>>,
    },
    /// Records a frontend's session as evidence of data loss, unless the state accounts for it (R11).
    ReportSession {
        frontend: FrontendId,
        session: Box<PreviousSession>,
        /// The highest log index that this cluster can have sent to the frontend.
        sent: LogIndex,
    },
    /// Operator override that dismisses the evidence of data loss and ends the wait after a restore.
    SkipRecovery,
    /// Operator override that ends the wait after a restore for some pools. Requires format 5.
    OpenPools(v1::OpenPools),
    /// Applies options of a restore afterwards. Requires format 5.
    Vouch(Vouch),
    /// A session's next batch.
    Session(Arc<SessionBatch>),
    /// The next batch of a terminated session, which a later process read from its journal (R12).
    JournalBatch {
        offer: Box<JournalOffer>,
        batch: Arc<SessionBatch>,
    },
    /// A new network configuration.
    ApplyNetwork {
        /// The version on which the new configuration is based. 0: any version.
        expected_version: u64,
        /// Items are identified by name; the state machine assigns ids to new ones.
        network: Box<v1::Network>,
        /// Who applies it, when and why.
        about: v1::VersionNote,
    },
    /// A new network configuration that is based on the active one as written. Requires format 7.
    ChangeNetwork {
        difference: Box<v1::NetworkDifference>,
        about: v1::VersionNote,
    },
    /// Stores the text of a retained version of the network. Requires format 4.
    SaveSource(v1::NetworkSource),
    /// Records that an operator's file now describes this version of the network. Requires format 7.
    AdoptVersion(u64),
    /// Stages rows of an old cluster for a restore (FO-907).
    RestoreRows {
        /// Marks the first chunk, which discards the rows of any earlier attempt.
        first: bool,
        rows: OldRows,
    },
    /// Operator override that ends a frontend's autonomy immediately (R4). If the frontend is still serving, an
    /// address may be assigned twice.
    DeclareDown {
        frontend: FrontendId,
        /// The cluster's newest epoch at the time of the request. Later sessions are unaffected.
        newest: Epoch,
    },
    /// Undoes [`Command::DeclareDown`], provided that it has had no consequences yet.
    WithdrawDown { frontend: FrontendId },
    /// Starts or stops draining a frontend. A draining frontend returns its ranges and is granted no new ones.
    Drain { frontend: FrontendId, on: bool },
    /// Declares a frontend permanently down. Its sessions are deleted once they have fully expired.
    RemoveFrontend {
        frontend: FrontendId,
        /// As in [`Command::DeclareDown`].
        newest: Epoch,
    },
    /// Operator override that frees a lease without waiting for terminated sessions.
    FreeLease(Prefix),
    /// Ends a lease, quarantines it, or lifts its quarantine. All promises must still run out.
    Quarantine(QuarantineRequest),
    /// Adds hosts to the store.
    PutHosts {
        /// Each host is accepted or refused independently.
        hosts: Vec<v1::Host>,
        /// Whether a host may replace one of the same name.
        replace: bool,
    },
    /// Removes hosts from the store by name.
    RemoveHosts(Vec<String>),
    /// Replaces or removes a host, unless it has changed since it was read.
    SwapHost(Box<v1::SwapHost>),
    /// Adds, replaces and removes hosts: all of them or none.
    ReplaceHosts(v1::ReplaceHosts),
    /// Imports leases assigned by another server.
    ImportLeases(v1::ImportLeases),
    /// Records the results of DNS updates.
    NameResults(Vec<v1::NameResult>),
    /// Retries or abandons DNS updates.
    RetryNames(v1::RepeatNames),
    /// Stores and removes answers to lookups.
    ChangeAnswers(v1::ChangeAnswers),
    /// Adds a hook or changes its settings.
    PutHook(v1::HookSettings),
    /// Removes a hook and its queue, by name.
    RemoveHook(String),
    /// Removes delivered and abandoned events from a hook's queue.
    HookResults(v1::HookResults),
    /// Creates, uses or revokes a token, or revokes certificates.
    Credentials(Box<v1::ChangeCredentials>),
    /// Adds events to the event log.
    RecordEvents(Vec<v1::EventRow>),
    /// Adds calls or their results to the audit log.
    RecordCalls(Vec<v1::AuditRecord>),
    /// Adds a sample for the charts.
    RecordSample(v1::SampleRow),
    /// Performs the next rebalancing step of the `[auto]` relationships, if any.
    Rebalance,
    /// Sets the random secret from which reconfigure keys are derived, unless the cluster already has one.
    InitSecret(ReconfigureSecret),
    /// Makes frontends send Reconfigure to clients.
    Reconfigure {
        target: ReconfigureScope,
        /// The message that the clients should respond with.
        message: ReconfigureMessage,
    },
}

/// A journal, and the process that offers it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JournalOffer {
    pub frontend: FrontendId,
    pub host: HostProof,
    pub journal: JournalSummary,
}

/// Key-value rows. `Debug` prints only the count, because one row holds the cluster's secret (SEC-07).
#[derive(Clone, PartialEq, Eq, Default)]
pub struct OldRows(pub Vec<(Vec<u8>, Vec<u8>)>);

impl std::fmt::Debug for OldRows {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} rows", self.0.len())
    }
}

/// Parameters for bootstrapping a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bootstrap {
    /// `ClusterId::NONE` in entries of formats 2 and 3.
    pub id: ClusterId,
    /// The cluster name, as used in certificates.
    pub cluster: String,
    /// 1 for a new cluster. After a restore, greater than the old cluster's.
    pub incarnation: u16,
    /// Random seed for server DUIDs.
    pub server_duid_seed: [u8; 16],
    /// Set when restoring from previously staged rows.
    pub restored: Option<RestoreOptions>,
}

/// Options for a restore.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RestoreOptions {
    /// Operator override: grant ranges immediately, although the old cluster's promises may still be valid.
    pub without_waiting: bool,
    /// The operator asserts that the network and the hosts have not changed since the export.
    pub same_network: bool,
    /// Takes the place of `same_network` before format 5, and seeds `ranges/ahead`.
    pub ahead_seed: Option<NonZeroU64>,
    /// The clusters that this one replaces, starting with the lost one. If empty, the rows determine them.
    pub predecessors: Vec<ClusterId>,
    /// The time since the rows were saved, if it is known.
    pub age: Option<Duration>,
    /// Operator override: a renewal confirms a restored lease even if that may have expired since the rows were saved.
    pub trust_renewals: bool,
}

/// The [`RestoreOptions`] that can be added later. One command covers a limited number of records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Vouch {
    pub same_network: bool,
    pub trust_renewals: bool,
    /// Where the previous command stopped.
    pub after: Option<Prefix>,
}

/// An entry that this binary cannot apply. The node must stop, or it would diverge from the other replicas.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    #[error("command {0}")]
    Format(#[from] FormatError),
    /// Invalid Protobuf.
    #[error("the entry cannot be decoded: {0}")]
    Decode(String),
    /// An unknown or invalid command.
    #[error("the entry cannot be applied: {0}")]
    Content(#[from] ConvertError),
}

impl CommandBatch {
    /// Creates a batch in the current format.
    #[must_use]
    pub fn new(stamp: ClusterTime, commands: Vec<Command>) -> Self {
        Self {
            format: FORMAT_VERSION,
            stamp,
            unix_ms: 0,
            entropy: None,
            commands,
        }
    }

    /// Decodes an entry's payload.
    ///
    /// # Errors
    /// If the format is unsupported or the payload is invalid.
    pub fn decode(payload: &[u8]) -> Result<Self, CommandError> {
        // Copy once; the decoded session updates share this buffer.
        let raw: v1::CommandBatch = prost::Message::decode(bytes::Bytes::copy_from_slice(payload))
            .map_err(|e| CommandError::Decode(e.to_string()))?;
        let format = raw.format_version;
        check_format(format)?;

        let commands = raw
            .commands
            .into_iter()
            .map(Command::from_wire)
            .collect::<Result<_, _>>()?;
        Ok(Self {
            format,
            stamp: ClusterTime::from_millis(raw.stamp_ms),
            unix_ms: raw.unix_ms,
            entropy: raw.entropy[..].try_into().ok(),
            commands,
        })
    }

    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let raw = v1::CommandBatch {
            format_version: self.format,
            stamp_ms: self.stamp.as_millis(),
            unix_ms: self.unix_ms,
            entropy: self.entropy.map(Vec::from).unwrap_or_default(),
            commands: self.commands.iter().map(Command::to_wire).collect(),
        };
        prost::Message::encode_to_vec(&raw)
    }
}

impl Command {
    /// The session batch that the command carries, if any.
    #[must_use]
    pub fn session_batch(&self) -> Option<&Arc<SessionBatch>> {
        match self {
            Self::Session(batch) | Self::JournalBatch { batch, .. } => Some(batch),
            _ => None,
        }
    }

    /// The command's size in a log entry. Computing it copies the command.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        prost::Message::encoded_len(&self.to_wire())
    }

    fn from_wire(raw: v1::Command) -> Result<Self, CommandError> {
        use v1::command::Body;
        Ok(match raw.body.ok_or(ConvertError::Missing("command"))? {
            Body::Found(found) => Self::Bootstrap(Bootstrap::from_wire(found)?),
            Body::Open(o) => Self::OpenSession {
                frontend: FrontendId::new(&o.frontend).map_err(ConvertError::from)?,
                host: o.host.as_ref().map(HostProof::try_from).transpose()?,
                working_set: o
                    .working_set
                    .as_ref()
                    .map(WorkingSet::try_from)
                    .transpose()?
                    .map(Box::new),
            },
            Body::JournalBatch(j) => Self::JournalBatch {
                offer: Box::new(JournalOffer::from_wire(&j)?),
                batch: Arc::new(required(j.batch.as_ref(), "batch")?.try_into()?),
            },
            Body::Restore(r) => {
                let rows = r.rows.into_iter().map(|row| (row.key, row.value)).collect();
                Self::RestoreRows {
                    first: r.first,
                    rows: OldRows(rows),
                }
            }
            Body::ReportSession(r) => Self::ReportSession {
                frontend: FrontendId::new(&r.frontend).map_err(ConvertError::from)?,
                session: Box::new(required(r.session.as_ref(), "session")?.try_into()?),
                sent: LogIndex(r.sent_index),
            },
            Body::SkipRecovery(v1::SkipRecovery {}) => Self::SkipRecovery,
            Body::OpenPools(pools) => Self::OpenPools(pools),
            Body::Vouch(vouch) => Self::Vouch(Vouch::from_wire(&vouch)?),
            Body::DeclareDown(d) => {
                let frontend = FrontendId::new(&d.frontend).map_err(ConvertError::from)?;
                if d.withdraw {
                    Self::WithdrawDown { frontend }
                } else {
                    Self::DeclareDown {
                        frontend,
                        newest: Epoch(d.newest),
                    }
                }
            }
            Body::Drain(d) => Self::Drain {
                frontend: FrontendId::new(&d.frontend).map_err(ConvertError::from)?,
                on: d.on,
            },
            Body::RemoveFrontend(r) => Self::RemoveFrontend {
                frontend: FrontendId::new(&r.frontend).map_err(ConvertError::from)?,
                newest: Epoch(r.newest),
            },
            Body::FreeLease(e) => Self::FreeLease(convert::prefix(
                e.prefix.as_ref().ok_or(ConvertError::Missing("prefix"))?,
            )?),
            Body::PutHosts(v1::PutHosts { hosts, replace }) => Self::PutHosts { hosts, replace },
            Body::RemoveHosts(v1::RemoveHosts { names }) => Self::RemoveHosts(names),
            Body::ImportLeases(import) => Self::ImportLeases(import),
            Body::NameResults(v1::NameResults { results }) => Self::NameResults(results),
            Body::RepeatNames(request) => Self::RetryNames(request),
            Body::NoteEvents(v1::NoteEvents { events }) => Self::RecordEvents(events),
            Body::RecordSample(sample) => Self::RecordSample(sample),
            Body::NoteCalls(v1::NoteCalls { records }) => Self::RecordCalls(records),
            Body::Quarantine(request) => Self::Quarantine(QuarantineRequest::from_wire(&request)?),
            Body::ReplaceHosts(change) => Self::ReplaceHosts(change),
            Body::SwapHost(swap) => Self::SwapHost(swap),
            Body::ChangeAnswers(change) => Self::ChangeAnswers(change),
            Body::PutHook(settings) => Self::PutHook(settings),
            Body::RemoveHook(name) => Self::RemoveHook(name),
            Body::HookResults(results) => Self::HookResults(results),
            Body::Credentials(change) => Self::Credentials(change),
            Body::Respread(v1::Respread {}) => Self::Rebalance,
            Body::KeepSecret(secret) => Self::InitSecret((&secret).try_into()?),
            Body::Reconfigure(r) => Self::Reconfigure {
                target: required(r.whom.as_ref(), "whom")?.try_into()?,
                message: r.message.try_into()?,
            },
            Body::Session(b) => Self::Session(Arc::new(SessionBatch::try_from(&b)?)),
            Body::SaveSource(source) => Self::SaveSource(source),
            Body::AdoptVersion(version) => Self::AdoptVersion(version),
            Body::ChangeNetwork(change) => Self::ChangeNetwork {
                difference: change
                    .difference
                    .ok_or(ConvertError::Missing("difference"))?,
                about: change.about.unwrap_or_default(),
            },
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
            Self::Bootstrap(bootstrap) => Body::Found(bootstrap.to_wire()),
            Self::OpenSession {
                frontend,
                host,
                working_set,
            } => Body::Open(v1::OpenSession {
                frontend: frontend.as_str().to_owned(),
                host: host.as_ref().map(Into::into),
                working_set: working_set.as_deref().map(Into::into),
            }),
            Self::JournalBatch { offer, batch } => Body::JournalBatch(offer.to_wire(batch).into()),
            Self::RestoreRows { first, rows } => Body::Restore(v1::RestoreRows {
                first: *first,
                rows: rows.to_wire(),
            }),
            Self::ReportSession {
                frontend,
                session,
                sent,
            } => Body::ReportSession(v1::ReportSession {
                frontend: frontend.as_str().to_owned(),
                session: Some(session.as_ref().into()),
                sent_index: sent.0,
            }),
            Self::SkipRecovery => Body::SkipRecovery(v1::SkipRecovery {}),
            Self::OpenPools(pools) => Body::OpenPools(pools.clone()),
            Self::Vouch(vouch) => Body::Vouch(vouch.to_wire()),
            Self::DeclareDown { frontend, newest } => declaration(frontend, Some(*newest)),
            Self::WithdrawDown { frontend } => declaration(frontend, None),
            Self::Drain { frontend, on } => Body::Drain(v1::DrainFrontend {
                frontend: frontend.as_str().to_owned(),
                on: *on,
            }),
            Self::RemoveFrontend { frontend, newest } => Body::RemoveFrontend(v1::RemoveFrontend {
                frontend: frontend.as_str().to_owned(),
                newest: newest.0,
            }),
            Self::FreeLease(prefix) => Body::FreeLease(v1::FreeLease {
                prefix: Some((*prefix).into()),
            }),
            Self::PutHosts { hosts, replace } => Body::PutHosts(v1::PutHosts {
                hosts: hosts.clone(),
                replace: *replace,
            }),
            Self::RemoveHosts(names) => Body::RemoveHosts(v1::RemoveHosts {
                names: names.clone(),
            }),
            Self::ImportLeases(import) => Body::ImportLeases(import.clone()),
            Self::NameResults(results) => Body::NameResults(v1::NameResults {
                results: results.clone(),
            }),
            Self::RetryNames(request) => Body::RepeatNames(request.clone()),
            Self::RecordEvents(events) => Body::NoteEvents(v1::NoteEvents {
                events: events.clone(),
            }),
            Self::RecordSample(sample) => Body::RecordSample(sample.clone()),
            Self::RecordCalls(records) => Body::NoteCalls(v1::NoteCalls {
                records: records.clone(),
            }),
            Self::Quarantine(request) => Body::Quarantine(request.to_wire()),
            Self::ReplaceHosts(change) => Body::ReplaceHosts(change.clone()),
            Self::SwapHost(swap) => Body::SwapHost(swap.clone()),
            Self::ChangeAnswers(change) => Body::ChangeAnswers(change.clone()),
            Self::PutHook(settings) => Body::PutHook(settings.clone()),
            Self::RemoveHook(name) => Body::RemoveHook(name.clone()),
            Self::HookResults(results) => Body::HookResults(results.clone()),
            Self::Credentials(change) => Body::Credentials(change.clone()),
            Self::Rebalance => Body::Respread(v1::Respread {}),
            Self::InitSecret(secret) => Body::KeepSecret(secret.into()),
            Self::Reconfigure { target, message } => Body::Reconfigure(v1::AskReconfigure {
                whom: Some(target.into()),
                message: v1::ReconfigureMessage::from(*message).into(),
            }),
            Self::Session(batch) => Body::Session(batch.as_ref().into()),
            Self::SaveSource(source) => Body::SaveSource(source.clone()),
            Self::AdoptVersion(version) => Body::AdoptVersion(*version),
            Self::ChangeNetwork { difference, about } => Body::ChangeNetwork(v1::ChangeNetwork {
                difference: Some(difference.clone()),
                about: Some(about.clone()),
            }),
            Self::ApplyNetwork {
                expected_version,
                network,
                about,
            } => Body::Network(v1::ApplyNetwork {
                expected_version: *expected_version,
                network: Some(network.as_ref().clone()),
                about: Some(about.clone()),
            }),
        };
        v1::Command { body: Some(body) }
    }
}

/// Declares a frontend down up to its `newest` session, or withdraws that.
fn declaration(frontend: &FrontendId, newest: Option<Epoch>) -> v1::command::Body {
    v1::command::Body::DeclareDown(v1::DeclareDown {
        frontend: frontend.as_str().to_owned(),
        withdraw: newest.is_none(),
        newest: newest.unwrap_or(Epoch::NONE).0,
    })
}

impl Bootstrap {
    fn from_wire(raw: v1::Found) -> Result<Self, ConvertError> {
        let incarnation = u16::try_from(raw.incarnation)
            .map_err(|_| ConvertError::Unknown("incarnation", i64::from(raw.incarnation)))?;
        let seed = convert::address(&raw.server_duid_seed, "server_duid_seed")?;

        Ok(Self {
            id: ClusterId(raw.cluster_id),
            cluster: raw.cluster,
            incarnation,
            server_duid_seed: seed.to_be_bytes(),
            restored: raw.restored.map(|r| RestoreOptions {
                without_waiting: r.without_waiting,
                same_network: r.same_network,
                ahead_seed: NonZeroU64::new(r.ahead_seed),
                predecessors: r.predecessors.into_iter().map(ClusterId).collect(),
                age: r.age_ms.map(Duration::from_millis),
                trust_renewals: r.trust_renewals,
            }),
        })
    }

    fn to_wire(&self) -> v1::Found {
        v1::Found {
            cluster_id: self.id.0,
            cluster: self.cluster.clone(),
            incarnation: u32::from(self.incarnation),
            server_duid_seed: self.server_duid_seed.to_vec(),
            restored: self.restored.as_ref().map(|r| v1::Restored {
                without_waiting: r.without_waiting,
                same_network: r.same_network,
                ahead_seed: r.ahead_seed.map_or(0, NonZeroU64::get),
                predecessors: r.predecessors.iter().map(|id| id.0).collect(),
                age_ms: r
                    .age
                    .map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
                trust_renewals: r.trust_renewals,
            }),
        }
    }
}

impl JournalOffer {
    fn from_wire(raw: &v1::JournalBatch) -> Result<Self, ConvertError> {
        Ok(Self {
            frontend: FrontendId::new(&raw.frontend)?,
            host: required(raw.host.as_ref(), "host")?.try_into()?,
            journal: required(raw.journal.as_ref(), "journal")?.try_into()?,
        })
    }

    fn to_wire(&self, batch: &SessionBatch) -> v1::JournalBatch {
        v1::JournalBatch {
            frontend: self.frontend.as_str().to_owned(),
            host: Some((&self.host).into()),
            journal: Some((&self.journal).into()),
            batch: Some(batch.into()),
        }
    }
}

impl OldRows {
    fn to_wire(&self) -> Vec<v1::OldRow> {
        let rows = self.0.iter().cloned();
        rows.map(|(key, value)| v1::OldRow { key, value }).collect()
    }
}

impl Vouch {
    fn from_wire(raw: &v1::Vouch) -> Result<Self, ConvertError> {
        Ok(Self {
            same_network: raw.same_network,
            trust_renewals: raw.trust_renewals,
            after: raw.after.as_ref().map(convert::prefix).transpose()?,
        })
    }

    fn to_wire(self) -> v1::Vouch {
        v1::Vouch {
            same_network: self.same_network,
            trust_renewals: self.trust_renewals,
            after: self.after.map(Into::into),
        }
    }
}

/// An operator's quarantine request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuarantineRequest {
    pub prefix: Prefix,
    /// The expected binding, in case the address has been reassigned since.
    pub binding: BindingKey,
    pub action: QuarantineAction,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuarantineAction {
    /// Revokes the lease, waiting only for its promises to run out.
    End,
    /// Keeps the address unavailable for this many milliseconds.
    Hold(u64),
    /// Ends the quarantine as soon as the promises have run out.
    Lift,
}

impl QuarantineRequest {
    pub(crate) fn from_wire(raw: &v1::Quarantine) -> Result<Self, ConvertError> {
        Ok(Self {
            prefix: convert::prefix(raw.prefix.as_ref().ok_or(ConvertError::Missing("prefix"))?)?,
            binding: raw
                .binding
                .as_ref()
                .ok_or(ConvertError::Missing("binding"))?
                .try_into()?,
            action: match (raw.only_begin, raw.only_change) {
                (true, _) => QuarantineAction::End,
                (_, true) => QuarantineAction::Lift,
                _ => QuarantineAction::Hold(raw.for_ms),
            },
        })
    }

    pub(crate) fn to_wire(&self) -> v1::Quarantine {
        v1::Quarantine {
            prefix: Some(self.prefix.into()),
            binding: Some((&self.binding).into()),
            for_ms: if let QuarantineAction::Hold(ms) = self.action {
                ms
            } else {
                0
            },
            only_begin: self.action == QuarantineAction::End,
            only_change: self.action == QuarantineAction::Lift,
        }
    }
}
