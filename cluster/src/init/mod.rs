//! `leasehold init`: generates a site's certificates, node files and initial network file.

mod files;
mod prompts;
mod site;
mod start;
#[cfg(test)]
mod tests;

use std::fs;
use std::net::{IpAddr, Ipv6Addr};
use std::path::{Path, PathBuf};

use clap::Args;
use leasehold_proto::types::Prefix;

use crate::config::PACKAGE_DIR;
use crate::exit::{ExitKind, Failure};
use crate::output;
use site::Site;

/// Arguments of `leasehold init`.
#[derive(Args, Debug, Default)]
#[command(
    after_help = "Without --prefix, init prompts for the settings when run in a terminal. Without --store and \
         --frontend, it sets up a single-machine site."
)]
pub struct InitCommand {
    /// Prefix of the client link to assign addresses from, such as 2001:db8:1::/64.
    #[arg(long, value_parser = site::parse_prefix)]
    prefix: Option<Prefix>,
    /// Frontend interface on the client link; omit if all clients are behind relays.
    #[arg(long, value_name = "NAME")]
    interface: Option<String>,
    /// Frontend interface that receives relayed messages.
    #[arg(long, value_name = "NAME")]
    relay_interface: Option<String>,
    /// Prefix pool for delegation to routers, such as 2001:db8:f000::/36.
    #[arg(long, value_name = "PREFIX", value_parser = site::parse_prefix)]
    delegate: Option<Prefix>,
    /// Length of the delegated prefixes [default: 56].
    #[arg(long, value_name = "BITS", requires = "delegate")]
    delegated_length: Option<u8>,
    /// DNS servers for clients; may be repeated.
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    dns: Vec<Ipv6Addr>,
    /// Hostname or address of a store node; specify three or five.
    #[arg(long, value_name = "HOST", value_delimiter = ',', value_parser = site::parse_host, requires = "frontend")]
    store: Vec<String>,
    /// Hostname or address of a frontend; specify two or more for failover.
    ///
    /// A frontend can share a machine with a store node.
    #[arg(long, value_name = "HOST", value_delimiter = ',', value_parser = site::parse_host, requires = "store")]
    frontend: Vec<String>,
    /// Cluster name [default: site].
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// Listen address for metrics [default: ::1].
    ///
    /// Use :: to listen on all addresses. Metrics are served without authentication.
    #[arg(long, value_name = "ADDRESS")]
    metrics: Option<IpAddr>,
    /// Output directory [default: /etc/leasehold].
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Start both services with systemd and apply the network file (single-machine sites only).
    #[arg(long, conflicts_with_all = ["store", "dir"])]
    start: bool,
}

/// Runs `leasehold init`.
///
/// # Errors
///
/// Fails rather than overwrite a file. Invalid settings leave no files behind.
pub fn run(mut command: InitCommand) -> Result<(), Failure> {
    let dir = command.dir.clone().unwrap_or_else(|| PACKAGE_DIR.into());
    ensure_unused(&dir)?;
    if command.prefix.is_none()
        && let Some(mut terminal) = output::terminal()
    {
        prompts::prompt(&mut command, &mut terminal, &mut std::io::stdin().lock())?;
    }
    let site = Site::from_command(&command).map_err(|reason| Failure::new(ExitKind::Usage, reason))?;
    if command.start {
        start::require_systemd()?;
    }
    write(&site, &dir)?;
    output::print(site.summary(&dir))?;
    if command.start { start::start(&dir) } else { output::print(site.next_steps(&dir)) }
}

fn ensure_unused(dir: &Path) -> Result<(), Failure> {
    match files::TOP_LEVEL.iter().map(|name| dir.join(name)).find(|path| path.symlink_metadata().is_ok()) {
        Some(path) => Err(Failure::new(
            ExitKind::Other,
            format!(
                "{} already exists and will not be overwritten; edit the existing site's files, or choose \
                 another directory with --dir",
                path.display()
            ),
        )),
        None => Ok(()),
    }
}

/// Writes the files to a staging directory and moves them into place once validated.
fn write(site: &Site, dir: &Path) -> Result<(), Failure> {
    let failed = |error: std::io::Error| {
        let remedy = "run as root, or choose another directory with --dir";
        Failure::new(ExitKind::Other, format!("cannot write to {}: {error}; {remedy}", dir.display()))
    };
    fs::create_dir_all(dir).map_err(failed)?;
    let staging = tempfile::Builder::new().prefix(".init-").tempdir_in(dir).map_err(failed)?;
    // A single-machine site outside the package directory is a trial, and keeps its data in its own directory.
    let is_packaged = dir == Path::new(PACKAGE_DIR) || site.stores.iter().any(|node| node.host.is_some());
    files::write(site, staging.path(), is_packaged)?;
    for name in files::TOP_LEVEL.iter().filter(|name| staging.path().join(name).exists()) {
        fs::rename(staging.path().join(name), dir.join(name)).map_err(failed)?;
    }
    fs::File::open(dir).and_then(|dir| dir.sync_all()).map_err(failed)
}
