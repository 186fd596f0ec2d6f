//! What DNS servers, requestors and routers learn of leases, through failures. `make neighbours` prints the figures.

mod clients;
mod dns_server;
mod leasequery;
mod names;
mod routes;

use std::ffi::OsString;
use std::fs;
use std::time::Duration;

use anyhow::Result;
use leasehold_tests::debian;
use leasehold_tests::interop::{Added, Deployment, Setup};
use leasehold_tests::netns::{Lab, Node};

const PATIENCE: Duration = Duration::from_secs(120);

/// A cluster whose leases outlast a test.
fn cluster(lab: &Lab, added: Added) -> Result<Deployment<'_>> {
    Deployment::start_with(lab, Setup { preferred_secs: 3600, valid_secs: 7200, added, ..Setup::default() })
}

/// A machine on the frontends' link that also reaches the store.
fn machine(lab: &Lab) -> Result<Node> {
    lab.add_hop(("near", "2001:db8:1::7".parse()?), ("store", "fd00:5::7".parse()?))
}

/// Writes a file of the lab, and returns its path. `$LAB` stands for the lab's folder.
fn file(lab: &Lab, name: &str, text: &str) -> Result<String> {
    let path = lab.folder().join(name);
    fs::write(&path, in_folder(lab, text))?;
    Ok(path.display().to_string())
}

fn in_folder(lab: &Lab, text: &str) -> String {
    text.replace("$LAB", &lab.folder().display().to_string())
}

/// The words that run a program from Debian with these arguments.
fn command(lab: &Lab, program: &str, arguments: &str) -> Result<Vec<OsString>> {
    let arguments = arguments.split(' ').map(|word| in_folder(lab, word).into());
    Ok(debian::program(program)?.words().into_iter().chain(arguments).collect())
}
