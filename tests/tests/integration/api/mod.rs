//! The admin API, tested with real processes.

mod audit;
mod calls;
mod examples;
mod pages;
mod positions;
mod watches;

use std::fs::File;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use leasehold_admin::certs::{CertificateAuthority, Validity};
use leasehold_load::local::LocalCluster;
use leasehold_proto_grpc::identity::Role;
use leasehold_tests::cluster::KillOnDrop;

use crate::site::{check_contains, until};

/// A test size that an environment variable can raise for measurements.
fn size(variable: &str, in_ci: u32) -> u32 {
    std::env::var(variable).map_or(in_ci, |text| text.parse().unwrap())
}

/// Issues a certificate. Returns the paths of the CA, the certificate and its key.
fn issue(cluster: &LocalCluster, role: Role, name: &str) -> [PathBuf; 3] {
    let dir = cluster.layout().certificates();
    let issued = CertificateAuthority::open(&dir)
        .unwrap()
        .issue(role, name, Validity::days(1).unwrap(), &dir)
        .unwrap();
    [issued.files.ca, issued.files.cert, issued.files.key]
}

/// A long-running process whose output goes to a file.
struct BackgroundProcess {
    _process: KillOnDrop,
    file: PathBuf,
}

impl BackgroundProcess {
    /// Starts the process and waits until it prints `ready`.
    fn start(cluster: &mut LocalCluster, name: &str, command: &mut Command, ready: &str) -> Self {
        let [file, errors] =
            ["out", "err"].map(|end| cluster.layout().dir().join(format!("{name}.{end}")));
        command
            .stdin(Stdio::null())
            .stdout(File::create(&file).unwrap())
            .stderr(File::create(&errors).unwrap());
        let process = Self {
            _process: KillOnDrop(command.spawn().unwrap()),
            file,
        };
        until(cluster, name, |_| {
            check_contains(
                process.text() + &std::fs::read_to_string(&errors).unwrap(),
                ready,
            )
        });
        process
    }

    /// The complete lines printed so far.
    fn text(&self) -> String {
        let mut text = std::fs::read_to_string(&self.file).unwrap();
        text.truncate(text.rfind('\n').map_or(0, |at| at + 1));
        text
    }
}
