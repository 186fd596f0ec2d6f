//! Finds where two answers to one message differ for the client, and why Leasehold's is as it is.

use std::collections::BTreeSet;

use leasehold_frontend::codec::reply::{ServerIa, ServerMessage, ServerMessageKind, Status};
use leasehold_frontend::codec::wire::opt;
use leasehold_frontend::codec::{ClientMessage, IaKind, IaLease, MessageKind};
use leasehold_proto::network::Network;
use leasehold_proto::options::Dictionary;
use leasehold_proto::v1;
use leasehold_proto::words::Prefix;
use leasehold_store_core::machine::Machine;

use super::following::prefix_of;
use crate::admin::hex;
use crate::import::lifetime;

/// The names of the status codes. Source: RFC 9915 §21.13.
const STATUSES: [&str; 7] =
    ["Success", "UnspecFail", "NoAddrsAvail", "NoBinding", "NotOnLink", "UseMulticast", "NoPrefixAvail"];

/// One difference. `about` and `reason` name nothing of a single client, so that those of a kind can be counted.
#[derive(Debug)]
pub(super) struct Difference {
    pub(super) about: String,
    pub(super) live: String,
    pub(super) ours: String,
    pub(super) reason: String,
    /// The only cause is that MCLT limits a first lease.
    pub(super) is_expected: bool,
}

/// One message, and what is known of how Leasehold came to its answer.
pub(super) struct Comparison<'c, 'm> {
    pub(super) network: &'c Network,
    pub(super) dictionary: &'c Dictionary,
    pub(super) machine: &'c Machine,
    pub(super) message: Option<&'c ClientMessage<'m>>,
    pub(super) event: &'c v1::TraceEvent,
    pub(super) found: Vec<Difference>,
}

fn status(status: Option<Status<'_>>) -> String {
    let code = status.map_or(0, |status| status.code);
    STATUSES.get(usize::from(code)).map_or_else(|| format!("status {code}"), |name| (*name).to_owned())
}

fn given<'a>(ia: Option<&ServerIa<'a>>) -> Vec<(Prefix, IaLease<'a>)> {
    let live = ia.into_iter().flat_map(ServerIa::leases).filter(|lease| lease.valid_secs > 0);
    live.filter_map(|lease| Some((prefix_of(&lease)?, lease))).collect()
}

/// What an IA gives, or else why not.
fn told(ia: Option<&ServerIa<'_>>) -> String {
    let leases: Vec<String> = given(ia).iter().map(|(prefix, _)| prefix.to_string()).collect();
    match ia {
        _ if !leases.is_empty() => leases.join(" "),
        Some(ia) if ia.status.is_some_and(|said| said.code != 0) => status(ia.status),
        Some(ia) if ia.leases().next().is_some() => "lifetimes of 0".to_owned(),
        _ => "nothing".to_owned(),
    }
}

impl Comparison<'_, '_> {
    pub(super) fn differ(
        &mut self,
        about: impl Into<String>,
        [live, ours]: [String; 2],
        reason: impl FnOnce(&Self) -> String,
    ) {
        if live != ours {
            let reason = reason(self);
            self.found.push(Difference { about: about.into(), live, ours, reason, is_expected: false });
        }
    }

    /// The client's classes, as a clause.
    pub(super) fn classes(&self) -> String {
        let names = &self.event.classes;
        match names[..] {
            _ if self.network.classes.is_empty() => String::new(),
            [] => "; the client is in no class".to_owned(),
            _ => format!("; the client is in {}", names.join(", ")),
        }
    }

    pub(super) fn compare<'a>(&mut self, live: Option<&ServerMessage<'a>>, ours: Option<&ServerMessage<'a>>) {
        let kind = |answer: Option<&ServerMessage<'_>>| {
            answer.map_or("none".to_owned(), |answer| format!("{:?}", answer.kind))
        };
        self.differ("answer", [live, ours].map(kind), |this| match (live, ours) {
            (_, None) if this.event.reason == "no_link" && this.event.relays.is_empty() => {
                "no link is set for directly attached clients: use --interface NAME=LINK or --link".to_owned()
            }
            (_, None) if this.event.reason == "client_not_allowed" => {
                format!("{}{}", this.event.text, this.classes())
            }
            (_, None) if this.event.reason == "no_link" => {
                let said = this
                    .event
                    .relays
                    .last()
                    .and_then(|relay| <[u8; 16]>::try_from(&relay.link_address[..]).ok());
                format!(
                    "no link matches the relay's link-address {}",
                    std::net::Ipv6Addr::from(said.unwrap_or_default())
                )
            }
            (_, None) => this.event.text.clone(),
            (None, _) => {
                format!("the network file allows this client{}", this.classes())
            }
            _ => "determined by the link's `rapid_commit`".to_owned(),
        });
        let Some((live, ours)) = live.zip(ours) else { return };
        self.differ("status", [live, ours].map(|answer| status(answer.status)), |_| match ours.status {
            Some(said) => format!("Leasehold's status message: {}", said.text.escape_ascii()),
            None => "Leasehold reports failures inside each IA".to_owned(),
        });
        // Clients read it only in an Advertise.
        if [live.kind, ours.kind] == [ServerMessageKind::Advertise; 2] {
            let preference = [live, ours].map(|answer| answer.preference.unwrap_or(0).to_string());
            self.differ("preference", preference, |this| {
                format!("determined by `preference` in a class or the relationship{}", this.classes())
            });
        }
        let before = self.found.len();
        let ias: BTreeSet<_> = live.ias.iter().chain(&ours.ias).map(|ia| (ia.kind, ia.iaid)).collect();
        let both = |key| [live, ours].map(|answer| answer.ias.iter().find(|ia| (ia.kind, ia.iaid) == key));
        ias.iter().for_each(|key| self.leases(key.0, key.1, both(*key)));
        // Timers follow from the lifetimes of all leases.
        let is_alike = self.found.len() == before;
        for [live, ours] in
            ias.iter().map(|key| both(*key)).filter(|both| is_alike && !given(both[0]).is_empty())
        {
            let Some([live, ours]) = live.zip(ours).map(|(live, ours)| [live.timers, ours.timers]) else {
                continue;
            };
            if live.t1_secs.abs_diff(ours.t1_secs) > 1 || live.t2_secs.abs_diff(ours.t2_secs) > 1 {
                let timers = [live, ours]
                    .map(|timers| format!("{} and {}", lifetime(timers.t1_secs), lifetime(timers.t2_secs)));
                self.differ("T1 and T2", timers, |_| {
                    "calculated as `t1` and `t2` times the shortest preferred lifetime in the response"
                        .to_owned()
                });
                break;
            }
        }
        self.options(live, ours);
    }

    /// Where a lease comes from. Two free addresses of one pool are as good as each other.
    fn source(&self, prefix: Prefix) -> String {
        match (
            self.machine.reservation(prefix),
            self.network.pools_at(prefix).find(|pool| pool.range_of(prefix).is_some()),
        ) {
            (Some(_), _) => "reserved for a host".to_owned(),
            (None, Some(pool)) => format!("from pool {}", pool.name),
            (None, None) => "outside all pools and reservations".to_owned(),
        }
    }

    fn leases(&mut self, kind: IaKind, iaid: u32, ias: [Option<&ServerIa<'_>>; 2]) {
        let about = if kind == IaKind::Na { "address" } else { "prefix" };
        let [live, ours] = ias.map(given);
        if live.is_empty()
            && ours.is_empty()
            && self.message.is_some_and(|m| matches!(m.kind, MessageKind::Release | MessageKind::Decline))
        {
            let statuses = ias.map(|ia| status(ia.and_then(|ia| ia.status)));
            return self.differ(about, statuses, |_| {
                "Leasehold records only leases from pools and host reservations".to_owned()
            });
        }
        let sources = [&live, &ours]
            .map(|leases| leases.iter().map(|(prefix, _)| self.source(*prefix)).collect::<BTreeSet<_>>());
        let prefixes =
            [&live, &ours].map(|leases| leases.iter().map(|(prefix, _)| *prefix).collect::<BTreeSet<_>>());
        let is_renewal = self
            .message
            .is_some_and(|message| matches!(message.kind, MessageKind::Renew | MessageKind::Rebind));
        let named = |prefix: &Prefix| {
            self.message
                .iter()
                .flat_map(|m| &m.ias)
                .flat_map(|ia| ia.leases())
                .any(|lease| prefix_of(&lease) == Some(*prefix))
        };
        let matters =
            |prefix: &Prefix| self.machine.reservation(*prefix).is_some() || is_renewal && named(prefix);
        if live.is_empty()
            || sources[0] != sources[1]
            || prefixes[0].symmetric_difference(&prefixes[1]).any(matters)
        {
            return self.differ(about, ias.map(told), |this| {
                let is_it = |ia: &&v1::TraceIa| ia.iaid == iaid && ia.kind.try_into() == Ok(kind);
                let refusal = this
                    .event
                    .answered
                    .iter()
                    .find(is_it)
                    .map(|ia| &*ia.refusal)
                    .filter(|why| !why.is_empty());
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
                format!("{live}; {ours}{}", this.classes())
            });
        }
        // `ours` is not empty here: `live` is not, and both have the same sources.
        for (theirs, live) in &live {
            let (prefix, ours) = ours.iter().find(|(prefix, _)| prefix == theirs).unwrap_or(&ours[0]);
            self.terms(about, *prefix, live, ours);
        }
    }

    /// Compares the lifetimes of two leases that stand for each other, and the parts that they exclude.
    fn terms<'a>(&mut self, about: &str, prefix: Prefix, live: &IaLease<'a>, ours: &IaLease<'a>) {
        let excluded = [live, ours].map(|lease| {
            lease.options.first(opt::PD_EXCLUDE).map_or("none".to_owned(), |data| format!("0x{}", hex(data)))
        });
        self.differ("excluded prefix", excluded, |this| {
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
            let (reason, is_expected) = self.why_lifetimes(prefix, live, ours);
            let [live, ours] = times;
            self.found.push(Difference {
                about: format!("lifetimes of the {about}"),
                live,
                ours,
                reason,
                is_expected,
            });
        }
    }

    /// Why the lifetimes differ, and whether that is expected.
    fn why_lifetimes(&self, prefix: Prefix, live: &IaLease<'_>, ours: &IaLease<'_>) -> (String, bool) {
        let pool =
            self.network.pools_at(prefix).next().filter(|_| self.machine.reservation(prefix).is_none());
        let Some(pool) = pool else {
            return (
                format!("a fixed lease uses the lifetimes of its host, pool or link{}", self.classes()),
                false,
            );
        };
        let (name, lacks) = (&pool.name, live.valid_secs.abs_diff(ours.valid_secs));
        let is_first_lease = ours.valid_secs == pool.mclt.to_wire()
            && (ours.valid_secs < live.valid_secs || pool.mclt != pool.valid);
        let reason = if is_first_lease {
            format!(
                "the first lease is limited to the `mclt` of pool {name}; the first renewal gets the full lifetime"
            )
        } else if lacks > 0
            && live.preferred_secs.abs_diff(ours.preferred_secs).abs_diff(lacks) <= 1
            && lacks < ours.valid_secs / 2
        {
            format!(
                "one server returned the remaining lifetime (see `cache_threshold`), or pool {name} has \
                 different lifetimes"
            )
        } else {
            format!("determined by pool {name}, unless a class overrides them{}", self.classes())
        };
        (reason, is_first_lease)
    }
}
