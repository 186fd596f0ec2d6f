//! `leasehold doctor --bundle`: collects what a bug report needs in one text file, which is easy to review.
//!
//! The site's files are never copied. Settings and logs pass through [`redact`], and the rest is what a viewer
//! may see.

mod redact;

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use leasehold_client::StoreAccess;
use leasehold_common::exit::Failure;
use leasehold_common::output;
use leasehold_proto_grpc::files::StagedFile;
use tokio::process::Command;

use super::report::Report;
use crate::config::AnyConfig;

const TITLE: &str = "Leasehold diagnostic bundle";
const CONTENTS: &str = "\
Left out: keys, tokens, passwords, URLs, hook commands and their output, text in options and classes, and comments.
Client data: findings, events and logs can name single clients by address, prefix, DUID, MAC address, hostname or line.
There are no lists of leases, hosts or lookup answers, and no lease history or audit log.
Site data: the names and addresses of nodes, links, pools and relays, and the names of administrators.
Read the file before you share it.";
const CLUSTER_COMMANDS: [&str; 7] = [
    "status",
    "nodes",
    "frontends",
    "pools",
    "hooks",
    "lookups",
    "events",
];
const TIMEOUT: Duration = Duration::from_secs(30);

/// `access` is `None` if no store node is reachable.
pub(super) async fn write(
    target: &Path,
    mut report: Report,
    files: &[PathBuf],
    access: Option<&StoreAccess>,
) -> Result<(), Failure> {
    let failed = |error| Failure::other(format!("cannot write {}: {error}", target.display()));
    check_replaceable(target).map_err(failed)?;

    let now = jiff::Timestamp::now();
    let mut bundle = Bundle(format!("{TITLE}, {now:.0}\n\n{CONTENTS}\n"));
    bundle.add("version", run(leasehold().arg("--version")).await);
    for file in [
        "/etc/os-release",
        "/proc/version",
        "/proc/loadavg",
        "/proc/meminfo",
    ] {
        bundle.add(file, std::fs::read_to_string(file));
    }

    report.hide_file_errors();
    bundle.add("doctor", Ok(report.text()));

    for file in files {
        bundle.add_node(file).await;
    }
    if let Some(access) = access {
        bundle.add_cluster(access).await;
    }

    let mut journal = Command::new("journalctl");
    journal.args([
        "--identifier=leasehold",
        "--lines=5000",
        "--output=json",
        "--all",
    ]);
    bundle.add(
        "log",
        run(&mut journal).await.map(|text| redact::journal(&text)),
    );

    StagedFile::new(target.to_owned(), &bundle.0, None)
        .and_then(StagedFile::commit)
        .map_err(failed)?;
    output::eprint(format_args!(
        "\nWrote the text file {}.\n{CONTENTS}",
        target.display()
    ));
    Ok(())
}

/// `doctor --bundle store.toml` is an easy mistake to make.
fn check_replaceable(target: &Path) -> io::Result<()> {
    let Ok(metadata) = target.symlink_metadata() else {
        return Ok(());
    };

    if metadata.is_file() {
        let mut head = Vec::new();
        File::open(target)?
            .take(TITLE.len() as u64)
            .read_to_end(&mut head)?;
        if TITLE.as_bytes().starts_with(&head) {
            return Ok(());
        }
    }
    Err(io::Error::other(
        "it exists and is not a bundle; choose another name",
    ))
}

struct Bundle(String);

impl Bundle {
    fn add(&mut self, heading: &str, content: io::Result<String>) {
        let text = content.unwrap_or_else(|error| format!("not collected: {error}"));
        self.0 += &format!(
            "\n==== {heading}\n{}\n",
            output::sanitize_lines(text.trim_end())
        );
    }

    async fn add_node(&mut self, file: &Path) {
        let name = file.display().to_string();
        let config = match AnyConfig::load(file) {
            Ok(config) => config,
            Err(errors) => {
                let places = errors
                    .0
                    .iter()
                    .map(|error| format!("{}:{}", error.file.display(), error.line));
                let lines = Vec::from_iter(places).join(", ");
                return self.add(&name, Ok(format!("unreadable, or errors in lines {lines}")));
            }
        };

        let text = config.to_toml().map_err(io::Error::other);
        self.add(&name, text.and_then(|text| redact::settings(&text)));

        let (metrics, socket) = match config {
            AnyConfig::Store(store) => (store.metrics, None),
            AnyConfig::Frontend(frontend) => (frontend.metrics, frontend.status_socket),
            _ => return,
        };
        if let Some(socket) = socket {
            let status = run(leasehold()
                .args(["frontend-status", "--socket"])
                .arg(socket))
            .await;
            self.add(&format!("frontend-status of {name}"), status);
        }
        if let Some(metrics) = metrics {
            self.add(&format!("metrics of {name}"), scrape(metrics.listen));
        }
    }

    async fn add_cluster(&mut self, access: &StoreAccess) {
        let has_leader = run(admin(access).arg("nodes")).await.is_ok();
        let stale = (!has_leader).then_some("--stale");

        for name in CLUSTER_COMMANDS {
            self.add(name, run(admin(access).arg(name).args(stale)).await);
        }

        let network = run(admin(access).args(["network", "show"]).args(stale)).await;
        self.add("network", network.and_then(|text| redact::settings(&text)));
    }
}

fn leasehold() -> Command {
    Command::new(std::env::current_exe().unwrap_or_else(|_| "leasehold".into()))
}

/// Passes options instead of the profile, whose first use could bootstrap a cluster.
fn admin(access: &StoreAccess) -> Command {
    let mut command = leasehold();
    for address in access.addresses() {
        command.args(["--store", address]);
    }

    if let Some(files) = access.security().files() {
        command.arg("--ca").arg(&files.ca);
        command.arg("--cert").arg(&files.cert);
        command.arg("--key").arg(&files.key);
        if let Some(crl) = &files.crl {
            command.arg("--crl").arg(crl);
        }
    } else {
        command.arg("--insecure-loopback");
    }
    command
}

async fn run(command: &mut Command) -> io::Result<String> {
    let running = command.stdin(Stdio::null()).kill_on_drop(true).output();
    let output = tokio::time::timeout(TIMEOUT, running).await??;

    if output.stdout.is_empty() && !output.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&output.stderr)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn scrape(address: SocketAddr) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;

    let response = io::read_to_string(stream)?;
    let samples = response
        .lines()
        .filter(|line| line.starts_with("leasehold_"));
    Ok(Vec::from_iter(samples).join("\n"))
}
