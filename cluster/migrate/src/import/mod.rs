//! `leasehold import`: converts another server's configuration to a network file and reports the outcome for each
//! parameter. [`leases`] imports its leases into the store.

mod dhcpd;
mod dns;
pub(crate) mod draft;
mod finish;
pub(crate) mod kea;
mod lease_set;
mod leases;
mod repair;
mod report;
mod timers;
pub(crate) mod values;

#[cfg(test)]
mod tests;

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_config::NetworkConfig;
use leasehold_config::parser::BYTES_MAX;
use leasehold_proto::types::{Duid, FrontendId};

use finish::{Imported, Settings};
use report::Report;

/// Arguments of `leasehold import`.
#[derive(Args, Debug)]
pub struct ImportCommand {
    #[command(subcommand)]
    from: Server,
}

#[derive(Subcommand, Debug)]
enum Server {
    /// Convert Kea's kea-dhcp6.conf to a network file.
    Kea {
        #[command(flatten)]
        arguments: Arguments,
        /// D2 configuration with the zones and keys for DNS updates [default: kea-dhcp-ddns.conf next to FILE].
        #[arg(long, value_name = "FILE")]
        ddns: Option<PathBuf>,
    },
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
    /// Repeat this option for each server of a pair.
    #[arg(long, value_name = "DUID", value_parser = leases::server_duid)]
    server_duid: Vec<Duid>,
    /// Write host reservations to this CSV file instead of the network file.
    ///
    /// Includes reservations from Kea's host databases. Load the file with `leasehold hosts import`.
    #[arg(long, value_name = "FILE")]
    hosts: Option<PathBuf>,
    /// File to create for the TSIG keys of DNS zones [default: the --out file with the extension .keys].
    #[arg(long, value_name = "FILE")]
    keys: Option<PathBuf>,
    /// Fail without writing any file if something that affects clients is left out.
    #[arg(long)]
    strict: bool,
    /// Also list the parameters that were converted without changes.
    #[arg(long)]
    all: bool,
}

/// Runs `leasehold import`.
///
/// # Errors
///
/// Fails if a file cannot be read or written, if no valid network file results, or if `--strict` finds an omission.
pub fn run(command: &ImportCommand) -> Result<(), Failure> {
    match &command.from {
        Server::Kea { arguments, ddns } => convert(arguments, ddns.clone(), kea::import),
        Server::Dhcpd(arguments) => convert(arguments, None, dhcpd::import),
        Server::Leases(arguments) => leases::run(arguments),
    }
}

fn convert(
    arguments: &Arguments,
    ddns: Option<PathBuf>,
    import: fn(&Settings) -> Result<Imported, String>,
) -> Result<(), Failure> {
    if arguments.frontend.len() > 2 {
        return Err(Failure::usage(
            "--frontend accepts one or two names; add more frontends to the network file afterwards",
        ));
    }

    let settings = Settings {
        file: arguments.file.clone(),
        frontend: arguments.frontend.clone(),
        server_duids: arguments.server_duid.clone(),
        hosts: arguments.hosts.clone(),
        ddns,
    };
    let Imported {
        text,
        hosts,
        keys,
        mut report,
    } = import(&settings).map_err(invalid)?;

    let result = check(arguments, &text, &report).and_then(|()| {
        write_files(
            arguments,
            &text,
            hosts.as_deref(),
            keys.file().as_deref(),
            &mut report,
        )
    });
    // Printed last, so that the network file does not scroll it off a terminal.
    output::eprint(report.text(arguments.all));
    result
}

fn invalid(reason: String) -> Failure {
    Failure::new(ExitKind::Configuration, reason)
}

/// Decides whether the network file may be written.
fn check(arguments: &Arguments, text: &str, report: &Report) -> Result<(), Failure> {
    if text.len() as u64 > BYTES_MAX {
        return Err(invalid(format!(
            "the network file would exceed {} MiB; try --hosts FILE",
            BYTES_MAX >> 20
        )));
    }

    if let Err(errors) = NetworkConfig::from_text(&arguments.file, text) {
        let reason = match errors.0.iter().find(|error| !error.is_warning) {
            Some(error) if error.field == "network" => {
                format!("it {}; try --hosts FILE", error.message)
            }
            Some(error) if error.field != "link" => format!("{}: {}", error.field, error.message),
            _ => "it has no usable IPv6 subnet".to_owned(),
        };
        return Err(invalid(format!(
            "cannot convert {}, so nothing was written: {reason}",
            arguments.file.display()
        )));
    }

    if arguments.strict && report.affects_clients() {
        return Err(invalid(
            "parameters that affect clients were left out, so nothing was written; correct them or omit --strict".to_owned(),
        ));
    }
    Ok(())
}

fn write_files(
    arguments: &Arguments,
    network: &str,
    hosts: Option<&str>,
    keys: Option<&str>,
    report: &mut Report,
) -> Result<(), Failure> {
    let key_file = arguments
        .keys
        .clone()
        .or_else(|| Some(arguments.out.as_ref()?.with_extension("keys")));
    let files = [
        (&arguments.hosts, hosts, 0o666),
        (&key_file, keys, 0o600),
        (&arguments.out, Some(network), 0o666),
    ];
    let mut files = files
        .into_iter()
        .filter_map(|(path, text, mode)| Some((path.as_ref()?, text?, mode)));

    if let Some((existing, ..)) = files.clone().find(|(path, ..)| path.exists()) {
        return Err(Failure::other(format!(
            "{} already exists; specify a different file",
            existing.display()
        )));
    }
    files.try_for_each(|(path, text, mode)| write_new(path, text, mode))?;

    report.notes.extend(keys.map(|_| match &key_file {
        Some(path) => {
            format!(
                "copy the TSIG keys in {} to each store node, and set `keys` in [dns]",
                path.display()
            )
        }
        None => "the zones need TSIG keys; pass --keys FILE to convert them".to_owned(),
    }));

    if arguments.out.is_none() {
        output::print(network.trim_end())?;
    }
    Ok(())
}

pub(crate) fn write_new(path: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    let file = std::fs::File::options()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(path);
    let written = file.and_then(|mut file| {
        file.write_all(text.as_bytes())
            .and_then(|()| file.sync_all())
    });
    written.map_err(|error| Failure::other(format!("cannot write {}: {error}", path.display())))
}
