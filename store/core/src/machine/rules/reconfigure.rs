//! Reconfigure state (RFC 9915 §18.3.11): the key derivation secret, and the number and replay value of each request
//! (SV-405). Each frontend sends Reconfigure to the clients that it would answer.
//!
//! The secret appears only in the cluster row and in session streams (SEC-07).

use crate::machine::outcome::{Applied, Audience, Outcome, ReconfigureRefusal};
use crate::machine::tables::{Cluster, PoolTable};
use leasehold_model::session::StoreEvent;
use leasehold_proto::reconfigure::{
    ReconfigureCommand, ReconfigureMessage, ReconfigureScope, ReconfigureSecret, replay_for_command,
};
use std::sync::Arc;

/// Stores a secret, unless the stored one is of the same or a later generation. A frontend's handover therefore
/// replaces a secret that a restore has brought back.
pub(crate) fn init_secret(
    cluster: &mut Cluster,
    secret: &ReconfigureSecret,
    out: &mut Applied,
) -> Outcome {
    if cluster.identity.is_none() {
        return Outcome::NotBootstrapped;
    }

    let kept = cluster.reconfigure.secret.as_ref().is_none_or(|stored| {
        cluster.format.replaces_secrets() && stored.generation() < secret.generation()
    });
    if kept {
        cluster.reconfigure.secret = Some(secret.clone());
        out.emit(
            Audience::Everyone,
            StoreEvent::ReconfigureSecret(secret.clone()),
        );
    }
    Outcome::SecretKept { kept }
}

/// Numbers a Reconfigure request and sends it to the sessions that may know the targeted clients.
pub(crate) fn request_reconfigure(
    cluster: &mut Cluster,
    pools: &PoolTable,
    target: &ReconfigureScope,
    message: ReconfigureMessage,
    out: &mut Applied,
) -> Outcome {
    let Some(incarnation) = cluster.identity.as_ref().map(|c| c.incarnation) else {
        return Outcome::NotBootstrapped;
    };
    if cluster.reconfigure.secret.is_none() {
        return Outcome::ReconfigureRefused(ReconfigureRefusal::NoKeys);
    }

    let has_link = |id| {
        cluster
            .network
            .as_ref()
            .is_some_and(|n| n.link(id).is_some())
    };
    let audience = match target {
        ReconfigureScope::Client(_) | ReconfigureScope::Everyone => Some(Audience::Everyone),
        ReconfigureScope::Link(id) => has_link(*id).then_some(Audience::Everyone),
        ReconfigureScope::Pool(id) => pools
            .get(id)
            .map(|state| Audience::Relationship(state.pool.relationship)),
    };
    let Some(audience) = audience else {
        return Outcome::ReconfigureRefused(ReconfigureRefusal::Unknown);
    };

    cluster.reconfigure.requests += 1;
    let number = cluster.reconfigure.requests;
    let replay = replay_for_command(incarnation, number, cluster.time);

    let request = ReconfigureCommand {
        scope: target.clone(),
        message,
        number,
        replay,
    };
    out.emit(audience, StoreEvent::Reconfigure(Arc::new(request)));
    Outcome::ReconfigureRequested { number }
}
