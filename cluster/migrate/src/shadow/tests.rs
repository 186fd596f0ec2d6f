//! Tests the comparison, with a second twin acting as the live server.

use std::path::Path;

use super::capture::Datagram;
use super::pairs;
use super::*;

const NETWORK: &str = r#"
options = { dns_servers = ["2001:db8::53"] }
link = [{ name = "lan", prefixes = ["2001:db8::/64"] }]
pool = [{ name = "a", link = "lan", addresses = "2001:db8::/112", valid_lifetime = "1h", mclt = "1h" }]
relationship = [{ name = "r", primary = "fe-a", secondary = "fe-b", pools = ["a"], server_duid = "00:03:00:01:07" }]
"#;

fn shadow(network: &str) -> Shadow {
    let interface = Interface {
        index: 1,
        name: "eth0".into(),
        link: Some("lan".into()),
        relays: true,
    };
    Shadow::new(
        NetworkConfig::from_text(Path::new("n"), network)
            .unwrap()
            .to_wire(),
        &[],
        vec![interface],
    )
    .unwrap()
}

/// Runs Solicit, Request, Renew and Release for 50 clients. The shadow sees only message types of `from` and above.
fn differences(live: &str, ours: &str, from: u8) -> Vec<String> {
    let mut live = shadow(live);
    let mut shadow = shadow(ours);
    let mut at = Duration::ZERO;
    let client = "fe80::c".parse().unwrap();
    let server = "ff02::1:2".parse().unwrap();

    for number in 0..50 {
        let mut last: Option<Vec<u8>> = None;
        for kind in [1, 3, 5, 8] {
            let mut bytes = vec![
                kind, 0, kind, number, 0, 1, 0, 3, 0, 3, number, 0, 6, 0, 2, 0, 23,
            ];
            for code in [2, 3] {
                let data = last
                    .as_deref()
                    .and_then(|last| pairs::option(last, code))
                    .or((code == 3).then_some(&[0; 12]));
                if let Some(data) = data {
                    bytes.extend(
                        [
                            &code.to_be_bytes(),
                            &u16::try_from(data.len()).unwrap().to_be_bytes(),
                            data,
                        ]
                        .concat(),
                    );
                }
            }
            let packet = Packet {
                bytes: &bytes,
                source: client,
                source_port: 546,
                destination: server,
                interface_index: 1,
                link_layer: None,
            };
            at += Duration::from_millis(10);
            live.twin.advance_to(at);
            last = live.twin.handle(&packet, client).0;
            if kind < from {
                continue;
            }
            let captured = [
                (Some(bytes), client, server),
                (last.clone(), server, client),
            ];
            for (payload, source, destination) in captured {
                let Some(payload) = payload else { continue };
                shadow.handle(CaptureEvent::Datagram(Datagram {
                    link_layer: None,
                    at,
                    interface: 0,
                    source: (source, 547),
                    destination,
                    payload,
                }));
            }
        }
    }

    shadow.advance_to(at + Duration::from_secs(10));
    shadow
        .finish()
        .text()
        .lines()
        .map(|line| line.trim().split(" (first").next().unwrap().to_owned())
        .collect()
}

#[test]
fn identical_networks_match_despite_different_addresses() {
    assert_eq!(
        differences(NETWORK, NETWORK, 1),
        ["200 messages compared: 200 same, 0 different."]
    );
    assert_eq!(
        differences(NETWORK, NETWORK, 5),
        ["100 messages compared: 100 same, 0 different."]
    );
}

#[test]
fn each_difference_is_explained() {
    for (old, new, expected) in [
        (
            "::53",
            "::54",
            r#"50  solicit on lan: option 23 (dns_servers): live ["2001:db8::53"], Leasehold ["2001:db8::54"]: configured in [options]"#,
        ),
        (
            "mclt = \"1h\"",
            "mclt = \"10m\"",
            "the first lease is limited to the `mclt` of pool a",
        ),
        (
            "::/112",
            "::1:0/112",
            "the live server's is outside all pools and reservations; Leasehold's is from pool a",
        ),
        (
            "01:07",
            "01:08:09",
            "50  renew on lan: server DUID: live 0003000107, Leasehold 000300010809",
        ),
        (
            "link = [",
            "class = [{ name = \"c\", test = \"unknown\", drop = true }]\nlink = [",
            "the client is denied by policy; the client is in c",
        ),
    ] {
        let found = differences(NETWORK, &NETWORK.replace(old, new), 1);
        assert!(
            found.iter().any(|line| line.contains(expected)),
            "{found:#?}"
        );
    }
    assert_eq!(
        differences(NETWORK, &NETWORK.replace("01:07", "01:08:09"), 1).len(),
        5,
        "a different DUID must not affect other comparisons"
    );
    let silent = NETWORK.replace(
        "link = [",
        "class = [{ name = \"c\", test = \"pkt6.msgtype == 8\", drop = true }]\nlink = [",
    );
    assert!(
        differences(&silent, NETWORK, 1)[0]
            .starts_with("50  release on lan: answer: live none, Leasehold Reply")
    );
}
