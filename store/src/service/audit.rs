//! The way of a call into the audit.
//!
//! The leader puts the records of calls under way into each entry before the administrators' commands, so no change is
//! committed without its record. The result follows in a later entry. Only the leader can write the audit: other nodes have their log alone.

use super::clock;
use super::replica::{Replica, SharedReplica, lock};
use leasehold_proto::identity::{Caller, PeerInfo, Role, require_role};
use leasehold_proto::v1::{AuditRecord, ChangeHostsAnswer};
use leasehold_store_core::machine::{Command, FORMAT_VERSION};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tonic::codegen::http;
use tonic::{Code, Request, Response, Status};

/// The most characters of a subject or a reason.
const TEXT_MAX: usize = 200;
/// The most records that wait to be proposed. They wait for long only during an upgrade.
const WAITING_MAX: usize = 10_000;
/// Of one caller's denied calls, one is kept in this time. Otherwise a viewer could push all else out of the audit.
const DENIED_EACH_MS: u64 = 60_000;

/// A call that comes later than this after the one before is no repeat of it.
const REPEATED_WITHIN_MS: u64 = 5000;

/// The path of a call, which tonic does not hand on to services.
#[derive(Clone)]
struct Path(http::Uri);

fn call_name(uri: &http::Uri) -> Option<&str> {
    uri.path().strip_prefix("/leasehold.v1.")
}

/// Lets a request carry the name of its call.
pub(super) fn name_call(mut request: http::Request<tonic::body::Body>) -> http::Request<tonic::body::Body> {
    let uri = request.uri().clone();
    if let Some(call) = call_name(&uri).filter(|call| !call.starts_with("Raft/")) {
        tracing::debug!(call, "request received");
        request.extensions_mut().insert(Path(uri));
    }
    request
}

/// The records that the leader has yet to propose.
#[derive(Default)]
pub(super) struct Unaudited {
    /// By id, the calls that have not ended, and whether each was proposed since this node began to lead.
    under_way: BTreeMap<u64, (AuditRecord, bool)>,
    ended: VecDeque<AuditRecord>,
    /// The last call that its caller is to repeat. The repeats share its record, up to this time of day.
    repeated: Option<(AuditRecord, u64)>,
    /// When a denied call was last kept, by the role and name of the caller.
    denied: BTreeMap<(String, String), u64>,
}

impl Unaudited {
    /// The command for the records that wait. They wait for as long as the log has a format that knows no audit.
    pub(super) fn take(&mut self, format: u32) -> Option<Command> {
        if format != FORMAT_VERSION {
            return None;
        }
        let mut records: Vec<_> = self.ended.drain(..).collect();
        for (record, is_proposed) in self.under_way.values_mut() {
            records.extend((!std::mem::replace(is_proposed, true)).then(|| record.clone()));
        }
        (!records.is_empty()).then_some(Command::NoteCalls(records))
    }

    /// What this node proposed may be lost, while the commands of these calls still wait.
    pub(super) fn propose_anew(&mut self) {
        self.under_way.values_mut().for_each(|(_, is_proposed)| *is_proposed = false);
    }

    fn keeps_denied(&mut self, record: &AuditRecord) -> bool {
        self.denied.retain(|_, at| record.unix_ms.abs_diff(*at) < DENIED_EACH_MS);
        let caller = (record.role.clone(), record.name.clone());
        !self.denied.contains_key(&caller) && self.denied.insert(caller, record.unix_ms).is_none()
    }
}

impl Replica {
    fn note_call(&mut self, record: &AuditRecord) {
        if self.clock.is_some() {
            if self.unaudited.ended.len() == WAITING_MAX {
                self.unaudited.ended.pop_front();
            }
            self.unaudited.ended.push_back(record.clone());
            self.wake.notify_one();
        }
    }
}

fn shortened(text: &str) -> String {
    text.chars().take(TEXT_MAX).collect()
}

fn record_of<T>(request: &Request<T>, subject: &str) -> AuditRecord {
    let peer = request.extensions().get::<PeerInfo>();
    let identity = peer.and_then(|peer| peer.caller.identity());
    let call = request.extensions().get::<Path>().and_then(|path| call_name(&path.0));
    let unix_ms = clock::unix_ms();
    AuditRecord {
        id: getrandom::u64().unwrap_or(unix_ms),
        unix_ms,
        call: call.unwrap_or_default().to_owned(),
        subject: shortened(subject),
        role: identity.map(|who| who.role().to_string()).unwrap_or_default(),
        name: identity.map(|who| who.name().to_owned()).unwrap_or_default(),
        certificate: peer.and_then(|peer| peer.serial.as_deref()).unwrap_or_default().to_owned(),
        from: peer.map(|peer| peer.address.to_string()).unwrap_or_default(),
        ..Default::default()
    }
}

fn log(record: &AuditRecord) {
    let AuditRecord { call, subject, role, name, certificate, from, result, reason, .. } = record;
    if result == "denied" {
        // Log reference: The caller's role does not allow the request. Issue a certificate with another role, or
        // revoke the certificate if the caller is unknown.
        tracing::warn!(
            event = "call_denied",
            call,
            role,
            name,
            certificate,
            from,
            "request denied: the caller's role does not allow it"
        );
    } else {
        tracing::info!(
            event = "call_audited",
            call,
            subject,
            role,
            name,
            certificate,
            from,
            result,
            reason,
            "request completed"
        );
    }
}

/// Checks the role of the caller, and notes the call if it is denied.
pub(super) fn allow<T>(
    replica: &SharedReplica,
    request: &Request<T>,
    roles: &[Role],
    subject: &str,
) -> Result<Caller, Status> {
    require_role(request, roles).inspect_err(|_| {
        let record = AuditRecord { result: "denied".into(), ..record_of(request, subject) };
        log(&record);
        let mut replica = lock(replica);
        if replica.unaudited.keeps_denied(&record) {
            replica.note_call(&record);
        }
    })
}

/// A call of the audit that is under way. If it is dropped, its result stays unknown.
pub(super) struct Audited {
    replica: SharedReplica,
    record: AuditRecord,
    pub(super) caller: Caller,
    /// The caller's name, for the journal.
    pub(super) by: String,
}

/// The caller's name, for the journal.
pub(super) fn by(caller: &Caller) -> String {
    match caller.identity() {
        Some(identity) => format!("by {}", identity.name()),
        None => "by an unauthenticated local user".to_owned(),
    }
}

impl Audited {
    /// Checks the role of the caller, and notes the call.
    pub(super) fn begin<T>(
        replica: &SharedReplica,
        request: &Request<T>,
        roles: &[Role],
        subject: &str,
    ) -> Result<Self, Status> {
        let caller = allow(replica, request, roles, subject)?;
        let (record, mut locked) = (record_of(request, subject), lock(replica));
        let is_repeat = |(last, until_ms): &mut (AuditRecord, u64)| {
            record.unix_ms <= *until_ms
                && (&last.certificate, &last.call, &last.subject)
                    == (&record.certificate, &record.call, &record.subject)
        };
        let record = locked.unaudited.repeated.take_if(is_repeat).map_or(record, |(first, _)| first);
        locked.unaudited.under_way.insert(record.id, (record.clone(), false));
        Ok(Self { replica: Arc::clone(replica), record, by: by(&caller), caller })
    }

    /// The change is not complete, and the caller is to repeat the call.
    pub(super) fn goes_on(&self) {
        lock(&self.replica).unaudited.repeated =
            Some((self.record.clone(), clock::unix_ms() + REPEATED_WITHIN_MS));
    }

    /// Notes the result, and hands it on.
    pub(super) fn end<A>(&self, result: Result<A, Status>) -> Result<Response<A>, Status> {
        self.finish(result, |_| ("done".to_owned(), String::new()))
    }

    /// Like [`Self::end`], for hosts, which are rejected individually while the RPC itself succeeds.
    pub(super) fn end_hosts(
        &self,
        result: Result<ChangeHostsAnswer, Status>,
    ) -> Result<Response<ChangeHostsAnswer>, Status> {
        self.finish(result, |ChangeHostsAnswer { results, .. }| {
            let rejected: Vec<_> = results.iter().filter(|host| !host.refusal.is_empty()).collect();
            let Some(first) = rejected.first() else { return ("done".to_owned(), String::new()) };
            let outcome = if rejected.len() == results.len() { "refused" } else { "done" };
            let reason = format!("{} of {} rejected: {}", rejected.len(), results.len(), first.refusal);
            (outcome.to_owned(), shortened(&reason))
        })
    }

    /// `describe` returns the result and the reason to record if the RPC succeeded.
    fn finish<A>(
        &self,
        result: Result<A, Status>,
        describe: fn(&A) -> (String, String),
    ) -> Result<Response<A>, Status> {
        let mut record = self.record.clone();
        (record.result, record.reason) = match &result {
            Ok(answer) => describe(answer),
            Err(status) if status.code() == Code::Unavailable => (String::new(), shortened(status.message())),
            Err(status) => ("refused".to_owned(), shortened(status.message())),
        };
        // A caller that is sent to the leader is noted there.
        if !result.as_ref().is_err_and(|status| status.metadata().contains_key(super::LEADER_METADATA)) {
            log(&record);
        }
        let mut replica = lock(&self.replica);
        replica.unaudited.under_way.remove(&record.id);
        replica.note_call(&record);
        result.map(Response::new)
    }
}

impl Drop for Audited {
    fn drop(&mut self) {
        let mut replica = lock(&self.replica);
        // The caller has hung up, and its command may still be proposed.
        if let Some((record, false)) = replica.unaudited.under_way.remove(&self.record.id) {
            replica.note_call(&record);
        }
    }
}
