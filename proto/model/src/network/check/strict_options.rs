//! Option rules that a stored configuration need not meet. They apply to all scopes, but only in proposed configurations.

use super::checker::Checker;
use crate::network::error::{Item, NetworkError};
use crate::options::{DATA_LEN_MAX, Dictionary, catalogue, new_definition_error};
use leasehold_proto::v1;

pub(super) fn check(c: &mut Checker, wire: &v1::Network) {
    for (i, definition) in wire.definitions.iter().enumerate() {
        if let Some((field, message)) = new_definition_error(definition) {
            c.fail(Item::Definition(i), field, message);
        }
    }

    for code in &wire.relay_supplied {
        if let Ok(code) = u16::try_from(*code)
            && let Some(reserved) = catalogue::newly_reserved(code)
        {
            c.fail(
                Item::Global,
                "relay_supplied",
                format!(
                    "option {code} cannot be supplied by a relay: {}",
                    reserved.description
                ),
            );
        }
    }

    // Definitions with errors are reported by another check.
    let dictionary = Dictionary::new(&wire.definitions).unwrap_or_default();
    for (item, i, option) in all_options(wire) {
        let is_known = dictionary.check(option.code, &option.data).is_ok();
        if is_known && let Err(error) = dictionary.check_new(option.code, &option.data) {
            c.fail_option(item, i, error.to_string());
        }
    }
}

/// Warnings about options that may be configured, but that clients ignore or never receive.
pub(super) fn warnings(wire: &v1::Network) -> Vec<NetworkError> {
    let dictionary = Dictionary::new(&wire.definitions).unwrap_or_default();
    let room = (DATA_LEN_MAX + wire.answer_octets as usize).saturating_sub(1500);

    let mut warnings = Vec::new();
    for (item, i, option) in all_options(wire) {
        let len = option.data.len();
        let message = if len > room {
            Some(format!(
                "is {len} bytes long and never fits in a response; raise `answer_octets`"
            ))
        } else {
            dictionary.warning(option.code, &option.data)
        };
        if let Some(message) = message {
            warnings.push(NetworkError {
                item,
                field: "options",
                option: Some(i),
                message,
            });
        }
    }
    warnings
}

/// Every option, with its item and its index within that item.
fn all_options(wire: &v1::Network) -> impl Iterator<Item = (Item, usize, &v1::DhcpOption)> {
    let scopes = std::iter::once((Item::Global, wire.options.as_ref()))
        .chain(
            wire.links
                .iter()
                .enumerate()
                .map(|(i, link)| (Item::Link(i), link.options.as_ref())),
        )
        .chain(
            wire.pools
                .iter()
                .enumerate()
                .map(|(i, pool)| (Item::Pool(i), pool.options.as_ref())),
        )
        .chain(
            wire.classes
                .iter()
                .enumerate()
                .map(|(i, class)| (Item::Class(i), class.options.as_ref())),
        )
        .chain(
            wire.hosts
                .iter()
                .enumerate()
                .map(|(i, host)| (Item::Host(i), host.options.as_ref())),
        );

    scopes.flat_map(|(item, options)| {
        let options = options
            .into_iter()
            .flat_map(|options| &options.options)
            .enumerate();
        options.map(move |(i, option)| (item, i, option))
    })
}
