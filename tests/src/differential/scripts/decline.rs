//! Scripts for Decline.

use super::{FAR, OFF_LINK, OTHER_SERVER, Script, script};
use crate::dhcp::{cidr, code, kind};

pub(super) const SCRIPTS: &[Script] = &[
    script("Decline of an address", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.send(t.decline().na(1, &[held]))
    }),
    script("Decline of two addresses in two IAs", |t| {
        let held = t.setup(t.request().na(1, &[]).na(2, &[]))?;
        t.send(t.decline().na(1, &[held.na(1)?]).na(2, &[held.na(2)?]))
    }),
    script("Decline of one known and one unknown IA", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.send(
            t.decline()
                .na(1, &[held])
                .na(2, &[cidr("2001:db8:1:0:1:0:e:60/128")]),
        )
    }),
    script("Decline by an unknown client of a free address", |t| {
        t.send(t.decline().na(1, &[cidr("2001:db8:1:0:1:0:e:61/128")]))
    }),
    script("Decline by an unknown client of another's address", |t| {
        t.use_client(2);
        let taken = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.use_client(1);
        t.send(t.decline().na(1, &[taken]))?;
        t.use_client(2);
        t.send(t.renew().na(1, &[taken]))
    }),
    script("Decline of an off-link address", |t| {
        t.send(t.decline().na(1, &[cidr(OFF_LINK)]))
    }),
    script("Decline of a bound IA, naming no address", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.send(t.decline().na(1, &[]))?;
        t.send(t.renew().na(1, &[held]))
    }),
    script("Decline of a bound IA, naming another address", |t| {
        t.setup(t.request().na(1, &[]))?;
        t.send(t.decline().na(1, &[cidr("2001:db8:1:0:1:0:e:62/128")]))
    }),
    script("Decline of an address under another IAID", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.send(t.decline().na(2, &[held]))
    }),
    script("Decline of a prefix", |t| {
        let held = t.setup(t.request().pd(1, &[]))?.pd(1)?;
        t.send(t.decline().pd(1, &[held]))?;
        t.send(t.renew().pd(1, &[held]))
    }),
    script("Decline of an address and a prefix", |t| {
        let held = t.setup(t.request().na(1, &[]).pd(1, &[]))?;
        t.send(t.decline().na(1, &[held.na(1)?]).pd(1, &[held.pd(1)?]))
    }),
    script("Decline without any IA", |t| t.send(t.decline())),
    script("Decline twice with one transaction id", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        let decline = t.decline().na(1, &[held]);
        t.send(decline.clone())?;
        t.send(decline)
    }),
    script("Decline, then Solicit", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.setup(t.decline().na(1, &[held]))?;
        t.send(t.solicit().na(1, &[]))
    }),
    script("Decline, then Request naming the address", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.setup(t.decline().na(1, &[held]))?;
        t.send(t.request().na(1, &[held]))
    }),
    script("Decline, then another client asks for the address", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.setup(t.decline().na(1, &[held]))?;
        t.use_client(2);
        t.send(t.request().na(1, &[held]))
    }),
    script("Decline with options asked for", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.send(t.decline().na(1, &[held]).oro(&[code::DNS_SERVERS]))
    }),
    script("Decline behind a relay", |t| {
        t.via_relay(FAR);
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.send(t.decline().na(1, &[held]))
    }),
    script("Decline to another server", |t| {
        t.send(
            t.to_all(kind::DECLINE)
                .option(code::SERVER_ID, OTHER_SERVER)
                .na(1, &[cidr(OFF_LINK)]),
        )
    }),
    script("Decline without Server ID", |t| {
        t.send(t.to_all(kind::DECLINE).na(1, &[cidr(OFF_LINK)]))
    }),
    script("Decline without Client ID", |t| {
        t.send(
            t.bare(kind::DECLINE)
                .option(code::SERVER_ID, t.server_id())
                .na(1, &[cidr(OFF_LINK)]),
        )
    }),
];
