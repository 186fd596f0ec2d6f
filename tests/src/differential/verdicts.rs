//! The reason for each difference: which server is right, and by which section.
//!
//! The test fails if a script differs and is not in the table, or if it is in the table and does not differ.

/// Which server has to change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// Our answer is right, or both are allowed.
    Ours,
    /// Our answer is wrong and has to be corrected.
    Mend,
}

/// Why answers differ.
#[derive(Debug)]
pub struct Reason {
    /// In a few words.
    pub title: &'static str,
    /// Who has to change.
    pub verdict: Verdict,
    /// What decides: sections of RFCs, requirement ids.
    pub decided_by: &'static str,
    /// The argument.
    pub why: &'static str,
}

/// A reason and the scripts in which it shows.
#[derive(Debug)]
pub struct Entry {
    /// The reason.
    pub reason: Reason,
    /// Names of scripts.
    pub scripts: &'static [&'static str],
    /// A text that must occur in the difference of each of these scripts. Each line begins with `ours: ` or `Kea: `.
    /// It is for scripts with several reasons, and shows that each reason still applies.
    pub sign: &'static str,
}

impl Entry {
    /// The same entry with this sign, for scripts that have other reasons too.
    const fn told_by(self, sign: &'static str) -> Self {
        Self { sign, ..self }
    }
}

/// All reasons; those for which our answer has to be corrected come first.
pub const TABLE: &[Entry] = &[
    mend(
        "Client FQDN is not answered yet",
        "RFC 4704 §6; DN-02 to DN-04",
        "The client sent option 39 and asked for it. Kea answers it. Leasehold answers only a host with a name.",
        &["Solicit with a name, asking for it", "Request with a name, asking for it"],
    ),
    ours(
        "A Client FQDN that was not asked for is not answered",
        "RFC 4704 §6; DN-02",
        "Servers may send option 39 only if the client's Option Request lists it. Kea always sends it.",
        &["Solicit with a name"],
    ),
    ours(
        "A relay's option goes only to clients that ask for it",
        "SV-202",
        "The relay supplied an option for the client. Kea sends it unasked.",
        &["Relay-supplied ERP domain, not asked for"],
    ),
    ours(
        "A repeated Solicit is offered the same address",
        "RFC 9915 §18.3.9; SV-303",
        "An Advertise shows what a Request would get. Kea offers another address each time, though the first \
         one is still free.",
        &["Solicit twice with one transaction id"],
    ),
    ours(
        "The first hint that fits is used",
        "RFC 9915 §18.3.9; SV-304",
        "A client may name several addresses. Kea looks only at the first one in an IA.",
        &["Solicit hinting at an off-link and a free address"],
    ),
    ours(
        "Two IAs are offered two addresses",
        "RFC 9915 §21.4; SV-212",
        "Kea offers one address in both IAs, although it could not give it in both.",
        &["Solicit hinting at one address in two IAs"],
    ),
    ours(
        "A client that comes back is offered its old lease",
        "SV-363",
        "The client released its lease and solicits again. Kea offers another one, though nobody has taken \
         the first.",
        &["Release, then Solicit"],
    ),
    ours(
        "A client gets the prefix length that it asks for",
        "RFC 8168 §3.2; PD-04",
        "If no pool has that length, it gets the longest prefix that is still shorter. Kea 2.2 takes its \
         first pool whatever the client asks for.",
        &[
            "Solicit hinting at ::/60",
            "Solicit hinting at ::/64",
            "Solicit hinting at ::/128",
            "Solicit hinting at a longer prefix than the pool has",
            "IAPREFIX of length 128",
            "Solicit hinting at two lengths in two IAs",
            "Request for ::/60",
            "Request for ::/62",
            "Renew with an IA_PD more, hinting at ::/60",
            "Request for another client's prefix, or else a length",
        ],
    ),
    ours(
        "An empty Option Request is valid",
        "RFC 9915 §21.7",
        "It asks for no option. Kea drops the message.",
        &["Solicit asking for nothing", "Information-request with an empty Option Request"],
    ),
    ours(
        "A client's message to a unicast address is dropped",
        "RFC 9915 §16; SV-134",
        "RFC 9915 has servers discard it. Kea answers it. With `legacy = true` under `[server]`, Leasehold \
         answers as RFC 8415 has it.",
        &["Request by unicast", "Renew by unicast", "Release by unicast"],
    ),
    ours(
        "A Request for an address that does not fit the link gets NotOnLink",
        "RFC 9915 §18.3.2; SV-311",
        "Kea gives the client another address instead.",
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
    ours(
        "A Confirm of `::` gets no answer",
        "RFC 9915 §18.3.3; RFC 4291 §2.5.2; SV-322",
        "`::` is no address, and a Confirm without addresses must not be answered. Kea says NotOnLink.",
        &["Confirm of ::"],
    ),
    ours(
        "Clients on a link that is not configured get no answer",
        "RFC 9915 §18.3.1, §18.3.3, §18.3.5; SV-155, SV-322",
        "Nothing is known of such a link, so nothing can be said about it. Kea answers with NotOnLink, \
         NoAddrsAvail or NoBinding, sends global options, and releases leases by address alone.",
        &[
            "Confirm from a link that is not configured",
            "Rebind from a link that is not configured",
            "Release from a link that is not configured",
            "Information-request from a link that is not configured",
            "Link-address of no link",
            "Link-address of no link inside, of a link outside",
        ],
    ),
    ours(
        "A Rebind without any IA gets no answer",
        "RFC 9915 §18.3.5; SV-342",
        "There is no IA to say anything about. Kea sends a Reply without IAs.",
        &["Rebind without any IA"],
    ),
    ours(
        "A Rebind withdraws no lease only because it is unknown",
        "RFC 9915 §18.3.5; SV-332, SV-344",
        "The address or prefix fits the link and is in no pool, so another server may have given it. The \
         client gets a lease of Leasehold beside it. Kea has the client stop using the other one.",
        &[
            "Rebind by an unknown client of an address outside the pools",
            "Rebind by an unknown client of a prefix outside the pools",
        ],
    ),
    ours(
        "The Reply to a Release or Decline lists only IAs without a binding",
        "RFC 9915 §18.3.7, §18.3.8; SV-361, SV-371, SV-206",
        "Kea lists the other IAs too, with Success in each.",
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
    .told_by("1: Success"),
    ours(
        "The Reply to a Release or Decline has Success at the top level",
        "RFC 9915 §18.3.7, §18.3.8; SV-361, SV-371",
        "In the Reply to a Release of an unknown IA, Kea has NoBinding there, too. In the Reply to a Decline \
         it has no status there.",
        &[
            "Release of one known and one unknown IA",
            "Release by an unknown client of a free address",
            "Release by an unknown client of a prefix",
            "Release by an unknown client of another's address",
            "Release of an off-link address",
            "Release of a bound IA, naming no address",
            "Release of a bound IA, naming another address",
            "Release of an address under another IAID",
            "Release twice with one transaction id",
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
    .told_by("ours: Success"),
    ours(
        "NoBinding is only for IAs without a binding",
        "RFC 9915 §18.3.7, §18.3.8; SV-361, SV-371",
        "The IA has a binding, but the message does not name its address, or it was sent twice. A message \
         that is sent again gets the same answer as the first time. Kea says NoBinding.",
        &[
            "Release of a bound IA, naming no address",
            "Release of a bound IA, naming another address",
            "Release twice with one transaction id",
            "Decline of a bound IA, naming no address",
            "Decline of a bound IA, naming another address",
            "Decline twice with one transaction id",
        ],
    )
    .told_by("1: NoBinding"),
    ours(
        "The Reply to a Confirm has no options",
        "RFC 9915 §18.3.3, §21.7",
        "It holds a status. An Option Request belongs in other messages. Kea sends the options that the \
         Confirm asks for.",
        &["Confirm with options asked for"],
    ),
    ours(
        "A client has separate bindings on each link",
        "RFC 8987 §4.1; SV-107",
        "A Release on one link leaves the client's binding on another one alone. So clients that roam, and \
         copied DUIDs, do no harm. Kea releases by address alone.",
        &["Release from another link"],
    )
    .told_by("ours: IA_NA 1: NoBinding"),
    ours(
        "An Information-request with an IA is dropped",
        "RFC 9915 §16.12",
        "RFC 9915 has servers discard it. Kea answers it.",
        &["Information-request with IA_NA", "Information-request with IA_PD"],
    ),
    ours(
        "A message behind more than 32 relays is dropped",
        "RFC 9915 §7.6; SV-175",
        "Nine levels are legal. Kea answers behind 33.",
        &["Through 33 relays"],
    ),
    ours(
        "A link-local link-address does not choose a link",
        "RFC 9915 §19.1.1; RFC 7969 §3.2; SV-153",
        "It may be on any link, so the configuration must say on which. Kea goes by the interface on which \
         the relay's packet came in, or by the next relay outward.",
        &["Link-address that is link-local", "Link-address that is link-local inside, an address outside"],
    ),
    ours(
        "An Interface-Id chooses the link only where the link-address cannot",
        "RFC 9915 §13.1; SV-152, SV-153",
        "The link-address of the relay nearest to the client comes first. The Interface-Id counts where that \
         is `::` or link-local. Kea 2.2 does it the other way round, and does not look at the Interface-Id \
         where the link-address is `::`.",
        &["Interface-Id of a link, link-address ::", "Interface-Id of a link, link-address of another"],
    ),
    ours(
        "Echo Request is answered",
        "RFC 4994 §5; SV-174",
        "The relay gets the options back that it lists, whether Leasehold knows them or not. Kea 2.2 does \
         not know Echo Request.",
        &[
            "Echo Request for Remote-Id and Subscriber-Id",
            "Echo Request for an unknown option",
            "Echo Request for the Relay Message and for itself",
            "Echo Request at the outer level",
        ],
    ),
    ours(
        "A message that is cut inside an option on which its answer depends is dropped",
        "SV-111",
        "It may hide something that matters. Other octets after the last whole option are ignored, since some \
         versions of dhcpcd leave them there. Kea ignores both.",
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
    ours(
        "A message with an option of a wrong length is dropped",
        "RFC 9915 §21; SV-111",
        "This concerns options of a fixed size on which the answer depends. Kea ignores the extra octets, or \
         the option.",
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
    ours(
        "Malformed options that the answer does not need are ignored",
        "RFC 9915 §16; SV-108",
        "They only describe the client, its vendor or its port, so the client is served. Kea drops the \
         message, or loses the IA that follows Vendor-specific Information.",
        &[
            "Vendor-specific Information of two octets",
            "Vendor-specific Information with a cut sub-option",
            "Vendor Class of three octets",
            "Vendor Class with a length that runs over",
            "Client FQDN of 0 octets",
            "A Remote-Id of 3 octets",
        ],
    ),
    ours(
        "A DUID may have 130 octets",
        "RFC 9915 §11.1; SV-106",
        "These are two octets of type and at most 128 others. Kea counts the type among the 128.",
        &["A Client ID of 130 octets"],
    ),
    ours(
        "Options that are not served are not checked",
        "RFC 9915 §16; V-01, SV-108",
        "These are Client FQDN, and IA_TA, which is obsolete. Kea drops the message if they are malformed.",
        &[
            "Client FQDN with a label that runs over",
            "Client FQDN with a compression pointer",
            "IA_TA of 3 octets",
        ],
    ),
    ours(
        "An IA inside an IA is ignored",
        "RFC 9915 §16; OP-01, SV-132",
        "It means nothing there, and the outer IA is served. Kea reads only 1500 octets of a datagram, so it \
         does not see the whole IA.",
        &["A hundred levels of IA_NA in IA_NA"],
    ),
    ours(
        "Of an option that may stand only once, the first one counts",
        "RFC 9915 §16, §21; SV-109, SV-110",
        "Kea drops a message with a second Client ID or Server ID, gives one lease to each IA of a repeated \
         IAID, and takes the last Relay Message.",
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
    ours(
        "A message is limited to 32 IAs, 256 options, 256 requested codes and 4096 octets",
        "SEC-06",
        "So no message takes too much time. Kea's only limit is that it reads 1500 octets of a datagram, and \
         answers what is left of it.",
        &[
            "40 IAs",
            "300 unknown options",
            "Option Request for 300 options",
            "A message of 5000 octets in fragments",
        ],
    ),
    ours(
        "A client may have eight leases on a link",
        "SEC-02, SV-303",
        "`leases_per_client` changes this limit. One message is not offered more, either. Kea has no such \
         limit.",
        &["20 IAs"],
    ),
    ours(
        "A Relay-reply is dropped",
        "RFC 9915 §16.14",
        "Only servers send it. Kea reads it as a Relay-forward.",
        &["A Relay-forward in a Relay-reply"],
    ),
];

const fn mend(
    title: &'static str,
    decided_by: &'static str,
    why: &'static str,
    scripts: &'static [&'static str],
) -> Entry {
    Entry { reason: Reason { title, verdict: Verdict::Mend, decided_by, why }, scripts, sign: "" }
}

const fn ours(
    title: &'static str,
    decided_by: &'static str,
    why: &'static str,
    scripts: &'static [&'static str],
) -> Entry {
    Entry { reason: Reason { title, verdict: Verdict::Ours, decided_by, why }, scripts, sign: "" }
}
