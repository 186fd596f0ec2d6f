//! The contents of requests and responses (RFC 2865, 2866, 2869, 3162, 4818 and 6911).

use leasehold_model::network::Network;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1::{self, ChangeKind};

use super::client::Client;
use super::config::RadiusConfig;
use super::packet::{ACCESS_ACCEPT, ACCESS_REQUEST, ACCOUNTING_REQUEST, Attributes, USER_PASSWORD};
use crate::error::Failure;
use crate::event::{Accounting, Event, EventType, colon_hex};
use crate::response::Response;

const USER_NAME: u8 = 1;
const CLASS: u8 = 25;
const SESSION_TIMEOUT: u8 = 27;
const CALLING_STATION_ID: u8 = 31;
const NAS_IDENTIFIER: u8 = 32;
const ACCT_STATUS_TYPE: u8 = 40;
const ACCT_DELAY_TIME: u8 = 41;
const ACCT_SESSION_ID: u8 = 44;
const ACCT_SESSION_TIME: u8 = 46;
const ACCT_TERMINATE_CAUSE: u8 = 49;
const EVENT_TIMESTAMP: u8 = 55;
const NAS_PORT_ID: u8 = 87;
const FRAMED_POOL: u8 = 88;
const DELEGATED_IPV6_PREFIX: u8 = 123;
const FRAMED_IPV6_ADDRESS: u8 = 168;
const DELEGATED_IPV6_PREFIX_POOL: u8 = 171;
const STATEFUL_IPV6_ADDRESS_POOL: u8 = 172;

/// Values of Acct-Status-Type.
const START: u32 = 1;
const STOP: u32 = 2;
const INTERIM_UPDATE: u32 = 3;

/// Values of Acct-Terminate-Cause.
const USER_REQUEST: u32 = 1;
const TIMED_OUT: u32 = 5;
const ADMIN_RESET: u32 = 6;
const USER_ERROR: u32 = 17;

/// The attributes that describe a client. A configured attribute replaces the default one, even if it is empty.
fn describe(config: &RadiusConfig, user_name: &[u8], client: &v1::HostQuery) -> Attributes {
    let mut attributes = vec![
        (USER_NAME, user_name.to_vec()),
        (USER_PASSWORD, user_name.to_vec()),
        (NAS_IDENTIFIER, b"leasehold".to_vec()),
        (NAS_PORT_ID, client.link.clone().into_bytes()),
        (
            CALLING_STATION_ID,
            colon_hex(&client.mac).replace(':', "-").into_bytes(),
        ),
    ];
    attributes.retain(|(kind, value)| {
        !value.is_empty() && config.attributes.iter().all(|own| own.kind != *kind)
    });
    attributes.extend(
        config
            .attributes
            .iter()
            .filter_map(|own| Some((own.kind, own.of(client)?))),
    );
    attributes
}

pub(crate) async fn authorize(
    client: &Client,
    network: &Network,
    query: &v1::HostQuery,
) -> Result<Response, Failure> {
    let user_name = client.config.user_name.of(query);
    if user_name.is_empty() {
        return Ok(Response::Unknown);
    }
    let (code, attributes) = client
        .exchange(ACCESS_REQUEST, &describe(&client.config, &user_name, query))
        .await?;
    // A challenge cannot be answered, and so counts as a rejection (RFC 2865 §4.4).
    if code != ACCESS_ACCEPT {
        return Ok(Response::Refused);
    }
    Ok(
        match read_accept(network, &query.link, user_name, attributes) {
            Ok(host) => Response::Host(Box::new(host)),
            Err(why) => Response::Invalid(why),
        },
    )
}

pub(super) fn read_accept(
    network: &Network,
    link: &str,
    user_name: Vec<u8>,
    attributes: Attributes,
) -> Result<v1::Host, String> {
    let mut host = v1::Host::default();
    let (mut fixed, mut pools, mut unknown_pools) = (Vec::new(), Vec::new(), Vec::new());
    let mut user = v1::RadiusUser {
        name: user_name,
        class: Vec::new(),
    };
    for (kind, value) in attributes {
        let malformed = || format!("attribute {kind} is malformed");
        match kind {
            USER_NAME if !value.is_empty() => user.name = value,
            CLASS => user.class.push(value),
            SESSION_TIMEOUT => {
                host.valid_lifetime_secs =
                    u32::from_be_bytes(value.try_into().map_err(|_| malformed())?);
            }
            FRAMED_IPV6_ADDRESS => {
                let bits = u128::from_be_bytes(value.try_into().map_err(|_| malformed())?);
                fixed.push(Prefix::address(bits));
            }
            DELEGATED_IPV6_PREFIX => fixed.push(read_prefix(&value).ok_or_else(malformed)?),
            FRAMED_POOL | DELEGATED_IPV6_PREFIX_POOL | STATEFUL_IPV6_ADDRESS_POOL => {
                let name = String::from_utf8_lossy(&value)
                    .to_lowercase()
                    .replace(['_', ' '], "-");
                if network.classes.iter().any(|class| class.name == name) {
                    host.classes.push(name.clone());
                }
                if network
                    .link_named(link)
                    .and_then(|link| network.pool_named(link.id, &name))
                    .is_some()
                {
                    pools.push(name);
                // In a dual-stack profile, Framed-Pool usually names an IPv4 pool.
                } else if kind != FRAMED_POOL && !host.classes.contains(&name) {
                    unknown_pools.push((kind == STATEFUL_IPV6_ADDRESS_POOL, name));
                }
            }
            _ => {}
        }
    }
    for (is_for_addresses, name) in unknown_pools {
        if fixed
            .iter()
            .all(|prefix| prefix.is_address() != is_for_addresses)
        {
            return Err(format!(
                "`{}` is neither a pool of link `{link}` nor a class",
                name.escape_debug()
            ));
        }
    }
    host.fixed = fixed.into_iter().map(Into::into).collect();
    host.answer = Some(Box::new(v1::HostAnswer {
        pools,
        radius: Some(user),
        ..Default::default()
    }));
    Ok(host)
}

/// RFC 4818 §3. Trailing zeros may be left out.
fn read_prefix(value: &[u8]) -> Option<Prefix> {
    let ([_reserved, len_bits], bytes) = value.split_first_chunk()?;
    let mut address = [0; 16];
    address.get_mut(..bytes.len())?.copy_from_slice(bytes);
    Prefix::new(u128::from_be_bytes(address), (*len_bits).into())
        .ok()
        .filter(|prefix| !prefix.is_address())
}

pub(crate) async fn account(client: &Client, event: &Event) -> Result<(), Failure> {
    // The event was queued while the hook had another kind of target.
    let Some(accounting) = &event.accounting else {
        return Ok(());
    };
    let now_ms = u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or(0);
    client
        .exchange(
            ACCOUNTING_REQUEST,
            &record(&client.config, event, accounting, now_ms),
        )
        .await
        .map(drop)
}

fn record(
    config: &RadiusConfig,
    event: &Event,
    accounting: &Accounting,
    now_ms: u64,
) -> Attributes {
    let Accounting {
        session,
        is_start,
        unix_ms,
        prefix,
        client,
    } = accounting;
    let user = session.user.clone().unwrap_or_else(|| v1::RadiusUser {
        name: config.user_name.of(client),
        class: Vec::new(),
    });
    let mut attributes = describe(config, &user.name, client);
    attributes.retain(|(kind, _)| *kind != USER_PASSWORD);
    let cause = match event.kind {
        EventType::Assigned | EventType::Renewed => None,
        EventType::Released if event.change.kind() == ChangeKind::Ended => Some(ADMIN_RESET),
        EventType::Released => Some(USER_REQUEST),
        EventType::Expired => Some(TIMED_OUT),
        EventType::Declined => Some(USER_ERROR),
    };
    let status = match cause {
        Some(_) => STOP,
        None if *is_start => START,
        None => INTERIM_UPDATE,
    };
    let secs = |ms: u64| u32::try_from(ms / 1000).unwrap_or(u32::MAX);
    let numbers = [
        (ACCT_STATUS_TYPE, Some(status)),
        (EVENT_TIMESTAMP, Some(secs(*unix_ms))),
        (ACCT_DELAY_TIME, Some(secs(now_ms.saturating_sub(*unix_ms)))),
        (
            ACCT_SESSION_TIME,
            (!is_start).then(|| secs(unix_ms.saturating_sub(session.start_unix_ms))),
        ),
        (ACCT_TERMINATE_CAUSE, cause),
    ];
    attributes.extend(
        numbers
            .into_iter()
            .filter_map(|(kind, number)| Some((kind, number?.to_be_bytes().to_vec()))),
    );
    let id = format!(
        "{:016x}-{}-{}",
        session.cluster_id, session.index, session.place
    );
    attributes.push((ACCT_SESSION_ID, id.into_bytes()));
    let address = prefix.bits().to_be_bytes();
    attributes.push(if prefix.is_address() {
        (FRAMED_IPV6_ADDRESS, address.to_vec())
    } else {
        (
            DELEGATED_IPV6_PREFIX,
            [&[0, prefix.len_bits()], &address[..]].concat(),
        )
    });
    attributes.extend(user.class.into_iter().map(|class| (CLASS, class)));
    attributes
}
