//! DNS updates, leasequery and route export during failures. `make bench-integrations` prints the measurements.

mod bngs;
mod clients;
mod dhcpd_files;
mod dns_server;
mod dual_stack;
mod leasequery;
mod manual_records;
mod name_conflicts;
mod names;
mod restored_names;
mod routes;
mod session_routes;

use std::ffi::OsString;
use std::fs;
use std::time::Duration;

use anyhow::Result;
use leasehold_tests::debian;
use leasehold_tests::interop::{Deployment, ExtraConfig, Setup};
use leasehold_tests::netns::{Lab, Node, Proc};

const TIMEOUT: Duration = Duration::from_secs(120);
/// The default port of Kea's DNS update daemon, D2.
const D2_PORT: u16 = 53001;

/// A cluster whose leases outlast a test.
fn cluster(lab: &Lab, extra: ExtraConfig) -> Result<Deployment<'_>> {
    Deployment::start_with(
        lab,
        Setup {
            preferred_secs: 3600,
            valid_secs: 7200,
            extra,
            ..Setup::default()
        },
    )
}

/// A machine on the frontends' link that also reaches the store.
fn machine(lab: &Lab) -> Result<Node> {
    lab.add_hop(
        ("near", "2001:db8:1::7".parse()?),
        ("store", "fd00:5::7".parse()?),
    )
}

/// Writes a file in the lab's directory and returns its path. `$LAB` in the text expands to that directory.
fn file(lab: &Lab, name: &str, text: &str) -> Result<String> {
    let path = lab.dir().join(name);
    fs::write(&path, expand_lab_dir(lab, text))?;
    Ok(path.display().to_string())
}

fn expand_lab_dir(lab: &Lab, text: &str) -> String {
    text.replace("$LAB", &lab.dir().display().to_string())
}

/// The command line for a Debian program with these arguments.
fn command(lab: &Lab, program: &str, arguments: &str) -> Result<Vec<OsString>> {
    let arguments = arguments
        .split(' ')
        .map(|arg| expand_lab_dir(lab, arg).into());
    Ok(debian::program(program)?
        .argv()
        .into_iter()
        .chain(arguments)
        .collect())
}

/// D2 logs that it has started before it opens its socket, and nobody retransmits a request that is lost in between.
fn wait_for_d2(d2: &mut Proc) -> Result<()> {
    d2.wait_output("DHCP_DDNS_STARTED", TIMEOUT)?;
    d2.wait_udp_port(D2_PORT, TIMEOUT)
}
