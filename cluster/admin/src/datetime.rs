//! Parsing and formatting of wall-clock times.

use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use leasehold_config::parse_duration;
use leasehold_proto::v1::TimeSpan;

/// Parses a time as the period implied by its precision: a date covers the day, and `14:30` covers that minute.
pub(crate) fn parse(text: &str) -> Result<TimeSpan, String> {
    // A misspelt zone would silently fall back to UTC and could identify the wrong client.
    let zone = match (TimeZone::try_system(), std::env::var("TZ")) {
        (Err(_), Ok(name)) => {
            return Err(format!(
                "unknown time zone `{name}` in TZ; use a name such as Europe/Berlin or UTC"
            ));
        }
        (zone, _) => zone.unwrap_or(TimeZone::UTC),
    };
    parse_in(text.trim(), Timestamp::now(), &zone)
}

fn parse_in(text: &str, now: Timestamp, zone: &TimeZone) -> Result<TimeSpan, String> {
    let invalid = || {
        format!(
            "`{text}` is not a valid time; use \"2026-03-01 14:30\" (local time), 2026-03-01T13:30:00Z, \
             2026-03-01, or a duration before now such as 2h or 3d"
        )
    };
    let local = |time: DateTime| {
        let ambiguous = |_| {
            format!(
                "`{text}` is ambiguous or does not exist because of a clock change; add a UTC offset such \
                 as +01:00"
            )
        };
        zone.to_ambiguous_timestamp(time)
            .unambiguous()
            .map_err(ambiguous)
    };

    if let Some(first) = parse_log_formats(text) {
        let has_seconds = text.matches(':').count() != 1;
        let length = SignedDuration::from_secs(if has_seconds { 1 } else { 60 });
        return Ok(between(
            first,
            first.checked_add(length).map_err(|_| invalid())?,
        ));
    }

    let with_zone = text
        .replace(" UTC", "Z")
        .replace(" +", "+")
        .replace(" -", "-");

    // The length of the clock time gives its precision: `14`, `1430` or `14:30`, or else seconds.
    let time_of_day = with_zone
        .split_once(['T', 't', ' '])
        .and_then(|(_, time)| time.split(['+', '-', 'Z', 'z']).next());
    let length = SignedDuration::from_secs(match time_of_day.map(|time| time.trim().len()) {
        Some(2) => 3600,
        Some(4 | 5) => 60,
        _ => 1,
    });

    let duration_text = if text == "now" {
        "0s"
    } else {
        text.trim_end_matches(" ago")
    };
    let (first, next) = if let Ok(ago) = parse_duration(duration_text) {
        let first = now.checked_sub(ago).map_err(|_| invalid())?;
        (first, first.checked_add(SignedDuration::from_secs(1)))
    } else if let Ok(first) = with_zone.parse::<Timestamp>() {
        (first, first.checked_add(length))
    } else if time_of_day.is_some() {
        let first = local(text.parse().map_err(|_| invalid())?)?;
        (first, first.checked_add(length))
    } else {
        let day = text
            .parse::<Date>()
            .and_then(|day| day.to_zoned_datetime(zone.clone()))
            .map_err(|_| invalid())?;
        (day.timestamp(), day.tomorrow().map(|next| next.timestamp()))
    };
    Ok(between(first, next.map_err(|_| invalid())?))
}

/// Parses the formats found in abuse reports: RFC 2822, web server logs, and `@` followed by Unix time.
fn parse_log_formats(text: &str) -> Option<Timestamp> {
    if let Some(secs) = text.strip_prefix('@') {
        return Timestamp::from_second(secs.parse().ok()?).ok();
    }

    let text = text.trim_start_matches('[').trim_end_matches(']');
    // RFC 2822 allows any zone name, and jiff treats unknown ones as UTC.
    let zone = text.split(" (").next()?.rsplit(' ').next()?;
    if !zone.starts_with(['+', '-']) && !["GMT", "UT", "UTC"].contains(&zone) {
        return None;
    }

    let mail = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(text);
    mail.or_else(|_| Timestamp::strptime("%d/%b/%Y:%H:%M:%S %z", text))
        .ok()
}

fn between(first: Timestamp, next: Timestamp) -> TimeSpan {
    let ms = |time: Timestamp| u64::try_from(time.as_millisecond()).unwrap_or(0);
    TimeSpan {
        from_unix_ms: ms(first),
        until_unix_ms: ms(next).saturating_sub(1),
    }
}

/// Formats a time in the local zone, in a form that [`parse`] accepts.
pub(crate) fn text(unix_ms: u64) -> String {
    match i64::try_from(unix_ms)
        .ok()
        .and_then(|ms| Timestamp::from_millisecond(ms).ok())
    {
        Some(time) => time
            .to_zoned_datetime(TimeZone::system())
            .strftime("%Y-%m-%d %H:%M:%S%:z")
            .to_string(),
        None => "never".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_iso_log_and_email_formats() {
        let now = "2026-03-01T15:30:00Z".parse().unwrap();
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let read = |text| {
            parse_in(text, now, &zone).map(|span| {
                (
                    span.from_unix_ms,
                    span.until_unix_ms + 1 - span.from_unix_ms,
                )
            })
        };

        let at = 1_772_371_800_000;
        for text in [
            "2026-03-01 14:30:00",
            "2026-03-01T13:30:00Z",
            "2026-03-01 08:30:00 -0500",
            "2026-03-01 13:30:00 UTC",
            "Sun, 1 Mar 2026 14:30:00 +0100 (CET)",
            "Sun, 01 Mar 2026 13:30:00 GMT",
            "01/Mar/2026:08:30:00 -0500",
            "[01/Mar/2026:13:30:00 +0000]",
            "@1772371800",
            "2h",
            "2h ago",
        ] {
            assert_eq!(read(text), Ok((at, 1000)), "{text}");
        }

        for text in [
            "2026-03-01 14:30",
            "2026-03-01T14:30+01:00",
            "2026-03-01 13:30 UTC",
            "1 Mar 2026 14:30 +0100",
        ] {
            assert_eq!(read(text), Ok((at, 60_000)), "{text}");
        }
        assert_eq!(
            read("2026-03-29").map(|(_, length)| length),
            Ok(23 * 3_600_000)
        );

        assert!(
            read("2026-10-25 02:30")
                .unwrap_err()
                .contains("is ambiguous")
        );
        for text in [
            "",
            "yesterday",
            "01.03.2026",
            "2026-03-01 25:00",
            "2026-03-01 14:30 EST",
            "99999999999d",
            "Sun, 1 Mar 2026 14:30:00 CET",
        ] {
            assert!(
                read(text).unwrap_err().contains("is not a valid time"),
                "{text}"
            );
        }
    }
}
