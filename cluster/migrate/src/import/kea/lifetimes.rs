//! Computes the effective lifetimes and timers of a Kea subnet.

use leasehold_proto::time::Lifetime;
use leasehold_proto::timers::{T1_PERMILLE, T2_PERMILLE, Timer};

use super::node::{Node, Scopes, inherited};
use crate::import::draft::{self, Table, lifetime};
use crate::import::report::HasVerdict;
use crate::import::timers::{self, Timers};

const DEFAULT_VALID_SECS: u32 = 7200;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Lifetimes {
    preferred_secs: u32,
    valid_secs: u32,
    timers: Timers,
}

impl Lifetimes {
    pub(super) fn from_scopes(scopes: &Scopes<'_>) -> Self {
        let secs = |key| inherited(scopes, key, Node::number).filter(|(secs, _)| *secs > 0);
        let valid_secs = secs("valid-lifetime").map_or(DEFAULT_VALID_SECS, |(secs, _)| secs);
        let preferred_secs = match secs("preferred-lifetime") {
            Some((secs, _)) if secs <= valid_secs => secs,
            configured => {
                let description = "where it exceeds the valid lifetime, 5/8 of the valid lifetime is used instead";
                if let Some((_, scope)) = configured {
                    scope.mark_key_changed("preferred-lifetime", description);
                }
                u32::try_from(u64::from(valid_secs) * 5 / 8)
                    .unwrap_or(valid_secs)
                    .max(1)
            }
        };

        for (lifetime, secs) in [
            ("preferred-lifetime", preferred_secs),
            ("valid-lifetime", valid_secs),
        ] {
            for key in ["min", "max"].map(|bound| format!("{bound}-{lifetime}")) {
                if let Some((_, scope)) =
                    inherited(scopes, &key, Node::number).filter(|(bound, _)| *bound != secs)
                {
                    scope.mark_key_skipped(&key, "lifetimes requested by clients are ignored");
                }
            }
        }

        Self {
            preferred_secs,
            valid_secs,
            timers: read_timers(scopes, preferred_secs),
        }
    }

    /// The fraction of the valid lifetime during which a renewal does not extend the lease, if configured.
    pub(super) fn cache_threshold(self, scopes: &Scopes<'_>) -> Option<f64> {
        let fraction = inherited(scopes, "cache-threshold", Node::float);
        let age = inherited(scopes, "cache-max-age", Node::number);
        let age = age.map(|(secs, scope)| (f64::from(secs) / f64::from(self.valid_secs), scope));
        let configured = [("cache-threshold", fraction), ("cache-max-age", age)].into_iter().filter_map(
            |(key, configured)| {
                let (fraction, scope) = configured.filter(|(fraction, _)| *fraction > 0.0)?;
                scope.mark_key_changed(
                    key,
                    "converted to the pools' `cache_threshold`, which applies only to Renew and Rebind",
                );
                Some((fraction.min(1.0) * 1000.0).floor() / 1000.0)
            },
        );
        configured.reduce(f64::min)
    }

    /// Without these, a host outside the pools would use the lifetimes of its link's first pool of that kind, or of
    /// the link.
    pub(super) fn write_for_host(self, table: &mut Table) {
        table.set("preferred_lifetime", lifetime(self.preferred_secs));
        table.set("valid_lifetime", lifetime(self.valid_secs));
    }

    /// Writes the lifetimes under the given keys, and T1 and T2, with their comments from `scope`.
    pub(super) fn write(
        self,
        [preferred, valid]: [&'static str; 2],
        scope: &Node,
        table: &mut Table,
    ) {
        table.set_with_comments(
            preferred,
            lifetime(self.preferred_secs),
            scope.comments_of("preferred-lifetime"),
        );
        table.set_with_comments(
            valid,
            lifetime(self.valid_secs),
            scope.comments_of("valid-lifetime"),
        );

        let [t1, t2] = self.timers.values();
        table.set_with_comments("t1", t1, scope.comments_of("renew-timer"));
        table.set_with_comments("t2", t2, scope.comments_of("rebind-timer"));
    }
}

/// The parameters for T1 and for T2: a number of seconds, or else a fraction.
const TIMER_KEYS: [[&str; 2]; 2] = [
    ["renew-timer", "t1-percent"],
    ["rebind-timer", "t2-percent"],
];

fn read_timers(scopes: &Scopes<'_>, preferred_secs: u32) -> Timers {
    let [t1, t2] = TIMER_KEYS.map(|keys| read_timer(scopes, keys));
    let (timers, differences) = Timers::new(t1, t2, preferred_secs);

    let parameter = |keys: &[&str]| {
        keys.iter()
            .find_map(|key| scopes.iter().find_map(|scope| scope.get(key)))
    };
    for (keys, difference) in TIMER_KEYS.iter().zip(differences) {
        if let Some((parameter, difference)) = parameter(keys).zip(difference) {
            parameter.mark_changed(difference);
        }
    }

    // A timer that is not configured gives way to the other one.
    let preferred = Lifetime::from_wire(preferred_secs);
    let [renew, rebind] = [(t1, T1_PERMILLE), (t2, T2_PERMILLE)]
        .map(|(timer, default)| timer.unwrap_or(Timer::Permille(default)).within(preferred));
    if renew
        .zip(rebind)
        .is_some_and(|(renew, rebind)| renew >= rebind)
        && let Some(parameter) = parameter(TIMER_KEYS.as_flattened())
    {
        parameter.mark_changed("T1 is limited to T2, whereas Kea sends 0 if T1 is not below T2");
    }
    timers
}

fn read_timer(scopes: &Scopes<'_>, [secs_key, fraction_key]: [&str; 2]) -> Option<Timer> {
    let fraction = inherited(scopes, fraction_key, Node::float);
    let is_calculated = inherited(scopes, "calculate-tee-times", Node::flag);

    if let Some((secs, scope)) = inherited(scopes, secs_key, Node::number) {
        let timer = timers::fixed(secs);
        if timer.is_none() {
            scope.mark_key_changed(secs_key, timers::NOT_FIXED);
        }
        return timer;
    }

    if let Some((false, scope)) = is_calculated {
        scope.mark_key_changed("calculate-tee-times", "T1 and T2 are always sent");
    }
    fraction.map(|(fraction, _)| timers::fraction(fraction))
}

/// Whether Kea uses its default preferred lifetime, which depends on its version.
pub(super) fn uses_default(scopes: &Scopes<'_>) -> bool {
    inherited(scopes, "preferred-lifetime", Node::number).is_none()
}

/// Widens the global bounds to cover the class lifetimes, which Kea does not bound. `others` are the global and
/// subnet lifetimes.
pub(super) fn write_bounds(server: &Node, others: &[Lifetimes], table: &mut Table) {
    let class_lifetimes = |key| -> Vec<u32> {
        server
            .list("client-classes")
            .iter()
            .filter_map(|class| class.number(key))
            .filter(|secs| *secs > 0)
            .collect()
    };
    let mut preferred = class_lifetimes("preferred-lifetime");
    let mut valid = class_lifetimes("valid-lifetime");
    if preferred.is_empty() && valid.is_empty() {
        return;
    }

    preferred.extend(others.iter().map(|other| other.preferred_secs));
    valid.extend(others.iter().map(|other| other.valid_secs));
    draft::write_bounds(&preferred, &valid, table);
}
