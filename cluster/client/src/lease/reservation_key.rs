//! Chooses what the reservation of a lease is for: the client's line if its link has `identify_by`, or else its DUID.

use leasehold_common::exit::Failure;
use leasehold_model::line::{IdentifyBy, Line};
use leasehold_proto::lease::RelayData;
use leasehold_proto::v1;
use leasehold_proto::v1::search_result::Record;
use leasehold_store_formats::lease::ClientLease;

use crate::StoreAccess;
use crate::find::search;
use crate::network::active_network;

/// Returns a host that has only a link and identifiers.
pub(super) async fn key_for(
    access: &StoreAccess,
    lease: &ClientLease,
    record: &v1::Lease,
) -> Result<v1::Host, Failure> {
    let duid = record.binding.clone().unwrap_or_default().duid;
    let mut host = v1::Host {
        link: lease.link.clone(),
        ..Default::default()
    };

    let network = active_network(access).await?.unwrap_or_default();
    let link = network.links.iter().find(|link| link.name == lease.link);
    let setting = link.map_or("", |link| &link.identify_by);
    let Some(line) = line_of(record, setting) else {
        return Ok(v1::Host { duid, ..host });
    };

    let value = line.value.to_vec();
    match setting {
        "subscriber_id" => host.subscriber_id = value,
        "remote_id" => host.remote_id = value,
        "interface_id" => {
            host.interface_id = value;

            // An imported lease has no relay data, and its pseudo-DUID is not a Remote-Id.
            if record.relay.is_some()
                && let Some(relay) = line_of(record, "remote_id")
            {
                host.remote_id = relay.value.to_vec();
            }

            // A reservation cannot name a relay, and must not apply to another relay's subscriber.
            if is_port_name_shared(access, lease).await? {
                host.duid = duid;
            }
        }
        _ => host.duid = line.pseudo_duid(),
    }
    Ok(host)
}

/// `None` if the setting is empty, or if the lease lacks the identifier.
fn line_of(record: &v1::Lease, setting: &str) -> Option<Line> {
    let setting = IdentifyBy::parse(setting).ok()?;
    let relay = record
        .relay
        .as_ref()
        .map(RelayData::try_from)
        .transpose()
        .ok()?;
    setting.line_of_lease(relay, &record.binding.as_ref()?.duid)
}

/// Whether another client has an active lease on a port with the same identifiers, behind another relay.
async fn is_port_name_shared(access: &StoreAccess, own: &ClientLease) -> Result<bool, Failure> {
    let Some(text) = own.interface_id.clone() else {
        return Ok(false);
    };
    let request = v1::SearchRequest {
        text,
        limit: 1000,
        ..Default::default()
    };

    for result in search(access, &request).await?.results {
        let Some(Record::Lease(info)) = result.record else {
            continue;
        };
        let other = ClientLease::from(&*info);
        let is_active = info
            .lease
            .is_some_and(|lease| lease.state() == v1::LeaseState::Active);
        let is_same_name = other.link == own.link
            && other.interface_id == own.interface_id
            && (own.remote_id.is_none() || other.remote_id == own.remote_id);

        // The DUID helps only if it differs. Otherwise the store has to keep the two lines apart.
        if is_active && is_same_name && other.relay != own.relay && other.duid != own.duid {
            return Ok(true);
        }
    }
    Ok(false)
}
