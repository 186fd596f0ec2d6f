//! Access-Requests and their responses (RFC 2865, 2869, 3162, 4818 and 6911).

use leasehold_model::network::Network;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;

use super::client::Client;
use super::config::RadiusConfig;
use super::packet::{ACCESS_ACCEPT, ACCESS_REJECT, ACCESS_REQUEST, Attributes, USER_PASSWORD};
use super::request::{
    CHAP_PASSWORD, CLASS, DELEGATED_IPV6_PREFIX, FRAMED_IPV6_ADDRESS, REPLY_MESSAGE, STATE,
    USER_NAME, add_default, add_nas, describe_client, value_of,
};
use crate::error::Failure;
use crate::response::Response;

const SERVICE_TYPE: u8 = 6;
const SESSION_TIMEOUT: u8 = 27;
const ACCT_INTERIM_INTERVAL: u8 = 85;
const FRAMED_POOL: u8 = 88;
const DELEGATED_IPV6_PREFIX_POOL: u8 = 171;
const STATEFUL_IPV6_ADDRESS_POOL: u8 = 172;

/// The values of Service-Type that subscribers' profiles have: Framed and Outbound.
const SERVICES: [&[u8]; 2] = [&[0, 0, 0, 2], &[0, 0, 0, 5]];

pub(crate) async fn authorize(
    client: &Client,
    network: &Network,
    query: &v1::HostQuery,
) -> Result<Response, Failure> {
    let user_name = client.config.user_name.of(query);
    if user_name.is_empty() {
        return Ok(Response::Unknown);
    }

    let request = Request::new(&client.config, query, user_name);
    let (code, attributes) = client.exchange(ACCESS_REQUEST, &request.attributes).await?;
    Ok(request.read_response(network, code, &attributes))
}

pub(super) struct Request<'a> {
    config: &'a RadiusConfig,
    query: &'a v1::HostQuery,
    user_name: Vec<u8>,
    pub(super) attributes: Attributes,
}

impl<'a> Request<'a> {
    pub(super) fn new(
        config: &'a RadiusConfig,
        query: &'a v1::HostQuery,
        user_name: Vec<u8>,
    ) -> Self {
        let mut attributes = describe_client(config, &user_name, query);
        add_nas(&mut attributes, config, &user_name);

        // A request needs a password or a State, and must not have both kinds of password (RFC 2865 §4.1).
        if value_of(&attributes, CHAP_PASSWORD).is_some() {
            attributes.retain(|(kind, _)| *kind != USER_PASSWORD);
        } else {
            add_default(&mut attributes, config, USER_PASSWORD, &user_name);
            if !attributes
                .iter()
                .any(|(kind, _)| matches!(*kind, USER_PASSWORD | STATE))
            {
                attributes.push((USER_PASSWORD, Vec::new()));
            }
        }

        Self {
            config,
            query,
            user_name,
            attributes,
        }
    }

    pub(super) fn read_response(
        &self,
        network: &Network,
        code: u8,
        attributes: &Attributes,
    ) -> Response {
        if code == ACCESS_REJECT && self.is_session_limit(attributes) {
            return Response::LoggedIn(self.user_name.clone());
        }

        // A challenge, or a service that the NAS cannot provide, counts as a rejection (RFC 2865 §4.4 and §5.6).
        let is_other_service = value_of(attributes, SERVICE_TYPE).is_some_and(|service| {
            !SERVICES.contains(&service)
                && value_of(&self.attributes, SERVICE_TYPE) != Some(service)
        });
        if code != ACCESS_ACCEPT || is_other_service {
            let messages = attributes.iter().filter(|(kind, _)| *kind == REPLY_MESSAGE);
            let lines = Vec::from_iter(messages.map(|(_, text)| String::from_utf8_lossy(text)));
            return Response::Refused(lines.join(" "));
        }

        match self.read_accept(network, attributes) {
            Ok(host) => Response::Host(Box::new(host)),
            Err(why) => Response::Invalid(why),
        }
    }

    fn is_session_limit(&self, attributes: &Attributes) -> bool {
        let wanted = self.config.responses.session_limit_message.to_lowercase();
        let mut messages = attributes.iter().filter(|(kind, _)| *kind == REPLY_MESSAGE);
        !wanted.is_empty()
            && messages.any(|(_, text)| {
                String::from_utf8_lossy(text)
                    .to_lowercase()
                    .contains(&wanted)
            })
    }

    fn read_accept(&self, network: &Network, attributes: &Attributes) -> Result<v1::Host, String> {
        let mut host = v1::Host::default();
        let mut fixed = Vec::new();
        let mut user = v1::RadiusUser {
            name: self.user_name.clone(),
            ..Default::default()
        };
        let mut login = v1::RadiusLogin {
            name: self.user_name.clone(),
            mac: self.query.mac.clone(),
            interim_secs: 0,
        };

        for (kind, value) in attributes {
            let malformed = || format!("attribute {kind} is malformed");
            let integer = || {
                value[..]
                    .try_into()
                    .map(u32::from_be_bytes)
                    .map_err(|_| malformed())
            };
            match *kind {
                USER_NAME if !value.is_empty() => user.name.clone_from(value),
                CLASS => user.class.push(value.clone()),
                SESSION_TIMEOUT => host.valid_lifetime_secs = integer()?,
                ACCT_INTERIM_INTERVAL => login.interim_secs = integer()?,
                FRAMED_IPV6_ADDRESS => {
                    let bits = u128::from_be_bytes(value[..].try_into().map_err(|_| malformed())?);
                    fixed.push(Prefix::address(bits));
                }
                DELEGATED_IPV6_PREFIX => fixed.push(read_prefix(value).ok_or_else(malformed)?),
                _ => {}
            }
        }

        user.login = Some(login);
        host.answer.get_or_insert_default().radius = Some(user);

        for (kind, name) in self.names_in(attributes) {
            // An unknown name is an error only if it names the pool of a lease that is not fixed.
            let is_needed = match kind {
                STATEFUL_IPV6_ADDRESS_POOL => !fixed.iter().any(|prefix| prefix.is_address()),
                DELEGATED_IPV6_PREFIX_POOL => fixed.iter().all(|prefix| prefix.is_address()),
                // These also name IPv4 pools and rate limits.
                _ => false,
            };

            if !self.select(network, &name, &mut host) && is_needed {
                return Err(format!(
                    "`{}` is neither a pool of link `{}` nor a class",
                    name.escape_debug(),
                    self.query.link
                ));
            }
        }

        host.fixed = fixed.into_iter().map(Into::into).collect();
        Ok(host)
    }

    /// The names of classes and pools, each with the type of its attribute.
    fn names_in(&self, attributes: &Attributes) -> Vec<(u8, String)> {
        let mut names = Vec::new();
        for (kind, value) in attributes {
            if matches!(
                *kind,
                FRAMED_POOL | DELEGATED_IPV6_PREFIX_POOL | STATEFUL_IPV6_ADDRESS_POOL
            ) {
                names.push((*kind, read_name(value)));
            }
            for selector in &self.config.responses.select_by {
                let values = selector.values_in(*kind, value);
                names.extend(values.into_iter().map(|value| (*kind, read_name(value))));
            }
        }
        names
    }

    /// Gives a host the class and the pool of this name. Returns whether either exists.
    fn select(&self, network: &Network, name: &str, host: &mut v1::Host) -> bool {
        let is_class = network.classes.iter().any(|class| class.name == name);
        if is_class {
            host.classes.push(name.to_owned());
        }

        let link = network.link_named(&self.query.link);
        let is_pool = link.is_some_and(|link| network.pool_named(link.id, name).is_some());
        if is_pool {
            host.answer
                .get_or_insert_default()
                .pools
                .push(name.to_owned());
        }
        is_class || is_pool
    }
}

/// Drops a tag, a final NUL and the `key=` of a Cisco-AVPair, and spells the rest as the network file does.
fn read_name(value: &[u8]) -> String {
    let text = String::from_utf8_lossy(value);
    let name = text.rsplit('=').next().unwrap_or_default();
    name.trim_matches(|c: char| c.is_control() || c == ' ')
        .to_lowercase()
        .replace(['_', ' '], "-")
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
