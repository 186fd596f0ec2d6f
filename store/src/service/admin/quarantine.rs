//! Ending a lease, and quarantines. The machine decides; this finds the lease and words the refusals.

use super::super::replica::lock;
use super::reservations::lease_covering;
use super::{AdminService, view, words};
use leasehold_proto::convert;
use leasehold_proto::time::span_words;
use leasehold_proto::v1;
use leasehold_store_core::machine::{Command, Outcome, QuarantineAct, QuarantineOrder};
use std::net::Ipv6Addr;
use tonic::Status;

impl AdminService {
    /// `Hold(0)` stands for the quarantine of the lease's pool.
    pub(super) async fn quarantine(
        &self,
        address: &[u8],
        act: QuarantineAct,
        by: &str,
    ) -> Result<v1::LeaseInfo, Status> {
        let bits =
            convert::address(address, "address").map_err(|e| Status::invalid_argument(e.to_string()))?;
        self.lead(words::no_quorum).await?;
        self.need_present_release()?;
        let order = {
            let machine = &lock(&self.replica).machine;
            let Some(lease) = lease_covering(machine, bits) else {
                return Err(Status::not_found(format!(
                    "{} is not leased. {RESERVE}",
                    Ipv6Addr::from_bits(bits)
                )));
            };
            let Some(pool) = machine.pool(lease.pool) else {
                return Err(Status::failed_precondition(format!(
                    "{} is a fixed lease: change or remove its host reservation (`leasehold admin hosts`)",
                    lease.prefix
                )));
            };
            let of_pool = QuarantineAct::Hold(view::millis(pool.decline_quarantine));
            let act = if act == QuarantineAct::Hold(0) { of_pool } else { act };
            QuarantineOrder { prefix: lease.prefix, binding: lease.binding.clone(), act }
        };
        let (prefix, act) = (order.prefix, order.act);
        let outcome = self.propose(Command::Quarantine(order)).await?;
        let mut replica = lock(&self.replica);
        let state = replica.machine.lease(prefix).map_or("not leased", |lease| lease.state.name());
        let what = match (outcome, act) {
            (Outcome::Quarantined(true), QuarantineAct::End) => "lease taken back".to_owned(),
            (Outcome::Quarantined(true), QuarantineAct::Lift) => "quarantine lifted".to_owned(),
            (Outcome::Quarantined(true), QuarantineAct::Hold(u64::MAX)) => {
                "in quarantine without end".to_owned()
            }
            (Outcome::Quarantined(true), QuarantineAct::Hold(ms)) => {
                format!("in quarantine for {}", span_words(ms))
            }
            (Outcome::Quarantined(false), QuarantineAct::Lift) => {
                return Err(Status::failed_precondition(format!(
                    "{prefix} is not quarantined: it is {state}"
                )));
            }
            (Outcome::Quarantined(false), _) => {
                return Err(Status::failed_precondition(format!(
                    "that lease has ended: {prefix} is {state}. {RESERVE}"
                )));
            }
            (other, _) => return Err(words::unexpected(&other)),
        };
        replica.note_event(&prefix.to_string(), &what, by, false);
        match replica.machine.lease(prefix) {
            Some(lease) => Ok(view::lease(&replica, lease)),
            // It became free at once, and its pool keeps no record of that.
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

const RESERVE: &str = "To stop an address from being assigned, reserve it (`leasehold admin hosts add`)";
