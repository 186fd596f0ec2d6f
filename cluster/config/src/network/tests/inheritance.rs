//! Inherited options and name settings, and switching them off.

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

/// A network with these name settings on its link.
fn with_names(link: &str) -> String {
    let rest = MINIMAL.replace("[[pool]]", &format!("names = {{ {link} }}\n[[pool]]"));
    format!(
        "zone = [{{ name = 'lab', servers = ['::1'] }}]\n\
         names = {{ domain = 'dyn.lab', update = 'both', unasked = true, forbidden = ['www'], ttl_max = '1h', \
         conflict_resolution = 'check-exists-with-dhcid' }}\n{rest}"
    )
}

#[test]
fn a_link_inherits_the_name_settings_that_it_omits() {
    let wire = read(&with_names("prefix = 'guest'")).to_wire();
    let expected = v1::Names {
        prefix: "guest".into(),
        ..wire.names.unwrap()
    };
    assert_eq!(wire.links[0].names, Some(expected));
}

#[test]
fn name_settings_that_a_link_switches_off_stay_off_when_printed() {
    let link =
        "domain = '', update = 'never', forbidden = [], conflict_resolution = 'check-with-dhcid'";
    let expected = v1::Names {
        ttl_max_secs: 3600,
        ..v1::Names::default()
    };

    let wire = read(&with_names(link)).to_wire();
    assert_eq!(wire.links[0].names.as_ref(), Some(&expected));
    let printed = network_toml(&read(&with_names(link)).network).unwrap();
    assert_eq!(read(&printed).to_wire().links[0].names, Some(expected));
}
