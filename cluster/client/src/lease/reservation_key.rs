//! Chooses what the reservation of a lease is for: the client's line if its link has `identify_by`, or else its DUID.

use leasehold_common::exit::Failure;
use leasehold_model::identity::Identity;
use leasehold_model::line::{IdentifyBy, Line};
use leasehold_model::relay_path;
use leasehold_proto::v1;
use leasehold_proto::v1::search_result::Record;
use leasehold_store_formats::lease::ClientLease;

use crate::StoreAccess;
use crate::network::fetch_part;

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

    let links = v1::LinkSelection {
        names: vec![lease.link.clone()],
        ..Default::default()
    };
    let network = fetch_part(access, links, false).await?;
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
        "interface_id" if !access_relay(record).is_empty() => {
            host.interface_id = value;

            if let Some(relay) = line_of(record, "remote_id") {
                host.remote_id = relay.value.to_vec();
            }

            // The reservation must not apply to another subscriber.
            let others = on_ports_with_same_name(access, lease, record).await?;
            if !others.is_empty() {
                host.duid = duid;
            } else if host.remote_id.is_empty() {
                host.relay = access_relay(record);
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

/// Empty for an imported lease.
fn access_relay(record: &v1::Lease) -> Vec<u8> {
    let relay = identity_of(record).relay.and_then(relay_path::access_relay);
    relay.map_or(Vec::new(), |address| address.octets().to_vec())
}

/// The active leases of other subscribers whose ports a reservation cannot tell from this one.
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
            && match own.remote_id {
                Some(_) => other.remote_id == own.remote_id,
                None => other.relay == own.relay,
            };

        let is_own =
            identity_of(&record).is_same_subscriber(identity_of(own_record), setting.as_ref());
        if is_active && is_same_name && !is_own {
            found.push(other);
        }
    }
    Ok(found)
}

fn identity_of(record: &v1::Lease) -> Identity<'_> {
    let duid = record.binding.as_ref().map_or(&[][..], |it| &it.duid);
    let relay = record.relay.as_ref().and_then(|raw| raw.try_into().ok());
    Identity::new(duid, relay)
}
