//! `leasehold certs`: issues, renews, revokes and rotates a cluster's certificates. They are verified in
//! `leasehold_proto_grpc::tls`.
//!
//! Files are overwritten only by renewal, revocation (the list only grows) and rotation. New keys have mode 0600.

mod bundle;
mod ca;
mod crl;
mod error;
mod existing;
mod files;
mod online;
mod renewal;
mod revocation;
mod rotate;
mod show;
mod validity;

#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use leasehold_common::exit::Failure;
use leasehold_common::output;
use leasehold_config::address::peer_address;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::tls::TlsFiles;

use crate::connection::StoreArguments;

pub use ca::{CertificateAuthority, IssuedCert};
pub use error::CertsError;
pub use show::inspect;
pub use validity::{DEFAULT_DAYS, Validity};

/// Arguments of `leasehold certs`.
#[derive(Args, Debug)]
pub struct CertsCommand {
    #[command(subcommand)]
    action: CertsAction,
}

#[derive(Debug, Subcommand)]
enum CertsAction {
    /// Create a certificate authority (CA) for a new cluster.
    Init {
        /// Directory for the CA certificate, key and revocation list (created if missing).
        #[arg(long)]
        dir: PathBuf,
        /// Cluster name (lowercase letters, digits, `-` and `.`).
        #[arg(long)]
        cluster: String,
        /// Succeed if the directory already has this cluster's CA.
        #[arg(long)]
        if_missing: bool,
    },
    /// Issue a certificate and key for a node or user.
    ///
    /// Writes ROLE-NAME.pem and ROLE-NAME.key, and prints the `[tls]` table that refers to them. Existing
    /// files are never overwritten.
    Issue {
        /// CA directory.
        #[arg(long)]
        dir: PathBuf,
        /// Role: store, frontend, admin, operator, viewer or routes.
        #[arg(long)]
        role: Role,
        /// Node or user name (lowercase letters, digits, `-` and `.`).
        #[arg(long)]
        name: String,
        /// Hostname or address at which HTTPS clients reach a store node; may be repeated.
        #[arg(long, value_delimiter = ',', value_parser = parse_host)]
        host: Vec<String>,
        /// Validity period in days.
        #[arg(long, default_value_t = DEFAULT_DAYS)]
        days: u32,
        /// Output directory [default: the CA directory].
        #[arg(long)]
        out: Option<PathBuf>,
        /// Succeed if both files exist, and the certificate is from this CA and not revoked.
        #[arg(long)]
        if_missing: bool,
    },
    /// Renew certificates in place, keeping their keys.
    ///
    /// A running node loads its renewed certificate within seconds, without a restart.
    Renew {
        /// CA directory.
        #[arg(long)]
        dir: PathBuf,
        /// Certificate files (PEM).
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// Replace the hostnames and addresses in store nodes' certificates; may be repeated.
        #[arg(long, value_delimiter = ',', value_parser = parse_host)]
        host: Vec<String>,
        /// Validity period in days.
        #[arg(long, default_value_t = DEFAULT_DAYS)]
        days: u32,
    },
    /// Show the contents of a certificate or revocation list.
    Show {
        /// Certificate or revocation list file (PEM).
        file: PathBuf,
    },
    /// Revoke a certificate, or all certificates of a node or user.
    ///
    /// With --name, this does what `leasehold access revoke` does. With --dir, it also updates crl.pem in the CA
    /// directory, which you must then copy to every node.
    Revoke {
        /// CA directory.
        #[arg(long)]
        dir: Option<PathBuf>,
        /// Certificate file to revoke (PEM).
        #[arg(
            required_unless_present = "name",
            conflicts_with = "name",
            requires = "dir"
        )]
        file: Option<PathBuf>,
        /// Role of the node or user given by --name.
        #[arg(long, requires = "name")]
        role: Option<Role>,
        /// Revoke all certificates issued to this node or user (requires --role).
        #[arg(long, requires = "role")]
        name: Option<String>,
        #[command(flatten)]
        store: Box<StoreArguments>,
    },
    /// Enable join tokens and automatic renewal.
    ///
    /// Creates an intermediate CA, if necessary, and installs it with its key on every store node. Anyone who can read
    /// that key can issue certificates for any role. Safe to repeat.
    Signer {
        /// CA directory.
        #[arg(long)]
        dir: PathBuf,
        #[command(flatten)]
        guard: Box<rotate::ReadinessArgs>,
    },
    /// Replace the CA and all certificates without downtime.
    ///
    /// On a site with join tokens, run this without a subcommand. If it is interrupted, run it again.
    ///
    /// With an offline CA, run `trust`, `reissue` and `finish` in that order, and copy the changed files to each
    /// machine after every step. All steps are safe to repeat.
    ///
    /// Exits with code 7 if it would lock out a node or user.
    Rotate(Box<rotate::RotateCommand>),
}

/// Runs `leasehold certs`. A failure leaves no partially written files.
pub fn run(command: CertsCommand) -> Result<(), Failure> {
    let message = match command.action {
        CertsAction::Init {
            dir,
            cluster,
            if_missing,
        } => init(&dir, &cluster, if_missing)?,
        CertsAction::Issue {
            dir,
            role,
            name,
            host,
            days,
            out,
            if_missing,
        } => {
            if role != Role::Store && !host.is_empty() {
                return Err(Failure::usage(
                    "--host applies only to --role store; omit it",
                ));
            }

            let ca = CertificateAuthority::open(&dir)?;
            let out = out.as_deref().unwrap_or(&dir);
            if if_missing && ca.has_issued(role, &name, out) {
                return output::print(
                    "Nothing was changed, because the certificate already exists.",
                );
            }

            let issued =
                ca.issue_for_hosts(role, &name, &host, Validity::days(days)?, out, false)?;
            let tls_table = tls_table(&issued.files)?;
            let warning = match &issued.copy_error {
                Some(why) => format!(
                    "warning: cannot save a copy in the CA directory, so you will need the \
                     certificate file to revoke it: {why}\n"
                ),
                None => String::new(),
            };
            format!(
                "{warning}Issued {} for {days} days. Renew it with `leasehold certs renew` before it expires.\n\
                 Add this to the node file or admin profile:\n{tls_table}",
                issued.identity
            )
        }
        CertsAction::Renew {
            dir,
            files,
            host,
            days,
        } => renew(&dir, &files, &host, days)?,
        CertsAction::Rotate(command) => return rotate::run(&command),
        CertsAction::Show { file } => inspect(&file)?,
        CertsAction::Signer { dir, guard } => online::install_signer(&dir, &guard)?,
        CertsAction::Revoke {
            dir: None,
            role: Some(role),
            name: Some(name),
            store,
            ..
        } => online::revoke(&store, role, &name)?,
        CertsAction::Revoke {
            dir,
            file,
            role,
            name,
            store,
        } => revoke_offline(&dir.unwrap_or_default(), file, role.zip(name), &store)?,
    };
    output::print(message.trim_end_matches('\n'))
}

fn init(dir: &Path, cluster: &str, if_missing: bool) -> Result<String, Failure> {
    if if_missing && CertificateAuthority::exists(dir, cluster) {
        return Ok("Nothing was changed, because the CA already exists.".to_owned());
    }

    let ca = CertificateAuthority::create(dir, cluster)?;
    Ok(format!(
        "Created the CA for cluster {cluster}:
  {}  (copy to every node: `ca` under [tls])
  {}  (copy to every node: `crl` under [tls]; updated by `leasehold certs revoke`)
  {}  (keep it secret and back it up)
Next, issue a certificate for each node and user:
  leasehold certs issue --dir {} --role store|frontend|admin|operator|viewer --name NAME",
        ca.ca_file().display(),
        ca.crl_file().display(),
        ca.key_file().display(),
        dir.display(),
    ))
}

fn renew(dir: &Path, files: &[PathBuf], hosts: &[String], days: u32) -> Result<String, Failure> {
    let ca = CertificateAuthority::open(dir)?;
    let validity = Validity::days(days)?;
    for file in files {
        let (identity, copy_error) = ca.renew(file, hosts, validity)?;
        output::print(format_args!(
            "Renewed {identity} in {} for {days} days.",
            file.display()
        ))?;
        if let Some(why) = copy_error {
            output::eprint(format_args!(
                "warning: cannot save a copy of the certificate in the CA directory: {why}"
            ));
        }
    }

    Ok("Nodes load renewed certificates within seconds, without a restart. If a node runs on another \
     machine, copy its certificate there."
        .to_owned())
}

/// Adds a certificate, or all those of a node or user, to the CA's revocation list.
fn revoke_offline(
    dir: &Path,
    file: Option<PathBuf>,
    owner: Option<(Role, String)>,
    store: &StoreArguments,
) -> Result<String, Failure> {
    let ca = CertificateAuthority::open(dir)?;
    let revoked = match owner {
        Some((role, name)) => {
            let (who, copies) = ca.revoke_all(role, &name)?;
            let files: String = copies
                .iter()
                .map(|file| format!("  {}\n", file.display()))
                .collect();
            format!(
                "these certificates issued to {who}:\n{files}To revoke a certificate that is not \
                 listed, specify its file.\n{}",
                online::revoke_in_store_too(store, &ca, role, &name)
            )
        }
        None => {
            let who = ca.revoke(&file.unwrap_or_default())?;
            format!(
                "{who}.\nIts other certificates and its tokens stay valid. To end all its access, run \
                 `leasehold access revoke {}`.",
                who.name()
            )
        }
    };

    Ok(format!(
        "Revoked {revoked}\nCopy {} to every node, replacing the existing list. Within \
         seconds, nodes close and reject connections that use a revoked certificate; no restart \
         is needed.\nIf you revoked a frontend's certificate, also stop the frontend. Otherwise \
         it keeps serving clients until its autonomy expires.",
        ca.crl_file().display()
    ))
}

/// The `[tls]` table with absolute paths.
fn tls_table(files: &TlsFiles) -> Result<String, CertsError> {
    let absolute = |path: &Path| {
        std::path::absolute(path).map_err(|source| CertsError::File {
            path: path.to_owned(),
            source,
        })
    };

    let mut lines = vec!["[tls]".to_owned()];
    let entries = [
        ("ca", Some(&files.ca)),
        ("cert", Some(&files.cert)),
        ("key", Some(&files.key)),
        ("crl", files.crl.as_ref()),
    ];
    for (key, path) in entries {
        if let Some(path) = path {
            let text = absolute(path)?.to_string_lossy().into_owned();
            lines.push(format!("{key} = {}", toml::Value::String(text)));
        }
    }
    Ok(lines.join("\n"))
}

/// Parses a hostname or address. The result is also safe as a directory name.
pub fn parse_host(text: &str) -> Result<String, String> {
    let host = text
        .trim()
        .trim_start_matches('[')
        .trim_end_matches(']')
        .to_lowercase();
    match host.parse::<IpAddr>() {
        Ok(address) => Ok(address.to_string()),
        Err(_)
            if host.starts_with(char::is_alphanumeric)
                && peer_address(&format!("{host}:1")).is_ok() =>
        {
            Ok(host)
        }
        Err(_) => Err(format!(
            "invalid host `{text}`: expected a hostname or IP address without a port"
        )),
    }
}
