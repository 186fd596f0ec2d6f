//! VRFs, VLANs and MPLS, in a guest whose kernel has them and has the default `net.core.optmem_max` of 20,480.

use anyhow::{Result, ensure};
use leasehold_tests::guest::Guest;

/// The clients are in the namespace `far`, behind `eth0`.
const MACHINE: &str = r#"
modprobe -a -d /run/modules veth vrf 8021q mpls_router mpls_iptunnel
test "$(cat /proc/sys/net/core/optmem_max)" = 20480
ip netns add far
for machine in '' 'ip netns exec far'; do $machine sh -c 'echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad'; done
ip link add eth0 type veth peer name eth0 netns far
ip link set eth0 up
ip -n far link set eth0 up
leasehold init --dir . --prefix 2001:db8:1::/64 --interface eth0 --delegate 2001:db8:f000::/36
"#;

const START: &str = "
leasehold store -c store.toml >/run/shared/store.log 2>&1 &
until grep -q 'the store node is up' /run/shared/store.log; do kill -0 $!; sleep 0.2; done
leasehold network apply network.toml -c admin.toml
leasehold frontend -c frontend.toml >/run/shared/frontend.log 2>&1 &
echo $! >/run/frontend.pid
until grep -q leases_loaded /run/shared/frontend.log; do kill -0 $!; sleep 0.2; done";

/// A relay that only the routing table of `eth0` leads to.
const RELAY: &str = r#"
sed -i '/^link = "lan"/a relays = true' frontend.toml
ip -n far address add 2001:db8:a::2/64 dev eth0
ip -n far link set lo up
ip -n far address add 2001:db8:b::1/128 dev lo
ip -n far route add 2001:db8:a::1/128 dev eth0 src 2001:db8:b::1
"#;
const UPLINK: &str = "
ip address replace 2001:db8:a::1/64 dev eth0
ip route replace 2001:db8:b::/64 via 2001:db8:a::2 dev eth0";
const RELAYED: &str = "--relay --server '[2001:db8:a::1]:547' --link-address 2001:db8:1::1";

struct Site {
    guest: Guest,
    clients: u32,
    _dir: tempfile::TempDir,
}

impl Site {
    fn boot(set_up: &str) -> Result<Self> {
        // The guest has its own /dev/shm, where the host's temporary directory can be.
        let dir = tempfile::tempdir_in("/var/tmp")?;
        let mut guest = Guest::boot(dir.path(), &dir.path().join("shared"))?;
        for script in [MACHINE, set_up, START] {
            guest.run(script)?;
        }
        Ok(Self {
            guest,
            clients: 0,
            _dir: dir,
        })
    }

    /// Repeats a command until it succeeds.
    fn until(&mut self, command: &str) -> Result<String> {
        self.guest.run(&format!(
            "for _ in $(seq 15); do if {command}; then exit; fi; sleep 1; done
            tail -n 20 /run/shared/frontend.log; exit 1"
        ))
    }

    /// Runs a new client until the store has its prefix.
    fn expect_served(&mut self, target: &str) -> Result<()> {
        self.clients += 1;
        let clients = self.clients;
        self.until(&format!(
            "ip netns exec far leasehold load {target} --ia pd --clients 1 --seed {clients} --duration 1s >/dev/null
            test $(leasehold leases -c admin.toml | grep -c ACTIVE) = {clients}"
        ))
        .map(drop)
    }
}

#[test]
#[ignore = "suite: failures"]
fn an_interface_is_served_in_a_vrf_and_after_leaving_it() -> Result<()> {
    let enter = "ip link add blue up type vrf table 10; ip link set eth0 master blue";
    let mut site = Site::boot(&format!("{RELAY}{enter}{UPLINK} vrf blue"))?;
    site.expect_served("--interface eth0")?;
    site.expect_served(RELAYED)?;

    site.guest.run(&format!(
        "ip link set eth0 nomaster; ip link delete blue{UPLINK}"
    ))?;
    site.expect_served("--interface eth0")?;
    site.expect_served(RELAYED)?;

    site.guest.run(&format!("{enter}{UPLINK} vrf blue"))?;
    site.expect_served(RELAYED)
}

#[test]
#[ignore = "suite: failures"]
fn four_thousand_vlans_are_served() -> Result<()> {
    let mut site = Site::boot(
        r#"
        sed -i 's/"eth0"/"vlan*"/' frontend.toml
        echo 0 >/proc/sys/net/ipv6/conf/default/router_solicitations
        for id in 1 999 4000; do ip -n far link add link eth0 name vlan$id up type vlan id $id; done"#,
    )?;

    // The guest is too slow to create them all within one script's time. The frontend would slow it further.
    site.guest.run("kill -STOP $(cat /run/frontend.pid)")?;
    for first in (1..4000).step_by(250) {
        site.guest.run(&format!(
            "seq {first} {} | sed 's/.*/link add link eth0 name vlan& up type vlan id &/' | ip -batch -",
            first + 249
        ))?;
    }
    site.guest.run("kill -CONT $(cat /run/frontend.pid)")?;

    // The last one by name is joined last.
    for id in [1, 999, 4000] {
        site.expect_served(&format!("--interface vlan{id}"))?;
    }
    let joined = site
        .guest
        .run("grep -c ff020000000000000000000000010002 /proc/net/igmp6")?;
    ensure!(
        joined.trim() == "4000",
        "{joined} interfaces have joined the group"
    );
    Ok(())
}

#[test]
#[ignore = "suite: failures"]
fn status_says_why_responses_are_not_sent() -> Result<()> {
    let mut site = Site::boot(&format!("{RELAY}ip address add 2001:db8:a::1/64 dev eth0"))?;
    site.until(&format!(
        "ip netns exec far leasehold load {RELAYED} --clients 5 --duration 1s >/dev/null
        leasehold status -c admin.toml 2>&1 | tr -s ' \\n' ' ' | grep 'no route to the relay'"
    ))
    .map(drop)
}

#[test]
#[ignore = "suite: failures"]
fn routes_are_installed_beside_encapsulated_ones() -> Result<()> {
    let mut site = Site::boot(&format!(
        "{RELAY}{UPLINK}
        ip route add 2001:db8:c::/64 encap mpls 100 via 2001:db8:a::2 dev eth0"
    ))?;
    site.expect_served(RELAYED)?;

    site.guest
        .run("leasehold routes --kernel -c admin.toml >/run/shared/routes.log 2>&1 &")?;
    site.until("cat /run/shared/routes.log; ip -6 route | grep '^2001:db8:f.* via 2001:db8:a::2 .*metric 2048'")
        .map(drop)
}
