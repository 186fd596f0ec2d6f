//! Compares the options of two answers, and finds where the network has ours.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;

use leasehold_frontend::codec::reply::ServerMessage;
use leasehold_frontend::codec::wire::opt;
use leasehold_proto::network::Options;
use leasehold_proto::options::catalogue;
use leasehold_proto::v1;

use super::compare::Comparison;
use crate::admin::hex;
use crate::config::options_table;

/// The options that are compared by what they mean.
const STRUCTURE: [u16; 7] = [
    opt::CLIENT_ID,
    opt::SERVER_ID,
    opt::IA_NA,
    opt::IA_PD,
    opt::STATUS_CODE,
    opt::RAPID_COMMIT,
    opt::PREFERENCE,
];

/// The flags and the name of a Client FQDN option.
fn name(data: &[u8]) -> String {
    let (mut name, mut rest) = (String::new(), data.get(1..).unwrap_or_default());
    while let Some((label, after)) =
        rest.split_first().and_then(|(len, rest)| rest.split_at_checked((*len).into()))
    {
        name += &format!("{}{}", if name.is_empty() { "" } else { "." }, label.escape_ascii());
        rest = after;
    }
    format!("{name} (flags {})", data.first().unwrap_or(&0))
}

impl Comparison<'_, '_> {
    pub(super) fn options<'a>(&mut self, live: &ServerMessage<'a>, ours: &ServerMessage<'a>) {
        let codes: BTreeSet<u16> =
            live.options.iter().chain(ours.options.iter()).map(|option| option.code).collect();
        for code in codes.into_iter().filter(|code| !STRUCTURE.contains(code)) {
            let values = [live, ours].map(|answer| answer.options.all(code).collect::<BTreeSet<_>>());
            if values[0] == values[1]
                || code == opt::CLIENT_FQDN && name_but_address(live) == name_but_address(ours)
            {
                continue;
            }
            let about = catalogue::by_code(code)
                .map_or(format!("option {code}"), |known| format!("option {code} ({})", known.name));
            self.differ(about, [0, 1].map(|at| self.shown(code, &values[at])), |this| {
                this.why(code, &values[1])
            });
        }
    }

    fn shown(&self, code: u16, values: &BTreeSet<&[u8]>) -> String {
        let options = values.iter().map(|data| v1::DhcpOption {
            code: code.into(),
            data: data.to_vec(),
            forced: false,
        });
        let table = options_table(
            self.dictionary,
            &v1::DhcpOptions { options: options.collect(), ..Default::default() },
        );
        match table.values().next() {
            _ if values.is_empty() => "none".to_owned(),
            _ if code == opt::CLIENT_FQDN => values.iter().map(|data| name(data)).collect(),
            Some(value) if table.len() == 1 && !table.contains_key("raw") => {
                value.to_string().replace('\n', " ")
            }
            _ => values.iter().map(|data| format!("0x{}", hex(data))).collect::<Vec<_>>().join(" "),
        }
    }

    fn why(&self, code: u16, ours: &BTreeSet<&[u8]>) -> String {
        let is_asked = self.message.is_some_and(|message| message.oro.contains(code));
        match self.place(code) {
            _ if self.event.options_left_out.contains(&code.into()) => {
                "the response would exceed `answer_octets`".to_owned()
            }
            _ if code == opt::CLIENT_FQDN && !is_asked => {
                "the name is sent only to clients that request it (RFC 4704)".to_owned()
            }
            _ if code == opt::CLIENT_FQDN => {
                "the name comes from [names] or the host reservation, and the flags from `update`".to_owned()
            }
            _ if code == opt::IA_TA => "temporary addresses are obsolete and not supported".to_owned(),
            Some(place) if !ours.is_empty() => format!("configured in {place}{}", self.classes()),
            Some(place) if !is_asked => {
                format!("the client did not request it, and {place} does not `force` it")
            }
            Some(_) => "not allowed in the response to this message type".to_owned(),
            None if ours.is_empty() => format!(
                "not configured in [options] or for the client's link, pool, classes or host{}",
                self.classes()
            ),
            None => {
                "added by the protocol, a relay, or the pool of another of the client's leases".to_owned()
            }
        }
    }

    /// The most specific place that has an option for the client.
    fn place(&self, code: u16) -> Option<String> {
        let (network, event) = (self.network, self.event);
        let has = |options: &Options| options.iter().any(|option| option.code == code);
        let host = self.machine.host_named(&event.host).filter(|host| has(&host.settings().options));
        let class =
            network.classes.iter().find(|class| has(&class.options) && event.classes.contains(&class.name));
        let leased = || event.answered.iter().flat_map(|ia| &ia.leases);
        let pool = network
            .pools
            .iter()
            .find(|pool| has(&pool.options) && leased().any(|lease| lease.pool == pool.name));
        let link = network.link_named(&event.link).filter(|link| has(&link.options));
        let places = [
            host.map(|_| "the client's host reservation".to_owned()),
            class.map(|class| format!("class {}", class.name)),
            pool.map(|pool| format!("pool {}", pool.name)),
            link.map(|link| format!("link {}", link.name)),
            has(&network.options).then(|| "[options]".to_owned()),
        ];
        places.into_iter().flatten().next()
    }
}

/// The name that an answer tells, without the address of which it may be made.
fn name_but_address(answer: &ServerMessage<'_>) -> String {
    let told = answer.options.first(opt::CLIENT_FQDN).map(name).unwrap_or_default();
    let leases = answer.ias.iter().flat_map(|ia| ia.leases());
    leases.fold(told, |told, lease| {
        told.replace(&Ipv6Addr::from_bits(lease.bits).to_string().replace(':', "-"), "*")
    })
}
