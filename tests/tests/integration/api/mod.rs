//! The administrators' API, through real processes.

mod acts;
mod calls;
mod examples;
mod pages;
mod watches;

use std::fs::File;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use leasehold::certs::{CertificateAuthority, Validity};
use leasehold::local::LocalCluster;
use leasehold_proto::identity::Role;
use leasehold_tests::cluster::Ending;

use crate::site::{says, until};

/// A number that the environment may raise, for the figures.
fn size(variable: &str, in_ci: u32) -> u32 {
    std::env::var(variable).map_or(in_ci, |text| text.parse().unwrap())
}

/// Issues a certificate. Returns the files of the authority, the certificate and its key.
fn issue(cluster: &LocalCluster, role: Role, name: &str) -> [PathBuf; 3] {
    let folder = cluster.layout().certificates();
    let issued = CertificateAuthority::open(&folder)
        .unwrap()
        .issue(role, name, Validity::days(1).unwrap(), &folder)
        .unwrap();
    [issued.files.ca, issued.files.cert, issued.files.key]
}

/// A program that goes on printing.
struct Printing {
    _process: Ending,
    file: PathBuf,
}

impl Printing {
    /// Starts it, and waits until it has said these words.
    fn start(cluster: &mut LocalCluster, name: &str, command: &mut Command, ready: &str) -> Self {
        let [file, errors] =
            ["out", "err"].map(|end| cluster.layout().folder().join(format!("{name}.{end}")));
        command
            .stdin(Stdio::null())
            .stdout(File::create(&file).unwrap())
            .stderr(File::create(&errors).unwrap());
        let printing = Self { _process: Ending(command.spawn().unwrap()), file };
        until(cluster, name, |_| says(printing.text() + &std::fs::read_to_string(&errors).unwrap(), ready));
        printing
    }

    /// The whole lines so far.
    fn text(&self) -> String {
        let mut text = std::fs::read_to_string(&self.file).unwrap();
        text.truncate(text.rfind('\n').map_or(0, |at| at + 1));
        text
    }
}
