//! The reason for each difference: which server is right, and by which section.
//!
//! The test fails if a script differs and is not in the table, or if it is in the table and does not differ.

/// Whether Leasehold has to change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// Leasehold's response is correct, or both are allowed.
    Intentional,
    /// Leasehold's response is wrong.
    Defect,
}

/// Why answers differ.
#[derive(Debug)]
pub struct Reason {
    pub title: &'static str,
    pub verdict: Verdict,
    /// RFC sections and requirement IDs.
    pub references: &'static str,
    pub explanation: &'static str,
}

/// A reason and the scripts it applies to.
#[derive(Debug)]
pub struct Entry {
    pub reason: Reason,
    /// Names of scripts.
    pub scripts: &'static [&'static str],
    /// Text that must occur in each script's differing lines, which start with `ours: ` or `Kea: `. For scripts with
    /// several reasons, it verifies that this one still applies.
    pub marker: &'static str,
}

impl Entry {
    const fn with_marker(self, marker: &'static str) -> Self {
        Self { marker, ..self }
    }
}

/// All reasons, defects first.
pub const TABLE: &[Entry] = &[
    intentional(
        "Client FQDN must be enabled",
        "RFC 4704 §6; DN-02 to DN-04",
        "Leasehold returns option 39 if `[names]` is configured or the client's reservation has a \
         `hostname`. Kea returns it by default.",
        &["Solicit with a name, asking for it", "Request with a name, asking for it"],
    ),
    intentional(
        "Client FQDN is sent only on request",
        "RFC 4704 §6; DN-02",
        "A server may send option 39 only if the client's Option Request lists it. Kea sends it regardless.",
        &["Solicit with a name"],
    ),
    intentional(
        "Relay-supplied options are sent only on request",
        "SV-202",
        "Kea forwards them even if the client did not request them.",
        &["Relay-supplied ERP domain, not asked for"],
    ),
    intentional(
        "A retransmitted Solicit is offered the same address",
        "RFC 9915 §18.3.9; SV-303",
        "An Advertise shows what a Request would be assigned. Kea offers a different address each time, \
         even though the first is still free.",
        &["Solicit twice with one transaction id"],
    ),
    intentional(
        "The first usable address hint is honoured",
        "RFC 9915 §18.3.9; SV-304",
        "An IA can contain several hints. Kea considers only the first.",
        &["Solicit hinting at an off-link and a free address"],
    ),
    intentional(
        "Two IAs are offered different addresses",
        "RFC 9915 §21.4; SV-212",
        "If both IAs hint at one address, Kea offers it twice, although it can assign it only once.",
        &["Solicit hinting at one address in two IAs"],
    ),
    intentional(
        "The closest prefix length is delegated",
        "RFC 8168 §3.2; PD-04",
        "If no pool has the requested length, Leasehold delegates the longest shorter prefix, or else the \
         shortest longer one. Kea may use any pool.",
        &[
            "Solicit hinting at ::/64",
            "Solicit hinting at ::/128",
            "IAPREFIX of length 128",
            "Request for ::/48",
        ],
    ),
    intentional(
        "Prefix pools are used in order",
        "PD-01",
        "Without a usable hint, Leasehold delegates from the first pool that has room. Kea may use a later one.",
        &[
            "Request for another client's prefix",
            "Renew of a prefix",
            "Renew of an address and a prefix, with options",
            "Renew with an IA_PD more",
            "Renew of a prefix, hinting at another length",
            "Renew of a prefix and one outside the pools",
        ],
    ),
    intentional(
        "An empty Option Request is valid",
        "RFC 9915 §21.7",
        "Kea drops the message.",
        &["Solicit asking for nothing", "Information-request with an empty Option Request"],
    ),
    intentional(
        "Unicast client messages are dropped",
        "RFC 9915 §16; SV-134",
        "RFC 9915 requires this, but Kea responds. Set `legacy = true` under `[server]` for RFC 8415 \
         behaviour.",
        &["Request by unicast", "Renew by unicast", "Release by unicast"],
    ),
    intentional(
        "A Request for an off-link address returns NotOnLink",
        "RFC 9915 §18.3.2; SV-311",
        "Kea assigns a different address instead.",
        &[
            "Request for an off-link address",
            "Request for an off-link address in one of two IAs",
            "Request for an off-link and a free address in one IA",
            "Request for an address of another link",
            "Request for a link-local address",
            "Request when bound, from another link",
            "30 off-link addresses in one IA of a Request",
        ],
    ),
    intentional(
        "A Confirm for `::` is ignored",
        "RFC 9915 §18.3.3; RFC 4291 §2.5.2; SV-322",
        "The unspecified address does not count, and a server must ignore a Confirm without addresses. Kea \
         returns NotOnLink.",
        &["Confirm of ::"],
    ),
    intentional(
        "Clients on unconfigured links are ignored",
        "RFC 9915 §18.3.1, §18.3.3, §18.3.5; SV-155, SV-322",
        "Kea returns NotOnLink, NoAddrsAvail or NoBinding, sends global options, and releases leases by \
         address alone.",
        &[
            "Confirm from a link that is not configured",
            "Rebind from a link that is not configured",
            "Release from a link that is not configured",
            "Information-request from a link that is not configured",
            "Link-address of no link",
            "Link-address of no link inside, of a link outside",
        ],
    ),
    intentional(
        "A Rebind without IAs is ignored",
        "RFC 9915 §18.3.5; SV-342",
        "Kea sends a Reply without IAs.",
        &["Rebind without any IA"],
    ),
    intentional(
        "A Rebind does not withdraw unknown leases",
        "RFC 9915 §18.3.5; SV-332, SV-344",
        "A lease that is valid for the link but outside all pools may belong to another server. Leasehold \
         leaves it alone and, unless `other_servers` is set, assigns an additional lease. Kea withdraws it.",
        &[
            "Rebind by an unknown client of an address outside the pools",
            "Rebind by an unknown client of a prefix outside the pools",
        ],
    ),
    intentional(
        "The Reply to a Release or Decline lists only IAs without a binding",
        "RFC 9915 §18.3.7, §18.3.8; SV-361, SV-371, SV-206",
        "Kea also lists the other IAs, each with status Success.",
        &[
            "Release of an address",
            "Release of a prefix",
            "Release of an address and a prefix, with options",
            "Release of one known and one unknown IA",
            "Release of a held and another client's address in one IA",
            "Release twice with one transaction id",
            "Release behind a relay",
            "Release from another link",
            "Through one relay, all four messages",
            "Decline of an address",
            "Decline of two addresses in two IAs",
            "Decline of one known and one unknown IA",
            "Decline of an address and a prefix",
            "Decline twice with one transaction id",
            "Decline with options asked for",
            "Decline behind a relay",
        ],
    )
    .with_marker("1: Success"),
    intentional(
        "The Reply to a Release or Decline has top-level status Success",
        "RFC 9915 §18.3.7, §18.3.8; SV-361, SV-371",
        "Kea returns top-level NoBinding for a Release of an unknown IA, and no top-level status for a \
         Decline.",
        &[
            "Release of one known and one unknown IA",
            "Release by an unknown client of a free address",
            "Release by an unknown client of a prefix",
            "Release by an unknown client of another's address",
            "Release of an off-link address",
            "Release of a bound IA, naming no address",
            "Release of a bound IA, naming another address",
            "Release of an address under another IAID",
            "Decline of an address",
            "Decline of two addresses in two IAs",
            "Decline of one known and one unknown IA",
            "Decline by an unknown client of a free address",
            "Decline by an unknown client of another's address",
            "Decline of an off-link address",
            "Decline of a bound IA, naming no address",
            "Decline of a bound IA, naming another address",
            "Decline of an address under another IAID",
            "Decline of a prefix",
            "Decline of an address and a prefix",
            "Decline without any IA",
            "Decline twice with one transaction id",
            "Decline with options asked for",
            "Decline behind a relay",
        ],
    )
    .with_marker("ours: Success"),
    intentional(
        "NoBinding is returned only for IAs without a binding",
        "RFC 9915 §18.3.7, §18.3.8; SV-361, SV-371",
        "Kea also returns it when a Release or Decline omits the bound address, or a Decline is \
         retransmitted. Leasehold responds to a retransmission as it did to the original.",
        &[
            "Release of a bound IA, naming no address",
            "Release of a bound IA, naming another address",
            "Decline of a bound IA, naming no address",
            "Decline of a bound IA, naming another address",
            "Decline twice with one transaction id",
        ],
    )
    .with_marker("1: NoBinding"),
    intentional(
        "The Reply to a Confirm has no configuration options",
        "RFC 9915 §18.3.3, §21.7",
        "Option Request does not apply to Confirm. Kea sends the requested options.",
        &["Confirm with options asked for"],
    ),
    intentional(
        "A client has separate bindings on each link",
        "RFC 8987 §4.1; SV-107",
        "A Release on one link does not affect other links, which protects roaming clients and clients with \
         cloned DUIDs. Kea releases by address alone.",
        &["Release from another link"],
    )
    .with_marker("ours: IA_NA 1: NoBinding"),
    intentional(
        "An Information-request with an IA is dropped",
        "RFC 9915 §16.12",
        "RFC 9915 requires this, but Kea responds.",
        &["Information-request with IA_NA", "Information-request with IA_PD"],
    ),
    intentional(
        "A message relayed more than 32 times is dropped",
        "RFC 9915 §7.6; SV-175",
        "The RFC allows nine relay levels. Kea still responds at 33.",
        &["Through 33 relays"],
    ),
    intentional(
        "A link-local link-address does not select a link",
        "RFC 9915 §19.1.1; RFC 7969 §3.2; SV-153",
        "Such an address is ambiguous, so the link needs a `select` rule. Kea uses the receiving interface \
         or the next relay towards the server.",
        &["Link-address that is link-local", "Link-address that is link-local inside, an address outside"],
    ),
    intentional(
        "The link-address takes precedence over the Interface-Id",
        "RFC 9915 §13.1; SV-152, SV-153",
        "Leasehold uses the Interface-Id when the link-address is `::` or link-local. Kea prefers the \
         Interface-Id, but ignores it when the link-address is `::`.",
        &["Interface-Id of a link, link-address ::", "Interface-Id of a link, link-address of another"],
    ),
    intentional(
        "Echo Request is supported",
        "RFC 4994 §5; SV-174",
        "Leasehold echoes the options that the relay lists, including unknown ones. Kea does not \
         support Echo Request.",
        &[
            "Echo Request for Remote-Id and Subscriber-Id",
            "Echo Request for an unknown option",
            "Echo Request for the Relay Message and for itself",
            "Echo Request at the outer level",
        ],
    ),
    intentional(
        "A message is dropped if an option that affects the response is truncated",
        "SV-111",
        "Other trailing bytes are ignored, because some versions of dhcpcd send them. Kea ignores both.",
        &[
            "An option that is cut by one octet",
            "An option that claims 65535 octets",
            "IA_NA with a cut option inside",
            "IA_NA with an odd octet inside",
            "IAADDR with garbage after it",
            "A cut option behind the Relay Message",
            "Relay-supplied options that are cut",
        ],
    ),
    intentional(
        "A message with an invalid option length is dropped",
        "RFC 9915 §21; SV-111",
        "This applies to fixed-size options that affect the response. Kea ignores the extra bytes or the \
         option.",
        &[
            "Elapsed Time of three octets",
            "Rapid Commit with data",
            "Reconfigure Accept with data",
            "Preference of two octets",
            "Authentication of four octets",
            "IAPREFIX of length 129",
            "IAPREFIX of length 255",
        ],
    ),
    intentional(
        "Malformed informational options are ignored",
        "RFC 9915 §16; SV-108",
        "These options only describe the client, its vendor or its port. Kea drops the message, or loses \
         the IA that follows Vendor-specific Information.",
        &[
            "Vendor-specific Information of two octets",
            "Vendor-specific Information with a cut sub-option",
            "Vendor Class of three octets",
            "Vendor Class with a length that runs over",
            "Client FQDN of 0 octets",
            "A Remote-Id of 3 octets",
        ],
    ),
    intentional(
        "A malformed Client FQDN or IA_TA is ignored",
        "RFC 9915 §16; V-01, SV-108",
        "Leasehold serves the rest of the message. Kea drops it.",
        &[
            "Client FQDN with a label that runs over",
            "Client FQDN with a compression pointer",
            "IA_TA of 3 octets",
        ],
    ),
    intentional(
        "Nested IAs are ignored",
        "RFC 9915 §16; OP-01, SV-132",
        "Leasehold serves the outer IA. Kea reads only 1500 bytes of a datagram, which truncates a deeply \
         nested IA.",
        &["A hundred levels of IA_NA in IA_NA"],
    ),
    intentional(
        "If a singleton option is repeated, the first instance is used",
        "RFC 9915 §16, §21; SV-109, SV-110",
        "Kea drops a message with a second Client ID or Server ID, assigns a lease to each IA with a \
         duplicate IAID, and uses the last Relay Message.",
        &[
            "One IAID twice, Solicit",
            "One IAID twice, Request",
            "One IAID twice, Renew",
            "Client ID twice, the same",
            "Client ID twice, different",
            "Server ID twice, ours first",
            "Two Relay Messages",
        ],
    ),
    intentional(
        "A message is limited to 32 IAs, 256 options, 256 requested codes and 4096 bytes",
        "SEC-06",
        "These limits bound the processing time. Kea reads the first 1500 bytes of a datagram and responds \
         to those.",
        &[
            "40 IAs",
            "300 unknown options",
            "Option Request for 300 options",
            "A message of 5000 octets in fragments",
        ],
    ),
    intentional(
        "A client is limited to eight leases per link by default",
        "SEC-02, SV-303",
        "The limit, `leases_per_client`, also applies to offers. Kea has no such limit.",
        &["20 IAs"],
    ),
    intentional(
        "A Relay-reply is dropped",
        "RFC 9915 §16.14",
        "Only servers send this message. Kea treats it as a Relay-forward.",
        &["A Relay-forward in a Relay-reply"],
    ),
    intentional(
        "A Relay-forward without a Relay Message is dropped",
        "RFC 9915 §9.1",
        "The option is mandatory. Debian's build of Kea 3.0.3 exits on this message.",
        &["A Relay-forward without Relay Message"],
    )
    .with_marker("the server has exited"),
];

const fn intentional(
    title: &'static str,
    references: &'static str,
    explanation: &'static str,
    scripts: &'static [&'static str],
) -> Entry {
    Entry {
        reason: Reason {
            title,
            verdict: Verdict::Intentional,
            references,
            explanation,
        },
        scripts,
        marker: "",
    }
}
