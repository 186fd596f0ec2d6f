//! Scripts for Release.

use super::{FAR, OFF_LINK, OTHER_SERVER, Script, script};
use crate::dhcp::{cidr, code, kind};
use crate::differential::conversation::Transport;

pub(super) const SCRIPTS: &[Script] = &[
    script("Release of an address", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.send(t.release().na(1, &[held]))
    }),
    script("Release of a prefix", |t| {
        let held = t.setup(t.request().pd(1, &[]))?.pd(1)?;
        t.send(t.release().pd(1, &[held]))
    }),
    script("Release of an address and a prefix, with options", |t| {
        let held = t.setup(t.request().na(1, &[]).pd(1, &[]))?;
        t.send(
            t.release()
                .na(1, &[held.na(1)?])
                .pd(1, &[held.pd(1)?])
                .oro(&[code::DNS_SERVERS]),
        )
    }),
    script("Release of one known and one unknown IA", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.send(
            t.release()
                .na(1, &[held])
                .na(2, &[cidr("2001:db8:1:0:1:0:e:50/128")]),
        )
    }),
    script("Release by an unknown client of a free address", |t| {
        t.send(t.release().na(1, &[cidr("2001:db8:1:0:1:0:e:51/128")]))
    }),
    script("Release by an unknown client of a prefix", |t| {
        t.send(t.release().pd(1, &[cidr("2001:db8:1f00:5000::/56")]))
    }),
    script("Release by an unknown client of another's address", |t| {
        t.use_client(2);
        let taken = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.use_client(1);
        t.send(t.release().na(1, &[taken]))?;
        t.use_client(2);
        t.send(t.renew().na(1, &[taken]))
    }),
    script(
        "Release of a held and another client's address in one IA",
        |t| {
            t.use_client(2);
            let taken = t.setup(t.request().na(1, &[]))?.na(1)?;
            t.use_client(1);
            let held = t.setup(t.request().na(1, &[]))?.na(1)?;
            t.send(t.release().na(1, &[held, taken]))?;
            t.use_client(2);
            t.send(t.renew().na(1, &[taken]))
        },
    ),
    script("Release of an off-link address", |t| {
        t.send(t.release().na(1, &[cidr(OFF_LINK)]))
    }),
    script("Release of a bound IA, naming no address", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.send(t.release().na(1, &[]))?;
        t.send(t.renew().na(1, &[held]))
    }),
    script("Release of a bound IA, naming another address", |t| {
        t.setup(t.request().na(1, &[]))?;
        t.send(t.release().na(1, &[cidr("2001:db8:1:0:1:0:e:52/128")]))
    }),
    script("Release of an address under another IAID", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.send(t.release().na(2, &[held]))?;
        t.send(t.renew().na(1, &[held]))
    }),
    script("Release without any IA", |t| {
        t.setup(t.request().na(1, &[]))?;
        t.send(t.release())
    }),
    script("Release twice with one transaction id", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        let release = t.release().na(1, &[held]);
        t.send(release.clone())?;
        t.send(release)
    }),
    script("Release, then Solicit", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.setup(t.release().na(1, &[held]))?;
        t.send(t.solicit().na(1, &[]))
    }),
    script("Release, then Request naming the address", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.setup(t.release().na(1, &[held]))?;
        t.send_and_wait(t.request().na(1, &[held]))
    }),
    script("Release from another link", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.via_relay(FAR);
        t.send(t.release().na(1, &[held]))
    }),
    script("Release from a link that is not configured", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.via_relay("2001:db8:77::1");
        t.send(t.release().na(1, &[held]))
    }),
    script("Release behind a relay", |t| {
        t.via_relay(FAR);
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.send(t.release().na(1, &[held]))
    }),
    script("Release to another server", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.send(
            t.to_all(kind::RELEASE)
                .option(code::SERVER_ID, OTHER_SERVER)
                .na(1, &[held]),
        )
    }),
    script("Release without Server ID", |t| {
        t.send(t.to_all(kind::RELEASE).na(1, &[cidr(OFF_LINK)]))
    }),
    script("Release without Client ID", |t| {
        t.send(
            t.bare(kind::RELEASE)
                .option(code::SERVER_ID, t.server_id())
                .na(1, &[cidr(OFF_LINK)]),
        )
    }),
    script("Release by unicast", |t| {
        let held = t.setup(t.request().na(1, &[]))?.na(1)?;
        t.set_transport(Transport::Unicast);
        t.send(t.release().na(1, &[held]))
    }),
];
