//! Records RPCs in the audit log.
//!
//! In each entry, the leader puts the records of in-flight calls before administrators' commands, so no change is
//! committed without its record. The result follows in a later entry. Only the leader can write the audit log; other
//! nodes just log the call locally.

use std::net::SocketAddr;
use std::sync::Arc;

use leasehold_model::host::Host;
use leasehold_proto::v1::{self, AuditRecord, ChangeHostsAnswer};
use leasehold_proto_grpc::forward::Principal;
use leasehold_proto_grpc::identity::{Caller, Identity, PeerInfo, Role, require_role};
use leasehold_proto_grpc::unavailable::LEADER_METADATA;
use leasehold_store_core::machine::FORMAT_VERSION;
use prost::Message;
use tonic::codegen::http;
use tonic::{Code, Request, Response, Status};

use crate::clock;
use crate::replica::{Replica, SharedReplica};

/// Maximum length of a subject or reason, in characters.
const TEXT_MAX: usize = 200;

/// Maximum delay at which an identical call counts as a retry.
const RETRY_WINDOW_MS: u64 = 5000;

/// The RPC's path, which tonic does not expose to services.
#[derive(Clone)]
struct Path(http::Uri);

pub(super) fn call_name(uri: &http::Uri) -> Option<&str> {
    uri.path().strip_prefix("/leasehold.v1.")
}

/// Stores the RPC's path in the request's extensions.
pub(crate) fn attach_path(
    mut request: http::Request<tonic::body::Body>,
) -> http::Request<tonic::body::Body> {
    let uri = request.uri().clone();
    if let Some(call) = call_name(&uri).filter(|call| !call.starts_with("Raft/")) {
        tracing::debug!(call, "request received");
        request.extensions_mut().insert(Path(uri));
    }
    request
}

impl Replica {
    fn record_call(&mut self, record: &AuditRecord) {
        if self.clock.is_some() {
            self.audit_queue.push_ended(record);
            self.wake.notify_one();
        }
    }
}

fn truncate(text: &str) -> String {
    text.chars().take(TEXT_MAX).collect()
}

fn record_of<T>(request: &Request<T>, subject: &str) -> AuditRecord {
    let peer = request.extensions().get::<PeerInfo>();
    let identity = peer.and_then(|peer| peer.caller.identity());
    let call = request
        .extensions()
        .get::<Path>()
        .and_then(|path| call_name(&path.0));
    let unix_ms = clock::unix_ms();
    AuditRecord {
        id: getrandom::u64().unwrap_or(unix_ms),
        unix_ms,
        call: call.unwrap_or_default().to_owned(),
        subject: truncate(subject),
        role: identity
            .map(|who| who.role().to_string())
            .unwrap_or_default(),
        name: identity
            .map(|who| who.name().to_owned())
            .unwrap_or_default(),
        certificate: peer
            .and_then(|peer| peer.serial.as_deref())
            .unwrap_or_default()
            .to_owned(),
        token: request
            .extensions()
            .get::<Principal>()
            .and_then(|who| who.token.clone())
            .unwrap_or_default(),
        from: peer
            .map(|peer| peer.address.to_string())
            .unwrap_or_default(),
        ..Default::default()
    }
}

/// Whether two records describe the same request by the same caller.
fn is_same_call(one: &AuditRecord, other: &AuditRecord) -> bool {
    one.name == other.name
        && one.certificate == other.certificate
        && one.token == other.token
        && one.call == other.call
        && one.subject == other.subject
}

fn log(record: &AuditRecord) {
    let AuditRecord {
        call,
        subject,
        role,
        name,
        certificate,
        from,
        result,
        reason,
        ..
    } = record;
    let token = (!record.token.is_empty()).then_some(record.token.as_str());
    if result == "denied" {
        // Log reference: The caller's role does not allow the request. Issue a certificate or token with another
        // role, or revoke it if the caller is unknown.
        tracing::warn!(
            event = "call_denied",
            call,
            role,
            name,
            certificate,
            token,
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
            token,
            from,
            result,
            reason,
            "request completed"
        );
    }
}

/// Checks the caller's role and records the call if it is denied.
pub(crate) fn authorize<T>(
    replica: &SharedReplica,
    request: &Request<T>,
    roles: &[Role],
    subject: &str,
) -> Result<Caller, Status> {
    require_role(request, roles).inspect_err(|_| {
        let record = AuditRecord {
            result: "denied".into(),
            ..record_of(request, subject)
        };
        log(&record);

        let mut replica = replica.lock();
        if replica.audit_queue.admit_denied(&record) {
            replica.record_call(&record);
        }
    })
}

/// Records a query of the lease history that has been authorised.
pub(crate) fn record_query<T>(replica: &SharedReplica, request: &Request<T>, subject: &str) {
    let mut record = AuditRecord {
        result: "done".into(),
        ..record_of(request, subject)
    };

    let mut replica = replica.lock();
    if replica.audit_queue.admit_query(&record) {
        // Nodes of the previous release would drop the field, and then trim their logs differently.
        record.is_query = replica.machine.format() == FORMAT_VERSION;
        replica.record_call(&record);
        drop(replica);
        log(&record);
    }
}

/// An audited call in progress. If it is dropped, its result is left unknown.
pub(crate) struct AuditedCall {
    replica: SharedReplica,
    pub(super) record: AuditRecord,
    pub(crate) caller: Caller,
    /// The caller's name, for the event log.
    pub(crate) by: String,
}

/// The caller's name, for the event log.
pub(crate) fn by(caller: &Caller) -> String {
    match caller.identity() {
        Some(identity) => format!("by {}", identity.name()),
        None => "by an unauthenticated local user".to_owned(),
    }
}

impl AuditedCall {
    /// Checks the caller's role and records the call.
    pub(crate) fn start<T>(
        replica: &SharedReplica,
        request: &Request<T>,
        roles: &[Role],
        subject: &str,
    ) -> Result<Self, Status> {
        let caller = authorize(replica, request, roles, subject)?;
        let record = record_of(request, subject);

        let mut locked = replica.lock();
        let is_retry = |(last, until_ms): &mut (AuditRecord, u64)| {
            record.unix_ms <= *until_ms && is_same_call(last, &record)
        };
        let record = locked
            .audit_queue
            .repeated
            .take_if(is_retry)
            .map_or(record, |(first, _)| first);

        locked.audit_queue.push_started(&record);
        Ok(Self {
            replica: Arc::clone(replica),
            record,
            by: by(&caller),
            caller,
        })
    }

    /// Records a result ahead of a step after which this node can record nothing. [`Self::end`] replaces it.
    pub(crate) fn predict(&self, result: &str) {
        self.replica.lock().record_call(&AuditRecord {
            result: result.to_owned(),
            ..self.record.clone()
        });
    }

    /// Sets the subject that is recorded with the result.
    pub(crate) fn set_subject(&mut self, subject: &str) {
        self.record.subject = truncate(subject);
    }

    /// Sets the hosts that are recorded with the result.
    pub(crate) fn set_previous_hosts<'h>(&mut self, hosts: impl Iterator<Item = &'h Host>) {
        if !self.replica.lock().machine.records_previous_hosts() {
            return;
        }

        let hosts = Vec::from_iter(hosts.map(v1::Host::from));
        self.record.previous_host_count = u32::try_from(hosts.len()).unwrap_or(u32::MAX);

        let mut definitions = Vec::new();
        if hosts.iter().any(|host| host.options.is_some())
            && let Some(network) = self.replica.lock().machine.network()
        {
            definitions.clone_from(&network.to_wire().definitions);
        }

        let previous = v1::PreviousHosts { hosts, definitions };
        self.record.previous_hosts = previous.encode_to_vec().into();
    }

    /// Like [`Self::set_previous_hosts`], but also commits them no later than the call's next command.
    pub(crate) fn announce_previous_hosts<'h>(&mut self, hosts: impl Iterator<Item = &'h Host>) {
        self.set_previous_hosts(hosts);
        if self.record.previous_host_count > 0 {
            self.replica.lock().audit_queue.push_started(&self.record);
        }
    }

    /// Records that the change is incomplete and the caller will retry.
    pub(crate) fn expect_retry(&self) {
        self.replica.lock().audit_queue.repeated =
            Some((self.record.clone(), clock::unix_ms() + RETRY_WINDOW_MS));
    }

    /// Records and returns the result.
    pub(crate) fn end<A>(&self, result: Result<A, Status>) -> Result<Response<A>, Status> {
        self.finish(result, |_| ("done".to_owned(), String::new()))
    }

    /// Like [`Self::end`], for hosts, which are rejected individually while the RPC itself succeeds.
    pub(crate) fn end_hosts(
        &self,
        result: Result<ChangeHostsAnswer, Status>,
    ) -> Result<Response<ChangeHostsAnswer>, Status> {
        self.finish(result, |ChangeHostsAnswer { results, .. }| {
            let rejected: Vec<_> = results
                .iter()
                .filter(|host| !host.refusal.is_empty())
                .collect();
            let Some(first) = rejected.first() else {
                return ("done".to_owned(), String::new());
            };
            let outcome = if rejected.len() == results.len() {
                "refused"
            } else {
                "done"
            };
            let reason = format!(
                "{} of {} rejected: {}",
                rejected.len(),
                results.len(),
                first.refusal
            );
            (outcome.to_owned(), truncate(&reason))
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
            Ok(response) => describe(response),
            Err(status) => describe_failure(status),
        };

        // A redirected call is logged by the leader.
        if !result
            .as_ref()
            .is_err_and(|status| status.metadata().contains_key(LEADER_METADATA))
        {
            log(&record);
        }

        let mut replica = self.replica.lock();
        replica.audit_queue.in_flight.remove(&record.id);
        replica.record_call(&record);
        result.map(Response::new)
    }
}

impl Drop for AuditedCall {
    fn drop(&mut self) {
        let mut replica = self.replica.lock();
        // The caller has disconnected, but its command may still be proposed.
        if let Some(call) = replica.audit_queue.in_flight.remove(&self.record.id)
            && !call.is_proposed
        {
            replica.record_call(&call.record);
        }
    }
}

/// The record of a join request. Its caller has no certificate, so refusals are recorded only once a minute per token.
pub(crate) struct JoinAudit<'a> {
    replica: &'a SharedReplica,
    record: AuditRecord,
}

impl<'a> JoinAudit<'a> {
    pub(crate) fn new(
        replica: &'a SharedReplica,
        peer: SocketAddr,
        token_id: Option<&str>,
    ) -> Self {
        let record = AuditRecord {
            call: "Join".to_owned(),
            role: "token".to_owned(),
            name: token_id.unwrap_or("unknown").to_owned(),
            from: peer.to_string(),
            ..record_of(&Request::new(()), "")
        };
        Self { replica, record }
    }

    /// Must be called before the token's use is proposed.
    pub(crate) fn start(&mut self, granted: &Identity) {
        self.record.subject = format!("{} {}", granted.role(), granted.name());
        self.replica.lock().audit_queue.push_started(&self.record);
    }

    pub(crate) fn end(self, failure: Option<&Status>) {
        let Self {
            replica,
            mut record,
        } = self;
        (record.result, record.reason) =
            failure.map_or_else(|| ("done".to_owned(), String::new()), describe_failure);

        let mut replica = replica.lock();
        if replica.audit_queue.in_flight.remove(&record.id).is_some()
            || replica.audit_queue.admit_denied(&record)
        {
            replica.record_call(&record);
            drop(replica);
            log(&record);
        }
    }
}

/// The result and reason to record. If the store was unavailable, the result is unknown.
fn describe_failure(status: &Status) -> (String, String) {
    let result = if status.code() == Code::Unavailable {
        ""
    } else {
        "refused"
    };
    (result.to_owned(), truncate(status.message()))
}
