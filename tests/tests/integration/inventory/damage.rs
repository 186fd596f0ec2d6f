//! Property: whichever way an inventory file is damaged, a host that it still names is not removed.

use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use crate::http::site::Site;

/// So few that the limit on removals protects none of them.
const MACHINES: usize = 5;

/// The header and a row of each format.
const FORMATS: [(&str, &str); 8] = [
    ("name,mac,addresses,description", "$name,$mac,$ip,room 1"),
    ("mac,addresses,name,notes", "$mac,$ip,$name,rack"),
    ("name,interface_id,addresses,notes", "$name,$mac,$ip,line"),
    (
        "Name,Device,Enabled,MAC Address,IP Addresses",
        "eth0,$name,True,$mac,$ip/64",
    ),
    (
        "ip address,ip state,hostname,mac,note",
        "$ip,Used,$name,$mac,desk",
    ),
    (
        "IPAddress,ClientDuid,Iaid,Name",
        r#""$ip","00:03:00:01:$mac","7","$name""#,
    ),
    (
        "header-ipv6fixedaddress,ip_address,duid,name,comment",
        "ipv6fixedaddress,$ip,00:03:00:01:$mac,$name,lab",
    ),
    ("", r#"{"name":"$name","mac":"$mac","addresses":["$ip"]}"#),
];

/// A machine's name, hardware address and IPv6 address.
fn machine(number: usize) -> [String; 3] {
    [
        format!(
            "{}-pc",
            ["alpha", "kiosk", "lobby", "store", "yard"][number]
        ),
        format!("52:54:00:ab:c{number}:0{number}"),
        format!("2001:db8:1::7{number}{number}"),
    ]
}

fn inventory((header, row): (&str, &str)) -> String {
    let mut lines = vec![header.to_owned()];
    for [name, mac, ip] in (0..MACHINES).map(machine) {
        lines.push(
            row.replace("$name", &name)
                .replace("$mac", &mac)
                .replace("$ip", &ip),
        );
    }
    lines.join("\n") + "\n"
}

fn damage_line(line: &mut String, column: usize, rng: &mut SmallRng) {
    let mut cells = Vec::from_iter(line.split(','));
    let column = column % cells.len();
    match rng.random_range(0..6) {
        0 => cells.insert(column, ""),
        1 => cells.truncate(column),
        2 => cells.swap(0, column),
        3 => cells[column] = "",
        _ => cells[column] = ["\"", "#N/A", "-", "?"].choose(rng).unwrap(),
    }
    *line = cells.join(",");
}

fn damage(text: &str, rng: &mut SmallRng) -> String {
    let mut lines = Vec::from_iter(text.split('\n').map(str::to_owned));
    let at = rng.random_range(0..lines.len());
    let other = rng.random_range(0..lines.len());
    let column = rng.random_range(0..60);
    let (head, tail) = text.split_at(rng.random_range(0..=text.len()));
    match rng.random_range(0..15) {
        0 => return head.to_owned(),
        1 => return head.to_owned() + tail.get(column..).unwrap_or_default(),
        2 => return [head, tail].join(["\"", "\n", ",", "\0", " "].choose(rng).unwrap()),
        3 => return head.to_owned() + &tail.replacen('\n', "", 1),
        4 => return head.to_owned() + &tail.replacen("}\n{", ",", 1),
        5 => lines.sort(),
        6 => lines.shuffle(rng),
        7 => lines[at].insert(0, '#'),
        8 => lines[at] = lines[at].replace(',', [";", "\t", " "].choose(rng).unwrap()),
        // A second export follows, with one more column or from another tool.
        9 => lines.insert(at, format!("{},classes", lines[0])),
        10 => lines.insert(at, FORMATS.choose(rng).unwrap().0.to_owned()),
        // Ditto marks.
        11 => {
            for at in [at, other] {
                if let Some((start, _)) = lines[at].rsplit_once(',') {
                    lines[at] = format!("{start},\"");
                }
            }
        }
        12 => lines[at].clear(),
        _ => damage_line(&mut lines[at], column, rng),
    }
    lines.join("\n")
}

/// `LEASEHOLD_INVENTORY_SEEDS=100..2000` tries other damage.
#[test]
#[ignore = "suite: failures"]
fn a_host_that_a_damaged_file_still_names_is_not_removed() {
    let seeds = std::env::var("LEASEHOLD_INVENTORY_SEEDS").unwrap_or("0..25".to_owned());
    let (first, end) = seeds.split_once("..").expect("FIRST..END");
    let site = Site::start_with(1, |_| {});
    let operator = site.client("operator");
    let sync = |text: &str| operator.send("POST", "/v1/hosts?sync=ipam", "text/csv", text);

    let mut failures = Vec::new();
    for (stream, format) in (0..).zip(FORMATS) {
        let whole = inventory(format);
        for seed in first.parse::<u64>().unwrap()..end.parse().unwrap() {
            sync(&whole).expect(200);

            let mut rng = SmallRng::seed_from_u64(seed * 100 + stream);
            let mut text = whole.clone();
            for _ in 0..rng.random_range(1..=3) {
                text = damage(&text, &mut rng);
            }
            let response = sync(&text);
            assert!(response.status < 500, "seed {seed}: {}", response.text());

            // Damage can amount to a valid edit of one field, so a host may remain under any of the three.
            let stored = operator.get("/v1/hosts").expect(200).to_string();
            for marks in (0..MACHINES).map(machine) {
                let is_in = |text: &str| marks.iter().any(|mark| text.contains(mark));
                if is_in(&text) && !is_in(&stored) {
                    failures.push(format!("seed {seed} removed {}:\n{text}", marks[0]));
                }
            }
        }

        // Never removing anything would also have the property.
        sync(&whole).expect(200);
        let (shorter, _) = whole.trim_end().rsplit_once('\n').unwrap();
        assert_eq!(sync(&format!("{shorter}\n")).expect(200)["removed"], 1);
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
