//! Explains empty results.

use leasehold_common::output;
use leasehold_config::hardware_address_hint;
use leasehold_proto::types::Duid;

/// Explains an empty result if the DUID looks like a hardware address.
pub(crate) fn duid_hint(duid: Option<&Duid>) -> Option<String> {
    Some(format!(
        "nothing found: {}; to search by MAC address, use `leasehold find`",
        hardware_address_hint(duid?)?
    ))
}

/// Prints the hint if there was nothing to show.
pub(crate) fn hint_if(is_empty: bool, hint: Option<String>) {
    if is_empty && let Some(hint) = hint {
        output::eprint(hint);
    }
}

#[cfg(test)]
mod tests {
    use leasehold_client::selectors::parse_duid;

    use super::*;

    #[test]
    fn detects_hardware_address() {
        let hint_for = |text: &str| duid_hint(Some(&parse_duid(text).unwrap()));
        assert!(
            hint_for("52:54:00:12:34:56")
                .unwrap()
                .contains("often uses 00:03:00:01:52:54:00:12:34:56")
        );
        assert_eq!(hint_for("00:03:00:01:52:54:00:12:34:56"), None);
    }
}
