//! `leasehold certs`: making, renewing, revoking and rotating the certificates of a cluster.
//!
//! Has the command line and what it prints, such as the `[tls]` table that a node needs. Certificates are made in
//! `authority` and verified in `leasehold_proto::tls`.
//!
//! No file is overwritten except a certificate that is renewed, the revocation list, which only grows, and what a
//! rotation replaces. New keys have mode 0600.

mod authority;
mod bundle;
mod error;
mod files;
mod list;
mod renewal;
mod revocation;
mod rotate;
mod show;

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use leasehold_proto::identity::Role;
use leasehold_proto::tls::TlsFiles;

pub use authority::{CertificateAuthority, DEFAULT_DAYS, Issued, Validity};
pub(crate) use bundle::authority_until_unix_secs;
pub use error::CertsError;
pub use show::inspect;

use crate::exit::{ExitKind, Failure};
use crate::output;

/// Arguments of `leasehold certs`.
#[derive(Args, Debug)]
pub struct CertsCommand {
    #[command(subcommand)]
    action: CertsAction,
}

#[derive(Debug, Subcommand)]
enum CertsAction {
    /// Make a certificate authority for a new cluster.
    Init {
        /// Folder for the authority's certificate, key and revocation list; made if it is not there.
        #[arg(long)]
        dir: PathBuf,
        /// Name of the cluster: lowercase letters, digits, `-`, `.`.
        #[arg(long)]
        cluster: String,
    },
    /// Issue a certificate and its key to a node or a person.
    Issue {
        /// The authority's folder.
        #[arg(long)]
        dir: PathBuf,
        /// What the holder may do: store, frontend, admin, operator or viewer.
        #[arg(long)]
        role: Role,
        /// The holder's name: lowercase letters, digits, `-`, `.`.
        #[arg(long)]
        name: String,
        /// Days until the certificate expires.
        #[arg(long, default_value_t = DEFAULT_DAYS)]
        days: u32,
        /// Folder for the two new files; the authority's own if not given.
        #[arg(long)]
        out: Option<PathBuf>,
    },
    /// Put a new certificate for the same holder and key in place of each of these.
    Renew {
        /// The authority's folder.
        #[arg(long)]
        dir: PathBuf,
        /// The certificates, PEM.
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// Days until they expire.
        #[arg(long, default_value_t = DEFAULT_DAYS)]
        days: u32,
    },
    /// Say what a certificate file or a revocation list holds.
    Show {
        /// The certificate or list, PEM.
        file: PathBuf,
    },
    /// Put a certificate on the revocation list, or all that somebody was issued.
    Revoke {
        /// The authority's folder.
        #[arg(long)]
        dir: PathBuf,
        /// The certificate to revoke, PEM.
        #[arg(required_unless_present = "name", conflicts_with = "name")]
        file: Option<PathBuf>,
        /// In place of a file: the role of whose certificates are to be revoked.
        #[arg(long, requires = "name")]
        role: Option<Role>,
        /// ... and the name.
        #[arg(long, requires = "role")]
        name: Option<String>,
    },
    /// Replace the authority and all certificates while the cluster serves, in three steps.
    #[command(subcommand)]
    Rotate(Box<rotate::Step>),
}

impl From<CertsError> for Failure {
    fn from(error: CertsError) -> Self {
        Self::new(ExitKind::Other, error)
    }
}

/// Runs `leasehold certs`.
///
/// # Errors
/// Whatever is in the way, with the file and the remedy; nothing is left half-written.
pub fn run(command: CertsCommand) -> Result<(), Failure> {
    let said = match command.action {
        CertsAction::Init { dir, cluster } => {
            let authority = CertificateAuthority::create(&dir, &cluster)?;
            format!(
                "Made the certificate authority of cluster {cluster}:
  {}  (every node needs a copy: `ca` under [tls])
  {}  (every node needs a copy: `crl` under [tls]; grows by `leasehold certs revoke`)
  {}  (keep it secret, and keep a backup)
Next, for each node and person: leasehold certs issue --dir {} --role store|frontend|admin|operator|viewer --name NAME",
                authority.ca_file().display(),
                authority.crl_file().display(),
                authority.key_file().display(),
                dir.display(),
            )
        }
        CertsAction::Issue { dir, role, name, days, out } => {
            let authority = CertificateAuthority::open(&dir)?;
            let issued =
                authority.issue(role, &name, Validity::days(days)?, out.as_deref().unwrap_or(&dir))?;
            let configuration = configuration(&issued.files)?;
            format!(
                "{}Issued {} for {days} days. Before that, renew it with `leasehold certs renew`.\nConfiguration of its node:\n{configuration}",
                issued.not_kept.map_or_else(String::new, |why| {
                    format!("The authority has no copy of this certificate, so that it can be revoked by its file alone: {why}\n")
                }),
                issued.identity
            )
        }
        CertsAction::Renew { dir, files, days } => {
            let (authority, validity) = (CertificateAuthority::open(&dir)?, Validity::days(days)?);
            for file in files {
                let (holder, not_kept) = authority.renew(&file, validity)?;
                output::print(format_args!("Renewed {holder} in {} for {days} days.", file.display()))?;
                not_kept.inspect(|why| {
                    output::tell(format_args!("warning: the authority has no copy of it: {why}"))
                });
            }
            "A node reads its new certificate within seconds, without a restart. If it runs on another machine, copy the file there."
                .to_owned()
        }
        CertsAction::Rotate(step) => return rotate::run(&step),
        CertsAction::Show { file } => inspect(&file)?,
        CertsAction::Revoke { dir, file, role, name } => {
            let authority = CertificateAuthority::open(&dir)?;
            let (who, what) = match (file, role, name) {
                (None, Some(role), Some(name)) => {
                    let (who, copies) = authority.revoke_all(role, &name)?;
                    let files: String = copies.iter().map(|file| format!("  {}\n", file.display())).collect();
                    (
                        who,
                        format!(
                            "these certificates (any of which there is no copy here, revoke by its file):\n{files}of "
                        ),
                    )
                }
                (file, ..) => (authority.revoke(&file.unwrap_or_default())?, String::new()),
            };
            format!(
                "Revoked {what}{who}.\nCopy {} to every node, in place of the list there: within seconds the node ends connections made with it and takes no new ones, without a restart.\nA frontend with a revoked certificate goes on answering clients until its autonomy ends: stop it, too.",
                authority.crl_file().display()
            )
        }
    };
    output::print(said.trim_end_matches('\n'))
}

/// The `[tls]` table with absolute paths.
fn configuration(files: &TlsFiles) -> Result<String, CertsError> {
    let absolute = |path: &Path| {
        std::path::absolute(path).map_err(|source| CertsError::File { path: path.to_owned(), source })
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
