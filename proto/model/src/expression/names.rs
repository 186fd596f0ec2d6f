//! Option metadata for expressions: names, sub-option offsets and which options are strings.

use crate::options::catalogue;

pub(super) const CLIENT_ID: u16 = 1;
pub(super) const USER_CLASS: u16 = 15;
pub(super) const VENDOR_CLASS: u16 = 16;
pub(super) const VENDOR_OPTS: u16 = 17;
pub(super) const CLIENT_FQDN: u16 = 39;

/// Kea's DHCPv6 option names, as `code name` pairs.
const KEA_NAMES: &str = "1 clientid 2 serverid 3 ia-na 4 ia-ta 5 iaaddr 6 oro 7 preference 8 elapsed-time 9 relay-msg \
    11 auth 12 unicast 13 status-code 14 rapid-commit 15 user-class 16 vendor-class 17 vendor-opts 18 interface-id \
    19 reconf-msg 20 reconf-accept 21 sip-server-dns 22 sip-server-addr 23 dns-servers 24 domain-search 25 ia-pd \
    26 iaprefix 27 nis-servers 28 nisp-servers 29 nis-domain-name 30 nisp-domain-name 31 sntp-servers \
    32 information-refresh-time 33 bcmcs-server-dns 34 bcmcs-server-addr 36 geoconf-civic 37 remote-id 38 subscriber-id \
    39 client-fqdn 40 pana-agent 41 new-posix-timezone 42 new-tzdb-timezone 43 ero 44 lq-query 45 client-data 46 clt-time \
    47 lq-relay-data 48 lq-client-link 51 v6-lost 52 capwap-ac-v6 53 relay-id 56 ntp-server 57 v6-access-domain \
    58 sip-ua-cs-list 59 bootfile-url 60 bootfile-param 61 client-arch-type 62 nii 64 aftr-name \
    65 erp-local-domain-name 66 rsoo 67 pd-exclude 74 rdnss-selection 79 client-linklayer-addr 80 link-address \
    82 solmax-rt 83 inf-max-rt 87 dhcpv4-message 88 dhcp4o6-server-addr 94 s46-cont-mape 95 s46-cont-mapt 96 s46-cont-lw \
    103 v6-captive-portal 135 relay-source-port 136 v6-sztp-redirect 143 ipv6-address-andsf 144 v6-dnr 148 addr-reg-enable";

/// Kea's option names with their codes.
pub fn kea_names() -> impl Iterator<Item = (&'static str, u16)> {
    let mut tokens = KEA_NAMES.split_whitespace();
    std::iter::from_fn(move || {
        let code = tokens.next()?.parse().ok()?;
        Some((tokens.next()?, code))
    })
}

/// Looks up an option code by its Kea or network file name.
pub(super) fn code(name: &str) -> Option<u16> {
    let known = kea_names()
        .find(|(known, _)| *known == name)
        .map(|(_, code)| code);
    known.or_else(|| Some(catalogue::by_name(name)?.code))
}

/// Byte offset of an option's sub-options, or `None` if it has none (RFC 9915 §21).
pub(super) fn suboption_offset(code: u16) -> Option<usize> {
    match code {
        3 | 25 => Some(12),
        4 | VENDOR_OPTS => Some(4),
        5 => Some(24),
        26 => Some(25),
        56 | 66 | 94..=96 => Some(0),
        _ if kea_names().any(|(_, known)| known == code) => None,
        _ => Some(0),
    }
}

/// Whether Kea's `.text` returns a log description of this option rather than its data.
pub(super) fn is_non_text(code: u16) -> bool {
    !matches!(code, 41 | 42 | 59 | 103) && kea_names().any(|(_, known)| known == code)
}
