//! Lists address registrations (RFC 9686), one page per call.

use leasehold_proto::registration::Registration;
use leasehold_proto::types::{Duid, LinkId};
use leasehold_proto::{convert, v1};
use tonic::Status;

use super::scan::link_filter;
use crate::replica::Replica;

/// Maximum number of registrations scanned per lock acquisition.
const SCAN_LIMIT: usize = 8192;
/// Maximum number of registrations per response.
const PAGE_LEN: usize = 2048;

#[derive(Debug, Clone)]
pub(super) struct Filter {
    link: Option<LinkId>,
    duid: Option<Duid>,
    after: Option<u128>,
}

impl Filter {
    /// Fails with `NotFound` for an unknown link, and `InvalidArgument` for an invalid value.
    pub(super) fn of(
        request: &v1::ListRegistrationsRequest,
        replica: &Replica,
    ) -> Result<Self, Status> {
        let invalid = |error: &dyn std::fmt::Display| Status::invalid_argument(error.to_string());
        let link = link_filter(&replica.machine, &request.link)?;
        let duid = match request.duid.as_slice() {
            [] => None,
            bytes => Some(Duid::new(bytes).map_err(|e| invalid(&e))?),
        };
        let after = match request.after.as_slice() {
            [] => None,
            bytes => Some(convert::address(bytes, "after").map_err(|e| invalid(&e))?),
        };
        Ok(Self { link, duid, after })
    }

    fn matches(&self, registration: &Registration) -> bool {
        self.link.is_none_or(|link| registration.link == link)
            && self
                .duid
                .as_ref()
                .is_none_or(|duid| registration.duid == *duid)
    }
}

pub(super) fn page(replica: &Replica, filter: &Filter) -> v1::ListRegistrationsAnswer {
    let mut response = v1::ListRegistrationsAnswer {
        cluster_time_ms: replica.time().as_millis(),
        clock: replica.wall_clock.readings().to_vec(),
        ..Default::default()
    };

    let mut last = None;
    for (scanned, registration) in replica
        .machine
        .registrations_above(filter.after)
        .enumerate()
    {
        if scanned >= SCAN_LIMIT || response.registrations.len() >= PAGE_LEN {
            response.next = last
                .map(|address: u128| address.to_be_bytes().to_vec())
                .unwrap_or_default();
            break;
        }

        last = Some(registration.address);
        if filter.matches(registration) {
            response.registrations.push(info(replica, registration));
        }
    }
    response
}

pub(super) fn info(replica: &Replica, registration: &Registration) -> v1::RegistrationInfo {
    let machine = &replica.machine;
    let link = machine.network().and_then(|n| n.link(registration.link));
    v1::RegistrationInfo {
        registration: Some(registration.into()),
        link_name: link.map(|l| l.name.clone()).unwrap_or_default(),
        frontend: machine
            .session(registration.epoch)
            .map(|s| s.frontend.to_string())
            .unwrap_or_default(),
    }
}
