//! Tests of CSV parsing and of the messages for pending reservations. The commands are tested in
//! `cluster/tests/integration/admin_hosts.rs`.

use leasehold_config::spreadsheet;
use leasehold_config::{HostNotation, NetworkConfig};
use leasehold_proto::v1;

use super::csv_file::{HostReader, cells};
use super::{columns, row, waits};

/// Returns the hosts, errors and warnings for a file.
fn read(bytes: impl AsRef<[u8]>) -> (Vec<v1::Host>, Vec<String>, Vec<String>) {
    let (text, is_guessed) = spreadsheet::decode(bytes.as_ref()).unwrap();
    let mut reader = HostReader::new(&text, is_guessed).unwrap();
    let mut notation = HostNotation::new(&[]);

    let mut hosts = Vec::new();
    let mut refused = Vec::new();
    for (row, error) in in_file_order(reader.all_rows(&mut notation)) {
        match error {
            None => hosts.push(*row.host),
            Some(why) => refused.push(format!("{}: {why}", row.line.unwrap())),
        }
    }
    (
        hosts,
        refused,
        reader.warnings().iter().map(ToString::to_string).collect(),
    )
}

#[test]
fn json_forms_parse_like_csv() {
    let expected = read("name,mac,address,iaid\na,52:54:00:0a:34:56,2001:db8::9,7\n");
    let host = r#"{"name": "a", "mac": "52:54:00:0a:34:56", "addresses": ["2001:db8::9"], "iaid": 7, "duid": null}"#;
    for form in [
        host.to_owned(),
        format!("\n[ {host} ]"),
        format!(r#"{{"waits": [{{}}], "hosts": [{host}]}}"#),
    ] {
        assert_eq!(read(&form), expected, "{form}");
    }
    let (hosts, refused, _) = read(format!("[{host}, {host},\n7]"));
    assert_eq!(hosts, expected.0);
    assert!(
        refused[0].contains("already uses") && refused[1].starts_with("2: expected an object"),
        "{refused:?}"
    );
    assert!(HostReader::new(&format!("[{host},"), false).is_err());
}

#[test]
fn csv_variants_parse_to_same_host() {
    let plain = "name,mac,address\nprinter,52:54:00:0a:34:56,2001:db8::9\n";
    let fixed = vec![
        "2001:db8::9"
            .parse::<leasehold_proto::types::Prefix>()
            .unwrap()
            .into(),
    ];
    let link_layer = vec![0, 1, 0x52, 0x54, 0, 0xa, 0x34, 0x56];
    let host = v1::Host {
        name: "printer".into(),
        link_layer,
        fixed,
        ..Default::default()
    };
    let mut forms = vec![
        format!("\u{feff}{plain}"),
        format!("sep=!\n{}", plain.replace(',', "!")),
        format!("MAC\nOffice; first floor,,\n\n{plain},,\n# the end\nname,mac,address\n"),
        plain.to_uppercase(),
        plain.replace(
            "name,mac,address",
            "Device Name,\"MAC\nAddress\",IPv6 address (fixed)",
        ),
        plain
            .replace("address", "IP,DUID,IPv6")
            .replace("2001", "192.0.2.1,n/a,2001"),
    ];
    forms.extend([";", "\t", " ,\u{a0}"].map(|separator| plain.replace(',', separator)));
    forms.extend(["\r\n", "\r", ",,\n"].map(|end| plain.replace('\n', end)));
    let macs = [
        "52-54-00-0A-34-56",
        "5254.000a.3456",
        "525400-0a3456",
        "52:54:0:a:34:56",
        "'5254000a3456",
        "=\"5254000a3456\"",
    ];
    forms.extend(macs.map(|mac| plain.replace("52:54:00:0a:34:56", mac)));
    let encoded = [
        format!("\u{feff}{plain}")
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect(),
        format!("\u{feff}{plain}")
            .encode_utf16()
            .flat_map(u16::to_be_bytes)
            .collect(),
        [b"B\xfcro\n", plain.as_bytes()].concat(),
    ];
    for form in forms.into_iter().map(String::into_bytes).chain(encoded) {
        let (hosts, refused, _) = read(&form);
        assert_eq!(
            (hosts, refused),
            (vec![host.clone()], vec![]),
            "{}",
            String::from_utf8_lossy(&form)
        );
    }
}

#[test]
fn bad_rows_are_reported_by_line_and_skipped() {
    let text = "Title\nname,mac,note\na,525400000001,\"two\nlines\"\n\nb,5.254E+11\nc,1122334455\nA,525400000002\nd,\n\
                e,525400000003,x,y\nf,525400000004\ng,525400000005,\"open\nh,525400000006,\"shut\"\n";
    for end in ["\n", "\r\n"] {
        let (hosts, refused, _) = read(text.replace('\n', end));
        assert_eq!(
            hosts.iter().map(|host| &host.name).collect::<Vec<_>>(),
            ["a", "f"]
        );
        let reasons = [
            "6: link_layer",
            "7: link_layer",
            "8: line 3",
            "9: missing client",
            "10: the row has more",
            "12: unclosed quot",
        ];
        assert!(
            refused.len() == 6
                && refused
                    .iter()
                    .zip(reasons)
                    .all(|(message, why)| message.starts_with(why)),
            "{refused:?}"
        );
    }
    for (text, why) in [
        ("", "no header"),
        ("a,525400000001\n", "no header"),
        ("mac,MAC\n", "two columns"),
    ] {
        assert!(HostReader::new(text, false).err().unwrap().contains(why));
    }
}

#[test]
fn derives_names_prefers_duid_and_warns_once() {
    let (hosts, _, warnings) = read(
        "name,mac,duid,fqdn\nPrinter (2nd floor),525400000001,00030001525400000001\n,x,00030001525400000002\n\
         ,525400000003,,NAS.example.net.\n客人,525400000004\n",
    );
    let names: Vec<_> = hosts.iter().map(|host| &host.name).collect();
    assert_eq!(
        names,
        [
            "printer-2nd-floor",
            "host-00030001525400000002",
            "nas.example.net",
            "host-7a61c7be0f76ec90"
        ]
    );
    assert!(hosts[0].link_layer.is_empty());
    assert!(
        warnings.len() == 2 && warnings[0].ends_with("using the DUID (and 1 similar row)"),
        "{warnings:?}"
    );
}

#[test]
fn an_export_reads_back_and_has_no_formula() {
    let file = include_str!("../../../config/src/network/tests/everything.toml")
        .replace("root=/", "a;=1 \\\"'");
    let wire = NetworkConfig::check_text("n", &file)
        .unwrap()
        .config
        .to_wire();
    let mut notation = HostNotation::new(&wire.definitions);
    for id in [
        "=1+1", "@a", "-", "+1", " a ", "'a", "a;=1", "\"a\"", "\t", "none", "0x1",
    ] {
        let host = v1::Host {
            interface_id: id.into(),
            remote_id: [&[0, 0, 0, 9], id.as_bytes()].concat(),
            hostname: "a".into(),
            options: wire.options.clone(),
            ..wire.hosts[1].clone()
        };
        let row = cells(&notation, host.clone());
        assert!(
            row.iter()
                .all(|cell| !cell.starts_with(['=', '+', '-', '@']) && !cell.contains([';', '\t'])),
            "{row:?}"
        );
        let mut out = csv::Writer::from_writer(Vec::new());
        out.write_record(columns::COLUMNS.map(|(key, _)| key))
            .unwrap();
        out.write_record(row).unwrap();
        let text = String::from_utf8(out.into_inner().unwrap()).unwrap();
        let (row, error) = HostReader::new(&text, false)
            .unwrap()
            .all_rows(&mut notation)
            .remove(0);
        assert_eq!((error, *row.host), (None, host));
    }
}

#[test]
fn wait_estimate_ignores_connected_frontends() {
    let message = |is_up, at_most_ms, holder_is_host| {
        let obstacles = vec![v1::ObstacleInfo {
            kind: "frontend".into(),
            who: "fe-a".into(),
            heard: is_up,
            at_most_ms,
            ..Default::default()
        }];
        waits::line(&v1::WaitInfo {
            host: "h".into(),
            obstacles,
            holder_is_host,
            ..Default::default()
        })
    };
    assert!(
        message(false, Some(3_600_000), false).contains("within 1h: waiting for frontend fe-a")
    );
    assert!(message(true, Some(3_600_000), false).contains("shortly"));
    assert!(message(false, None, false).contains("only after"));
    assert!(message(false, None, true).contains("is already in effect"));
    assert!(
        message(false, Some(3_600_000), true)
            .contains("If the host uses a different DUID, it will take effect within 1h")
    );
}

#[test]
fn detects_spreadsheet_floats_and_totals() {
    let (hosts, refused, warnings) =
        read("Interface ID,IPv6 address,Lease time\n1001.0,2001:db8::9,1h\nTotal,,1h\n```,,\n");
    assert!(
        hosts.len() == 1 && refused.len() == 2 && refused[0].contains("a total"),
        "{refused:?}"
    );
    assert!(
        warnings
            .iter()
            .any(|warning| warning.contains("`1001.0` may be a number")),
        "{warnings:?}"
    );
}

#[test]
fn accents_and_lifetimes_are_read_in_each_of_their_forms() {
    for row in ["Büro,1h", "Bu\u{308}ro,3600", "buro,3600.0"] {
        let (hosts, ..) = read(format!("name,lease time,mac\n{row},525400000001"));
        assert_eq!(
            (hosts[0].name.as_str(), hosts[0].valid_lifetime_secs),
            ("buro", 3600)
        );
    }
}

#[test]
fn addresses_under_an_unknown_title_are_not_dropped() {
    let (hosts, refused, _) = read("name,mac,Feste IP\na,525400000001,2001:db8::9\n");
    assert!(
        hosts.is_empty()
            && refused[0].starts_with("2: ignored column `Feste IP` contains an IPv6 address"),
        "{refused:?}"
    );
    for title in ["Feste IPv6", "Server IP", "Routed subnet"] {
        assert_eq!(
            read(format!("mac,IP,{title}\n525400000001,,2001:db8::9\n"))
                .1
                .len(),
            1,
            "{title}"
        );
    }
    assert_eq!(read("mac,Server IP\n525400000001,2001:db8::9\n").1.len(), 1);
    let with_subnet =
        "mac,address,Subnet\n525400000001,2001:db8::9,2001:db8::/64\n525400000002,,2001:db8::/64\n";
    assert_eq!(read(with_subnet).0.len(), 2);
    assert_eq!(
        read("name,mac,address,gateway\na,525400000001,2001:db8::9,2001:db8::1\n")
            .0
            .len(),
        1
    );
}

#[test]
fn warns_when_stray_quotes_join_rows() {
    let warns = |rows: &str| {
        format!("{:?}", read(format!("name,mac,notes\n{rows}")).2)
            .contains("join 2 lines into one row")
    };
    assert!(warns("a,525400000001,\"27 inch\nb,525400000002,24\"\n"));
    assert!(!warns("a,525400000001,\"first floor,\nleft\"\n"));
}

#[test]
fn unit_in_column_title_is_applied() {
    let table = |title: &str, cell: &str| read(format!("mac,{title}\n525400000001,{cell}\n"));
    for (title, cell, secs) in [
        ("Lease time (hours)", "24", 86_400),
        ("valid_lifetime (in days)", "7", 604_800),
        ("valid lifetime [min]", "720", 43_200),
        ("Lease time (valid)", "600", 600),
        ("Lease time (s)", "600", 600),
        ("Lease time (hours)", "90m", 5400),
    ] {
        assert_eq!(table(title, cell).0[0].valid_lifetime_secs, secs, "{title}");
    }
    for title in [
        "Lease time (Stunden)",
        "Lease time (weeks)",
        "Lease time (max 30 days)",
    ] {
        assert!(
            table(title, "24").1[0].contains("unknown unit for 24"),
            "{title}"
        );
    }
    assert_eq!(
        table("Interface ID (hex)", "0a:0b").0[0].interface_id,
        [10, 11]
    );
    assert_eq!(
        table("Remote ID (hex)", "9:0a0b").0[0].remote_id,
        [0, 0, 0, 9, 10, 11]
    );
    for (title, cell) in [
        ("Remote ID (hex)", "00:00:00:09:0a:0d"),
        ("Interface ID (text)", "0x10"),
        ("Interface ID (base64)", "YWJj"),
        ("Lease time (preferred)", "1h"),
    ] {
        assert!(
            table(title, cell).1[0].starts_with(&format!("2: column `{title}`: ")),
            "{title}"
        );
    }
}

#[test]
fn warns_about_host_above_header() {
    let (hosts, _, warnings) = read("Printers 2026,\na,525400000001\nname,mac\nz,525400000002\n");
    assert_eq!((hosts.len(), warnings.len()), (1, 1));
    assert!(
        warnings[0].contains("ignoring line 2 above the header"),
        "{warnings:?}"
    );
}

/// Imports a valid file on a network with two links. Returns each host's non-empty cells, and the warnings.
fn imported(text: &str) -> (Vec<String>, String) {
    let network =
        "link = [{ name = 'a', prefixes = ['fd00:a::/64'] }, { name = 'b', prefixes = ['fd00:b::/64'] }]
        pool = [{ name = 'p', link = 'a', addresses = 'fd00:a::1000/116' }]
        relationship = [{ name = 'r', primary = 'fe-a', pools = ['p'] }]";
    let network = NetworkConfig::check_text("n", network)
        .unwrap()
        .config
        .network;
    let mut reader = HostReader::new(text, false).unwrap();
    let mut notation = HostNotation::new(&[]);
    reader.set_network(&network);
    let mut hosts = Vec::new();
    for (row, error) in in_file_order(reader.all_rows(&mut notation)) {
        assert_eq!(error, None, "line {:?}", row.line);
        hosts.push(
            Vec::from_iter(cells(&notation, *row.host).join(" ").split_whitespace()).join(" "),
        );
    }
    (
        hosts,
        reader.warnings().iter().map(ToString::to_string).collect(),
    )
}

#[test]
fn phpipam_device_is_the_switch_and_other_rows_are_skipped() {
    let (hosts, warnings) = imported(
        "Office\nfd00:a::/64\n\nip address,ip state,hostname,mac,device,port,custom_DUID
        fd00:a::1,Used,gateway,,sw1,1,
        fd00:a::2,Offline,My_PC,525400000002,sw1,2,
        192.0.2.2,Used,My_PC,525400000002,sw1,2,
        fd00:a::3,,,,sw1,3,000903",
    );
    assert_eq!(
        hosts,
        [
            "my-pc 52:54:00:00:00:02 fd00:a::2 My-PC",
            "host-000903 00:09:03 fd00:a::3"
        ]
    );
    assert!(
        warnings.contains("5: warning: skipping") && warnings.contains("7: warning: skipping"),
        "{warnings}"
    );
}

#[test]
fn infoblox_rows_use_the_header_of_their_type() {
    let (hosts, _) = imported(
        "header-fixedaddress,ip_address*,mac_address*,name
        header-hostrecord,fqdn*,disabled
        Header-IPv6FixedAddress,address_type,parent,ip_address,ipv6_prefix,ipv6_prefix_bits,duid*,name,disabled
        header-ipv6hostaddress,parent*,address*,duid,configure_for_dhcp,domain_name_servers
        fixedaddress,192.0.2.1,525400000001,v4
        IPv6FixedAddress,PREFIX,fd00:b::/64,,fd00:f::,56,000901,cpe,False
        ipv6fixedaddress,ADDRESS,,fd00:b::1,,,000901,cpe,False
        ipv6fixedaddress,ADDRESS,,fd00:b::2,,,000902,old,TRUE
        ipv6hostaddress,nas.example,fd00:a::3,000903,True,fd00::53
        ipv6hostaddress,static.example,fd00:a::4,000904,False
        ipv6hostaddress,off.example,fd00:a::5,000905,True
        hostrecord,off.example,True
        header-ipv6fixedaddress,name,match_option,duid,mac_address,ip_address
        ipv6fixedaddress,tv,MAC_ADDRESS,000906,525400000006,fd00:a::6",
    );
    assert_eq!(
        hosts,
        [
            "cpe b 00:09:01 fd00:b::1 fd00:f::/56",
            "nas.example 00:09:03 fd00:a::3 nas.example { dns_servers = [\"fd00::53\"] }",
            "tv 52:54:00:00:00:06 fd00:a::6"
        ]
    );
}

#[test]
fn dynamic_leases_do_not_become_reservations() {
    let (hosts, _) = imported(
        "IP Address,Name,DUID,Status,Type,Usage
        fd00:a::1,a,000901,Used,IPv6 Fixed Address,DHCP
        fd00:a::2,b,000902,Used,Lease,DHCP",
    );
    assert_eq!(hosts, ["a 00:09:01 fd00:a::1"]);
}

#[test]
fn netbox_addresses_are_merged_per_client_and_link() {
    let (hosts, _) = imported(
        "IP Address,VRF,Status,Parent,DNS Name,cf_duid
        fd00:a::1/64,,Active,web,,000901
        fd00:b::1/64,,DHCP,web,,000901
        fd00:a::2/64,,Active,web,,000901
        fd00:a::3/64,,Deprecated,web,,000901",
    );
    assert_eq!(
        hosts,
        [
            "web 00:09:01 fd00:a::1 fd00:a::2",
            "web-47713d8c0c184dec 00:09:01 fd00:b::1"
        ]
    );
    let (hosts, _) = imported(
        "Name,Device,Enabled,MAC Address,IP Addresses
        eth0,web,True,525400000001,\"192.0.2.1/24,fd00:a::1/64,fe80::1/64\"
        eth1,web,False,525400000002,fd00:a::2/64
        eth2,web,True,525400000003,",
    );
    assert_eq!(hosts, ["web-eth0 52:54:00:00:00:01 fd00:a::1"]);
    assert!(read("mac,address\n525400000001,fd00:f::/56").1[0].contains("use `prefixes`"));
}

#[test]
fn windows_prefix_is_the_scope_and_each_iaid_is_a_host() {
    let (hosts, _) = imported(
        "#TYPE Microsoft.Management.Infrastructure.CimInstance
        IPAddress,Prefix,AddressState,ClientDuid,Iaid,Name,PSComputerName
        fd00:a::1,fd00:a::,ActiveReservation,00-09-01,7,PC.example,dhcp1
        fd00:a::2,fd00:a::,InactiveReservation,00-09-01,8,,dhcp1",
    );
    assert_eq!(
        hosts,
        [
            "pc.example 00:09:01 fd00:a::1 PC.example 7",
            "host-000901-8 00:09:01 fd00:a::2 8"
        ]
    );
}

#[test]
fn ambiguous_titles_are_reported_as_guesses() {
    let (hosts, warnings) = imported("Device,DUID,IP,Prefix\ncpe,000901,fd00:a::1,fd00:f::/56");
    assert_eq!(hosts, ["cpe 00:09:01 fd00:a::1 fd00:f::/56"]);
    assert!(
        warnings.contains("`Device` means `name`") && warnings.contains("`Prefix` means"),
        "{warnings}"
    );
    assert_eq!(imported("name,mac,address\na,525400000001,fd00:a::1").1, "");
}

#[test]
fn oversized_rows_and_titles_are_refused_briefly() {
    let commas = ",".repeat(17 << 20);
    let (hosts, refused, warnings) = read(format!(
        "mac,\"\u{1b}\n{}\"\n525400000001\n{commas}\n525400000002",
        "x".repeat(9999)
    ));
    assert!(hosts.len() == 1 && refused.len() == 1 && refused[0].starts_with("4: the row exceeds"));
    assert!(warnings[0].len() < 200 && !warnings[0].contains(char::is_control));
    assert!(HostReader::new(&format!("mac{commas}"), false).is_err());
}

fn in_file_order(mut rows: Vec<(row::Row, Option<String>)>) -> Vec<(row::Row, Option<String>)> {
    rows.sort_by_key(|(row, _)| row.line);
    rows
}

#[test]
fn detects_ports_that_became_dates() {
    let warns = |port: &str| {
        let warnings = read(format!("Interface ID,IPv6 address\n{port},2001:db8::9\n")).2;
        warnings
            .iter()
            .any(|warning| warning.contains("turned into a date"))
    };

    for date in [
        "2-Jan",
        "Jan-48",
        "02. Okt",
        "2-Jan-03",
        "1/2/2003",
        "2027-01-02",
        "02.01.2027",
    ] {
        assert!(warns(date), "{date}");
    }
    for port in [
        "1/2",
        "1/2/3",
        "1/1/1/2001",
        "ge-0/0/2",
        "eth-1",
        "marketing-2",
    ] {
        assert!(!warns(port), "{port}");
    }
}
