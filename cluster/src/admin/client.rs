//! The client that `--duid` names.
//!
//! Reads a DUID in the forms in which people copy it from elsewhere. Gives a hint if it looks like a hardware address.

use leasehold_proto::words::Duid;

use crate::config::hardware_address;

/// Reads a DUID, also in the form of Kea's log: `duid=[00:01:…]`.
pub(crate) fn parse_duid(text: &str) -> Result<Duid, String> {
    let bare = text.trim().trim_end_matches(',');
    let bare = bare.strip_prefix("duid=").unwrap_or(bare);
    bare.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(bare).parse()
}

/// Why nothing may have been found, if the DUID looks like a hardware address.
pub(super) fn hint(duid: Option<&Duid>) -> Option<String> {
    Some(format!("nothing found: {}", hardware_address(duid?)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duid_is_read_as_kea_writes_it_and_a_hardware_address_is_told_from_it() {
        for text in
            ["duid=[00:01:ab:0c]", "duid=[00:01:ab:0c],", "[00:01:ab:0c]", "duid=0001ab0c", "0001ab0c"]
        {
            assert_eq!(parse_duid(text).unwrap().as_bytes(), [0, 1, 0xab, 0xc], "{text}");
        }
        assert!(parse_duid("duid=[00:01:ab:0c").is_err());
        let hint_to = |text: &str| hint(Some(&parse_duid(text).unwrap()));
        assert!(hint_to("52:54:00:12:34:56").unwrap().contains("often uses 00:03:00:01:52:54:00:12:34:56"));
        assert_eq!(hint_to("00:03:00:01:52:54:00:12:34:56"), None);
    }
}
