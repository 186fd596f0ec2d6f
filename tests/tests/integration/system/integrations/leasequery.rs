//! Leasequery with scapy as the requestor, and Active Leasequery across failovers.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};
use std::net::{Ipv6Addr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use leasehold_tests::dhcp::{Message, Opt, Parsed, code, kind, option, read_lease, read_options};
use leasehold_tests::interop::{Deployment, ExtraConfig};
use leasehold_tests::netns::{Lab, Node, Side, in_lab, wait_until};

use super::clients::Clients;
use super::{TIMEOUT, cluster, expand_lab_dir, file};

pub(super) fn leasequery_config(extra: &str) -> ExtraConfig {
    let frontend = format!("[leasequery]\nallow = [\"2001:db8:1::9\"]\nbulk = true\n{extra}");
    ExtraConfig {
        frontend,
        ..ExtraConfig::default()
    }
}

/// Waits until the store has an address and a prefix for each client, and no other lease.
fn wait_for_store(cluster: &Deployment<'_>, clients: usize) -> Result<()> {
    wait_until("the store to have all leases", TIMEOUT, || {
        Ok(cluster
            .active_leases()
            .is_ok_and(|active| active.len() == 2 * clients)
            .then_some(()))
    })
}

/// Runs the named checks of `requestor.py` against the frontend that did not assign the leases.
fn query_survivor(lab: &Lab, config: &str, checks: &str) -> Result<()> {
    let mut cluster = cluster(lab, leasequery_config(config))?;
    let mut clients = Clients::new(lab)?;
    clients.add(0..30)?;
    clients.link_address = "2001:db8:1::9".parse()?;
    clients.add(8..9)?;
    wait_for_store(&cluster, 31)?;

    cluster.kill_node(Node::Frontend(Side::A))?;
    lab.run(
        Node::Relay,
        &[
            "ip",
            "address",
            "add",
            "2001:db8:1::bad/64",
            "dev",
            "up0",
            "nodad",
        ],
    )?;

    let client = &clients.all[&7];
    let [address, prefix] = [client.address, client.prefix].map(|lease| lease.unwrap().to_string());
    let script = file(lab, "requestor.py", include_str!("requestor.py"))?;
    let certificates = expand_lab_dir(lab, "$LAB/leasehold/certs");
    let program = leasehold_tests::cluster::binary().display().to_string();
    print!(
        "{}",
        lab.run(
            Node::Relay,
            &[
                "/usr/bin/python3",
                &script,
                checks,
                &address,
                &prefix,
                &certificates,
                &program
            ]
        )?
    );

    wait_for_store(&cluster, 31)
}

// Covers LQ-02, LQ-04, LQ-05, LQ-06, LQ-07, LQ-08, LQ-09, LQ-10, LQ-11, LQ-15, LQ-16.
#[test]
#[ignore = "suite: interop"]
fn single_and_bulk_queries_from_scapy_are_answered() -> Result<()> {
    in_lab("leasequeries from scapy", |lab| {
        query_survivor(lab, "", "plain")
    })
}

// Covers LQ-12, LQ-14.
#[test]
#[ignore = "suite: interop"]
fn an_active_leasequery_needs_tls_and_a_certificate() -> Result<()> {
    let tls = "ca = \"certs/ca.pem\"\ncert = \"certs/frontend-fe-b.pem\"\nkey = \"certs/frontend-fe-b.key\"\n\
               crl = \"certs/crl.pem\"";
    in_lab("leasequeries over TLS", |lab| {
        query_survivor(
            lab,
            &format!("active = true\n[leasequery.tls]\n{tls}"),
            "tls",
        )
    })
}

// Covers LQ-08.
#[test]
#[ignore = "suite: interop"]
fn stalled_requestors_do_not_block_others() -> Result<()> {
    in_lab("bulk requestors that do not read", |lab| {
        let cluster = cluster(lab, leasequery_config(""))?;
        let mut clients = Clients::new(lab)?;
        clients.add(0..3000)?;
        wait_for_store(&cluster, 3000)?;

        let query = [
            &[4][..],
            &lab.relay_link_address().octets(),
            &option(code::ORO, [0, 47]),
        ]
        .concat();
        let message = new_query(kind::LEASEQUERY).option(code::LQ_QUERY, query);
        let send_queries = |times| send_over_tcp(lab, Side::A, &message, times);
        let stalled = (0..8)
            .map(|_| send_queries(20))
            .collect::<Result<Vec<_>>>()?;

        // The buffers are full once each has received data and none has grown for a second.
        let mut buffer = vec![0; 1 << 24];
        let mut seen = Vec::new();
        let mut since = Instant::now();
        wait_until("the buffers of the requestors to fill", TIMEOUT, || {
            let unread = stalled
                .iter()
                .map(|stream| stream.peek(&mut buffer))
                .collect::<Result<Vec<_>, _>>()?;
            if unread != seen {
                seen = unread;
                since = Instant::now();
            }
            Ok((since.elapsed() > Duration::from_secs(1)).then_some(()))
        })?;

        let mut stream = send_queries(1)?;
        let mut requestor = Requestor::default();
        while requestor.received.len() < 6000 {
            requestor.read(&mut stream)?;
        }
        Ok(())
    })
}

// Covers LQ-03, LQ-13.
#[test]
#[ignore = "suite: interop"]
fn a_selected_link_is_found_and_its_clients_are_reported_whole() -> Result<()> {
    in_lab("leasequery for a selected link", |lab| {
        let cluster = cluster(lab, leasequery_config("active = true\ninsecure = true"))?;
        let network = std::fs::read_to_string(lab.dir().join("leasehold/network.toml"))?;
        let prefixes = "prefixes = [\"2001:db8:2::/64\"]";
        cluster.apply(&network.replace(
            prefixes,
            &format!("{prefixes}\nselect = [{{ remote_id = '9:port1' }}]"),
        ))?;
        let link_address: Ipv6Addr = "2001:db8:fe::1".parse()?;
        let query = [&[4][..], &link_address.octets()].concat();
        let ask = |kind| {
            send_over_tcp(
                lab,
                Side::A,
                &new_query(kind).option(code::LQ_QUERY, &query),
                1,
            )
        };
        let next = |stream: &mut TcpStream| {
            let mut requestor = Requestor::default();
            requestor
                .read(stream)
                .map(|()| requestor.received.into_keys().collect::<Vec<_>>())
        };
        assert!(
            next(&mut ask(kind::LEASEQUERY)?)
                .unwrap_err()
                .to_string()
                .contains("no such link")
        );
        let mut active = ask(kind::ACTIVE_LEASEQUERY)?;
        assert_eq!(next(&mut active)?, []);
        let mut clients = Clients::new(lab)?;
        clients.link_address = link_address;
        clients.relay_to(&[Side::A]);
        clients.add(1..2)?;
        let [address, prefix] =
            [clients.all[&1].address, clients.all[&1].prefix].map(Option::unwrap);
        assert_eq!(next(&mut active)?, [(address, false), (prefix, false)]);
        assert_eq!(
            next(&mut ask(kind::LEASEQUERY)?)?,
            [(address, false), (prefix, false)]
        );
        clients.all.get_mut(&1).unwrap().prefix = None;
        clients.release(1..2)?;
        assert_eq!(next(&mut active)?, [(address, true), (prefix, false)]);
        Ok(())
    })
}

fn new_query(kind: u8) -> Message {
    Message::new(kind, 1).option(code::CLIENT_ID, b"\0\x03\0\x01asking")
}

fn send_over_tcp(lab: &Lab, side: Side, message: &Message, times: usize) -> Result<TcpStream> {
    let server = (lab.near_address(side), 547);
    let mut stream = lab.inside(Node::Relay, || TcpStream::connect(server))??;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let length = u16::try_from(message.bytes().len())?;
    stream.write_all(
        &[&length.to_be_bytes(), message.bytes()]
            .concat()
            .repeat(times),
    )?;
    Ok(stream)
}

/// A requestor that resumes from its last base time.
#[derive(Default)]
struct Requestor {
    base_time: Option<Vec<u8>>,
    /// How often each address or prefix was reported as assigned (`false`) or ended (`true`).
    received: BTreeMap<(Ipv6Addr, bool), usize>,
}

impl Requestor {
    fn connect(&mut self, lab: &Lab, side: Side) -> Result<TcpStream> {
        let mut message = new_query(kind::ACTIVE_LEASEQUERY).oro(&[code::LQ_BASE_TIME]);
        if let Some(time) = &self.base_time {
            message = message.option(code::LQ_START_TIME, time);
        }
        let mut stream = send_over_tcp(lab, side, &message, 1)?;
        self.read(&mut stream).map(|()| stream)
    }

    fn read(&mut self, stream: &mut TcpStream) -> Result<()> {
        let mut len = [0; 2];
        stream.read_exact(&mut len)?;
        let mut message = vec![0; u16::from_be_bytes(len).into()];
        stream.read_exact(&mut message)?;
        for Opt { code, data } in Parsed::from_server(&message)?.options {
            match code {
                code::STATUS_CODE => {
                    ensure!(data[1] == 13, "status {}", String::from_utf8_lossy(&data))
                }
                code::CLIENT_DATA => self.count(&data)?,
                code::LQ_BASE_TIME => self.base_time = Some(data),
                _ => {}
            }
        }
        Ok(())
    }

    fn count(&mut self, client_data: &[u8]) -> Result<()> {
        for option in read_options(client_data)? {
            if matches!(option.code, code::IA_ADDR | code::IA_PREFIX) {
                let lease = read_lease(&option)?;
                *self
                    .received
                    .entry((lease.prefix.address, lease.valid_secs == 0))
                    .or_default() += 1;
            }
        }
        Ok(())
    }
}

/// The addresses and prefixes that a bulk leasequery by link-address returns.
pub(super) fn leases_on_link(lab: &Lab, link_address: Ipv6Addr) -> Result<BTreeSet<Ipv6Addr>> {
    const BY_LINK_ADDRESS: u8 = 4;
    let query = [&[BY_LINK_ADDRESS][..], &link_address.octets()].concat();
    let message = new_query(kind::LEASEQUERY).option(code::LQ_QUERY, query);

    let mut stream = send_over_tcp(lab, Side::A, &message, 1)?;
    let mut requestor = Requestor::default();
    requestor.read(&mut stream)?;
    stream.set_read_timeout(Some(Duration::from_secs(3)))?;
    while requestor.read(&mut stream).is_ok() {}

    Ok(requestor
        .received
        .into_keys()
        .map(|(lease, _)| lease)
        .collect())
}

// Covers LQ-13, LQ-14.
#[test]
#[ignore = "suite: interop"]
fn an_active_leasequery_misses_and_repeats_nothing_through_ten_failovers() -> Result<()> {
    in_lab("an active leasequery through failovers", |lab| {
        let mut cluster = cluster(lab, leasequery_config("active = true\ninsecure = true"))?;
        let mut clients = Clients::new(lab)?;
        let mut requestor = Requestor::default();
        let mut expected = BTreeMap::new();

        let mut change = |cluster: &Deployment<'_>, first: u16, serving| {
            // A partner that takes over would answer these messages again and cause extra changes.
            clients.relay_to(&[serving]);
            clients.add(first..first + 40)?;
            wait_for_store(cluster, clients.all.len())?;
            for (number, client) in clients.all.range(first..) {
                for lease in client.address.into_iter().chain(client.prefix) {
                    // Each further Request, which a stalled disk can cause, renews the lease: a change of its own.
                    expected.insert((lease, false), client.requests);
                    if *number < first + 10 {
                        expected.insert((lease, true), 1);
                    }
                }
            }
            clients.release(first..first + 10)?;
            wait_for_store(cluster, clients.all.len())
        };

        let mut stream = requestor.connect(lab, Side::A)?;
        // The store cannot replay the second in which it was bootstrapped, so move the base time past it.
        change(&cluster, 0, Side::A)?;
        while requestor.received.len() < 100 {
            requestor.read(&mut stream)?;
        }

        for round in 1..=10 {
            let [dying, other] = if round % 2 == 1 {
                [Side::A, Side::B]
            } else {
                [Side::B, Side::A]
            };
            change(&cluster, round * 100, Side::A)?;
            if round % 3 == 1 {
                cluster.move_leader()?;
            }
            cluster.kill_node(Node::Frontend(dying))?;
            while requestor.read(&mut stream).is_ok() {}
            change(&cluster, round * 100 + 50, other)?;
            stream = requestor.connect(lab, other)?;
            cluster.run(Node::Frontend(dying))?;
            cluster.wait_serving(&[dying])?;
        }

        let started = Instant::now();
        stream.set_read_timeout(Some(Duration::from_secs(3)))?;
        while requestor.read(&mut stream).is_ok()
            || requestor.received.len() < expected.len() && started.elapsed() < TIMEOUT
        {}

        let missed = expected
            .keys()
            .filter(|change| !requestor.received.contains_key(change))
            .count();
        let mut duplicates = 0;
        for (change, count) in &requestor.received {
            duplicates += usize::from(count > expected.get(change).unwrap_or(&0));
        }
        println!(
            "active leasequery through ten failovers: {} changes, {missed} missed, {duplicates} duplicated",
            expected.len()
        );
        ensure!(
            (missed, duplicates) == (0, 0),
            "{missed} missed, {duplicates} duplicated"
        );
        Ok(())
    })
}
