//! `leasehold import`: converts another server's configuration to a network file and reports the outcome for each
//! parameter. [`leases`] imports its leases into the store.

mod dhcpd;
pub(crate) mod draft;
mod finish;
pub(crate) mod kea;
mod lease_set;
mod leases;
mod report;
mod values;

#[cfg(test)]
mod tests;

use std::io::Write;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_config::{ConfigErrors, NetworkConfig};
use leasehold_proto::types::{Duid, FrontendId};

use finish::{Imported, Settings};

/// Arguments of `leasehold import`.
#[derive(Args, Debug)]
pub struct ImportCommand {
    #[command(subcommand)]
    from: Server,
}

#[derive(Subcommand, Debug)]
enum Server {
    /// Convert Kea's kea-dhcp6.conf to a network file.
    Kea(Arguments),
    /// Convert ISC dhcpd's dhcpd6.conf to a network file.
    Dhcpd(Arguments),
    /// Import leases from Kea or ISC dhcpd into the store.
    Leases(leases::Arguments),
}

#[derive(Args, Debug)]
struct Arguments {
    /// Configuration file to convert.
    file: PathBuf,
    /// Network file to create; must not exist [default: standard output].
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Names of the one or two frontends that replace the old server.
    #[arg(long, value_name = "NAME", value_delimiter = ',', default_value = "fe-a,fe-b", value_parser = FrontendId::new)]
    frontend: Vec<FrontendId>,
    /// DUID of the old server, or a file that contains it.
    ///
    /// Existing clients need the same server DUID to renew. The file is kea-dhcp6-serverid or dhcpd6.leases.
    #[arg(long, value_name = "DUID", value_parser = leases::server_duid)]
    server_duid: Option<Duid>,
    /// Write host reservations to this CSV file instead of the network file.
    ///
    /// Includes reservations from Kea's host databases. Load the file with `admin hosts import`.
    #[arg(long, value_name = "FILE")]
    hosts: Option<PathBuf>,
    /// Also list the parameters that were converted without changes.
    #[arg(long)]
    all: bool,
}

/// Runs `leasehold import`.
///
/// # Errors
///
/// Fails if a file cannot be read or written, or if the generated network file is invalid.
pub fn run(command: &ImportCommand) -> Result<(), Failure> {
    match &command.from {
        Server::Kea(arguments) => convert(arguments, kea::import),
        Server::Dhcpd(arguments) => convert(arguments, dhcpd::import),
        Server::Leases(arguments) => leases::run(arguments),
    }
}

fn convert(arguments: &Arguments, import: fn(&Settings) -> Result<Imported, String>) -> Result<(), Failure> {
    if arguments.frontend.len() > 2 {
        return Err(Failure::usage(
            "--frontend accepts one or two names; add more frontends to the network file afterwards",
        ));
    }
    let settings = Settings {
        file: arguments.file.clone(),
        frontend: arguments.frontend.clone(),
        server_duid: arguments.server_duid.clone(),
        hosts: arguments.hosts.clone(),
    };
    let Imported { text, hosts, report } =
        import(&settings).map_err(|reason| Failure::new(ExitKind::Configuration, reason))?;
    if let Some(existing) =
        [&arguments.out, &arguments.hosts].into_iter().flatten().find(|path| path.exists())
    {
        return Err(Failure::other(format!(
            "{} already exists; specify a different file",
            existing.display()
        )));
    }
    if let Some((path, hosts)) = arguments.hosts.as_ref().zip(hosts) {
        write_new(path, &hosts)?;
    }
    match &arguments.out {
        Some(path) => write_new(path, &text)?,
        None => output::print(text.trim_end())?,
    }
    output::eprint(report.text(arguments.all));
    let name = arguments.out.as_deref().unwrap_or(Path::new("the network file"));
    NetworkConfig::from_text(name, &text).map(drop).map_err(|errors: ConfigErrors| {
        Failure::new(
            ExitKind::Configuration,
            format!("\nThe network file was written, but it has errors that you must fix:\n{errors}"),
        )
    })
}

fn write_new(path: &Path, text: &str) -> Result<(), Failure> {
    let written = std::fs::File::create_new(path).and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|error| {
        Failure::other(format!("cannot write {}: {error}; specify a different file", path.display()))
    })
}
