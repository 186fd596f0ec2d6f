//! The table of standard options: code, name, data type, requestability and multiplicity.
//!
//! The last two come from the IANA registry ("Client ORO", "Singleton Option"), and each type from the RFC in its
//! row. A test compares the table with `docs/reference/options.md`.

/// How many instances of an option a scope may have, and how they are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Multiplicity {
    /// A single value.
    Once,
    /// An array of values.
    Repeated,
    /// One instance per enterprise, whose number starts the data. Written as a table keyed by enterprise number
    /// (OP-02).
    ByEnterprise,
}

/// An option that may be configured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry {
    pub code: u16,
    /// The key in the network file.
    pub name: &'static str,
    /// The type of its data, in the grammar of [`super::grammar`].
    pub ty: &'static str,
    pub multiplicity: Multiplicity,
    /// The defining RFC.
    pub source: &'static str,
}

/// Codes that cannot be configured as options: the protocol itself uses them, or only clients and relays send them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reserved {
    pub first: u16,
    pub last: u16,
    /// Whether they may appear in an Option Request option.
    pub requestable: bool,
    /// The purpose of these codes, and any setting to use instead.
    pub description: &'static str,
}

const fn once(code: u16, name: &'static str, ty: &'static str, source: &'static str) -> Entry {
    Entry {
        code,
        name,
        ty,
        multiplicity: Multiplicity::Once,
        source,
    }
}

const fn repeated(code: u16, name: &'static str, ty: &'static str, source: &'static str) -> Entry {
    Entry {
        code,
        name,
        ty,
        multiplicity: Multiplicity::Repeated,
        source,
    }
}

/// RFC 7598 allows this option only inside softwire containers. RFC 8539 also allows it at the top level.
const SOFTWIRE_BORDER_RELAYS: u16 = 90;
/// Types of the three softwire container options (RFC 7598 §4 and §5).
const MAP_E: &str = "{89 rules+: (flags: u8, ea_length: u8(0..48), prefix4: prefix4, prefix: prefix, options: \
                     {93 ports: (offset: u8(0..15), psid_length: u8(0..16), psid: u16)}), 90 border_relays+: address}";
const MAP_T: &str = "{89 rules+: (flags: u8, ea_length: u8(0..48), prefix4: prefix4, prefix: prefix, options: \
                     {93 ports: (offset: u8(0..15), psid_length: u8(0..16), psid: u16)}), 91 default_mapping!: prefix}";
const LIGHTWEIGHT: &str = "{90 border_relays+: address, 92 binding: (address: ipv4, prefix: prefix, options: {93 \
                           ports: (offset: u8(0..15), psid_length: u8(0..16), psid: u16)})}";
const ENCRYPTED_DNS: &str = "priority: u16, name: len16(name), [addresses: len16(address+), parameters: {1 alpn: \
                             len8(string)+, 3 port: u16, 7 dohpath: string}]";

/// All options that may be configured, by code.
pub const CATALOGUE: &[Entry] = &[
    Entry {
        code: 16,
        name: "vendor_class",
        ty: "len16(opaque)+",
        multiplicity: Multiplicity::ByEnterprise,
        source: "RFC 9915 §21.16",
    },
    Entry {
        code: 17,
        name: "vendor_options",
        ty: "{}",
        multiplicity: Multiplicity::ByEnterprise,
        source: "RFC 9915 §21.17",
    },
    once(21, "sip_server_names", "name+", "RFC 3319 §3.1"),
    once(22, "sip_server_addresses", "address+", "RFC 3319 §3.2"),
    once(23, "dns_servers", "address+", "RFC 3646 §3"),
    once(24, "domain_search", "name+", "RFC 3646 §4"),
    once(27, "nis_servers", "address+", "RFC 3898 §3"),
    once(28, "nisp_servers", "address+", "RFC 3898 §4"),
    once(29, "nis_domain", "name", "RFC 3898 §5"),
    once(30, "nisp_domain", "name", "RFC 3898 §6"),
    once(31, "sntp_servers", "address+", "RFC 4075"),
    once(
        32,
        "information_refresh_time",
        "u32(600..)",
        "RFC 9915 §21.23",
    ),
    once(33, "bcmcs_server_names", "name+", "RFC 4280"),
    once(34, "bcmcs_server_addresses", "address+", "RFC 4280"),
    once(36, "civic_address", "opaque", "RFC 4776"),
    once(40, "pana_agents", "address+", "RFC 5192"),
    once(41, "posix_timezone", "string", "RFC 4833"),
    once(42, "tzdb_timezone", "string", "RFC 4833"),
    once(51, "lost_server", "name", "RFC 5223"),
    once(52, "capwap_controllers", "address+", "RFC 5417"),
    repeated(
        56,
        "ntp_servers",
        "one{1 address: address, 2 multicast: address, 3 name: name}",
        "RFC 5908 §4",
    ),
    once(57, "access_domain", "name", "RFC 5986"),
    once(58, "sip_ua_configuration", "name+", "RFC 6011"),
    once(59, "boot_file_url", "string", "RFC 5970 §3.1"),
    once(
        60,
        "boot_file_parameters",
        "len16(string)+",
        "RFC 5970 §3.2",
    ),
    once(ARCHITECTURES, "architectures", "u16+", "RFC 5970 §3.3"),
    once(
        62,
        "network_interface",
        "type: u8, major: u8, minor: u8",
        "RFC 5970 §3.4",
    ),
    once(63, "geolocation", "opaque", "RFC 6225"),
    once(64, "aftr_name", "name", "RFC 6334 §3"),
    once(65, "erp_local_domain", "name", "RFC 6440"),
    once(82, "sol_max_rt", "u32(60..86400)", "RFC 9915 §21.24"),
    once(83, "inf_max_rt", "u32(60..86400)", "RFC 9915 §21.25"),
    once(
        84,
        "address_selection",
        "flags: u8, policies: {85 rows*: (label: u8, precedence: u8, prefix: prefix)}",
        "RFC 7078",
    ),
    repeated(86, "pcp_servers", "address+", "RFC 7291"),
    once(88, "dhcp4o6_servers", "address*", "RFC 7341"),
    repeated(
        SOFTWIRE_BORDER_RELAYS,
        "softwire_border_relays",
        "address",
        "RFC 8539",
    ),
    repeated(94, "map_e", MAP_E, "RFC 7598 §5.1"),
    once(95, "map_t", MAP_T, "RFC 7598 §5.2"),
    once(96, "lightweight_4over6", LIGHTWEIGHT, "RFC 7598 §5.3"),
    once(103, "captive_portal", "string", "RFC 8910 §2.2"),
    once(111, "softwire_priority", "u16+", "RFC 8026"),
    repeated(
        113,
        "v6_prefix64",
        "asm: prefix, ssm: prefix, unicast: prefix",
        "RFC 8115",
    ),
    once(136, "sztp_redirect", "len16(string)+", "RFC 8572 §8.2"),
    once(137, "softwire_source_binding", "prefix", "RFC 8539"),
    once(141, "dots_name", "name", "RFC 8973"),
    once(142, "dots_addresses", "address+", "RFC 8973"),
    once(143, "andsf_addresses", "address+", "RFC 6153"),
    repeated(144, "encrypted_dns", ENCRYPTED_DNS, "RFC 9463 §4"),
    repeated(145, "registered_domain", "name", "RFC 9527 §4.1"),
    once(
        146,
        "forward_distribution_manager",
        "transport: u16, name: name",
        "RFC 9527 §4.2",
    ),
    once(
        147,
        "reverse_distribution_manager",
        "transport: u16, name: name",
        "RFC 9527 §4.3",
    ),
];

const fn unrequestable(first: u16, last: u16, description: &'static str) -> Reserved {
    Reserved {
        first,
        last,
        requestable: false,
        description,
    }
}

const fn requestable(code: u16, description: &'static str) -> Reserved {
    requestable_range(code, code, description)
}

const fn requestable_range(first: u16, last: u16, description: &'static str) -> Reserved {
    Reserved {
        first,
        last,
        requestable: true,
        description,
    }
}

/// All codes that cannot be configured, in order.
pub const RESERVED: &[Reserved] = &[
    unrequestable(0, 0, "not a valid option code"),
    unrequestable(1, 2, "identifiers: see `server_duid`"),
    unrequestable(3, 6, "leases and Option Request"),
    unrequestable(7, 7, "Preference: see `preference`"),
    unrequestable(8, 9, "Elapsed Time and Relay Message"),
    unrequestable(11, 11, "Authentication: see `reconfigure`"),
    unrequestable(12, 12, "Server Unicast, which is obsolete"),
    unrequestable(13, 13, "Status Code"),
    unrequestable(14, 14, "Rapid Commit: see `rapid_commit`"),
    unrequestable(15, 15, "User Class, which clients send"),
    unrequestable(18, 18, "Interface-Id, which relays send"),
    unrequestable(19, 20, "Reconfigure: see `reconfigure`"),
    unrequestable(25, 26, "leases"),
    unrequestable(37, 38, "Remote-Id and Subscriber-Id, which relays send"),
    requestable(
        39,
        "Client FQDN, which is derived from the client's request",
    ),
    unrequestable(43, 43, "Echo Request, which relays send"),
    unrequestable(44, 48, "leasequery"),
    unrequestable(53, 53, "Relay-Id, which relays send"),
    unrequestable(66, 66, "options that relays supply: see `relay_supplied`"),
    requestable(67, "PD Exclude: see `exclude_length`"),
    unrequestable(68, 68, "virtual subnets, which relays choose"),
    unrequestable(79, 81, "relay and leasequery data"),
    requestable(85, "a row of `address_selection`"),
    unrequestable(87, 87, "DHCPv4 over DHCPv6"),
    unrequestable(89, 89, "a part of `map_e` and `map_t`"),
    unrequestable(91, 93, "parts of `map_e`, `map_t` and `lightweight_4over6`"),
    unrequestable(100, 102, "leasequery"),
    unrequestable(105, 110, "access network identifiers, which relays send"),
    unrequestable(112, 112, "MUD URL, which clients send"),
    unrequestable(114, 134, "failover between servers"),
    unrequestable(135, 135, "Relay Source Port"),
    unrequestable(138, 140, "link-layer address assignment"),
    requestable(148, "Address Registration: see `register_addresses`"),
];

/// Reserved codes that a stored network may use. They are refused in new configurations, but still sent if already
/// configured.
pub const NEWLY_RESERVED: &[Reserved] = &[requestable_range(149, 150, "reserved in the registry")];

#[must_use]
pub fn by_code(code: u16) -> Option<&'static Entry> {
    CATALOGUE.iter().find(|entry| entry.code == code)
}

#[must_use]
pub fn by_name(name: &str) -> Option<&'static Entry> {
    CATALOGUE.iter().find(|entry| entry.name == name)
}

/// Looks up a code in [`RESERVED`].
#[must_use]
pub fn reserved(code: u16) -> Option<&'static Reserved> {
    row_of(RESERVED, code)
}

/// Looks up a code in [`NEWLY_RESERVED`].
#[must_use]
pub fn newly_reserved(code: u16) -> Option<&'static Reserved> {
    row_of(NEWLY_RESERVED, code)
}

fn row_of(rows: &'static [Reserved], code: u16) -> Option<&'static Reserved> {
    rows.iter()
        .find(|row| (row.first..=row.last).contains(&code))
}

/// Whether a custom option may use this name. List here every option added to the catalogue since the first
/// release, because a stored network may define it.
#[must_use]
pub fn may_be_defined(name: &str) -> bool {
    by_name(name).is_none_or(|entry| entry.code == SOFTWIRE_BORDER_RELAYS)
}

/// Whether a code may appear in an Option Request option (SV-203). Unlisted codes may.
///
/// A configured option is sent on request regardless: UEFI firmware requests Vendor Class for HTTP boot.
#[must_use]
pub fn is_requestable(code: u16) -> bool {
    !matches!(code, VENDOR_CLASS | ARCHITECTURES)
        && reserved(code).is_none_or(|row| row.requestable)
}

const ARCHITECTURES: u16 = 61;
pub(super) const VENDOR_CLASS: u16 = 16;
/// Vendor-specific Information.
pub(crate) const VENDOR_OPTS: u16 = 17;

/// The leading enterprise number of a Vendor Class or Vendor Opts option.
#[must_use]
pub fn enterprise_of(code: u16, data: &[u8]) -> Option<u32> {
    if !matches!(code, VENDOR_CLASS | VENDOR_OPTS) {
        return None;
    }
    let bytes = data.first_chunk::<4>()?;
    Some(u32::from_be_bytes(*bytes))
}
