//! Durations as text: an integer and a unit. Values round-trip to the millisecond.

use std::time::Duration;

use leasehold_proto::time::Lifetime;

/// Units in milliseconds, longest first.
const UNITS: [(&str, u64); 5] = [
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("m", 60_000),
    ("s", 1_000),
    ("ms", 1),
];

/// Parses a duration such as `500ms`, `90s`, `15m`, `2h` or `1d`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let split = text
        .find(|c: char| !c.is_ascii_digit())
        .unwrap_or(text.len());
    let (number, unit) = text.split_at(split);
    let unit = unit.trim();

    let factor = UNITS
        .iter()
        .find(|(name, _)| *name == unit)
        .map(|(_, factor)| *factor);
    match (number.parse::<u64>(), factor) {
        (Ok(number), Some(factor)) => number
            .checked_mul(factor)
            .map(Duration::from_millis)
            .ok_or_else(|| format!("duration `{text}` is too long")),
        _ => Err(format!(
            "invalid duration `{text}`: expected an integer and a unit, such as 500ms, 90s, 15m, 2h or 1d"
        )),
    }
}

/// A regular expression that matches a duration or `keyword`.
pub(crate) fn duration_pattern(keyword: Option<&str>) -> String {
    let units = UNITS.map(|(name, _)| name).join("|");
    let keyword = keyword
        .map(|keyword| format!("|{keyword}"))
        .unwrap_or_default();
    format!("^([0-9]+\\s*({units})\\s*{keyword})$")
}

/// Formats a duration in the largest unit that represents it exactly.
#[must_use]
pub fn format_duration(duration: Duration) -> String {
    let ms = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    if ms == 0 {
        return "0s".to_owned();
    }

    let (unit, factor) = UNITS
        .into_iter()
        .find(|(_, factor)| ms.is_multiple_of(*factor))
        .unwrap_or(("ms", 1));
    format!("{}{unit}", ms / factor)
}

/// Parses a duration in whole seconds, or `infinite`.
pub(crate) fn parse_lifetime(text: &str) -> Result<Lifetime, String> {
    if text == "infinite" {
        return Ok(Lifetime::INFINITE);
    }

    let duration = parse_duration(text)?;
    if duration.subsec_millis() != 0 {
        return Err(format!(
            "invalid lifetime `{text}`: DHCPv6 does not support fractions of a second"
        ));
    }

    match u32::try_from(duration.as_secs()) {
        Ok(secs) if secs != u32::MAX => Ok(Lifetime::from_wire(secs)),
        _ => Err(format!(
            "`{text}` exceeds the maximum finite lifetime; use `infinite`"
        )),
    }
}

pub fn lifetime_text(lifetime: Lifetime) -> String {
    lifetime.finite_secs().map_or_else(
        || "infinite".to_owned(),
        |secs| format_duration(Duration::from_secs(secs.into())),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_round_trip() {
        for (text, ms) in [
            ("500ms", 500),
            ("90s", 90_000),
            ("15m", 900_000),
            ("2h", 7_200_000),
            ("1d", 86_400_000),
        ] {
            let duration = parse_duration(text).unwrap();
            assert_eq!(duration, Duration::from_millis(ms));
            assert_eq!(
                parse_duration(&format_duration(duration)).unwrap(),
                duration
            );
        }
        assert_eq!(format_duration(Duration::from_millis(90_000)), "90s");
        assert_eq!(format_duration(Duration::ZERO), "0s");
        for bad in [
            "",
            "5",
            "s",
            "5 weeks",
            "-5s",
            "1.5s",
            "99999999999999999999d",
            "18446744073709551615d",
        ] {
            assert!(parse_duration(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn lifetimes_are_whole_seconds_or_infinite() {
        assert_eq!(parse_lifetime("infinite"), Ok(Lifetime::INFINITE));
        assert_eq!(parse_lifetime("1h"), Ok(Lifetime::from_wire(3600)));
        assert!(parse_lifetime("1500ms").is_err());
        assert!(parse_lifetime("4294967295s").is_err());
        assert_eq!(lifetime_text(Lifetime::INFINITE), "infinite");
    }
}
