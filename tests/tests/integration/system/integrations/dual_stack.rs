//! Kea's DHCPv4 pair and D2 on the frontends' machines, with the files from docs/guides/dual-stack.md.

use std::ffi::OsString;
use std::fs;

use anyhow::{Context as _, Result};
use leasehold_tests::debian;
use leasehold_tests::netns::{Lab, Node, Place, Proc, Side, in_lab, wait_until};

use super::dns_server::{DnsServer, SECRET, extra_config};
use super::{TIMEOUT, cluster, command, file, wait_for_d2};

const GUIDE: &str = include_str!("../../../../../docs/guides/dual-stack.md");
const BOTH: &[&str] = &["A", "AAAA", "DHCID"];

/// One machine's Kea processes, which are killed when it is dropped.
struct Kea {
    dhcp4: Proc,
    _d2: Proc,
}

impl Kea {
    fn start(lab: &Lab, side: Side, mode: &str) -> Result<Self> {
        let name = if side == Side::A { "dhcp1" } else { "dhcp2" };
        let dir = lab.dir().join(name);
        fs::create_dir_all(&dir)?;

        let guide = GUIDE
            .replace("dyn.example.com", "dyn.example")
            .replace("2001:db8::53", "fd00:5::c")
            .replace('…', SECRET)
            .replace("check-exists-with-dhcid", mode)
            .replace(
                "server-name\": \"dhcp1",
                &format!("server-name\": \"{name}"),
            );
        let blocks = Vec::from_iter(
            guide
                .split("```")
                .filter_map(|block| block.strip_prefix("json")),
        );

        let start = |program: &str, config: &str| {
            // Kea requires its lease file cleaner to exist, but first runs it after an hour.
            let mut argv = vec![OsString::from("env"), "KEA_LFC_EXECUTABLE=/bin/true".into()];
            for variable in ["KEA_PIDFILE_DIR", "KEA_LOCKFILE_DIR", "KEA_DHCP_DATA_DIR"] {
                argv.push(format!("{variable}={}", dir.display()).into());
            }
            argv.extend(debian::kea3::argv(program)?);
            argv.extend([
                "-c".into(),
                file(lab, &format!("{name}/{program}.json"), config)?.into(),
            ]);
            lab.spawn(Node::Frontend(side), &argv)
        };

        let mut d2 = start("kea-dhcp-ddns", blocks[1])?;
        wait_for_d2(&mut d2)?;
        Ok(Self {
            dhcp4: start("kea-dhcp4", blocks[0])?,
            _d2: d2,
        })
    }

    fn wait_for_state(&mut self, state: &str) -> Result<()> {
        self.dhcp4
            .wait_output(&format!(" to {state} state"), TIMEOUT)
    }
}

#[derive(Clone, Copy, Debug)]
enum Family {
    V4,
    V6,
}

/// A machine that runs `dhclient` for both protocols, with one name.
struct Host<'a> {
    lab: &'a Lab,
    dns: &'a DnsServer<'a>,
    node: Node,
    name: &'static str,
    v4_options: &'static str,
}

impl<'a> Host<'a> {
    fn new(
        lab: &'a Lab,
        dns: &'a DnsServer<'a>,
        name: &'static str,
        v4_options: &'static str,
    ) -> Result<Self> {
        let config = format!(
            "send fqdn.fqdn \"{name}.dyn.example.\";\nsend fqdn.encoded on;\nsend fqdn.server-update on;\n\
             lease-id-format hex;\n"
        );
        file(lab, &format!("{name}.conf"), &config)?;
        for family in [Family::V4, Family::V6] {
            file(lab, &format!("{name}.{family:?}"), "")?;
        }

        Ok(Self {
            lab,
            dns,
            node: lab.add_client(Place::Direct)?,
            name,
            v4_options,
        })
    }

    fn dhclient(&self, family: Family, action: &str) -> Result<Proc> {
        let name = self.name;
        let options = match family {
            Family::V4 => self.v4_options,
            // With a prefix, a restarted client sends Rebind instead of Confirm.
            Family::V6 => "-6 -N -P -D LL",
        };
        let files =
            format!("-cf $LAB/{name}.conf -lf $LAB/{name}.{family:?} --no-pid -sf /bin/true");
        let argv = command(
            self.lab,
            "dhclient",
            &format!("{options} {action} -v {files} eth0"),
        )?;
        self.lab.spawn(self.node, &argv)
    }

    /// Obtains or extends a lease, and returns its address.
    fn bind(&self, family: Family) -> Result<String> {
        let (reply, keyword) = match family {
            Family::V4 => ("DHCPACK", "fixed-address "),
            Family::V6 => ("RCV: Reply", "iaaddr "),
        };
        let mut client = self.dhclient(family, "-d")?;
        client.wait_output(reply, TIMEOUT)?;
        // Both messages follow the write to the lease file.
        wait_until("the lease file", TIMEOUT, || {
            let output = client.output();
            Ok((output.contains("renewal in") || output.contains("Renewal event")).then_some(()))
        })?;

        let leases = fs::read_to_string(self.lab.dir().join(format!("{}.{family:?}", self.name)))?;
        let (_, rest) = leases.rsplit_once(keyword).context("no lease")?;
        Ok(rest.split([' ', ';']).next().unwrap().to_owned())
    }

    /// Binds both protocols, and checks that the name has exactly their addresses.
    fn boot(&self, order: [Family; 2]) -> Result<Vec<String>> {
        let mut addresses = Vec::new();
        for family in order {
            let address = self.bind(family)?;
            if let Family::V4 = family {
                // DHCPRELEASE is sent from the leased address.
                self.lab
                    .configure(self.node, &format!("address replace {address}/24 dev eth0"))?;
            }
            wait_until(&format!("a record for {address}"), TIMEOUT, || {
                Ok(self
                    .records()?
                    .into_iter()
                    .find(|record| record.ends_with(&address)))
            })?;
            addresses.push(address);
        }

        self.expect(BOTH)?;
        Ok(addresses)
    }

    fn release(&self, family: Family) -> Result<()> {
        self.dhclient(family, "-r")?.wait_exit(TIMEOUT).map(drop)
    }

    fn records(&self) -> Result<Vec<String>> {
        let owner = format!("{}.dyn.example. ", self.name);
        let all = self.dns.records()?;
        Ok(all
            .iter()
            .filter_map(|record| record.strip_prefix(&owner))
            .map(str::to_owned)
            .collect())
    }

    fn expect(&self, kinds: &[&str]) -> Result<()> {
        wait_until(&format!("{kinds:?} for {}", self.name), TIMEOUT, || {
            let records = self.records()?;
            let found = records.iter().filter_map(|record| record.split(' ').next());
            Ok(found.eq(kinds.iter().copied()).then_some(()))
        })
        .with_context(|| format!("found {:?}", self.records()))
    }
}

fn lose_a_machine(mode: &str, v4_options: &'static str) -> Result<()> {
    use Family::{V4, V6};

    in_lab(mode, |lab| {
        let dns = DnsServer::start(lab, "named")?;
        let mut config = extra_config(lab);
        config.network = config.network.replace(
            "[names]",
            &format!("[names]\nconflict_resolution = \"{mode}\""),
        );
        let mut cluster = cluster(lab, config)?;

        let first = Node::Frontend(Side::A);
        lab.configure(first, "address add 192.0.2.1/24 dev eth0")?;
        lab.configure(Node::Frontend(Side::B), "address add 192.0.2.2/24 dev eth0")?;
        let mut primary = Kea::start(lab, Side::A, mode)?;
        let mut standby = Kea::start(lab, Side::B, mode)?;
        primary.wait_for_state("HOT-STANDBY")?;
        standby.wait_for_state("HOT-STANDBY")?;

        let laptop = Host::new(lab, &dns, "laptop", v4_options)?;
        let phone = Host::new(lab, &dns, "phone", v4_options)?;
        let of_laptop = laptop.boot([V4, V6])?;

        // The worst case: the machine has both primaries, and the store node that sends DNS updates.
        let leader = cluster.leader()?;
        drop(primary);
        cluster.kill_node(first)?;
        cluster.kill_node(leader)?;
        standby.wait_for_state("PARTNER-DOWN")?;
        cluster.wait_serving(&[Side::B])?;

        assert_eq!(laptop.boot([V4, V6])?, of_laptop);
        let of_phone = phone.boot([V6, V4])?;
        assert!(of_phone.iter().all(|address| !of_laptop.contains(address)));
        laptop.release(V4)?;
        laptop.expect(&["AAAA", "DHCID"])?;

        cluster.run(leader)?;
        cluster.run(first)?;
        let mut primary = Kea::start(lab, Side::A, mode)?;
        primary.wait_for_state("HOT-STANDBY")?;
        cluster.wait_serving(&[Side::A, Side::B])?;

        assert_eq!(phone.boot([V6, V4])?, of_phone);
        phone.release(V6)?;
        phone.expect(&["A", "DHCID"])?;

        // Either server removes the DHCID with the last address.
        phone.release(V4)?;
        phone.expect(&[])?;
        laptop.release(V6)?;
        laptop.expect(&[])
    })
}

// Covers FO-114.
#[test]
#[ignore = "suite: interop"]
fn clients_with_one_duid_keep_both_records_through_a_failover() -> Result<()> {
    lose_a_machine("check-with-dhcid", "-4 -i -D LL")
}

// Covers FO-114.
#[test]
#[ignore = "suite: interop"]
fn clients_with_two_identifiers_keep_both_records_through_a_failover() -> Result<()> {
    lose_a_machine("check-exists-with-dhcid", "-4")
}
