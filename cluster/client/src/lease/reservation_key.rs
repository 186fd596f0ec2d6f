//! Chooses what the reservation of a lease is for: the client's line if its link has `identify_by`, or else its DUID.

use leasehold_common::exit::Failure;
use leasehold_model::identity::Identity;
use leasehold_model::line::{IdentifyBy, Line};
use leasehold_proto::v1;
use leasehold_proto::v1::search_result::Record;
use leasehold_store_formats::lease::ClientLease;

use crate::StoreAccess;
use crate::network::active_network;

pub(super) struct ReservationKey {
    /// A host with only a link and identifiers.
    pub(super) host: v1::Host,
    /// The lease of another subscriber who would match it too.
    pub(super) rival: Option<ClientLease>,
}

pub(super) async fn key_for(
    access: &StoreAccess,
    lease: &ClientLease,
    record: &v1::Lease,
) -> Result<ReservationKey, Failure> {
    let duid = record.binding.clone().unwrap_or_default().duid;
    let mut host = v1::Host {
        link: lease.link.clone(),
        ..Default::default()
    };

    let network = active_network(access).await?.unwrap_or_default();
    let link = network.links.iter().find(|link| link.name == lease.link);
    let setting = link.map_or("", |link| &link.identify_by);
    let Some(line) = line_of(record, setting) else {
        host.duid = duid;
        return Ok(ReservationKey { host, rival: None });
    };

    let mut rival = None;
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
            let others = on_ports_with_same_name(access, lease, record).await?;
            if !others.is_empty() {
                host.duid = duid;
            }
            rival = others.into_iter().find(|other| other.duid == lease.duid);
        }
        _ => host.duid = line.pseudo_duid(),
    }
    Ok(ReservationKey { host, rival })
}

/// `None` if the setting is empty, or if the lease lacks the identifier.
fn line_of(record: &v1::Lease, setting: &str) -> Option<Line> {
    let setting = IdentifyBy::parse(setting).ok()?;
    let client = identity_of(record);
    setting.line_of_lease(client.relay, client.duid)
}

/// The active leases of other subscribers on ports with the same identifiers, behind other relays.
async fn on_ports_with_same_name(
    access: &StoreAccess,
    own: &ClientLease,
    own_record: &v1::Lease,
) -> Result<Vec<ClientLease>, Failure> {
    let Some(text) = own.interface_id.clone() else {
        return Ok(Vec::new());
    };
    let request = v1::SearchRequest {
        text,
        limit: 1000,
        ..Default::default()
    };

    let setting = IdentifyBy::named("interface_id");
    let mut found = Vec::new();
    for result in access
        .call(async |mut store| store.search(request.clone()).await)
        .await?
        .results
    {
        let Some(Record::Lease(info)) = result.record else {
            continue;
        };
        let other = ClientLease::from(&*info);
        let record = info.lease.unwrap_or_default();
        let is_active = record.state() == v1::LeaseState::Active;
        let is_same_name = other.link == own.link
            && other.interface_id == own.interface_id
            && (own.remote_id.is_none() || other.remote_id == own.remote_id);

        let is_own =
            identity_of(&record).is_same_subscriber(identity_of(own_record), setting.as_ref());
        if is_active && is_same_name && !is_own {
            found.push(other);
        }
    }
    Ok(found)
}

fn identity_of(record: &v1::Lease) -> Identity<'_> {
    Identity {
        duid: record.binding.as_ref().map_or(&[], |binding| &binding.duid),
        relay: record
            .relay
            .as_ref()
            .and_then(|relay| relay.try_into().ok()),
    }
}
