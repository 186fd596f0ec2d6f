//! Operator-requested quarantines. The lease becomes ABANDONED, as after a Decline: it is not extended, and stays
//! quarantined until every promise has run out (FO-509). The operator controls only the quarantine's duration.

use super::writer::LeaseWriter;
use crate::machine::command::{QuarantineAction, QuarantineRequest};
use crate::machine::outcome::{Applied, Outcome};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;

pub(crate) fn apply_request(
    writer: &mut LeaseWriter<'_>,
    request: &QuarantineRequest,
    out: &mut Applied,
) -> Outcome {
    let lease = writer
        .leases
        .get(&request.prefix)
        .filter(|lease| lease.binding == request.binding);
    let Some(lease) = lease.filter(|lease| writer.pools.contains_key(&lease.pool)) else {
        return Outcome::Quarantined(false);
    };

    let for_ms = match (request.action, lease.state) {
        // The range owner may be assigning a free address right now.
        (_, LeaseState::Free | LeaseState::FreeBackup | LeaseState::PendingFree) => {
            return Outcome::Quarantined(false);
        }
        (QuarantineAction::End, LeaseState::Abandoned | LeaseState::Reset)
        | (QuarantineAction::Lift, LeaseState::Reset) => return Outcome::Quarantined(true),
        (QuarantineAction::End, _) | (QuarantineAction::Lift, LeaseState::Abandoned) => 0,
        (QuarantineAction::Lift, _) => return Outcome::Quarantined(false),
        (QuarantineAction::Hold(ms), _) => ms,
    };

    let until = ClusterTime::from_millis(writer.cluster.time.as_millis().saturating_add(for_ms));
    writer.leases.quarantines.insert(request.prefix, until);

    // A later import must not treat this as an untouched imported record.
    let lease = Lease {
        others_version: lease.version,
        ..Lease::clone(&lease)
    };
    if lease.state == LeaseState::Abandoned {
        // Only the timer changes.
        writer.put(lease);
    } else {
        writer.end_as(LeaseState::Abandoned, lease, out);
    }
    Outcome::Quarantined(true)
}
