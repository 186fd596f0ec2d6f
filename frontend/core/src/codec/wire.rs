//! Protocol constants (RFC 9915 §7, §21 and the IANA DHCPv6 registry) and the decoder's limits. All integers on the
//! wire are big-endian.

/// The UDP port of clients (RFC 9915 §7.2).
pub const CLIENT_PORT: u16 = 546;
/// The UDP port of servers and relays (RFC 9915 §7.2).
pub const SERVER_PORT: u16 = 547;
/// An infinite lifetime, T1 or T2 (RFC 9915 §7.7).
pub const INFINITY_SECS: u32 = u32::MAX;
/// Client or server message header, in bytes: type(1), transaction ID(3).
pub const CLIENT_HEADER_LEN: usize = 4;
/// Relay message header, in bytes: type(1), hop-count(1), link-address(16), peer-address(16).
pub const RELAY_HEADER_LEN: usize = 34;

/// Maximum datagram size in bytes. No UDP payload is longer (SEC-06).
pub const DATAGRAM_LEN_MAX: usize = 65_535;
/// Two bytes of type and one of data (SV-106, RFC 9915 §11.1).
pub const DUID_LEN_MIN: usize = 3;
/// Two bytes of type and 128 of data (SV-106, RFC 9915 §11.1).
pub const DUID_LEN_MAX: usize = 130;
/// Maximum options per datagram, including those in relay levels, IAs, leases and vendor containers.
///
/// A busy CE router sends about 25, and nine relay levels add about 50. Without a limit, packets of 16,000 empty
/// options could stall the packet thread (SEC-06).
pub const OPTIONS_MAX: u16 = 256;
/// Maximum Relay-forward levels: the hop limit of RFC 3315. The current hop limit of 8 allows 9 levels (SV-175).
pub const RELAY_LEVELS_MAX: usize = 32;
/// Maximum IA_NAs plus IA_PDs per message: four times the default lease limit per client.
pub const IAS_MAX: usize = 32;
/// Maximum codes in an Option Request or Echo Request. This fits every registered code, and avoids scanning a list of
/// 32,000 for each candidate option.
pub const CODES_MAX: usize = 256;

/// Message types (RFC 9915 §7.3 and IANA).
pub mod msg {
    pub const SOLICIT: u8 = 1;
    pub const ADVERTISE: u8 = 2;
    pub const REQUEST: u8 = 3;
    pub const CONFIRM: u8 = 4;
    pub const RENEW: u8 = 5;
    pub const REBIND: u8 = 6;
    pub const REPLY: u8 = 7;
    pub const RELEASE: u8 = 8;
    pub const DECLINE: u8 = 9;
    pub const RECONFIGURE: u8 = 10;
    pub const INFORMATION_REQUEST: u8 = 11;
    pub const RELAY_FORWARD: u8 = 12;
    pub const RELAY_REPLY: u8 = 13;
    /// Leasequery: requestor to server (RFC 5007).
    pub const LEASEQUERY: u8 = 14;
    /// Leasequery-reply: server to requestor.
    pub const LEASEQUERY_REPLY: u8 = 15;
    /// Leasequery-done: ends an answer on TCP (RFC 5460).
    pub const LEASEQUERY_DONE: u8 = 16;
    /// Leasequery-data: an additional client in a TCP response.
    pub const LEASEQUERY_DATA: u8 = 17;
    /// ActiveLeasequery: requestor to server (RFC 7653).
    pub const ACTIVE_LEASEQUERY: u8 = 22;
    /// StartTLS: requestor to server.
    pub const START_TLS: u8 = 23;
    /// Addr-reg-inform: client to servers (RFC 9686).
    pub const ADDR_REG_INFORM: u8 = 36;
    /// Addr-reg-reply: server to client (RFC 9686).
    pub const ADDR_REG_REPLY: u8 = 37;
    /// Highest type that IANA has assigned (Addr-reg-reply); anything above is unknown.
    pub const HIGHEST_ASSIGNED: u8 = 37;
}

/// Option codes (RFC 9915 §21 and IANA).
pub mod opt {
    /// Client Identifier: DUID.
    pub const CLIENT_ID: u16 = 1;
    /// Server Identifier: DUID.
    pub const SERVER_ID: u16 = 2;
    /// Identity association for non-temporary addresses: IAID, T1, T2, options.
    pub const IA_NA: u16 = 3;
    /// Identity association for temporary addresses: IAID, options. Obsolete; used only for RFC 8415 compatibility
    /// (V-01, SV-135).
    pub const IA_TA: u16 = 4;
    /// IA Address: address, preferred, valid, options; inside IA_NA, or at top level in an Addr-reg-inform.
    pub const IA_ADDR: u16 = 5;
    /// Option Request: list of codes.
    pub const ORO: u16 = 6;
    /// Preference: one byte.
    pub const PREFERENCE: u16 = 7;
    /// Elapsed Time: 1/100 s.
    pub const ELAPSED_TIME: u16 = 8;
    /// Relay Message: a whole message; in relay messages only.
    pub const RELAY_MESSAGE: u16 = 9;
    pub const AUTH: u16 = 11;
    /// Server Unicast: obsolete, ignored (V-01).
    pub const SERVER_UNICAST: u16 = 12;
    /// Status Code: code and text.
    pub const STATUS_CODE: u16 = 13;
    /// Rapid Commit: empty.
    pub const RAPID_COMMIT: u16 = 14;
    /// User Class: (length, data) items.
    pub const USER_CLASS: u16 = 15;
    /// Vendor Class: enterprise number, (length, data) items; one per enterprise.
    pub const VENDOR_CLASS: u16 = 16;
    /// Vendor-specific Information: enterprise number, sub-options; one per enterprise.
    pub const VENDOR_OPTS: u16 = 17;
    /// Interface-Id: opaque; in relay messages only.
    pub const INTERFACE_ID: u16 = 18;
    /// Reconfigure Message: one byte.
    pub const RECONF_MSG: u16 = 19;
    /// Reconfigure Accept: empty.
    pub const RECONF_ACCEPT: u16 = 20;
    /// DNS recursive name servers: addresses.
    pub const DNS_SERVERS: u16 = 23;
    /// Domain search list: names.
    pub const DOMAIN_LIST: u16 = 24;
    /// Identity association for prefix delegation: IAID, T1, T2, options.
    pub const IA_PD: u16 = 25;
    /// IA Prefix: preferred, valid, length, prefix, options; inside IA_PD only.
    pub const IA_PREFIX: u16 = 26;
    /// SNTP servers: addresses.
    pub const SNTP_SERVERS: u16 = 31;
    /// Information Refresh Time: seconds.
    pub const INFO_REFRESH_TIME: u16 = 32;
    /// Relay agent Remote-Id: enterprise number, opaque.
    pub const REMOTE_ID: u16 = 37;
    /// Relay agent Subscriber-Id: opaque.
    pub const SUBSCRIBER_ID: u16 = 38;
    /// Client FQDN: flags, name.
    pub const CLIENT_FQDN: u16 = 39;
    /// Echo Request: list of codes to echo to the relay.
    pub const ECHO_REQUEST: u16 = 43;
    /// Query: type, link-address, options. Codes 44 to 48 are from RFC 5007.
    pub const LQ_QUERY: u16 = 44;
    /// Client Data: the options of one client on one link.
    pub const CLIENT_DATA: u16 = 45;
    /// Client Last Transaction Time: seconds ago.
    pub const CLT_TIME: u16 = 46;
    /// Relay Data: the address of the outermost relay, and its message without the client's.
    pub const LQ_RELAY_DATA: u16 = 47;
    /// Client Link: addresses of links.
    pub const LQ_CLIENT_LINK: u16 = 48;
    /// Base time: seconds since 2000. Codes 100 to 102 are from RFC 7653.
    pub const LQ_BASE_TIME: u16 = 100;
    /// Start time of a query.
    pub const LQ_START_TIME: u16 = 101;
    /// End time of a query.
    pub const LQ_END_TIME: u16 = 102;
    /// Relay-Id: DUID of a relay.
    pub const RELAY_ID: u16 = 53;
    /// NTP servers: sub-options.
    pub const NTP_SERVER: u16 = 56;
    /// Client system architecture types: list of u16.
    pub const CLIENT_ARCH_TYPE: u16 = 61;
    /// Client network interface identifier: three bytes.
    pub const CLIENT_NII: u16 = 62;
    /// Relay-supplied options.
    pub const RSOO: u16 = 66;
    /// Address Family Transition Router's name (DS-Lite).
    pub const AFTR_NAME: u16 = 64;
    /// Prefix Exclude; inside IA Prefix only.
    pub const PD_EXCLUDE: u16 = 67;
    /// Client link-layer address: hardware type, address; innermost Relay-forward only.
    pub const CLIENT_LINKLAYER_ADDR: u16 = 79;
    /// Maximum Solicit retransmission timeout, in seconds.
    pub const SOL_MAX_RT: u16 = 82;
    /// Maximum Information-request retransmission timeout, in seconds.
    pub const INF_MAX_RT: u16 = 83;
    /// MAP-E container.
    pub const S46_CONT_MAPE: u16 = 94;
    /// MAP-T container.
    pub const S46_CONT_MAPT: u16 = 95;
    /// Lightweight 4over6 container.
    pub const S46_CONT_LW: u16 = 96;
    /// Relay Source Port: u16 (RFC 8357).
    pub const RELAY_SOURCE_PORT: u16 = 135;
    /// Address registration is enabled: empty (RFC 9686).
    pub const ADDR_REG_ENABLE: u16 = 148;
}

/// Status codes (RFC 9915 §21.13).
pub mod status {
    pub const SUCCESS: u16 = 0;
    pub const UNSPEC_FAIL: u16 = 1;
    /// No address for this IA_NA.
    pub const NO_ADDRS_AVAIL: u16 = 2;
    /// The server has no binding for this IA.
    pub const NO_BINDING: u16 = 3;
    pub const NOT_ON_LINK: u16 = 4;
    /// Obsolete; used only for RFC 8415 compatibility (SV-135, RFC 8415 §21.13).
    pub const USE_MULTICAST: u16 = 5;
    /// No prefix for this IA_PD.
    pub const NO_PREFIX_AVAIL: u16 = 6;
    /// This and the following codes are for leasequery (RFC 5007, RFC 5460, RFC 7653).
    pub const UNKNOWN_QUERY_TYPE: u16 = 7;
    /// A leasequery has a missing or invalid option.
    pub const MALFORMED_QUERY: u16 = 8;
    /// The server has no such link or address.
    pub const NOT_CONFIGURED: u16 = 9;
    /// The requestor is not permitted to make this query.
    pub const NOT_ALLOWED: u16 = 10;
    /// The server aborted the response.
    pub const QUERY_TERMINATED: u16 = 11;
    /// The server no longer has all changes since the start time.
    pub const DATA_MISSING: u16 = 12;
    /// All changes since the start time were sent.
    pub const CATCH_UP_COMPLETE: u16 = 13;
    /// Active leasequery is not supported.
    pub const NOT_SUPPORTED: u16 = 14;
    /// TLS is not supported.
    pub const TLS_CONNECTION_REFUSED: u16 = 15;
}
