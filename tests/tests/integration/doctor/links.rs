//! Faults of interfaces, port 547 and the ways between nodes, in network namespaces.

use std::ffi::OsStr;
use std::fs;
use std::net::{Ipv6Addr, UdpSocket};
use std::path::Path;

use leasehold_tests::cluster::binary;
use leasehold_tests::interop::Deployment;
use leasehold_tests::netns::{Lab, Node, Place, Side, in_lab, wait_until};

use super::{Seen, command_in, doctor_by, expect_found, expect_well};
use crate::site::PATIENCE;

fn doctor_at(lab: &Lab, node: Node, files: &[&Path], profile: Option<&Path>) -> Seen {
    doctor_by(lab.command(node, binary()), files, profile)
}

#[test]
#[ignore = "needs root"]
fn a_new_site_has_no_finding_until_its_link_or_port_fails() {
    in_lab("a_new_site_has_no_finding_until_its_link_or_port_fails", |lab| {
        let (machine, site, program) = (lab.add_client(Place::Direct)?, lab.folder().join("site"), binary());
        let [store, frontend, profile, network] =
            ["store", "frontend", "admin", "network"].map(|name| site.join(format!("{name}.toml")));
        let line = |words: &str, last: &Path| -> Vec<_> {
            let words = words.split(' ').map(OsStr::new).chain([last.as_os_str()]);
            [program.as_os_str()].into_iter().chain(words).map(OsStr::to_owned).collect()
        };
        lab.run(machine, &line("init --prefix 2001:db8:1::/64 --interface eth0 --dir", &site))?;
        let own = "[frontend]\nlock_file = \"lock\"\nstatus_socket = \"socket\"\n";
        let text = fs::read_to_string(&frontend)?.replace("[frontend]\n", own);
        fs::write(&frontend, &text)?;
        let _store = lab.spawn(machine, &line("store -c", &store))?;
        let mut serving = lab.spawn(machine, &line("frontend -c", &frontend))?;
        let apply = line(&format!("admin -c {} network apply", profile.display()), &network);
        wait_until("the network", PATIENCE, || Ok(lab.run(machine, &apply).ok()))?;
        let look = || doctor_at(lab, machine, &[&store, &frontend], Some(&profile));
        expect_well(&["neighbours"], look);

        lab.link_down(machine, "eth0")?;
        let remedy = expect_found("an interface is down", ("interfaces", "eth0 is down"), look);
        expect_found("the same, from outside", ("frontends", "clients on link lan"), look);
        lab.run(machine, &command_in(&remedy))?;
        lab.carrier(machine, "eth0", false)?;
        expect_found("its cable is pulled", ("interfaces", "no carrier"), look);
        lab.carrier(machine, "eth0", true)?;
        lab.run(machine, &["sh", "-c", "echo 1 >/proc/sys/net/ipv6/conf/eth0/disable_ipv6"])?;
        expect_found("IPv6 is switched off on it", ("interfaces", "no usable link-local"), look);

        lab.run(machine, &["ip", "link", "add", "up0", "up", "type", "veth", "peer", "name", "up1"])?;
        lab.link_up(machine, "up1")?;
        let interface = |name: &str| format!("{text}\n[[interface]]\nname = \"{name}\"\nrelays = true\n");
        fs::write(&frontend, interface("up0"))?;
        expect_found("an interface is added without a restart", ("groups", "ff05::1:3 on up0"), look);
        fs::write(&frontend, interface("upO"))?;
        expect_found("its name is mistyped", ("interfaces", "no interface upO"), look);

        serving.kill()?;
        let _other_server = lab.inside(machine, || UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 547)))??;
        expect_found("another program has port 547", ("port", "is using UDP [::]:547"), look);
        Ok(())
    })
    .unwrap();
}

#[test]
#[ignore = "needs root"]
fn a_firewall_that_shuts_one_way_is_found() {
    in_lab("a_firewall_that_shuts_one_way_is_found", |lab| {
        let _cluster = Deployment::start(lab)?;
        let file = |name: &str| lab.folder().join(format!("leasehold/{name}.toml"));
        let frontend = Node::Frontend(Side::A);
        lab.firewall(frontend, "add rule inet lab out ip6 daddr fd00:5::2 tcp dport 7547 drop\n")?;
        expect_found("a frontend's way to one store node is shut", ("reach", "[fd00:5::2]:7547"), || {
            doctor_at(lab, frontend, &[&file("fe-a")], None)
        });
        lab.heal(frontend)?;

        // In a ring, each node reaches one other and not the second. So it does not matter which one leads.
        for (to, from) in [(1, 2), (2, 3), (3, 1)] {
            let rule = format!("add rule inet lab in ip6 saddr fd00:5::{from} tcp dport 7547 drop\n");
            lab.firewall(Node::Store(to), &rule)?;
        }
        expect_found("one way between store nodes is shut", ("reach", "although this machine can"), || {
            doctor_at(lab, Node::Core, &[], Some(&file("admin")))
        });
        Ok(())
    })
    .unwrap();
}
