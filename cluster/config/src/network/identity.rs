//! Text forms of DUIDs, link-layer addresses and enterprise-prefixed identifiers. All of them round-trip.

use leasehold_model::options::format_bytes;
use leasehold_proto::types::{Duid, parse_hex};

use super::values::parse_hex_or_text;
use crate::digits::parse_digits;
use crate::parser::Table;

/// The hardware type of Ethernet. It may be left out in the file.
const ETHERNET: u16 = 1;

// The types of DUID (RFC 9915 §11.1, RFC 6355).
const DUID_LLT: u16 = 1;
const DUID_EN: u16 = 2;
const DUID_LL: u16 = 3;
const DUID_UUID: u16 = 4;

/// Reads a DUID in any of the usual notations.
pub(super) fn parse_duid(text: &str) -> Result<Vec<u8>, String> {
    text.parse::<Duid>()
        .map(|duid| duid.as_bytes().to_vec())
        .map_err(|error| error.to_string())
}

pub(super) fn colon_hex(bytes: &[u8]) -> String {
    bytes
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect::<Vec<_>>()
        .join(":")
}

/// Parses `52:54:00:12:34:56`, or `TYPE/…` for other hardware types. Returns the 2-byte type followed by the address.
pub(super) fn parse_link_layer(text: &str) -> Result<Vec<u8>, String> {
    let fail = || {
        format!(
            "`{text}` is not a link-layer address; use the form 52:54:00:12:34:56 or TYPE/ADDRESS"
        )
    };
    let (hardware, address) = match text.split_once('/') {
        Some((hardware, address)) => (parse_digits::<u16>(hardware).ok_or_else(fail)?, address),
        None => (ETHERNET, text),
    };

    let mut bytes = hardware.to_be_bytes().to_vec();
    bytes.extend(parse_hex(address).ok_or_else(fail)?);
    Ok(bytes)
}

/// The inverse of [`parse_link_layer`].
pub(super) fn link_layer_text(bytes: &[u8]) -> String {
    match bytes.split_first_chunk::<2>() {
        Some((hardware, address)) if u16::from_be_bytes(*hardware) == ETHERNET => {
            colon_hex(address)
        }
        Some((hardware, address)) => {
            format!("{}/{}", u16::from_be_bytes(*hardware), colon_hex(address))
        }
        None => colon_hex(bytes),
    }
}

/// Parses `ENTERPRISE:ITEM`, where the item is text or `0x` hex. Returns the 4-byte number followed by the item.
pub(super) fn parse_enterprise(text: &str) -> Result<Vec<u8>, String> {
    let fail = || {
        format!(
            "`{text}` does not start with an enterprise number; use the form NUMBER:TEXT or NUMBER:0x0102"
        )
    };
    let (number, item) = text.split_once(':').ok_or_else(fail)?;

    let mut bytes = parse_digits::<u32>(number)
        .ok_or_else(fail)?
        .to_be_bytes()
        .to_vec();
    bytes.extend(parse_hex_or_text(item)?);
    Ok(bytes)
}

/// The inverse of [`parse_enterprise`].
pub(super) fn enterprise_text(bytes: &[u8]) -> String {
    match bytes.split_first_chunk::<4>() {
        Some((number, item)) => format!("{}:{}", u32::from_be_bytes(*number), format_bytes(item)),
        None => format_bytes(bytes),
    }
}

pub(super) fn former_server_duids(table: &mut Table<'_>) -> Vec<Vec<u8>> {
    let duids = table.list("former_server_duids", parse_duid);
    duids.into_iter().map(|duid| duid.value).collect()
}

/// Reads a relationship's server DUID from hex or a table of its parts (RFC 9915 §11.2 to §11.4, RFC 6355). `uuid`
/// yields an empty DUID, which makes the store generate one.
pub(super) fn server_duid(table: &mut Table<'_>) -> Vec<u8> {
    if !table.is_table("server_duid") {
        let parsed = table.parsed("server_duid", |text| match text {
            "uuid" => Ok(Vec::new()),
            text => parse_duid(text)
                .map_err(|error| format!("{error} (\"uuid\" or a table is also accepted)")),
        });
        return parsed.map(|duid| duid.value).unwrap_or_default();
    }

    let Some(mut parts) = table.table("server_duid") else {
        return Vec::new();
    };
    let kind = parts.required(
        "type",
        "specify \"llt\", \"ll\", \"en\" or \"uuid\"",
        |text| match text {
            "llt" => Ok(DUID_LLT),
            "en" => Ok(DUID_EN),
            "ll" => Ok(DUID_LL),
            "uuid" => Ok(DUID_UUID),
            _ => Err(format!(
                "invalid DUID type `{text}`: expected llt, ll, en or uuid"
            )),
        },
    );

    let content = kind.and_then(|kind| build_duid(kind.value, &mut parts));
    parts.finish();
    content.unwrap_or_default()
}

fn build_duid(kind: u16, parts: &mut Table<'_>) -> Option<Vec<u8>> {
    let mut bytes = kind.to_be_bytes().to_vec();
    match kind {
        DUID_LLT | DUID_LL => {
            let address = parts
                .required(
                    "link_layer",
                    "specify the link-layer address, such as 52:54:00:12:34:56",
                    parse_link_layer,
                )?
                .value;

            // The time goes between the two bytes of the hardware type and the address.
            bytes.extend(&address[..2]);
            if kind == DUID_LLT {
                let Some(time) = parts.number("time", 0, u32::MAX.into()) else {
                    parts.missing(
                        "time",
                        "specify when the DUID was generated, in seconds since 2000-01-01",
                    );
                    return None;
                };
                bytes.extend(u32::try_from(time.value).unwrap_or(u32::MAX).to_be_bytes());
            }
            bytes.extend(&address[2..]);
        }
        DUID_EN => {
            let Some(enterprise) = parts.number("enterprise", 0, u32::MAX.into()) else {
                parts.missing("enterprise", "specify the enterprise number");
                return None;
            };
            bytes.extend(
                u32::try_from(enterprise.value)
                    .unwrap_or(u32::MAX)
                    .to_be_bytes(),
            );

            bytes.extend(
                parts
                    .required(
                        "identifier",
                        "specify the vendor-assigned identifier",
                        parse_hex_or_text,
                    )?
                    .value,
            );
        }
        _ => bytes.extend(
            parts
                .required("uuid", "specify the UUID", parse_uuid)?
                .value,
        ),
    }
    Some(bytes)
}

fn parse_uuid(text: &str) -> Result<Vec<u8>, String> {
    let fail = || format!("invalid UUID `{text}`: expected 8-4-4-4-12 hexadecimal digits");
    if text.split('-').map(str::len).ne([8, 4, 4, 4, 12]) {
        return Err(fail());
    }
    parse_hex_or_text(&format!("0x{}", text.replace('-', ""))).map_err(|_| fail())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identities_round_trip() {
        for text in ["52:54:00:12:34:56", "6/00:01", "32/ff"] {
            assert_eq!(link_layer_text(&parse_link_layer(text).unwrap()), text);
        }
        assert_eq!(parse_link_layer("52:54").unwrap(), [0, 1, 0x52, 0x54]);
        assert_eq!(parse_link_layer("6/52-54").unwrap(), [0, 6, 0x52, 0x54]);
        for text in ["311:MSFT 5.0", "4491:0x00ff", "9:a:b"] {
            assert_eq!(enterprise_text(&parse_enterprise(text).unwrap()), text);
        }
        assert_eq!(parse_duid("0x000300010a"), Ok(vec![0, 3, 0, 1, 10]));
        assert_eq!(
            colon_hex(&parse_duid("00:03:00:01:0a").unwrap()),
            "00:03:00:01:0a"
        );
        for bad in [
            "", "5", "5g:00", "x/00:01", "+1:00", "70000/00", "+1/00:01", "1/+1", "/00",
        ] {
            assert!(parse_link_layer(bad).is_err(), "{bad}");
        }
        for bad in ["", "MSFT", "x:y", "5:", "5:0xz", "+4491:x", ":x"] {
            assert!(parse_enterprise(bad).is_err(), "{bad}");
        }
        for bad in ["00:03:00:01:+a", "0x00030001+a"] {
            assert!(parse_duid(bad).is_err(), "{bad}");
        }
        assert!(parse_uuid("00000000-0000-0000-0000-00000000000g").is_err());
    }
}
