//! Converts another server's T1 and T2.

use leasehold_proto::time::Lifetime;
use leasehold_proto::timers::{T1_PERMILLE, T2_PERMILLE, Timer, TimerSettings};

use super::draft::lifetime;

/// Valid settings for a network file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Timers([Timer; 2]);

impl Timers {
    /// Also returns, for each timer, how it differs from the one that was asked for.
    pub(super) fn new(
        t1: Option<Timer>,
        t2: Option<Timer>,
        preferred_secs: u32,
    ) -> (Self, [Option<String>; 2]) {
        let preferred = Lifetime::from_wire(preferred_secs);
        let wanted = [
            t1.unwrap_or(Timer::Permille(T1_PERMILLE)),
            t2.unwrap_or(Timer::Permille(T2_PERMILLE)),
        ];
        let sent = TimerSettings { t1, t2 }.of_full_lease(preferred);

        let valid_t1 = match wanted {
            [Timer::Permille(t1), Timer::Permille(t2)] if t1 > t2 => {
                Timer::Permille((t2 * T1_PERMILLE / T2_PERMILLE).max(1))
            }
            [Timer::Fixed(t1), Timer::Fixed(t2)] if t1 > t2 => {
                Timer::Fixed(sent.t1.clamp(Lifetime::from_wire(1), t2))
            }
            _ => wanted[0],
        };

        let difference = |timer: Option<Timer>, sent: Lifetime| {
            let expected = match timer? {
                Timer::Fixed(time) => time,
                fraction => fraction.within(preferred)?,
            };
            (sent != expected).then(|| {
                format!(
                    "{} s is sent instead, because T1 must not exceed T2, nor T2 the preferred lifetime",
                    sent.to_wire()
                )
            })
        };
        (
            Self([valid_t1, wanted[1]]),
            [difference(t1, sent.t1), difference(t2, sent.t2)],
        )
    }

    /// The values of `t1` and `t2`.
    pub(super) fn values(self) -> [toml::Value; 2] {
        self.0.map(|timer| match timer {
            Timer::Permille(permille) => (f64::from(permille) / 1000.0).into(),
            Timer::Fixed(time) => lifetime(time.to_wire()).into(),
        })
    }
}

/// `None` for 0, which leaves the time to the client, and for infinity.
pub(super) fn fixed(secs: u32) -> Option<Timer> {
    (1..u32::MAX)
        .contains(&secs)
        .then(|| Timer::Fixed(Lifetime::from_wire(secs)))
}

pub(super) fn fraction(fraction: f64) -> Timer {
    let permille = format!("{:.0}", fraction.clamp(0.001, 1.0) * 1000.0);
    Timer::Permille(permille.parse().unwrap_or(T1_PERMILLE))
}

/// The report's text for a value that [`fixed`] does not accept.
pub(super) const NOT_FIXED: &str =
    "T1 and T2 are always sent, by default as 0.5 and 0.8 of the preferred lifetime";
