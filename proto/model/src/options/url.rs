//! Checks computed URLs, which can contain any byte that a client or relay sends.

use leasehold_proto::v1::ComputedOption;

use crate::expression::string_literals;

const BOOT_FILE_URL: u32 = 59;
const CAPTIVE_PORTAL: u32 = 103;
const SZTP_REDIRECT: u32 = 136;

/// Whether an expression's result is meant to be a URL, but has characters that RFC 3986 does not allow.
pub(super) fn is_invalid(option: &ComputedOption, result: &[u8]) -> bool {
    let has_literal = |part| string_literals(&option.expression).any(|text| text.contains(part));
    let is_url = match option.path.unwrap_or_default().code {
        BOOT_FILE_URL | CAPTIVE_PORTAL => true,
        _ if option.raw => false,
        SZTP_REDIRECT => true,
        // Vendor and custom options have no URL type. A space from the operator shows that there is more than a URL.
        _ => has_scheme(result) && !has_literal(" "),
    };
    if !is_url {
        return false;
    }

    result.iter().enumerate().any(|(at, byte)| {
        let rest = &result[at + 1..];
        let is_allowed = match byte {
            b'%' => rest
                .get(..2)
                .is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit)),
            b'#' => !rest.contains(&b'#'),
            // iPXE expands variables such as `${mac}` before it reads the URL.
            b'{' | b'}' => has_literal("${"),
            _ => byte.is_ascii_alphanumeric() || b"-._~:/?[]@!$&'()*+,;=".contains(byte),
        };
        !is_allowed
    })
}

fn has_scheme(text: &[u8]) -> bool {
    let is_in_scheme = |byte: &&u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
    let len = text.iter().take_while(is_in_scheme).count();
    len > 0 && text[len..].starts_with(b"://")
}
