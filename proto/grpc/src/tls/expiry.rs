//! Decides when a certificate or its CA needs an operator's attention.

use leasehold_proto::time::format_millis;
use leasehold_proto::v1::{Warning, WarningCode};

use super::material::Material;

/// How long before expiry the warnings start, capped at a third of the validity period.
const WARN_BEFORE_SECS: i64 = 30 * 86_400;
/// Earlier for a CA, because a rotation requires work on every machine.
const CA_WARN_BEFORE_SECS: i64 = 90 * 86_400;
/// How long an automatic renewal may be overdue, capped at a third of the time from its due date to expiry.
const RENEWAL_GRACE_SECS: i64 = 86_400;

/// A warning if the certificate has expired, will soon, or has missed its automatic renewal.
pub(super) fn certificate_warning(material: &Material, now_unix_secs: i64) -> Option<Warning> {
    let from = material.not_before_unix_secs();
    let until = material.not_after_unix_secs();
    let (code, warn_at, advice) = match material.renew_at_unix_secs() {
        Some(due) => (
            WarningCode::RenewalFailing,
            due + RENEWAL_GRACE_SECS.min((until - due) / 3),
            "its automatic renewal is overdue",
        ),
        None => (
            WarningCode::CertificateExpiring,
            until - WARN_BEFORE_SECS.min((until - from) / 3),
            "renew it with `leasehold certs renew` (no restart is needed)",
        ),
    };
    if now_unix_secs < warn_at {
        return None;
    }

    let left = until.saturating_sub(now_unix_secs);
    let effect = if left > 0 {
        ""
    } else {
        "existing connections stay open, but new ones are refused; "
    };
    Some(Warning::new(
        code,
        format!("the certificate {}: {effect}{advice}", expires(left)),
    ))
}

/// A warning if the CA or an intermediate in the certificate's chain has expired or will soon.
pub(super) fn ca_warning(material: &Material, now_unix_secs: i64) -> Option<Warning> {
    let left = material
        .ca_not_after_unix_secs()
        .saturating_sub(now_unix_secs);
    (left < CA_WARN_BEFORE_SECS).then(|| {
        Warning::new(
            WarningCode::CaExpiring,
            format!("the CA certificate {}", expires(left)),
        )
    })
}

fn expires(left_secs: i64) -> String {
    match left_secs {
        ..=0 => "has expired".to_owned(),
        1..7200 => format!(
            "expires in {}",
            format_millis(left_secs.unsigned_abs() * 1000)
        ),
        7200..=172_800 => format!("expires in {} hours", left_secs / 3600),
        _ => format!("expires in {} days", left_secs / 86_400),
    }
}
