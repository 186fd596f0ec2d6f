//! Tests that lease files are interpreted the way Kea and dhcpd interpret them.

use super::*;
use crate::import::lease_set::Lease;

const HEADER: &str = "address,duid,valid_lifetime,expire,subnet_id,pref_lifetime,lease_type,iaid,prefix_len,fqdn_fwd,\
                      fqdn_rev,hostname,hwaddr,state,user_context,hwtype,hwaddr_source\n";

fn read(files: &[(&str, &[u8])]) -> Result<LeaseSet, String> {
    let dir = tempfile::tempdir().unwrap();
    for (name, bytes) in files.iter() {
        std::fs::write(dir.path().join(name), bytes).unwrap();
    }
    read_leases(&dir.path().join(files[0].0), false)
}

/// The leases that would be sent to the store at Unix time 1000.
fn sent(set: &LeaseSet) -> Vec<String> {
    let line = |(_, lease): &(Location, Lease)| {
        let sent = lease.to_wire(1000).filter(|sent| sent.left_secs > 0)?;
        let declined = if sent.declined { " declined" } else { "" };
        Some(format!(
            "{} {} {} {}{declined}",
            lease.prefix,
            hex(&sent.duid),
            sent.iaid,
            sent.left_secs
        ))
    };
    set.leases.values().filter_map(line).collect()
}

fn row(address: &str, client: u8, valid: u32, state: u8) -> String {
    format!(
        "{address},00:03:{client:02x},{valid},1600,1,300,0,7,128,0,0,\"pc,,{state},{{ \"a\": 1&#x2c \"b\": 2 }},,\n"
    )
}

#[test]
fn later_rows_and_later_files_replace_earlier_ones() {
    let oldest = HEADER.to_owned()
        + &row("::1", 1, 900, 0)
        + &row("::2", 1, 900, 0)
        + &row("::3", 1, 900, 0);
    let older = HEADER.to_owned() + &row("::1", 2, 900, 0) + &row("::2", 1, 0, 0);
    let newest = HEADER.to_owned()
        + &row("::3", 1, 900, 2)
        + "::4,00,900,1600,1,0,0,0,128,0,0,,,1,,,\n"
        + "2001:db8::,00:03:05,4294967295,1,1,9,2,4294967295,56,0,0,,,0,,,\n"
        + "::6,00:03:06,900,999,1,9,0,1,128,0,0,,,0,,,\n::7,00:03:07,90";
    let mut files = vec![
        ("l.csv", newest.as_bytes()),
        ("l.csv.1", older.as_bytes()),
        ("l.csv.2", oldest.as_bytes()),
    ];
    let set = read(&files).unwrap();
    assert_eq!(
        sent(&set),
        [
            "::1 000302 7 600",
            "::4 000000 0 600 declined",
            "2001:db8::/56 000305 4294967295 4294967295"
        ]
    );
    assert!(
        matches!(&set.errors[..], [((2, 6), reason)] if reason.contains("truncated")),
        "{:?}",
        set.errors
    );
    files.push(("l.csv.completed", HEADER.as_bytes()));
    assert_eq!(
        sent(&read(&files).unwrap()).len(),
        2,
        ".completed supersedes .1 and .2"
    );
}

#[test]
fn accepts_spreadsheet_exports_but_rejects_rounded_numbers() {
    let plain = HEADER.to_owned() + &row("::1", 1, 900, 0);
    let utf_16: Vec<u8> = format!("\u{feff}{}", plain.replace(',', "\t"))
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let german = format!(
        "\u{feff}sep=;\r\n{};;;\r\n",
        plain.replace(',', ";").replace('\n', "\r\n")
    );
    let quoted = format!(
        "\"{}\"",
        plain
            .trim_end()
            .replace(',', "\",\"")
            .replace('\n', "\"\n\"")
    );
    for bytes in [&utf_16[..], german.as_bytes(), quoted.as_bytes()] {
        assert_eq!(
            sent(&read(&[("l.csv", bytes)]).unwrap()),
            ["::1 000301 7 600"]
        );
    }
    assert_eq!(
        read(&[("l.csv", plain.replace("1600", "1.6E+03").as_bytes())])
            .unwrap()
            .errors
            .len(),
        1
    );
    assert!(
        read(&[("l.csv", b"address,hwaddr,client_id\n")])
            .unwrap_err()
            .contains("missing column `duid`")
    );
}

#[test]
fn dhcpd_iaid_uses_authoring_byte_order() {
    let text = r#"# The format of this file is documented in the dhcpd.leases(5) manual page.
authoring-byte-order little-endian;
server-duid "\000\001\000\001a\"\\";
ia-na "\002\001\000\000\000\003#" {
  cltt 4 1970/01/01 00:10:00;
  iaaddr ::1 { binding state active; preferred-life 375; max-life 600; ends 4 1970/01/01 00:20:00; set x = "};"; }
  iaaddr ::2 { binding state active; preferred-life 375; max-life 600; ends never; }
}
ia-pd 02:01:00:00:00:03:09 {
  iaprefix 2001:db8::/56 { binding state active; preferred-life 1; max-life 600; ends epoch 1100; # Thu
    on expiry { log("x"); } }
}
ia-na "\002\001\000\000\000\003#" { iaaddr ::2 { binding state released; preferred-life 1; max-life 1; ends never; } }
ia-na 02:01:00:00:00:03:08 { iaaddr ::1 { binding state released; preferred-life 1; max-life 1; ends never; } }
ia-na "\002\001\000\000\000\003\005" { iaaddr ::3 { binding sta"#;
    let set = read(&[("dhcpd6.leases", text.as_bytes())]).unwrap();
    assert_eq!(
        sent(&set),
        ["::1 000323 258 200", "2001:db8::/56 000309 258 100"]
    );
    assert_eq!(
        (set.server_duid.as_deref(), set.errors.len()),
        (Some(&b"\0\x01\0\x01a\"\\"[..]), 1)
    );
    assert_eq!(
        sent(
            &read(&[(
                "l",
                format!("Leases, March\n# authoring-byte-order entry\n{text}").as_bytes()
            )])
            .unwrap()
        ),
        sent(&set)
    );
    let big = read(&[("l", text.replace("little", "big").as_bytes())]).unwrap();
    assert_eq!(sent(&big)[0], "::1 000323 33619968 200");
}

#[test]
fn empty_file_is_an_error_unless_kea_lfc_files_have_the_leases() {
    for empty in ["", "\u{feff}", " \r\n,,\n", "# The format of this file\n"] {
        assert!(
            read(&[("l", empty.as_bytes()), ("l.1", b"")])
                .unwrap_err()
                .contains("the file is empty")
        );
    }
    let earlier = HEADER.to_owned() + &row("::1", 1, 900, 0);
    assert_eq!(
        read(&[("l", b""), ("l.2", earlier.as_bytes())])
            .unwrap()
            .leases
            .len(),
        1
    );
    assert!(read(&[("l", HEADER.as_bytes())]).is_ok());
}

#[test]
fn title_rows_are_skipped_but_leases_above_the_header_are_not() {
    let lease = row("::1", 1, 900, 0);
    let below = |title: &str| read(&[("l", format!("{title}\n{HEADER}{lease}").as_bytes())]);
    for title in [
        "Leases; March,,\n\naddress",
        "lease export",
        "[site 1]",
        "/var/lib/kea/kea-leases6.csv",
    ] {
        let set = below(title).unwrap();
        assert_eq!((set.leases.len(), set.error_count), (1, 0), "{title}");
    }
    assert!(
        below(&lease)
            .unwrap_err()
            .contains(":1: found a lease above the header")
    );
}

#[test]
fn many_bad_rows_are_counted_but_not_kept() {
    let set = read(&[("l", (HEADER.to_owned() + &"x\n".repeat(10_005)).as_bytes())]).unwrap();
    assert_eq!(
        (set.errors.len(), set.error_count),
        (output::LISTED_MAX, 10_005)
    );
}

#[test]
fn huge_list_in_a_kea_configuration_is_refused() {
    let text = format!("{{\"Dhcp6\": {{\"x\": [{}]}}}}", "1,".repeat(100_001));
    assert!(
        read(&[("kea.conf", text.as_bytes())])
            .unwrap_err()
            .contains(":1: the list or object exceeds")
    );
}

fn read_with_context(context: &str) -> Lease {
    let text = format!(
        "{HEADER}::1,00:03:01,900,1600,4,300,0,7,128,0,0,,,0,{},,\n",
        context.replace(',', "&#x2c")
    );
    let mut set = read(&[("l.csv", text.as_bytes())]).unwrap();
    set.leases.remove(&1).unwrap().1
}

#[test]
fn relay_data_becomes_a_chain_of_relay_forwards() {
    let context = r#"{ "own": "", "ISC": { "relay-info": [ { "hop": 1, "link": "::1", "peer": "::2" }, { "hop": 0, "link": "::", "peer": "::3", "options": "0x00120001AB" } ] } }"#;
    let chain = format!(
        "0c01{:032x}{:032x}000900270c00{:032x}{:032x}00120001ab",
        1, 2, 0, 3
    );

    let of_kea_2 = context.replace("relay-info", "relays");
    let quoted = format!("\"{}\"", context.replace('"', "\"\""));
    for context in [context, &of_kea_2, &quoted] {
        let sent = read_with_context(context).to_wire(1000).unwrap();
        let relay = sent.relay.unwrap();
        assert_eq!(hex(&relay.relay_chain), chain);
        assert_eq!(relay.peer_address, 3u128.to_be_bytes());
        assert_eq!(sent.link, "subnet-4");
    }
}

#[test]
fn a_lease_is_kept_if_its_relay_data_is_unusable() {
    for options in ["0x00120009AB", "0x00", "zz", "\"", &"00120000".repeat(600)] {
        let lease = read_with_context(&format!(
            r#"{{ "ISC": {{ "relay-info": [ {{ "link": "::", "peer": "::3", "options": "{options}" }} ] }} }}"#
        ));
        assert!(
            lease.relay.is_none() && lease.has_unreadable_relay,
            "{options}"
        );
    }
    assert!(
        !read_with_context(r#"{ "ISC": { "client-classes": ["relayed"] } }"#).has_unreadable_relay
    );
}
