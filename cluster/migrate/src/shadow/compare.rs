//! Finds the client-visible differences between two responses to a message, and explains Leasehold's.

use std::collections::BTreeSet;

use leasehold_common::bytes::hex;
use leasehold_frontend_core::codec::reply::{ServerIa, ServerMessage, ServerMessageKind, Status};
use leasehold_frontend_core::codec::wire::opt;
use leasehold_frontend_core::codec::{ClientMessage, IaKind, IaLease, MessageKind};
use leasehold_model::network::Network;
use leasehold_model::options::Dictionary;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_store_core::machine::Machine;

use super::lease_sync::prefix_of;
use crate::import::draft::lifetime;

/// Status code names from RFC 9915 §21.13.
const STATUSES: [&str; 7] = [
    "Success",
    "UnspecFail",
    "NoAddrsAvail",
    "NoBinding",
    "NotOnLink",
    "UseMulticast",
    "NoPrefixAvail",
];

/// A difference. `about` and `reason` contain no client-specific data, so they can be used for grouping.
#[derive(Debug)]
pub(super) struct Difference {
    pub(super) about: String,
    pub(super) live: String,
    pub(super) ours: String,
    pub(super) reason: String,
    /// The only cause is that MCLT limits a first lease.
    pub(super) is_expected: bool,
}

/// A message, with the context needed to explain Leasehold's response.
pub(super) struct Comparison<'c, 'm> {
    pub(super) network: &'c Network,
    pub(super) dictionary: &'c Dictionary,
    pub(super) machine: &'c Machine,
    pub(super) message: Option<&'c ClientMessage<'m>>,
    pub(super) event: &'c v1::TraceEvent,
    pub(super) differences: Vec<Difference>,
}

fn status(status: Option<Status<'_>>) -> String {
    let code = status.map_or(0, |status| status.code);
    STATUSES
        .get(usize::from(code))
        .map_or_else(|| format!("status {code}"), |name| (*name).to_owned())
}

fn assigned_leases<'a>(ia: Option<&ServerIa<'a>>) -> Vec<(Prefix, IaLease<'a>)> {
    let live = ia
        .into_iter()
        .flat_map(ServerIa::leases)
        .filter(|lease| lease.valid_secs > 0);
    live.filter_map(|lease| Some((prefix_of(&lease)?, lease)))
        .collect()
}

/// Describes an IA's leases, or why it has none.
fn describe_ia(ia: Option<&ServerIa<'_>>) -> String {
    let leases: Vec<String> = assigned_leases(ia)
        .iter()
        .map(|(prefix, _)| prefix.to_string())
        .collect();
    match ia {
        _ if !leases.is_empty() => leases.join(" "),
        Some(ia) if ia.status.is_some_and(|value| value.code != 0) => status(ia.status),
        Some(ia) if ia.leases().next().is_some() => "lifetimes of 0".to_owned(),
        _ => "nothing".to_owned(),
    }
}

impl Comparison<'_, '_> {
    pub(super) fn record_if_different(
        &mut self,
        about: impl Into<String>,
        [live, ours]: [String; 2],
        reason: impl FnOnce(&Self) -> String,
    ) {
        if live != ours {
            let reason = reason(self);
            self.differences.push(Difference {
                about: about.into(),
                live,
                ours,
                reason,
                is_expected: false,
            });
        }
    }

    /// Describes the client's classes, as a suffix for a reason.
    pub(super) fn classes_suffix(&self) -> String {
        let names = &self.event.classes;
        match names[..] {
            _ if self.network.classes.is_empty() => String::new(),
            [] => "; the client is in no class".to_owned(),
            _ => format!("; the client is in {}", names.join(", ")),
        }
    }

    pub(super) fn compare<'a>(
        &mut self,
        live: Option<&ServerMessage<'a>>,
        ours: Option<&ServerMessage<'a>>,
    ) {
        let kind = |response: Option<&ServerMessage<'_>>| {
            response.map_or("none".to_owned(), |response| format!("{:?}", response.kind))
        };
        self.record_if_different("answer", [live, ours].map(kind), |this| {
            match (live, ours) {
                (_, None) => this.explain_silence(),
                (None, _) => {
                    format!(
                        "the network file allows this client{}",
                        this.classes_suffix()
                    )
                }
                _ => "determined by the link's `rapid_commit`".to_owned(),
            }
        });
        let Some((live, ours)) = live.zip(ours) else {
            return;
        };

        self.record_if_different(
            "status",
            [live, ours].map(|response| status(response.status)),
            |_| match ours.status {
                Some(value) => format!("Leasehold's status message: {}", value.text.escape_ascii()),
                None => "Leasehold reports failures inside each IA".to_owned(),
            },
        );

        // Clients use the preference only in an Advertise.
        if [live.kind, ours.kind] == [ServerMessageKind::Advertise; 2] {
            let preference =
                [live, ours].map(|response| response.preference.unwrap_or(0).to_string());
            self.record_if_different("preference", preference, |this| {
                format!(
                    "determined by `preference` in a class or the relationship{}",
                    this.classes_suffix()
                )
            });
        }

        let before = self.differences.len();
        let ias: BTreeSet<_> = live
            .ias
            .iter()
            .chain(&ours.ias)
            .map(|ia| (ia.kind, ia.iaid))
            .collect();
        let both = |key| {
            [live, ours].map(|response| response.ias.iter().find(|ia| (ia.kind, ia.iaid) == key))
        };
        for key in &ias {
            self.compare_leases(key.0, key.1, both(*key));
        }

        // Timers depend on the lifetimes of all leases, so compare them only if the leases match.
        let leases_match = self.differences.len() == before;
        for [live, ours] in ias
            .iter()
            .map(|key| both(*key))
            .filter(|both| leases_match && !assigned_leases(both[0]).is_empty())
        {
            let Some([live, ours]) = live
                .zip(ours)
                .map(|(live, ours)| [live.timers, ours.timers])
            else {
                continue;
            };
            if live.t1_secs.abs_diff(ours.t1_secs) > 1 || live.t2_secs.abs_diff(ours.t2_secs) > 1 {
                let timers = [live, ours].map(|timers| {
                    format!(
                        "{} and {}",
                        lifetime(timers.t1_secs),
                        lifetime(timers.t2_secs)
                    )
                });
                self.record_if_different("T1 and T2", timers, |_| {
                    "the earliest `t1` and `t2` of the leases in the response".to_owned()
                });
                break;
            }
        }

        self.compare_options(live, ours);
    }

    /// Why Leasehold does not respond to the message.
    fn explain_silence(&self) -> String {
        match (self.event.reason.as_str(), self.event.relays.last()) {
            ("no_link", None) => {
                "no link is set for directly attached clients: use --interface NAME=LINK or --link"
                    .to_owned()
            }
            ("no_link", Some(relay)) => {
                let address = <[u8; 16]>::try_from(&relay.link_address[..]).unwrap_or_default();
                format!(
                    "no link matches the relay's link-address {}",
                    std::net::Ipv6Addr::from(address)
                )
            }
            ("client_not_allowed", _) => format!("{}{}", self.event.text, self.classes_suffix()),
            _ => self.event.text.clone(),
        }
    }

    /// Describes where a lease comes from. Addresses from the same pool are considered equivalent.
    fn source(&self, prefix: Prefix) -> String {
        match (
            self.machine.reservation(prefix),
            self.network
                .pools_at(prefix)
                .find(|pool| pool.range_of(prefix).is_some()),
        ) {
            (Some(_), _) => "reserved for a host".to_owned(),
            (None, Some(pool)) => format!("from pool {}", pool.name),
            (None, None) => "outside all pools and reservations".to_owned(),
        }
    }

    fn compare_leases(&mut self, kind: IaKind, iaid: u32, ias: [Option<&ServerIa<'_>>; 2]) {
        let about = if kind == IaKind::Na {
            "address"
        } else {
            "prefix"
        };

        let [live, ours] = ias.map(assigned_leases);
        if live.is_empty()
            && ours.is_empty()
            && self
                .message
                .is_some_and(|m| matches!(m.kind, MessageKind::Release | MessageKind::Decline))
        {
            let statuses = ias.map(|ia| status(ia.and_then(|ia| ia.status)));
            return self.record_if_different(about, statuses, |_| {
                "Leasehold records only leases from pools and host reservations".to_owned()
            });
        }

        let sources = [&live, &ours].map(|leases| {
            leases
                .iter()
                .map(|(prefix, _)| self.source(*prefix))
                .collect::<BTreeSet<_>>()
        });
        let prefixes = [&live, &ours].map(|leases| {
            leases
                .iter()
                .map(|(prefix, _)| *prefix)
                .collect::<BTreeSet<_>>()
        });

        // Different addresses from the same pool matter only if one is reserved, or the client is renewing it.
        let is_renewal = self.message.is_some_and(|message| {
            matches!(message.kind, MessageKind::Renew | MessageKind::Rebind)
        });
        let is_requested = |prefix: &Prefix| {
            self.message
                .iter()
                .flat_map(|m| &m.ias)
                .flat_map(|ia| ia.leases())
                .any(|lease| prefix_of(&lease) == Some(*prefix))
        };
        let matters = |prefix: &Prefix| {
            self.machine.reservation(*prefix).is_some() || is_renewal && is_requested(prefix)
        };

        if live.is_empty()
            || sources[0] != sources[1]
            || prefixes[0].symmetric_difference(&prefixes[1]).any(matters)
        {
            return self.record_if_different(about, ias.map(describe_ia), |this| {
                let is_same_ia =
                    |ia: &&v1::TraceIa| ia.iaid == iaid && ia.kind.try_into() == Ok(kind);
                let refusal = this
                    .event
                    .answered
                    .iter()
                    .find(is_same_ia)
                    .map(|ia| &*ia.refusal)
                    .filter(|reason| !reason.is_empty());

                let [live, ours] = sources.map(|all| Vec::from_iter(all).join(" and "));
                let live = if live.is_empty() {
                    "the live server assigns none".to_owned()
                } else {
                    format!("the live server's is {live}")
                };
                let ours = if ours.is_empty() {
                    refusal.unwrap_or("Leasehold assigns none").to_owned()
                } else {
                    format!("Leasehold's is {ours}")
                };
                format!("{live}; {ours}{}", this.classes_suffix())
            });
        }

        // `ours` is not empty here: `live` is not, and both have the same sources.
        for (live_prefix, live) in &live {
            let (prefix, ours) = ours
                .iter()
                .find(|(prefix, _)| prefix == live_prefix)
                .unwrap_or(&ours[0]);
            self.compare_terms(about, *prefix, live, ours);
        }
    }

    /// Compares the lifetimes and excluded prefixes of two corresponding leases.
    fn compare_terms<'a>(
        &mut self,
        about: &str,
        prefix: Prefix,
        live: &IaLease<'a>,
        ours: &IaLease<'a>,
    ) {
        let excluded = [live, ours].map(|lease| {
            lease
                .options
                .first(opt::PD_EXCLUDE)
                .map_or("none".to_owned(), |data| format!("0x{}", hex(data)))
        });
        self.record_if_different("excluded prefix", excluded, |this| {
            format!(
                "determined by `exclude_length` and `exclude_subnet`; the prefix is {}",
                this.source(prefix)
            )
        });

        if live.preferred_secs.abs_diff(ours.preferred_secs) > 1
            || live.valid_secs.abs_diff(ours.valid_secs) > 1
        {
            let times = [live, ours].map(|lease| {
                format!(
                    "{} preferred and {} valid",
                    lifetime(lease.preferred_secs),
                    lifetime(lease.valid_secs)
                )
            });
            let (reason, is_expected) = self.explain_lifetimes(prefix, live, ours);
            let [live, ours] = times;
            self.differences.push(Difference {
                about: format!("lifetimes of the {about}"),
                live,
                ours,
                reason,
                is_expected,
            });
        }
    }

    /// Why the lifetimes differ, and whether that is expected.
    fn explain_lifetimes(
        &self,
        prefix: Prefix,
        live: &IaLease<'_>,
        ours: &IaLease<'_>,
    ) -> (String, bool) {
        let is_reserved = self.machine.reservation(prefix).is_some();
        let pool = if is_reserved {
            None
        } else {
            self.network.pools_at(prefix).next()
        };
        let Some(pool) = pool else {
            return (
                format!(
                    "a fixed lease uses the lifetimes of its host, pool or link{}",
                    self.classes_suffix()
                ),
                false,
            );
        };

        let name = &pool.name;
        let delta = live.valid_secs.abs_diff(ours.valid_secs);
        let is_first_lease = ours.valid_secs == pool.mclt.to_wire()
            && (ours.valid_secs < live.valid_secs || pool.mclt != pool.valid);

        let reason = if is_first_lease {
            format!(
                "the first lease is limited to the `mclt` of pool {name}; the first renewal gets the full lifetime"
            )
        } else if delta > 0
            && live
                .preferred_secs
                .abs_diff(ours.preferred_secs)
                .abs_diff(delta)
                <= 1
            && delta < ours.valid_secs / 2
        {
            format!(
                "one server returned the remaining lifetime (see `cache_threshold`), or pool {name} has \
                 different lifetimes"
            )
        } else {
            format!(
                "determined by pool {name}, unless a class overrides them{}",
                self.classes_suffix()
            )
        };
        (reason, is_first_lease)
    }
}
