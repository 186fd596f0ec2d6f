//! How Kea's `flex_id` hook identifies the client of a lease.

use leasehold_model::line::IdentifyBy;
use leasehold_proto::lease::{Lease, LeaseExtra};
use serde_json::Value;

#[derive(Default)]
pub(super) struct FlexId {
    /// The expression whose value replaces the DUID.
    replacement: Option<IdentifyBy>,
    ignores_iaid: bool,
}

impl FlexId {
    pub(super) fn of(server: &Value) -> Self {
        let mut hooks = server["hooks-libraries"].as_array().into_iter().flatten();
        let is_flex_id = |hook: &&Value| {
            hook["library"]
                .as_str()
                .is_some_and(|path| path.contains("flex_id"))
        };
        let Some(hook) = hooks.find(is_flex_id) else {
            return Self::default();
        };

        let parameters = &hook["parameters"];
        let mut replacement = None;
        if parameters["replace-client-id"] == true {
            replacement = parameters["identifier-expression"]
                .as_str()
                .and_then(|text| IdentifyBy::parse(text).ok());
        }
        Self {
            replacement,
            ignores_iaid: parameters["ignore-iaid"] == true,
        }
    }

    /// The DUID and IAID under which Kea looks for the lease.
    pub(super) fn client_of(&self, lease: &Lease) -> (Vec<u8>, u32) {
        let duid = lease.binding.duid.as_bytes();
        let relay = lease.extra.as_ref().and_then(LeaseExtra::relay);
        let duid = match self
            .replacement
            .as_ref()
            .and_then(|setting| setting.line_of_lease(relay, duid))
        {
            Some(line) => line.pseudo_duid(),
            None => duid.to_vec(),
        };

        let iaid = if self.ignores_iaid {
            0
        } else {
            lease.binding.iaid.0
        };
        (duid, iaid)
    }
}
