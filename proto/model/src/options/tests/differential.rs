//! Differential tests against the dhcproto crate.
//!
//! Omits Vendor Class, whose lengths dhcproto gets wrong, and options that it treats as opaque.

use std::net::Ipv6Addr;

use dhcproto::v6::{DhcpOption, DhcpOptions, NtpSuboption, UnknownOption, VendorOpts};
use dhcproto::{Decodable, Decoder, Encodable};

use super::*;

/// The data as dhcproto encodes it, without code and length.
fn dhcproto_encode(option: &DhcpOption) -> Vec<u8> {
    option.to_vec().unwrap()[4..].to_vec()
}

fn dhcproto_decode(code: u16, data: &[u8]) -> DhcpOption {
    let mut wire = code.to_be_bytes().to_vec();
    wire.extend(u16::try_from(data.len()).unwrap().to_be_bytes());
    wire.extend(data);
    DhcpOption::decode(&mut Decoder::new(&wire)).unwrap()
}

// Covers OP-02.
#[test]
fn dhcproto_encodes_the_same() {
    let addresses: Vec<Ipv6Addr> = vec![
        "2001:db8::1".parse().unwrap(),
        "2001:db8::2".parse().unwrap(),
    ];
    let dns = encoded("dns_servers", &texts(["2001:db8::1", "2001:db8::2"]));
    assert_eq!(
        dns,
        [dhcproto_encode(&DhcpOption::DomainNameServers(addresses))]
    );

    let refresh = encoded("information_refresh_time", &number(86_400));
    assert_eq!(
        refresh,
        [dhcproto_encode(&DhcpOption::InformationRefreshTime(86_400))]
    );

    let ntp = encoded(
        "ntp_servers",
        &list([
            table([("address", text("2001:db8::1"))]),
            table([("multicast", text("ff05::101"))]),
        ]),
    );
    let expected_ntp = ["2001:db8::1", "ff05::101"].map(|address| {
        let address: Ipv6Addr = address.parse().unwrap();
        let sub = if address.is_multicast() {
            NtpSuboption::MulticastAddress(address)
        } else {
            NtpSuboption::ServerAddress(address)
        };
        dhcproto_encode(&DhcpOption::NtpServer(vec![sub]))
    });
    assert_eq!(ntp, expected_ntp);

    let opts: DhcpOptions = [(32, b"tftp".to_vec()), (37, vec![1, 2])]
        .into_iter()
        .map(|(code, data)| DhcpOption::Unknown(UnknownOption::new(code.into(), data)))
        .collect();
    let vendor = table([(
        "4491",
        table([("37", text("0x0102")), ("32", text("tftp"))]),
    )]);
    assert_eq!(
        encoded("vendor_options", &vendor),
        [dhcproto_encode(&DhcpOption::VendorOpts(VendorOpts {
            num: 4491,
            opts
        }))]
    );
}

// Covers OP-02.
#[test]
fn dhcproto_decodes_encoded_names() {
    let search = encoded("domain_search", &texts(["example.org", "a.example.org"]));
    let DhcpOption::DomainSearchList(names) = dhcproto_decode(24, &search[0]) else {
        panic!("not a search list")
    };
    let names: Vec<String> = names
        .iter()
        .map(|name| name.to_string().trim_end_matches('.').to_owned())
        .collect();
    assert_eq!(names, ["example.org", "a.example.org"]);

    let ntp = encoded(
        "ntp_servers",
        &list([table([("name", text("ntp.example.org"))])]),
    );
    let DhcpOption::NtpServer(servers) = dhcproto_decode(56, &ntp[0]) else {
        panic!("not time servers")
    };
    let [NtpSuboption::FQDN(name)] = &servers[..] else {
        panic!("{servers:?}")
    };
    assert_eq!(name.to_string().trim_end_matches('.'), "ntp.example.org");
}
