//! Compares the options of two responses and finds where Leasehold's value is configured.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;

use leasehold_common::bytes::hex;
use leasehold_config::options_table;
use leasehold_frontend_core::codec::reply::ServerMessage;
use leasehold_frontend_core::codec::wire::opt;
use leasehold_model::options::Options;
use leasehold_model::options::catalogue;
use leasehold_proto::v1;

use super::compare::Comparison;

/// Options that are compared semantically rather than byte by byte.
const STRUCTURAL: [u16; 7] = [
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
    let mut name = String::new();
    let mut rest = data.get(1..).unwrap_or_default();
    while let Some((label, after)) = rest
        .split_first()
        .and_then(|(len, rest)| rest.split_at_checked((*len).into()))
    {
        name += &format!(
            "{}{}",
            if name.is_empty() { "" } else { "." },
            label.escape_ascii()
        );
        rest = after;
    }
    format!("{name} (flags {})", data.first().unwrap_or(&0))
}

impl Comparison<'_, '_> {
    pub(super) fn compare_options<'a>(
        &mut self,
        live: &ServerMessage<'a>,
        ours: &ServerMessage<'a>,
    ) {
        let codes: BTreeSet<u16> = live
            .options
            .iter()
            .chain(ours.options.iter())
            .map(|option| option.code)
            .collect();
        for code in codes.into_iter().filter(|code| !STRUCTURAL.contains(code)) {
            let values =
                [live, ours].map(|response| response.options.all(code).collect::<BTreeSet<_>>());
            if values[0] == values[1]
                || code == opt::CLIENT_FQDN && masked_fqdn(live) == masked_fqdn(ours)
            {
                continue;
            }

            let about = catalogue::by_code(code).map_or(format!("option {code}"), |known| {
                format!("option {code} ({})", known.name)
            });
            self.record_if_different(
                about,
                [0, 1].map(|at| self.format_option(code, &values[at])),
                |this| this.explain_option(code, &values[1]),
            );
        }
    }

    fn format_option(&self, code: u16, values: &BTreeSet<&[u8]>) -> String {
        let options = values.iter().map(|data| v1::DhcpOption {
            code: code.into(),
            data: data.to_vec(),
            forced: false,
        });
        let table = options_table(
            self.dictionary,
            &v1::DhcpOptions {
                options: options.collect(),
                ..Default::default()
            },
        );

        match table.values().next() {
            _ if values.is_empty() => "none".to_owned(),
            _ if code == opt::CLIENT_FQDN => values.iter().map(|data| name(data)).collect(),
            Some(value) if table.len() == 1 && !table.contains_key("raw") => {
                value.to_string().replace('\n', " ")
            }
            _ => values
                .iter()
                .map(|data| format!("0x{}", hex(data)))
                .collect::<Vec<_>>()
                .join(" "),
        }
    }

    fn explain_option(&self, code: u16, ours: &BTreeSet<&[u8]>) -> String {
        let is_requested = self
            .message
            .is_some_and(|message| message.oro.contains(code));
        match self.option_scope(code) {
            _ if self.event.options_left_out.contains(&code.into()) => {
                "the response would exceed `answer_octets`".to_owned()
            }
            _ if code == opt::CLIENT_FQDN && !is_requested => {
                "the name is sent only to clients that request it (RFC 4704)".to_owned()
            }
            _ if code == opt::CLIENT_FQDN => {
                "the name comes from [names] or the host reservation, and the flags from `update`"
                    .to_owned()
            }
            _ if code == opt::IA_TA => {
                "temporary addresses are obsolete and not supported".to_owned()
            }
            Some(scope) if !ours.is_empty() => {
                format!("configured in {scope}{}", self.classes_suffix())
            }
            Some(scope) if !is_requested => {
                format!("the client did not request it, and {scope} does not `force` it")
            }
            Some(_) => "not allowed in the response to this message type".to_owned(),
            None if ours.is_empty() => format!(
                "not configured in [options] or for the client's link, pool, classes or host{}",
                self.classes_suffix()
            ),
            None => "added by the protocol, a relay, or the pool of another of the client's leases"
                .to_owned(),
        }
    }

    /// The most specific scope that sets this option for the client.
    fn option_scope(&self, code: u16) -> Option<String> {
        let network = self.network;
        let event = self.event;
        let has = |options: &Options| options.values.iter().any(|option| option.code == code);

        let host = self
            .machine
            .host_named(&event.host)
            .filter(|host| has(&host.settings().options));
        let class = network
            .classes
            .iter()
            .find(|class| has(&class.options) && event.classes.contains(&class.name));
        let leased = || event.answered.iter().flat_map(|ia| &ia.leases);
        let pool = network
            .pools
            .iter()
            .find(|pool| has(&pool.options) && leased().any(|lease| lease.pool == pool.name));
        let link = network
            .link_named(&event.link)
            .filter(|link| has(&link.options));

        let scopes = [
            host.map(|_| "the client's host reservation".to_owned()),
            class.map(|class| format!("class {}", class.name)),
            pool.map(|pool| format!("pool {}", pool.name)),
            link.map(|link| format!("link {}", link.name)),
            has(&network.options).then(|| "[options]".to_owned()),
        ];
        scopes.into_iter().flatten().next()
    }
}

/// The FQDN in a response, with any embedded leased address masked.
fn masked_fqdn(response: &ServerMessage<'_>) -> String {
    let fqdn = response
        .options
        .first(opt::CLIENT_FQDN)
        .map(name)
        .unwrap_or_default();
    let leases = response.ias.iter().flat_map(|ia| ia.leases());
    leases.fold(fqdn, |fqdn, lease| {
        fqdn.replace(
            &Ipv6Addr::from_bits(lease.bits)
                .to_string()
                .replace(':', "-"),
            "*",
        )
    })
}
