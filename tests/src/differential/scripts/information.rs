//! Scripts for Information-request.

use super::{FAR, OTHER_SERVER, Script, script};
use crate::dhcp::{code, kind};
use crate::differential::conversation::Transport;

pub(super) const SCRIPTS: &[Script] = &[
    script("Information-request without Client ID", |t| {
        t.send(t.bare(kind::INFORMATION_REQUEST).oro(&[code::DNS_SERVERS]))
    }),
    script("Information-request with Client ID", |t| {
        t.send(t.information().oro(&[code::DNS_SERVERS]))
    }),
    script("Information-request asking for nothing", |t| {
        t.send(t.information())
    }),
    script("Information-request with an empty Option Request", |t| {
        t.send(t.information().oro(&[]))
    }),
    script("Information-request for DNS servers and search list", |t| {
        t.send(t.information().oro(&[code::DNS_SERVERS, code::DOMAIN_LIST]))
    }),
    script("Information-request for the refresh time", |t| {
        t.send(t.information().oro(&[code::INFO_REFRESH_TIME]))
    }),
    script("Information-request for SOL_MAX_RT and INF_MAX_RT", |t| {
        t.send(t.information().oro(&[code::SOL_MAX_RT, code::INF_MAX_RT]))
    }),
    script("Information-request for what may not be asked for", |t| {
        t.send(
            t.information()
                .oro(&[1, 2, 3, 5, 6, 7, 8, 9, 11, 13, 14, 18, 25, 26]),
        )
    }),
    script("Information-request to this server", |t| {
        t.send(
            t.to_server(kind::INFORMATION_REQUEST)
                .oro(&[code::DNS_SERVERS]),
        )
    }),
    script("Information-request to another server", |t| {
        t.send(
            t.information()
                .option(code::SERVER_ID, OTHER_SERVER)
                .oro(&[code::DNS_SERVERS]),
        )
    }),
    script("Information-request with IA_NA", |t| {
        t.send(t.information().na(1, &[]).oro(&[code::DNS_SERVERS]))
    }),
    script("Information-request with IA_PD", |t| {
        t.send(t.information().pd(1, &[]).oro(&[code::DNS_SERVERS]))
    }),
    script("Information-request with IA_TA", |t| {
        t.send(
            t.information()
                .option(code::IA_TA, [0, 0, 0, 9])
                .oro(&[code::DNS_SERVERS]),
        )
    }),
    script("Information-request with Rapid Commit", |t| {
        t.send(
            t.information()
                .option(code::RAPID_COMMIT, [])
                .oro(&[code::DNS_SERVERS]),
        )
    }),
    script("Information-request with Reconfigure Accept", |t| {
        t.send(
            t.information()
                .option(code::RECONF_ACCEPT, [])
                .oro(&[code::DNS_SERVERS]),
        )
    }),
    script(
        "Information-request where a link has its own DNS servers",
        |t| {
            t.via_relay(FAR);
            t.send(t.information().oro(&[code::DNS_SERVERS, code::DOMAIN_LIST]))
        },
    ),
    script(
        "Information-request from a link that is not configured",
        |t| {
            t.via_relay("2001:db8:77::1");
            t.send(t.information().oro(&[code::DNS_SERVERS]))
        },
    ),
    script("Information-request by a bound client", |t| {
        t.setup(t.request().na(1, &[]))?;
        t.send(t.information().oro(&[code::DNS_SERVERS]))
    }),
    script("Information-request by unicast", |t| {
        t.set_transport(Transport::Unicast);
        t.send(t.information().oro(&[code::DNS_SERVERS]))
    }),
];
