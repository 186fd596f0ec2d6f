//! Parses the addresses that nodes listen on and connect to.

use std::net::{Ipv6Addr, SocketAddr};

pub fn listen_address(text: &str) -> Result<SocketAddr, String> {
    text.parse().map_err(|_| {
        let why = diagnose_address(text)
            .unwrap_or_else(|| "expected IPV4:PORT or [IPV6]:PORT".to_owned());
        format!("invalid listen address `{text}`: {why}")
    })
}

/// An address to connect to: `HOST:PORT` or `[IPV6]:PORT`.
pub fn peer_address(text: &str) -> Result<String, String> {
    let invalid = || {
        let why = diagnose_address(text)
            .unwrap_or_else(|| "expected HOST:PORT or [IPV6]:PORT".to_owned());
        format!("invalid address `{text}`: {why}")
    };

    if let Ok(address) = text.parse::<SocketAddr>() {
        return if address.port() == 0 {
            Err(invalid())
        } else {
            Ok(text.to_owned())
        };
    }

    let (host, port) = text.rsplit_once(':').ok_or_else(invalid)?;
    let is_valid_host = !host.is_empty()
        && host
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.' | b'_'));
    let is_valid_port = port.parse::<u16>().is_ok_and(|port| port > 0);
    if is_valid_host && is_valid_port {
        Ok(text.to_owned())
    } else {
        Err(invalid())
    }
}

/// Diagnoses an invalid port or bracketed IPv6 address in an otherwise well-formed address.
fn diagnose_address(text: &str) -> Option<String> {
    let (host, port) = text.rsplit_once(':')?;
    let is_number = !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number || host.is_empty() {
        return None;
    }

    let inside = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'));
    if let Some(address) = inside.filter(|address| address.parse::<Ipv6Addr>().is_err()) {
        let parts = address.split(':').count();
        let why = match parts {
            0..=7 if !address.contains("::") => {
                format!(
                    "has only {parts} of 8 groups; add the rest, or use `::` for groups of zeros"
                )
            }
            _ if parts > 8 => format!("has {parts} groups, but an IPv6 address has 8"),
            _ => "is not an IPv6 address".to_owned(),
        };
        return Some(format!("{address} {why}"));
    }

    // Without brackets, the part after the last colon may belong to the IPv6 address.
    if inside.is_none() && host.contains(':') {
        return None;
    }

    match port.parse::<u16>() {
        Ok(0) => Some("port 0 is out of range (1 to 65535)".to_owned()),
        Ok(_) => None,
        Err(_) => Some(format!("port {port} is out of range (1 to 65535)")),
    }
}

/// Whether an address is certain to be on this host.
pub fn is_loopback(address: &str) -> bool {
    match address.parse::<SocketAddr>() {
        Ok(address) => address.ip().is_loopback(),
        Err(_) => address
            .rsplit_once(':')
            .is_some_and(|(host, _)| host == "localhost"),
    }
}
