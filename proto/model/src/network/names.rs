//! Client naming policy and DNS names.

use crate::expression::ValueExpression;
use crate::options::encode_name;
use leasehold_proto::time::Lifetime;
use leasehold_proto::v1::{self, NameUpdates};
use std::fmt::Write;

/// Client FQDN flag: the server updates the AAAA record (RFC 4704 §4.1).
pub const FLAG_S: u8 = 1;
/// Client FQDN flag: the server overrode the client's S flag.
pub const FLAG_O: u8 = 2;
/// Client FQDN flag: the server performs no updates.
pub const FLAG_N: u8 = 4;
/// Only in lease records: the last message was not a Renew, so the client may have come back from another link.
pub const FLAG_RETURNED: u8 = 0x80;

/// Maximum length of an encoded domain name (RFC 1035 §2.3.4).
pub const NAME_LEN_MAX: usize = 255;
/// Default TTL bounds. The minimum is from RFC 4704 §7.
pub const TTL_SECS: (u32, u32) = (600, 86_400);
/// Labels that would let a client impersonate the network's proxy or router.
const FORBIDDEN: [&str; 3] = ["wpad", "isatap", "localhost"];
pub(super) const REVERSE_TREE: &str = "ip6.arpa";

/// A link's validated `names` section.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Names {
    pub config: v1::Names,
    /// The parsed `rule` expression.
    pub rule: Option<ValueExpression>,
}

impl Names {
    /// Whether the server updates the DNS.
    #[must_use]
    pub fn updates(&self) -> bool {
        self.config.update() != NameUpdates::Unspecified
    }

    /// The domain of partial names, in lower case and without the trailing dot.
    #[must_use]
    pub fn domain(&self) -> Option<String> {
        let domain = self.config.domain.trim_end_matches('.');
        (!domain.is_empty()).then(|| domain.to_ascii_lowercase())
    }

    /// Whether clients are barred from names that start with this label.
    #[must_use]
    pub fn forbids(&self, label: &str) -> bool {
        FORBIDDEN.contains(&label)
            || self
                .config
                .forbidden
                .iter()
                .any(|other| other.eq_ignore_ascii_case(label))
    }

    /// The TTL of the records of a lease (DN-12).
    #[must_use]
    pub fn ttl_secs(&self, valid: Lifetime) -> u32 {
        let (min, max) = ttl_bounds_secs(&self.config);
        (valid.to_wire() / 3).max(min).min(max)
    }
}

/// The TTL bounds. A default is adjusted if it conflicts with a configured bound.
#[must_use]
pub fn ttl_bounds_secs(names: &v1::Names) -> (u32, u32) {
    match (names.ttl_min_secs, names.ttl_max_secs) {
        (0, 0) => TTL_SECS,
        (0, max) => (TTL_SECS.0.min(max), max),
        (min, 0) => (min, TTL_SECS.1.max(min)),
        both => both,
    }
}

/// Turns a string into a valid host name (RFC 1123 §2.1) by replacing invalid characters with hyphens. A valid name is
/// unchanged. `None` if the result is empty or too long.
#[must_use]
pub fn correct_hostname(name: &str) -> Option<String> {
    if name.len() > NAME_LEN_MAX {
        return None;
    }

    let labels: Vec<_> = name.split('.').filter_map(correct_label).collect();
    let corrected = labels.join(".") + if name.ends_with('.') { "." } else { "" };
    encode_name(&corrected).is_ok().then_some(corrected)
}

/// `None` if nothing valid is left of the label.
fn correct_label(label: &str) -> Option<String> {
    let parts: Vec<&str> = label
        .split(|c: char| !c.is_ascii_alphanumeric() && c != '-')
        .filter(|part| !part.is_empty())
        .collect();
    let corrected = parts.join("-").trim_matches('-').to_owned();
    (!corrected.is_empty()).then_some(corrected)
}

/// A domain name that is not a host name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "DNS servers refuse `{name}`: labels cannot contain `_`, or start or end with `-`{}",
    advice(.corrected.as_deref())
)]
pub struct HostnameError {
    pub name: String,
    /// A similar name that is valid, if there is one.
    pub corrected: Option<String>,
}

fn advice(corrected: Option<&str>) -> String {
    match corrected {
        Some(corrected) => format!("; use `{corrected}`"),
        None => String::new(),
    }
}

/// Rejects a domain name that is not a host name, because BIND refuses address records for it. Strings that are not
/// even domain names pass, since they are rejected elsewhere.
pub fn check_hostname(name: &str) -> Result<(), HostnameError> {
    let corrected = correct_hostname(name);
    if encode_name(name).is_err() || corrected.as_deref() == Some(name) {
        return Ok(());
    }
    Err(HostnameError {
        name: name.to_owned(),
        corrected,
    })
}

/// The name under `ip6.arpa` of the first `nibbles` of an address.
#[must_use]
pub fn reverse_name(address: u128, nibbles: u8) -> String {
    let mut name = String::with_capacity(72);
    for at in (0..u32::from(nibbles.min(32))).rev() {
        // Writing into a String cannot fail.
        let _ = write!(name, "{:x}.", address >> (124 - 4 * at) & 0xf);
    }
    name + REVERSE_TREE
}

/// Whether `name` is `domain` or one of its subdomains.
#[must_use]
pub fn is_within(name: &str, domain: &str) -> bool {
    name.strip_suffix(domain)
        .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_hostnames_are_corrected() {
        for (name, expected) in [
            ("Xn--a.3com.example.", Some("Xn--a.3com.example.")),
            ("_db__1-.lab", Some("db-1.lab")),
            ("Printer (2nd floor)..lab", Some("Printer-2nd-floor.lab")),
            ("_.", None),
            (&"n".repeat(64), None),
        ] {
            assert_eq!(correct_hostname(name).as_deref(), expected);
        }
    }
}
