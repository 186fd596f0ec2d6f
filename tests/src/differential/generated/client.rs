//! A generated client and its messages.

use crate::dhcp::{Level, Message, code, codes_data, kind, option};
use crate::netns::Prefix;

/// The DUID that the generated `server-id` describes.
const SERVER_ID: &[u8] = b"\0\x02\0\0\x09\xbfkea";
const CABLE_LABS: u32 = 4491;

#[derive(Debug, Default)]
pub(super) struct Client {
    pub(super) number: u8,
    /// Whether no other client has used its subnets yet.
    pub(super) is_first: bool,
    /// The paths of its subnets or shared network, as the report writes them.
    pub(super) scopes: Vec<String>,
    /// The paths of its reservations.
    pub(super) reservations: Vec<String>,
    /// The number of the subnet that its reservations are for.
    pub(super) reserved_in: Option<u16>,
    pub(super) is_reserved_in_pool: bool,
    /// `None` without a relay.
    pub(super) link_address: Option<String>,
    pub(super) interface_id: Option<String>,
    pub(super) has_mac_in_duid: bool,
    pub(super) vendor: Option<(u32, &'static [&'static str])>,
    pub(super) user_class: Option<&'static str>,
    pub(super) architecture: Option<u16>,
    pub(super) name: Option<&'static str>,
    pub(super) requests_options: bool,
    pub(super) requests_prefix: bool,
    pub(super) rapid_commit: bool,
}

/// Encodes items, each preceded by its length in `width` bytes.
fn items<'i>(items: impl IntoIterator<Item = &'i str>, width: usize) -> Vec<u8> {
    items
        .into_iter()
        .flat_map(|item| option(0, item).split_off(4 - width))
        .collect()
}

impl Client {
    /// Whether its relay is selected by a subnet's prefix.
    pub(super) fn is_on_link(&self) -> bool {
        self.link_address
            .as_ref()
            .is_some_and(|address| address.ends_with("::1"))
    }

    pub(super) fn mac(&self) -> [u8; 6] {
        [2, 0, 0, 0, 0x77, self.number]
    }

    pub(super) fn duid(&self) -> Vec<u8> {
        if self.has_mac_in_duid {
            [&[0, 3, 0, 1], &self.mac()[..]].concat()
        } else {
            vec![0, 2, 0, 0, 0, 9, self.number]
        }
    }

    pub(super) fn message(
        &self,
        message_kind: u8,
        transaction_id: u32,
        leases: &[Prefix],
    ) -> Message {
        let mut message =
            Message::new(message_kind, transaction_id).option(code::CLIENT_ID, self.duid());
        let mut requested = vec![code::CLIENT_FQDN];
        if self.requests_options {
            requested.extend([7, 16, 23, 24, 59, 60, 67, 82, 1001, 1002, 1003, 1004, 1005]);
            requested.extend(self.vendor.map(|_| code::VENDOR_OPTS));
        }
        if message_kind == kind::INFORMATION_REQUEST {
            requested.push(code::INFO_REFRESH_TIME);
        } else {
            let (addresses, prefixes): (Vec<Prefix>, Vec<Prefix>) =
                leases.iter().partition(|lease| lease.length == 128);
            message = message.na(1, &addresses);
            if self.requests_prefix {
                message = message.pd(2, &prefixes);
            }
            if let Some(name) = self.name {
                let labels = if name.is_empty() {
                    Vec::new()
                } else {
                    items(name.split('.'), 1)
                };
                message = message.option(code::CLIENT_FQDN, [vec![1], labels].concat());
            }
        }
        match message_kind {
            kind::REQUEST | kind::RENEW => message = message.option(code::SERVER_ID, SERVER_ID),
            kind::SOLICIT if self.rapid_commit && !leases.is_empty() => {
                message = message.option(code::RAPID_COMMIT, [])
            }
            _ => {}
        }
        let message = message.oro(&requested).raw(self.description());
        let Some(link_address) = &self.link_address else {
            return message;
        };
        let mut level = Level::on(link_address).option(
            code::CLIENT_LINKLAYER_ADDR,
            [&[0, 1], &self.mac()[..]].concat(),
        );
        if let Some(id) = &self.interface_id {
            level = level.option(code::INTERFACE_ID, id);
        }
        Message::relayed(&level, &message)
    }

    /// The options that classes test.
    fn description(&self) -> Vec<u8> {
        let mut options = Vec::new();
        options.extend(
            self.user_class
                .map(|class| option(code::USER_CLASS, items([class], 2))),
        );
        options.extend(
            self.architecture
                .map(|number| option(code::CLIENT_ARCH_TYPE, number.to_be_bytes())),
        );
        if let Some((enterprise, classes)) = self.vendor {
            let of_vendor =
                |code, data| option(code, [enterprise.to_be_bytes().to_vec(), data].concat());
            options.push(of_vendor(
                code::VENDOR_CLASS,
                items(classes.iter().copied(), 2),
            ));
            if enterprise == CABLE_LABS && self.requests_options {
                options.push(of_vendor(
                    code::VENDOR_OPTS,
                    option(1, codes_data(&[32, 33, 38])),
                ));
            }
        }
        options.concat()
    }
}
