//! Resource limits per client, relay and port (SEC-01, SEC-02).

use leasehold_proto::v1;

/// Default maximum leases per client on a link (PD-03).
pub(super) const LEASES_PER_CLIENT: u32 = 8;
/// Default maximum quarantined addresses per client on a link. A client that declines this many is broken or
/// malicious.
pub(super) const DECLINES_PER_CLIENT: u32 = 8;
/// Default maximum leases per link: more than any site needs, but prevents memory exhaustion by rotating DUIDs. Store
/// nodes use it to discard free records (`machine/rules/leases/writer`), so changing it requires a new log format.
pub(super) const LEASES_PER_LINK: u32 = 1 << 21;
/// Default maximum messages per client in 20 s. Twice the client-side limit of RFC 9915 §14.1, because two relays on
/// a link each forward a copy.
pub(super) const MESSAGES_PER_CLIENT: u32 = 40;

/// A link's limits. `u32::MAX` means unlimited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    pub leases_per_client: u32,
    /// Leases per link-layer address, as reported by a relay.
    pub leases_per_link_layer: u32,
    /// Leases of all clients behind one Interface-Id of one relay.
    pub leases_per_interface_id: u32,
    /// Leases of all clients behind one Remote-Id.
    pub leases_per_remote_id: u32,
    /// Addresses in quarantine that one client declined.
    pub declines_per_client: u32,
    pub leases_per_link: u32,
    /// Messages of one client in 20 s.
    pub messages_per_client: u32,
    /// Messages in 20 s from one link-layer address, or one Interface-Id of one relay.
    pub messages_per_port: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            leases_per_client: LEASES_PER_CLIENT,
            leases_per_link_layer: u32::MAX,
            leases_per_interface_id: u32::MAX,
            leases_per_remote_id: u32::MAX,
            declines_per_client: DECLINES_PER_CLIENT,
            leases_per_link: LEASES_PER_LINK,
            messages_per_client: MESSAGES_PER_CLIENT,
            messages_per_port: u32::MAX,
        }
    }
}

impl Limits {
    /// Whether any lease limit depends on relay data.
    #[must_use]
    pub fn has_port_limits(&self) -> bool {
        let bounds = [
            self.leases_per_link_layer,
            self.leases_per_interface_id,
            self.leases_per_remote_id,
        ];
        bounds.iter().any(|bound| *bound < u32::MAX)
    }

    /// Applies `overrides`, in which 0 means unlimited.
    #[must_use]
    pub fn with(self, overrides: Option<&v1::Limits>) -> Self {
        let Some(overrides) = overrides else {
            return self;
        };

        let or = |value: Option<u32>, before: u32| match value {
            None => before,
            Some(0) => u32::MAX,
            Some(bound) => bound,
        };
        Self {
            leases_per_client: or(overrides.leases_per_client, self.leases_per_client),
            leases_per_link_layer: or(overrides.leases_per_link_layer, self.leases_per_link_layer),
            leases_per_interface_id: or(
                overrides.leases_per_interface_id,
                self.leases_per_interface_id,
            ),
            leases_per_remote_id: or(overrides.leases_per_remote_id, self.leases_per_remote_id),
            declines_per_client: or(overrides.declines_per_client, self.declines_per_client),
            leases_per_link: or(overrides.leases_per_link, self.leases_per_link),
            messages_per_client: or(overrides.messages_per_client, self.messages_per_client),
            messages_per_port: or(overrides.messages_per_port, self.messages_per_port),
        }
    }
}
