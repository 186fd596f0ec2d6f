//! Faults of interfaces, port 547 and connectivity between nodes, in network namespaces.

use std::ffi::OsStr;
use std::fs;
use std::net::{Ipv6Addr, UdpSocket};
use std::path::Path;

use leasehold_tests::cluster::binary;
use leasehold_tests::interop::Deployment;
use leasehold_tests::netns::{Lab, Node, Place, Side, in_lab, wait_until};

use super::{DoctorResult, command_in, doctor_with, expect_finding, expect_healthy};
use crate::site::TIMEOUT;

fn doctor_at(lab: &Lab, node: Node, files: &[&Path], profile: Option<&Path>) -> DoctorResult {
    doctor_with(lab.command(node, binary()), files, profile)
}

#[test]
#[ignore = "suite: failures"]
fn a_new_site_has_no_finding_until_its_link_or_port_fails() {
    in_lab(
        "a_new_site_has_no_finding_until_its_link_or_port_fails",
        |lab| {
            let machine = lab.add_client(Place::Direct)?;
            let site = lab.dir().join("site");
            let program = binary();
            let [store, frontend, profile, network] = ["store", "frontend", "admin", "network"]
                .map(|name| site.join(format!("{name}.toml")));
            let line = |args: &str, last: &Path| -> Vec<_> {
                let args = args.split(' ').map(OsStr::new).chain([last.as_os_str()]);
                [program.as_os_str()]
                    .into_iter()
                    .chain(args)
                    .map(OsStr::to_owned)
                    .collect()
            };
            lab.run(
                machine,
                &line(
                    "init --prefix 2001:db8:1::/64 --interface eth0 --dir",
                    &site,
                ),
            )?;
            let own = "[frontend]\nlock_file = \"lock\"\nstatus_socket = \"socket\"\n";
            let text = fs::read_to_string(&frontend)?.replace("[frontend]\n", own);
            fs::write(&frontend, &text)?;
            let _store = lab.spawn(machine, &line("store -c", &store))?;
            let mut frontend_process = lab.spawn(machine, &line("frontend -c", &frontend))?;
            let apply = line(&format!("-c {} network apply", profile.display()), &network);
            wait_until("the network", TIMEOUT, || Ok(lab.run(machine, &apply).ok()))?;
            let diagnose = || doctor_at(lab, machine, &[&store, &frontend], Some(&profile));
            expect_healthy(&["neighbours"], diagnose);

            lab.link_down(machine, "eth0")?;
            let remedy = expect_finding(
                "an interface is down",
                ("interfaces", "eth0 is down"),
                diagnose,
            );
            expect_finding(
                "the same, from outside",
                ("frontends", "clients on link lan"),
                diagnose,
            );
            lab.run(machine, &command_in(&remedy))?;
            lab.set_carrier(machine, "eth0", false)?;
            expect_finding(
                "its cable is pulled",
                ("interfaces", "no carrier"),
                diagnose,
            );
            lab.set_carrier(machine, "eth0", true)?;
            lab.run(
                machine,
                &[
                    "sh",
                    "-c",
                    "echo 1 >/proc/sys/net/ipv6/conf/eth0/disable_ipv6",
                ],
            )?;
            expect_finding(
                "IPv6 is switched off on it",
                ("interfaces", "no usable link-local"),
                diagnose,
            );

            lab.run(
                machine,
                &[
                    "ip", "link", "add", "up0", "up", "type", "veth", "peer", "name", "up1",
                ],
            )?;
            lab.link_up(machine, "up1")?;
            let interface =
                |name: &str| format!("{text}\n[[interface]]\nname = \"{name}\"\nrelays = true\n");
            fs::write(&frontend, interface("up0"))?;
            expect_finding(
                "an interface is added without a restart",
                ("groups", "ff05::1:3 on up0"),
                diagnose,
            );
            fs::write(&frontend, interface("upO"))?;
            expect_finding(
                "its name is mistyped",
                ("interfaces", "no interface upO"),
                diagnose,
            );

            frontend_process.kill()?;
            let _other_server =
                lab.inside(machine, || UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 547)))??;
            expect_finding(
                "another program has port 547",
                ("port", "is using UDP [::]:547"),
                diagnose,
            );
            Ok(())
        },
    )
    .unwrap();
}

#[test]
#[ignore = "suite: failures"]
fn one_way_firewall_block_is_found() {
    in_lab("one_way_firewall_block_is_found", |lab| {
        let _cluster = Deployment::start(lab)?;
        let file = |name: &str| lab.dir().join(format!("leasehold/{name}.toml"));
        let frontend = Node::Frontend(Side::A);
        lab.firewall(
            frontend,
            "add rule inet lab out ip6 daddr fd00:5::2 tcp dport 7547 drop\n",
        )?;
        expect_finding(
            "a frontend cannot reach one store node",
            ("reach", "[fd00:5::2]:7547"),
            || doctor_at(lab, frontend, &[&file("fe-a")], None),
        );
        lab.heal(frontend)?;

        // In a ring, each node reaches one other and not the second. So it does not matter which one leads.
        for (to, from) in [(1, 2), (2, 3), (3, 1)] {
            let rule =
                format!("add rule inet lab in ip6 saddr fd00:5::{from} tcp dport 7547 drop\n");
            lab.firewall(Node::Store(to), &rule)?;
        }
        expect_finding(
            "store nodes are blocked in one direction",
            ("reach", "although this machine can"),
            || doctor_at(lab, Node::Core, &[], Some(&file("admin"))),
        );
        Ok(())
    })
    .unwrap();
}
