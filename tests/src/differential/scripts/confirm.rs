//! Scripts for Confirm.

use super::{FAR, NO_POOL, OFF_LINK, Script, script};
use crate::dhcp::{cidr, code, kind};
use crate::differential::conversation::Transport;

const ON_LINK: &str = "2001:db8:1:0:1:0:e:20/128";

pub(super) const SCRIPTS: &[Script] = &[
    script("Confirm of a held address", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.send(t.confirm().na(1, &[held]))
    }),
    script("Confirm of an address that nobody holds", |t| {
        t.send(t.confirm().na(1, &[cidr(ON_LINK)]))
    }),
    script("Confirm of another client's address", |t| {
        t.use_client(2);
        let taken = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.use_client(1);
        t.send(t.confirm().na(1, &[taken]))
    }),
    script("Confirm of an on-link address outside the pools", |t| {
        t.send(t.confirm().na(1, &[cidr(NO_POOL)]))
    }),
    script("Confirm of an off-link address", |t| {
        t.send(t.confirm().na(1, &[cidr(OFF_LINK)]))
    }),
    script("Confirm of an address of another link", |t| {
        t.via_relay(FAR);
        t.send(t.confirm().na(1, &[cidr(ON_LINK)]))
    }),
    script("Confirm of one address on and one off the link", |t| {
        t.send(t.confirm().na(1, &[cidr(ON_LINK), cidr(OFF_LINK)]))
    }),
    script(
        "Confirm of one address on and one off the link in two IAs",
        |t| t.send(t.confirm().na(1, &[cidr(ON_LINK)]).na(2, &[cidr(OFF_LINK)])),
    ),
    script("Confirm of two addresses in two IAs", |t| {
        t.send(
            t.confirm()
                .na(1, &[cidr(ON_LINK)])
                .na(2, &[cidr("2001:db8:1:0:1:0:e:21/128")]),
        )
    }),
    script("Confirm of an IA without address", |t| {
        t.send(t.confirm().na(1, &[]))
    }),
    script("Confirm of one IA with and one without address", |t| {
        t.send(t.confirm().na(1, &[]).na(2, &[cidr(ON_LINK)]))
    }),
    script("Confirm without any IA", |t| t.send(t.confirm())),
    script("Confirm of a prefix", |t| {
        t.send(t.confirm().pd(1, &[cidr("2001:db8:1f00:2000::/56")]))
    }),
    script("Confirm of an address and a prefix off the link", |t| {
        t.send(
            t.confirm()
                .na(1, &[cidr(ON_LINK)])
                .pd(1, &[cidr("2001:db8:9900::/56")]),
        )
    }),
    script("Confirm with options asked for", |t| {
        t.send(
            t.confirm()
                .na(1, &[cidr(ON_LINK)])
                .oro(&[code::DNS_SERVERS]),
        )
    }),
    script("Confirm of ::", |t| {
        t.send(t.confirm().na(1, &[cidr("::/128")]))
    }),
    script("Confirm of a link-local address", |t| {
        t.send(t.confirm().na(1, &[cidr("fe80::1/128")]))
    }),
    script("Confirm with Server ID", |t| {
        t.send(t.to_server(kind::CONFIRM).na(1, &[cidr(ON_LINK)]))
    }),
    script("Confirm without Client ID", |t| {
        t.send(t.bare(kind::CONFIRM).na(1, &[cidr(ON_LINK)]))
    }),
    script("Confirm by unicast", |t| {
        t.set_transport(Transport::Unicast);
        t.send(t.confirm().na(1, &[cidr(ON_LINK)]))
    }),
    script("Confirm from a link that is not configured", |t| {
        t.via_relay("2001:db8:77::1");
        t.send(t.confirm().na(1, &[cidr(ON_LINK)]))
    }),
    script("Confirm behind a relay", |t| {
        t.via_relay(FAR);
        t.send(t.confirm().na(1, &[cidr("2001:db8:2:0:1:0:e:20/128")]))
    }),
];
