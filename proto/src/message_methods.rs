//! Small methods of generated messages, which only this crate can define.

use crate::lease::RelayData;
use crate::v1;

impl v1::HostInfo {
    /// The values of [`Self::source`].
    pub const SOURCES: [&str; 3] = ["file", "store", "lookup"];

    /// Where the host is defined: `file`, `store`, or `lookup` for an outside system's answer.
    #[must_use]
    pub fn source(&self) -> &'static str {
        match &self.host {
            _ if self.in_file => "file",
            Some(host) if host.answer.is_some() => "lookup",
            _ => "store",
        }
    }
}

impl v1::ListHostsRequest {
    #[must_use]
    pub fn selects_source(&self, source: &str) -> bool {
        self.sources.is_empty() || self.sources.iter().any(|wanted| wanted == source)
    }

    /// Whether a host matches `link` and `sources`.
    #[must_use]
    pub fn selects(&self, info: &v1::HostInfo) -> bool {
        let Some(host) = &info.host else { return false };

        (self.link.is_empty() || self.link.eq_ignore_ascii_case(&host.link))
            && self.selects_source(info.source())
    }
}

impl v1::HostResult {
    /// The results of an atomic change of `count` hosts that failed because of `refused`, which are keyed by position.
    #[must_use]
    pub fn aborted(
        count: usize,
        mut refused: std::collections::BTreeMap<usize, Self>,
    ) -> Vec<Self> {
        let why = "another host of the same change was refused";
        let other = || Self::refused(v1::HostRefusal::Aborted, why.to_owned());
        (0..count)
            .map(|at| refused.remove(&at).unwrap_or_else(other))
            .collect()
    }

    #[must_use]
    pub fn refused(cause: v1::HostRefusal, refusal: String) -> Self {
        Self {
            change: v1::HostChange::Refused.into(),
            refusal,
            cause: cause.into(),
        }
    }
}

impl v1::UnservedClient {
    #[must_use]
    pub fn relay_data(&self) -> Option<RelayData<'_>> {
        self.relay.as_ref()?.try_into().ok()
    }
}

impl v1::HostQuery {
    #[must_use]
    pub fn relay_data(&self) -> Option<RelayData<'_>> {
        self.relay.as_ref()?.try_into().ok()
    }
}

impl v1::NameState {
    /// The `dns_state` of a name that is not a host's.
    pub const FROM_CLIENT: u32 = 1;
    /// The `dns_state` of a name that is a host's `hostname`.
    pub const FROM_HOST: u32 = 2;

    #[must_use]
    pub fn has_flag(&self, flag: u8) -> bool {
        self.flags & u32::from(flag) != 0
    }

    /// Whether the client's previous name has been removed.
    #[must_use]
    pub fn is_cleared(&self) -> bool {
        self.fqdn.is_empty()
    }
}

impl v1::NameRow {
    /// The least complete state among the row's updates.
    #[must_use]
    pub fn state(&self) -> v1::UpdateState {
        use v1::UpdateState::{Done, Refused, Taken, Waiting};
        let has = |state: &v1::UpdateState| {
            self.forward
                .iter()
                .chain(&self.reverse)
                .any(|update| update.state() == *state)
        };
        [Refused, Taken, Waiting]
            .into_iter()
            .find(has)
            .unwrap_or(Done)
    }
}

impl v1::OptionPath {
    /// Whether the path includes the whole option with this code and enterprise, or else this sub-option of it.
    #[must_use]
    pub fn covers(&self, (code, enterprise): (u16, u32), sub_option: Option<u16>) -> bool {
        self.code == u32::from(code)
            && self.enterprise.is_none_or(|own| own == enterprise)
            && (self.sub_option.is_none() || self.sub_option == sub_option.map(u32::from))
    }
}
