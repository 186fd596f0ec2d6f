//! Switching off inherited options.

use super::*;

/// A network with these options on its link.
fn with(link: &str) -> String {
    let rest = MINIMAL.replace("[[pool]]", &format!("options = {{ {link} }}\n[[pool]]"));
    format!(
        "option = [{{ name = 'flag', code = 250, type = 'bool' }}, \
         {{ name = 'offset', enterprise = 9, code = 2, type = 'i32' }}]\n\
         options.vendor_options.9.offset = -18_000\n{rest}"
    )
}

#[test]
fn false_and_empty_values_unset_an_option_unless_its_type_allows_them() {
    for (short, long) in [
        (
            "dns_servers = [], ntp_servers = false, boot_file_url = ''",
            "unset = ['59', '56', 'dns_servers']",
        ),
        (
            "raw.251 = false, vendor_options = {}",
            "unset = ['251', 'vendor_options']",
        ),
        (
            "vendor_options.9 = false, vendor_class.9 = []",
            "unset = ['17.9', '16.9']",
        ),
        (
            "vendor_options.9.offset = false",
            "unset = ['vendor_options.9.2']",
        ),
        (
            "vendor_options.9 = { 1 = '', 3 = false }",
            "unset = ['17.9.3'], vendor_options.9.1 = '0x'",
        ),
        (
            "flag = false, dhcp4o6_servers = []",
            "raw = { 250 = '0x00', 88 = '0x' }",
        ),
    ] {
        let network = read(&with(short)).network;
        assert_eq!(
            network.links[0].options.unset.is_empty(),
            !long.contains("unset")
        );
        assert_eq!(network, read(&with(long)).network, "{short}");
        assert_eq!(
            network,
            read(&network_toml(&network).unwrap()).network,
            "{short}"
        );
    }
}

#[test]
fn only_configurable_options_can_be_unset() {
    for (link, expected) in [
        ("unset = ['dns_server']", "did you mean `dns_servers`"),
        ("dns_server = []", "did you mean `dns_servers`"),
        ("never_send = ['23']", "did you mean `unset`"),
        ("unset = ['3']", "cannot be configured"),
        ("unset = ['23.1']", "expected OPTION"),
        ("unset = ['17.9.x']", "unknown sub-option"),
        ("unset = ['17.9.65536']", "exceeds the maximum"),
    ] {
        assert!(
            errors(&with(link)).contains(expected),
            "{}",
            errors(&with(link))
        );
    }
    assert!(errors(&format!("options.dns_servers = []\n{MINIMAL}")).contains("is empty"));
    read(&with("flag = true").replace("flag", "unset"));
}
