//! Host reservations on real processes: during failures, with a disconnected frontend, and at scale.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use leasehold_load::message::ClientDuid;
use leasehold_load::{Plan, Run, Target};
use leasehold_proto::types::{Duid, Prefix};
use leasehold_tests::cluster::{LINK_ADDRESS, TIMEOUT, binary, servers, start_serving};
use leasehold_tests::interop::{Deployment, Setup};
use leasehold_tests::netns::{Lab, Node, Place, Side, in_lab, wait_until};
use leasehold_tests::released::{admin, json};

const A: Node = Node::Frontend(Side::A);
const B: Node = Node::Frontend(Side::B);
/// The printer is the first client of this run of the load generator.
const PRINTER: u32 = 7;

/// A pool of only sixteen addresses, so that other clients exhaust it.
fn network(autonomy: &str) -> Option<String> {
    Some(format!(
        r#"
link = [{{ name = "lan", prefixes = ["2001:db8:1::/64"] }}]
relationship = [{{ name = "pair", primary = "fe-a", secondary = "fe-b", pools = ["small"] }}]
pool = [{{ name = "small", link = "lan", addresses = "2001:db8:1::100/124", autonomy = "{autonomy}", mclt = "{autonomy}" }}]
"#
    ))
}

fn duid(run: u32, client: u32) -> Result<String> {
    Ok(Duid::new(ClientDuid::new(run, client).as_bytes())?.to_string())
}

/// The addresses that the clients of a run get when they start.
fn leases_of(lab: &Lab, node: Node, run: u32, clients: u32) -> Result<Vec<Prefix>> {
    let outcome = lab.inside(node, || -> Result<_> {
        let target = Target::Direct {
            interface_index: nix::net::if_::if_nametoindex("eth0")?,
        };
        let duration = Duration::from_millis(300);
        let seed = run.into();
        Ok(Run::start(Plan {
            target,
            duration,
            seed,
            ..Plan::relayed(Vec::new(), LINK_ADDRESS, clients)
        })?
        .join()?)
    })??;
    Ok(outcome.held.iter().map(|lease| lease.prefix).collect())
}

// Covers R10.
#[test]
#[ignore = "suite: failures"]
fn reserved_address_stays_exclusive_through_failures() -> Result<()> {
    in_lab("reserved_address_stays_exclusive_through_failures", |lab| {
        let mut cluster = Deployment::start_with(
            lab,
            Setup {
                network: network("1h"),
                ..Setup::default()
            },
        )?;
        let node = lab.add_client(Place::Direct)?;
        let address = "2001:db8:1::102";
        cluster.admin(&[
            "hosts",
            "add",
            "printer",
            "--duid",
            &duid(PRINTER, 0)?,
            "--address",
            address,
        ])?;

        let fixed: Prefix = address.parse().map_err(anyhow::Error::msg)?;
        wait_until("the reservation", TIMEOUT, || {
            Ok((leases_of(lab, node, PRINTER, 1)? == [fixed]).then_some(()))
        })?;

        let check = |when: &str| -> Result<()> {
            let others = leases_of(lab, node, 8, 20)?;
            let printer = leases_of(lab, node, PRINTER, 1)?;
            println!(
                "{when}: the printer has {printer:?}, {} other clients have other addresses",
                others.len()
            );
            ensure!(
                printer == [fixed] && !others.is_empty() && !others.contains(&fixed),
                "{when}: {printer:?}, {others:?}"
            );
            Ok(())
        };

        check("all is well")?;
        for frontend in [A, B] {
            cluster.kill_node(frontend)?;
            check(&format!("{frontend} killed"))?;
            cluster.run(frontend)?;
            let is_normal = || {
                Ok(
                    (cluster.admin(&["status"])?["relationships"][0]["state"] == "NORMAL")
                        .then_some(()),
                )
            };
            wait_until("both frontends to serve", TIMEOUT, is_normal)?;
        }
        ensure!(
            cluster.active_leases()?.contains_key(address),
            "the store lists no fixed lease"
        );

        lab.cut(A, "eth1")?;
        check("a cut between the frontends")?;
        (1..=3).try_for_each(|number| cluster.kill_node(Node::Store(number)))?;
        check("store down")?;
        cluster.kill_node(A)?;
        check("store down, and the primary killed")
    })
}

// Covers R10.
#[test]
#[ignore = "suite: failures"]
fn reservation_waits_for_disconnected_frontend_to_fully_expire() -> Result<()> {
    in_lab(
        "reservation_waits_for_disconnected_frontend_to_fully_expire",
        |lab| {
            let cluster = Deployment::start_with(
                lab,
                Setup {
                    network: network("8s"),
                    ..Setup::default()
                },
            )?;
            let node = lab.add_client(Place::Direct)?;
            let cut_at = Instant::now();
            lab.cut(A, "eth1")?;
            lab.cut(A, "eth0")?;
            let ranges = cluster.admin(&["ranges"])?;
            let range = ranges
                .as_array()
                .into_iter()
                .flatten()
                .find(|range| range["frontend"] == "fe-a");
            let address = range
                .and_then(|range| range["first"].as_str())
                .with_context(|| format!("fe-a has none of {ranges}"))?;
            let output = cluster.admin(&[
                "hosts",
                "add",
                "printer",
                "--duid",
                &duid(PRINTER, 0)?,
                "--address",
                address,
            ])?;
            ensure!(
                output.to_string().contains("fe-a"),
                "the output does not mention the blocking frontend: {output}"
            );
            let fixed: Prefix = address.parse().map_err(anyhow::Error::msg)?;
            wait_until("the reservation", TIMEOUT, || {
                Ok((leases_of(lab, node, PRINTER, 1)? == [fixed]).then_some(()))
            })?;
            println!("{output}\nin effect {:.1?} after the cut", cut_at.elapsed());
            // Autonomy, MCLT and the six-second safety margin count from the last extension, just before the partition.
            ensure!(
                cut_at.elapsed() > Duration::from_secs(20),
                "in effect after {:?} already",
                cut_at.elapsed()
            );
            Ok(())
        },
    )
}

/// `LEASEHOLD_HOSTS=n` sets the number of hosts.
#[test]
#[ignore = "suite: system"]
fn many_hosts_are_imported_and_served_after_a_restart_of_everything() -> Result<()> {
    let hosts: u32 = std::env::var("LEASEHOLD_HOSTS").map_or(Ok(10_000), |text| text.parse())?;
    let address = |n: u32| Prefix::address(LINK_ADDRESS.to_bits() + 0x1000 + u128::from(n));
    let (mut cluster, dir) = start_serving();

    let file = dir.path().join("hosts.csv");
    let mut text = "name,duid,addresses\n".to_owned();
    for n in 0..hosts {
        writeln!(text, "host-{n},{},{}", duid(PRINTER, n)?, address(n))?;
    }
    std::fs::write(&file, text)?;

    for time in ["first", "second"] {
        let started = Instant::now();
        let output = admin(
            &binary(),
            &cluster.layout().profile_file(),
            &["hosts", "import", &file.to_string_lossy()],
        );
        println!(
            "{time} import of {hosts} hosts: {:.1?}, {:.200}",
            started.elapsed(),
            json("import", &output).to_string()
        );
    }

    for (name, pid) in cluster.pids() {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
        println!(
            "{name}: {}",
            status
                .lines()
                .find(|line| line.starts_with("VmRSS"))
                .unwrap_or_default()
        );
        cluster.kill(&name)?;
    }

    let started = Instant::now();
    cluster.start_all()?;
    wait_until("both frontends to serve", 3 * TIMEOUT, || {
        Ok(cluster.wait_serving(&["fe-a", "fe-b"]).ok())
    })?;

    let run = |clients, duration, grace| -> Result<_> {
        let plan = Plan::relayed(servers(&cluster), LINK_ADDRESS, clients);
        Ok(Run::start(Plan {
            seed: PRINTER.into(),
            duration,
            grace,
            ..plan
        })?
        .join()?)
    };
    // Short attempts, because retransmission delays would otherwise dominate the measurement.
    let attempt = Duration::from_millis(100);
    let first = wait_until("the first lease", 3 * TIMEOUT, || {
        Ok(run(1, attempt, attempt)?.held.pop())
    })?;
    println!(
        "first host served {:.1?} after a restart of everything",
        started.elapsed()
    );
    ensure!(first.prefix == address(0), "{first:?}");

    let outcome = run(hosts.min(2000), Duration::from_secs(5), TIMEOUT)?;
    ensure!(outcome.report.passed, "{}", outcome.report);
    ensure!(!outcome.held.is_empty(), "no host was served");
    for lease in &outcome.held {
        ensure!(
            ClientDuid::client_of(PRINTER, &lease.duid).map(address) == Some(lease.prefix),
            "{lease:?}"
        );
    }

    Ok(())
}

#[test]
fn an_export_replaces_only_the_hosts_of_its_own_machines() {
    let (cluster, dir) = start_serving();
    let file = dir.path().join("export.csv");
    // The last bytes of each machine's address and MAC address.
    let import = |header: &str, rows: &[(u8, u8)]| {
        let row = |(address, mac): &(u8, u8)| {
            format!("2001:db8:1::{address},Used,printer,52:54:00:00:00:{mac}\n")
        };
        std::fs::write(
            &file,
            header.to_owned() + &rows.iter().map(row).collect::<String>(),
        )
        .unwrap();
        crate::site::admin_json(&cluster, &["hosts", "import", file.to_str().unwrap()]);
        let hosts = crate::site::admin_json(&cluster, &["hosts"]);
        let hosts = hosts
            .as_array()
            .or(hosts["hosts"].as_array())
            .unwrap()
            .iter();
        Vec::from_iter(hosts.map(|host| format!("{} {}", host["name"], host["addresses"])))
    };
    let export = "ip address,ip state,hostname,mac\n";
    let first = import(export, &[(20, 20)]);
    let two = import(export, &[(30, 30)]);
    assert!(two.len() == 2 && two.contains(&first[0]), "{two:?}");
    let three = import(export, &[(10, 10), (30, 30), (20, 20)]);
    assert!(
        three.len() == 3 && two.iter().all(|host| three.contains(host)),
        "{three:?}"
    );
    assert_eq!(
        import(export, &[(20, 21), (30, 31)]),
        three,
        "new network cards"
    );
    assert_eq!(
        import("address,note,hostname,mac\n", &[(40, 40)]).len(),
        4,
        "a derived name"
    );
    assert_eq!(
        import(export, &[(41, 30)]).len(),
        5,
        "an old network card in another machine"
    );
    assert_eq!(
        import("IPv6 address,note,Name,MAC\n", &[(42, 42)]).len(),
        6,
        "a spreadsheet"
    );
    let renumbered = import("address,note,name,mac\n", &[(50, 50)]);
    assert!(
        renumbered.len() == 6 && !renumbered.contains(&first[0]),
        "an explicit name: {renumbered:?}"
    );
}
