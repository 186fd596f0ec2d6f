//! Checks that each command in `commands.md` sends the RPC listed with it.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};

use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{KillOnDrop, NETWORK, binary, lay_out};

use crate::site::{admin_json, append_config, check_contains, obtain_leases, until};

/// Maps each RPC in the first column of a Markdown table to the row's other cells.
fn rows(page: &str) -> BTreeMap<&str, Vec<&str>> {
    let rows = page.lines().filter(|line| line.starts_with("| `"));
    let rows = rows.map(|line| {
        line.split('|')
            .map(|cell| cell.trim().trim_matches('`'))
            .collect::<Vec<_>>()
    });
    let is_call = |name: &str| {
        ["Admin/", "Leases/", "Members/"]
            .iter()
            .any(|service| name.starts_with(service))
    };
    // Skip the four-column table of watches, which also starts with RPCs.
    rows.filter(|cells| is_call(cells[1]) && cells.len() != 6)
        .map(|cells| (cells[1], cells[2..].to_vec()))
        .collect()
}

fn log(cluster: &LocalCluster) -> String {
    std::fs::read_to_string(cluster.layout().log_file("store-1")).unwrap()
}

#[test]
#[ignore = "suite: system"]
fn every_rpc_has_a_command_that_sends_it() {
    let commands = rows(include_str!("commands.md"));
    let roles = rows(include_str!("../../../../docs/reference/permissions.md"));
    // Another test checks the role table against the code.
    assert_eq!(
        commands.keys().collect::<Vec<_>>(),
        roles.keys().collect::<Vec<_>>()
    );
    let (mut cluster, dir) = lay_out(1, &["fe-a", "fe-b"]);
    append_config(
        &cluster,
        "store-1",
        "[history]\nkeep = \"1d\"\n[log]\nlevel = \"debug\"",
    );
    cluster.start_all().unwrap();
    // A DNS server that accepts updates but never responds.
    let silent = std::net::TcpListener::bind("[::1]:0").unwrap();
    let at = silent.local_addr().unwrap().to_string();
    let names = format!(
        "[names]\ndomain = \"example.org\"\nupdate = \"always\"\nunasked = true\n[[zone]]\nname = \"example.org\"\nservers = [\"{at}\"]\n"
    );
    std::fs::write(dir.path().join("network.toml"), format!("{NETWORK}{names}")).unwrap();
    cluster
        .apply_network(&dir.path().join("network.toml"))
        .unwrap();
    cluster.wait_serving(&["fe-a", "fe-b"]).unwrap();
    obtain_leases(&mut cluster, 1, 1);
    std::fs::write(dir.path().join("kea-leases6.csv"), KEA_LEASES).unwrap();
    std::fs::write(dir.path().join("hosts.csv"), "name,mac\ntv,525400000001\n").unwrap();
    admin_json(
        &cluster,
        &[
            "backup",
            "--history",
            dir.path().join("history.backup").to_str().unwrap(),
        ],
    );

    for (call, cells) in &commands {
        let word = |word| match word {
            "ADDRESS" => "2001:db8:1::dead",
            "DUID" => "00030001525400123456",
            "FRONTEND" => "fe-b",
            "NODE" => "store-1",
            "HOST:PORT" => &at,
            "HOST" => "laptop",
            word => word,
        };
        let before = log(&cluster).len();
        let mut command = Command::new(binary());
        command
            .args(cells[0].split(' ').map(word))
            .arg("-c")
            .arg(cluster.layout().profile_file());
        let _running = KillOnDrop(
            command
                .current_dir(dir.path())
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .spawn()
                .unwrap(),
        );
        until(&mut cluster, cells[0], |cluster| {
            check_contains(log(cluster).split_off(before), &format!("call=\"{call}\""))
        });
        let allowed = ["admin", "operator", "viewer"]
            .into_iter()
            .zip(&roles[call][2..])
            .filter(|(_, cell)| **cell == "yes");
        println!(
            "{call:28} {:52} {}",
            cells[0],
            allowed.map(|(role, _)| role).collect::<Vec<_>>().join(", ")
        );
    }
}

const KEA_LEASES: &str = "address,duid,valid_lifetime,expire,subnet_id,pref_lifetime,lease_type,iaid,prefix_len,fqdn_fwd,fqdn_rev,hostname,hwaddr,state,user_context,hwtype,hwaddr_source
2001:db8:1::99,00:03:00:01:52:54:00:00:00:99,3600,1000000000,1,1800,0,1,128,0,0,,,0,,,
";
