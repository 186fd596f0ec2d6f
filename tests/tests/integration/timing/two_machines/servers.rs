//! Sets up each product's pair with its default timing, and gives its command for a lost partner.

use std::fmt::Write as _;
use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;

use anyhow::Result;
use leasehold_tests::cluster::TIMEOUT;
use leasehold_tests::debian::kea3;
use leasehold_tests::netns::{Node, Proc, Side, wait_until};
use serde_json::{Value, json};

use super::clients::{Group, reservation};
use super::machine::Machine;

pub(super) const LOCK_ON_DISK: &str =
    r#"sed -i '/^\[frontend\]/a lock_file = "lock"' frontend.toml"#;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Server {
    Leasehold,
    Kea,
}

/// Who decides that the other machine is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failover {
    Operator,
    /// Leasehold has a witness. Kea waits for as few clients as its manual allows, and otherwise has its defaults.
    Automatic,
}

impl Server {
    pub(super) fn set_up(self, machines: &mut [Machine<'_>; 2], failover: Failover) -> Result<()> {
        if self == Self::Leasehold {
            let [first, second] = machines;
            start_first_machine(first, failover, "hashed")?;
            return add_second_machine(first, second, failover);
        }

        for machine in machines.iter_mut() {
            machine.run(&format!(
                "chmod 750 .; echo '{}' >kea.conf",
                kea_config(machine, failover)?
            ))?;
            self.start(machine)?;
        }
        for machine in machines {
            machine.services[0].wait_output("to HOT-STANDBY state", 4 * TIMEOUT)?;
        }
        Ok(())
    }

    pub(super) fn start(self, machine: &mut Machine<'_>) -> Result<()> {
        if self == Self::Leasehold {
            start_service(machine, "store")?;
            start_service(machine, "frontend")?;
            return machine.services[0].wait_output("the store node is up", TIMEOUT);
        }

        let command = "env KEA_PIDFILE_DIR=$PWD KEA_LOCKFILE_DIR=$PWD KEA_DHCP_DATA_DIR=$PWD KEA_CONTROL_SOCKET_DIR=$PWD \
                       \"$@\" -c kea.conf";
        let mut kea = machine.spawn(command, &kea3::argv("kea-dhcp6")?)?;
        kea.wait_output("DHCP6_STARTED", TIMEOUT)?;
        machine.services.push(kea);
        Ok(())
    }

    /// Kea updates its partner before it replies.
    pub(super) fn wait_replicated(self, machine: &Machine<'_>, leases: usize) -> Result<()> {
        if self == Self::Kea {
            return Ok(());
        }
        wait_until("the leases to be committed", TIMEOUT, || {
            let listed = machine.run("$0 leases -c admin.toml")?;
            Ok((listed.matches("ACTIVE").count() >= leases).then_some(()))
        })
    }

    /// Returns the command if it is still running.
    pub(super) fn take_over(self, survivor: &Machine<'_>) -> Result<Option<Proc>> {
        if self == Self::Leasehold {
            let lost = if survivor.side == Side::A {
                "store-2"
            } else {
                "store-1"
            };
            return survivor
                .spawn(
                    &format!("$0 recover --lost {lost} --yes -c admin.toml"),
                    &[],
                )
                .map(Some);
        }

        // With an unreachable partner, this leads to the partner-down state.
        let mut socket =
            UnixStream::connect(format!("/proc/{}/cwd/control", survivor.services[0].pid()))?;
        socket.write_all(br#"{"command": "ha-maintenance-start"}"#)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        std::thread::spawn(move || {
            let mut response = String::new();
            let result = socket.read_to_string(&mut response);
            println!("ha-maintenance-start: {:?}", result.map(|_| response));
        });
        Ok(None)
    }
}

pub(super) fn start_service(machine: &mut Machine<'_>, role: &str) -> Result<()> {
    let service = machine.spawn(&format!("$0 {role} -c {role}.toml"), &[])?;
    machine.services.push(service);
    Ok(())
}

pub(super) fn start_first_machine(
    first: &mut Machine<'_>,
    failover: Failover,
    allocator: &str,
) -> Result<()> {
    let mut hosts = String::new();
    for [duid, address, prefix] in Group::Reserved.numbers().map(reservation) {
        writeln!(
            hosts,
            "[[host]]\nname = \"h{duid}\"\nduid = \"{duid}\"\naddresses = [\"{address}\"]\nprefixes = [\"{prefix}\"]"
        )?;
    }
    first.run(&format!(
        "$0 init --dir . --address {} --prefix 2001:db8:2::/64 --relay-interface eth0 --delegate 2001:db8:f000::/36; \
         {LOCK_ON_DISK}; echo '{hosts}' >>network.toml; \
         sed -i 's/delegated_length = 56/&, allocator = \"{allocator}\"/' network.toml",
        first.lab.store_address(first.node())?
    ))?;
    if failover == Failover::Automatic {
        let witness = first.lab.dir().join("witness");
        first.run(&format!(
            "echo '[witness]\nlocation = {witness:?}' >>store.toml"
        ))?;
    }

    Server::Leasehold.start(first)?;
    first
        .run("$0 network apply network.toml -c admin.toml")
        .map(drop)
}

pub(super) fn add_second_machine(
    first: &Machine<'_>,
    second: &mut Machine<'_>,
    failover: Failover,
) -> Result<()> {
    for (role, options) in [("store", ""), ("frontend", "--relay-interface eth0")] {
        let token = first.run(&format!(
            "$0 token create --role {role} -c admin.toml | grep ^lh1-"
        ))?;
        second.run(&format!("$0 join {} --dir . {options}", token.trim()))?;
    }
    second.run(LOCK_ON_DISK)?;
    Server::Leasehold.start(second)?;

    second.services[0].wait_output("has joined the cluster", TIMEOUT)?;
    second.services[1].wait_output("leases_loaded", TIMEOUT)?;
    wait_until("a healthy pair", TIMEOUT, || {
        Ok(is_healthy_pair(second, failover).then_some(()))
    })
}

/// Whether both nodes vote, and have confirmed their witness if they have one.
pub(super) fn is_healthy_pair(machine: &Machine<'_>, failover: Failover) -> bool {
    let report = machine.run("$0 status --check -c admin.toml; $0 nodes -c admin.toml");
    report.is_ok_and(|report| {
        report.contains("follower")
            && report.contains("loses quorum") == (failover == Failover::Operator)
    })
}

/// Hot standby with lease files. Both servers have one DUID, so that either answers a Renew.
fn kea_config(machine: &Machine<'_>, failover: Failover) -> Result<Value> {
    let mut peers = Vec::new();
    for (side, role) in [(Side::A, "primary"), (Side::B, "standby")] {
        let url = format!(
            "http://[{}]:8000/",
            machine.lab.store_address(Node::Frontend(side))?
        );
        peers.push(json!({ "name": format!("{side:?}"), "role": role, "url": url }));
    }
    let mut pair = json!({ "this-server-name": format!("{:?}", machine.side), "mode": "hot-standby", "peers": peers });
    if failover == Failover::Automatic {
        pair["max-unacked-clients"] = 0.into();
    }

    let mut reservations = Vec::new();
    for [duid, address, prefix] in Group::Reserved.numbers().map(reservation) {
        reservations.push(json!({ "duid": duid, "ip-addresses": [address], "prefixes": [prefix] }));
    }

    let hooks = kea3::hooks_dir()?;
    Ok(json!({ "Dhcp6": {
        "interfaces-config": { "interfaces": [format!("eth0/{}", machine.lab.near_address(machine.side))] },
        "server-id": { "type": "LL", "htype": 1, "identifier": "020000000001", "persist": false },
        "control-socket": { "socket-type": "unix", "socket-name": "control" },
        "lease-database": { "type": "memfile", "name": machine.dir.join("leases.csv"), "lfc-interval": 0 },
        "hooks-libraries": [
            { "library": hooks.join("libdhcp_lease_cmds.so") },
            { "library": hooks.join("libdhcp_ha.so"), "parameters": { "high-availability": [pair] } },
        ],
        "subnet6": [{
            "id": 1,
            "subnet": "2001:db8:2::/64",
            "pools": [{ "pool": "2001:db8:2:0:1::/80" }],
            "pd-pools": [{ "prefix": "2001:db8:f000::", "prefix-len": 36, "delegated-len": 56 }],
            "reservations": reservations,
        }],
        "loggers": [{ "name": "kea-dhcp6", "severity": "INFO", "output_options": [{ "output": "stdout" }] }],
    }}))
}
