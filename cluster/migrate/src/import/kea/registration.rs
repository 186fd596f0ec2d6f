//! Converts Kea's settings for address registration (RFC 9686) to a link's `register_addresses`.

use leasehold_frontend_core::codec::wire::opt;

use super::definitions::{DHCP6_SPACE, Definitions, space};
use super::node::Node;
use super::subnet::Subnet;
use crate::import::report::HasVerdict;

/// Whether `option` is option 148 of the server, a shared network or a subnet.
pub(super) fn is_announcement<'k>(
    definitions: &Definitions<'k>,
    scope: &Node,
    option: &'k Node,
) -> bool {
    ["subnet", "subnet6", "shared-networks"]
        .iter()
        .any(|key| scope.get(key).is_some())
        && space(option) == DHCP6_SPACE
        && definitions
            .resolve(option)
            .is_ok_and(|known| known.code == opt::ADDR_REG_ENABLE)
}

/// Whether clients can register addresses on the link of these subnets.
pub(super) fn is_enabled<'k>(
    definitions: &Definitions<'k>,
    server: &Node,
    subnets: &[Subnet<'k>],
) -> bool {
    let is_allowed = server.flag("allow-address-registration");
    let by_subnet = Vec::from_iter(
        subnets
            .iter()
            .map(|subnet| announcements(definitions, subnet)),
    );
    let is_everywhere = by_subnet.iter().all(|options| !options.is_empty());

    for option in by_subnet.iter().flatten() {
        if is_allowed == Some(false) {
            option.mark_unneeded("`allow-address-registration` is false");
        } else if !is_everywhere || !option.strings(&["client-classes"]).is_empty() {
            option.mark_changed(
                "converted to `register_addresses`, which applies to all clients on the link",
            );
        }
        if option.flag("always-send") == Some(true) {
            option.mark_key_changed(
                "always-send",
                "the option is sent only on request, or in response to an Information-request",
            );
        }
    }
    is_allowed.unwrap_or_else(|| by_subnet.iter().any(|options| !options.is_empty()))
}

/// The entries that make Kea send option 148 in a subnet.
fn announcements<'k>(definitions: &Definitions<'k>, subnet: &Subnet<'k>) -> Vec<&'k Node> {
    let mut options = Vec::new();
    let mut is_cancelled = false;
    for scope in &subnet.scopes {
        for option in scope.list("option-data") {
            if !is_announcement(definitions, scope, option) {
                continue;
            }

            // These must not be reported as unknown.
            option.bytes("data");
            option.flag("csv-format");
            option.flag("always-send");
            option.strings(&["client-classes"]);

            is_cancelled |= option.flag("never-send") == Some(true);
            options.push(option);
        }
    }
    if is_cancelled { Vec::new() } else { options }
}
