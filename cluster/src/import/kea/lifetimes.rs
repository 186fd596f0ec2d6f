//! Works out the lifetimes and timers that Kea gives in a subnet.

use super::node::{Node, Scopes, inherited};
use crate::import::draft::{self, Table, lifetime};

const VALID_SECS: u32 = 7200;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Lifetimes {
    preferred_secs: u32,
    valid_secs: u32,
    /// T1 and T2, as parts of the preferred lifetime.
    parts: [f64; 2],
}

impl Lifetimes {
    pub(super) fn of(scopes: &Scopes<'_>) -> Self {
        let secs = |key| inherited(scopes, key, Node::number).filter(|(secs, _)| *secs > 0);
        let valid_secs = secs("valid-lifetime").map_or(VALID_SECS, |(secs, _)| secs);
        let preferred_secs = match secs("preferred-lifetime") {
            Some((secs, _)) if secs <= valid_secs => secs,
            said => {
                let how = "where it exceeds the valid lifetime, 5/8 of the valid lifetime is used instead, as in \
                     Kea";
                said.into_iter().for_each(|(_, scope)| scope.change_key("preferred-lifetime", how));
                u32::try_from(u64::from(valid_secs) * 5 / 8).unwrap_or(valid_secs).max(1)
            }
        };
        let unsaid =
            inherited(scopes, "calculate-tee-times", Node::flag).filter(|(is_calculated, _)| !is_calculated);
        let preferred = f64::from(preferred_secs);
        let part = |timer: &str, percent: &str, default: f64, most: f64| {
            let fit = |part: f64| ((part * 1000.0).round() / 1000.0).clamp(0.001, most);
            let percent = inherited(scopes, percent, Node::real).map_or(default, |(part, _)| part);
            let Some((secs, scope)) = inherited(scopes, timer, Node::number) else {
                let how = "T1 and T2 are always sent";
                unsaid.into_iter().for_each(|(_, scope)| scope.change_key("calculate-tee-times", how));
                return fit(percent);
            };
            let part = if secs == 0 { fit(default) } else { fit(f64::from(secs) / preferred) };
            if (part * preferred - f64::from(secs)).abs() >= 0.5 {
                scope.change_key(
                    timer,
                    format!(
                        "converted to {part} of the preferred lifetime (about {:.0} s)",
                        part * preferred
                    ),
                );
            }
            part
        };
        let t2 = part("rebind-timer", "t2-percent", 0.8, 1.0);
        Self { preferred_secs, valid_secs, parts: [part("renew-timer", "t1-percent", 0.5, t2), t2] }
    }

    /// The part of the valid lifetime within which a renewal extends nothing, if the file says so.
    pub(super) fn cache_threshold(self, scopes: &Scopes<'_>) -> Option<f64> {
        let part = inherited(scopes, "cache-threshold", Node::real);
        let age = inherited(scopes, "cache-max-age", Node::number);
        let age = age.map(|(secs, scope)| (f64::from(secs) / f64::from(self.valid_secs), scope));
        let said =
            [("cache-threshold", part), ("cache-max-age", age)].into_iter().filter_map(|(key, said)| {
                let (part, scope) = said.filter(|(part, _)| *part > 0.0)?;
                scope.change_key(
                    key,
                    "converted to the pools' `cache_threshold`, which applies only to Renew and Rebind",
                );
                Some((part.min(1.0) * 1000.0).floor() / 1000.0)
            });
        said.reduce(f64::min)
    }

    /// A host outside the pools would otherwise have those of its link's first pool of that kind, or the link's.
    pub(super) fn write_for_host(self, table: &mut Table) {
        table.set("preferred_lifetime", lifetime(self.preferred_secs));
        table.set("valid_lifetime", lifetime(self.valid_secs));
    }

    /// Writes them under these keys, with the comments of a scope.
    pub(super) fn write(self, [preferred, valid]: [&'static str; 2], scope: &Node, table: &mut Table) {
        table.set_with(preferred, lifetime(self.preferred_secs), scope.comments_of("preferred-lifetime"));
        table.set_with(valid, lifetime(self.valid_secs), scope.comments_of("valid-lifetime"));
        table.set_with("t1", self.parts[0], scope.comments_of("renew-timer"));
        table.set_with("t2", self.parts[1], scope.comments_of("rebind-timer"));
    }
}

/// Widens the bounds of all pools to the lifetimes of the classes, since Kea has no such bounds. `others` are those of the
/// server and its subnets.
pub(super) fn write_bounds(server: &Node, others: &[Lifetimes], table: &mut Table) {
    let of_classes = |key| -> Vec<u32> {
        server
            .list("client-classes")
            .iter()
            .filter_map(|class| class.number(key))
            .filter(|secs| *secs > 0)
            .collect()
    };
    let (mut preferred, mut valid) = (of_classes("preferred-lifetime"), of_classes("valid-lifetime"));
    if preferred.is_empty() && valid.is_empty() {
        return;
    }
    preferred.extend(others.iter().map(|other| other.preferred_secs));
    valid.extend(others.iter().map(|other| other.valid_secs));
    draft::write_bounds(&preferred, &valid, table);
}
