//! Parsing of `--duid`, with a hint for values that look like a hardware address.

use leasehold_proto::types::Duid;

use crate::config::hardware_address_hint;

/// Parses a DUID. Also accepts Kea's log format, `duid=[00:01:…]`.
pub(crate) fn parse_duid(text: &str) -> Result<Duid, String> {
    let bare = text.trim().trim_end_matches(',');
    let bare = bare.strip_prefix("duid=").unwrap_or(bare);
    bare.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(bare).parse()
}

/// Explains an empty result if the DUID looks like a hardware address.
pub(super) fn hint(duid: Option<&Duid>) -> Option<String> {
    Some(format!("nothing found: {}", hardware_address_hint(duid?)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_kea_format_and_detects_hardware_address() {
        for text in
            ["duid=[00:01:ab:0c]", "duid=[00:01:ab:0c],", "[00:01:ab:0c]", "duid=0001ab0c", "0001ab0c"]
        {
            assert_eq!(parse_duid(text).unwrap().as_bytes(), [0, 1, 0xab, 0xc], "{text}");
        }
        assert!(parse_duid("duid=[00:01:ab:0c").is_err());
        let hint_for = |text: &str| hint(Some(&parse_duid(text).unwrap()));
        assert!(hint_for("52:54:00:12:34:56").unwrap().contains("often uses 00:03:00:01:52:54:00:12:34:56"));
        assert_eq!(hint_for("00:03:00:01:52:54:00:12:34:56"), None);
    }
}
