//! Leasehold in a lab: one store node and one frontend without a partner, in the first frontend's namespace.
//!
//! They are connected in plain text over that namespace's loopback, since other tests cover failover and certificates.

use std::path::Path;

use anyhow::{Context as _, Result};
use leasehold_load::local::{NodeFiles, Security};

use crate::cluster::{TIMEOUT, binary};
use crate::interop::{apply_first_network, run_admin, write_toml};
use crate::netns::{Lab, Node, Proc, Side, wait_until};

const NODE: Node = Node::Frontend(Side::A);

/// Starts both processes, applies the network and waits until the frontend owns a range of every pool. `link` is
/// the link of clients without a relay, and `hooks` is added to the store node's file.
///
/// # Errors
///
/// On timeout. The error includes the store's last response.
pub(super) fn start(
    lab: &Lab,
    dir: &Path,
    network: &str,
    link: Option<&str>,
    hooks: &str,
) -> Result<Vec<Proc>> {
    let address = "[::1]:7547".parse()?;
    let stores = vec![("store-1".to_owned(), address)];
    let files = NodeFiles {
        cluster: "lab",
        stores,
        security: Security::InsecureLoopback,
    };
    // Responses must arrive in order, so none may wait for the working set to be synced.
    let mut frontend = files.frontend("fe-a", None, "working_set = false\n");
    frontend += "[[interface]]\nname = \"eth0\"\nrelays = true\n";
    if let Some(link) = link {
        frontend += &format!("link = {link:?}\n");
    }
    write_toml(dir, "store", &(files.store("store-1", address, "") + hooks))?;
    write_toml(dir, "frontend", &frontend)?;
    write_toml(dir, "admin", &files.profile("admin"))?;
    write_toml(dir, "network", network)?;
    let run = |kind: &str| {
        let file = dir.join(format!("{kind}.toml"));
        let args = [
            binary().into_os_string(),
            kind.into(),
            "-c".into(),
            file.into(),
        ];
        lab.spawn(NODE, &args)
    };
    let mut store = run("store")?;
    store.wait_output("event=\"leading\"", TIMEOUT)?;
    let processes = vec![store, run("frontend")?];
    apply_first_network(lab, NODE, dir)?;
    let pool_count = network.matches("\n[[pool]]").count();
    let mut last = String::new();
    let served = wait_until("ranges of all pools", TIMEOUT, || {
        let frontends = run_admin(lab, NODE, &dir.join("admin.toml"), &["frontends"])?;
        last = frontends.to_string();
        let ranges = frontends[0]["ranges_granted"].as_u64().unwrap_or(0);
        Ok((usize::try_from(ranges)? >= pool_count).then_some(()))
    });
    served.with_context(|| last.clone())?;
    Ok(processes)
}
