//! Ends and quarantines leases. Finds the lease and formats refusals; the machine makes the decision.

use std::net::Ipv6Addr;

use leasehold_proto::time::format_millis;
use leasehold_proto::{convert, v1};
use leasehold_store_core::machine::{Command, Outcome, QuarantineAction, QuarantineRequest};
use tonic::Status;

use super::scan::lease_covering;
use super::{AdminService, errors, view};

impl AdminService {
    /// `Hold(0)` means the pool's configured quarantine time.
    pub(super) async fn quarantine(
        &self,
        address: &[u8],
        action: QuarantineAction,
        by: &str,
    ) -> Result<v1::LeaseInfo, Status> {
        let bits = convert::address(address, "address")
            .map_err(|e| Status::invalid_argument(e.to_string()))?;
        self.require_leader(errors::no_quorum).await?;

        let request = {
            let machine = &self.replica.lock().machine;
            let Some(lease) = lease_covering(machine, bits) else {
                return Err(Status::not_found(format!(
                    "{} is not leased. {RESERVE_HINT}",
                    Ipv6Addr::from_bits(bits)
                )));
            };
            let action = match (machine.pool(lease.pool), action) {
                (Some(pool), QuarantineAction::Hold(0)) => {
                    QuarantineAction::Hold(view::millis(pool.decline_quarantine))
                }
                (Some(_), _) | (None, QuarantineAction::Lift) => action,
                (None, _) => {
                    return Err(Status::failed_precondition(format!(
                        "{0} is a fixed lease, which cannot be taken back or quarantined. If its machine is \
                         disconnected or was replaced, run `leasehold lease free {0} --i-made-sure`",
                        lease.prefix
                    )));
                }
            };
            QuarantineRequest {
                prefix: lease.prefix,
                binding: lease.binding.clone(),
                action,
            }
        };

        let prefix = request.prefix;
        let action = request.action;
        let outcome = self.propose(Command::Quarantine(request)).await?;

        let mut replica = self.replica.lock();
        let lease = lease_covering(&replica.machine, prefix.bits())
            .or_else(|| replica.machine.lease(prefix));
        let state = lease
            .as_ref()
            .map_or("not leased", |lease| lease.state.name());
        let what = match (outcome, action) {
            (Outcome::Quarantined(true), QuarantineAction::End) => "lease taken back".to_owned(),
            (Outcome::Quarantined(true), QuarantineAction::Lift) => "quarantine lifted".to_owned(),
            (Outcome::Quarantined(true), QuarantineAction::Hold(u64::MAX)) => {
                "in quarantine without end".to_owned()
            }
            (Outcome::Quarantined(true), QuarantineAction::Hold(ms)) => {
                format!("in quarantine for {}", format_millis(ms))
            }
            (Outcome::Quarantined(false), QuarantineAction::Lift) => {
                return Err(Status::failed_precondition(format!(
                    "{prefix} is not quarantined: it is {state}"
                )));
            }
            (Outcome::Quarantined(false), _) => {
                return Err(Status::failed_precondition(format!(
                    "that lease has ended: {prefix} is {state}. {RESERVE_HINT}"
                )));
            }
            (other, _) => return Err(errors::unexpected(&other)),
        };

        replica.record_event(&prefix.to_string(), &what, by, false);
        match lease {
            Some(lease) => Ok(view::lease(&replica, &lease)),
            // The lease was freed immediately, and its pool keeps no record of it.
            None => Ok(v1::LeaseInfo {
                lease: Some(v1::Lease {
                    prefix: Some(prefix.into()),
                    state: v1::LeaseState::Free.into(),
                    ..Default::default()
                }),
                ..Default::default()
            }),
        }
    }
}

const RESERVE_HINT: &str =
    "To stop an address from being assigned, reserve it (`leasehold hosts add`)";
