//! Command-line options for the store's addresses and the client's credentials.

use std::fmt;
use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use clap::Args;
use leasehold_client::{Contexts, FirstStart, StoreAccess, follow_node, keep_profile_renewed};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_config::address::{is_loopback, peer_address};
use leasehold_config::{AdminProfile, PACKAGE_DIR};
use leasehold_proto_grpc::tls::{SecurityConfig, TlsFiles};

/// Set on each option, because `next_help_heading` would also apply to a command's later options.
const HEADING: &str = "Connection options";

#[derive(Args, Debug)]
pub struct StoreArguments {
    /// Admin profile with the store addresses and certificates [default: the current context, or
    /// admin.toml, viewer.toml or routes.toml in /etc/leasehold].
    #[arg(short = 'c', long, global = true, help_heading = HEADING, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Context to use [default: LEASEHOLD_CONTEXT, or the one set by `leasehold context use`].
    #[arg(long, global = true, help_heading = HEADING, value_name = "NAME")]
    context: Option<String>,
    /// Store node to connect to instead of using a profile, such as store-1:7547 (repeatable).
    #[arg(long, global = true, help_heading = HEADING, value_name = "ADDR:PORT")]
    #[arg(conflicts_with = "config", value_parser = peer_address)]
    store: Vec<String>,
    /// CA certificate, for use with --store.
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE", conflicts_with = "config")]
    ca: Option<PathBuf>,
    /// Client certificate, for use with --store.
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE", conflicts_with = "config")]
    cert: Option<PathBuf>,
    /// Private key of the client certificate.
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE", conflicts_with = "config")]
    key: Option<PathBuf>,
    /// Certificate revocation list, for use with --store.
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE", conflicts_with = "config")]
    crl: Option<PathBuf>,
    /// Connect without TLS (loopback addresses only).
    #[arg(long, global = true, help_heading = HEADING, conflicts_with_all = ["config", "ca", "cert", "key", "crl"])]
    insecure_loopback: bool,
    /// Cached, so that a prompt refers to the cluster being changed even if the context is switched meanwhile.
    #[arg(skip)]
    source: OnceLock<Result<ProfileSource, Failure>>,
}

/// Where the store addresses and credentials come from.
#[derive(Debug)]
pub enum ProfileSource {
    /// `--store` with these addresses, plus the TLS options.
    Options(Vec<String>),
    File(PathBuf),
    Context(String),
}

impl fmt::Display for ProfileSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Options(addresses) => write!(f, "store {}", addresses.join(", ")),
            Self::File(file) => write!(f, "profile {}", file.display()),
            Self::Context(name) => write!(f, "context {name}"),
        }
    }
}

impl StoreArguments {
    /// Loads the certificates without connecting.
    pub fn access(&self) -> Result<StoreAccess, Failure> {
        let AdminProfile {
            store, security, ..
        } = self.profile()?;
        if let SecurityConfig::Tls(files) = &security {
            follow_node(files);
        }
        let security = security
            .open()
            .map_err(|error| Failure::new(ExitKind::Configuration, error))?;

        let access = StoreAccess::new(store, security).interactive();
        // `--store` selects particular nodes.
        Ok(if self.store.is_empty() {
            access.with_learned_members()
        } else {
            access
        })
    }

    /// The source given explicitly with `-c`, `--store` or the TLS options.
    pub(crate) fn explicit_source(&self) -> Option<ProfileSource> {
        let has_options = self.insecure_loopback || !self.store.is_empty() || self.cert.is_some();
        let options = has_options.then(|| ProfileSource::Options(self.store.clone()));
        self.config.clone().map(ProfileSource::File).or(options)
    }

    /// In order of precedence: `-c` or `--store`, `--context`, `LEASEHOLD_CONTEXT`, `context use`, the package's
    /// profile.
    pub fn source(&self) -> Result<&ProfileSource, Failure> {
        self.source
            .get_or_init(|| self.find_source())
            .as_ref()
            .map_err(Failure::clone)
    }

    fn find_source(&self) -> Result<ProfileSource, Failure> {
        Ok(match (self.explicit_source(), &self.context) {
            (Some(given), None) => given,
            (Some(given), Some(name)) => {
                let message =
                    format!("cannot use both {given} and context {name}; specify only one");
                return Err(Failure::usage(message));
            }
            (None, Some(name)) => ProfileSource::Context(name.clone()),
            (None, None) => match Contexts::selected()? {
                Some(name) => ProfileSource::Context(name),
                None => default_profile(Path::new(PACKAGE_DIR))
                    .map_or(ProfileSource::Options(Vec::new()), ProfileSource::File),
            },
        })
    }

    /// Prints the active context, if any, since a modifying command may not show it on its command line.
    pub fn print_context(&self) {
        if let Ok(context @ ProfileSource::Context(_)) = self.source() {
            output::eprint(format_args!("Using {context}."));
        }
    }

    /// Like [`Self::access`], but first bootstraps a new site ([`FirstStart::run`]) and renews the certificate.
    pub fn access_or_bootstrap(&self) -> Result<StoreAccess, Failure> {
        let access = self.access()?;
        if let Some(file) = self.profile_file()? {
            FirstStart::of(&file).run(&access)?;
        }
        keep_profile_renewed(&access);
        Ok(access.wait_for_start())
    }

    /// Ensures that no later command bootstraps a cluster.
    pub(crate) fn cancel_first_start(&self) -> Result<(), Failure> {
        if let Some(file) = self.profile_file()? {
            FirstStart::of(&file).remove()?;
        }
        Ok(())
    }

    pub(crate) fn profile_file(&self) -> Result<Option<PathBuf>, Failure> {
        Ok(match self.source()? {
            ProfileSource::File(file) => Some(file.clone()),
            ProfileSource::Context(name) => Some(Contexts::for_user()?.profile(name)?),
            ProfileSource::Options(_) => None,
        })
    }

    /// Resolves the store addresses and certificate paths.
    pub(crate) fn profile(&self) -> Result<AdminProfile, Failure> {
        match self.profile_file()? {
            Some(file) => AdminProfile::load(&file)
                .map_err(|errors| Failure::new(ExitKind::Configuration, errors)),
            None if self.store.is_empty() => Err(Failure::usage(
                "no cluster specified; pass -c FILE or --store ADDR:PORT, or select a context with \
                 `leasehold context use NAME`",
            )),
            None => Ok(AdminProfile {
                store: self.store.clone(),
                security: self.security().map_err(Failure::usage)?,
            }),
        }
    }

    fn security(&self) -> Result<SecurityConfig, String> {
        if self.insecure_loopback {
            return match self.store.iter().find(|address| !is_loopback(address)) {
                Some(address) => Err(format!(
                    "`{address}` is not a loopback address, which --insecure-loopback requires"
                )),
                None => Ok(SecurityConfig::InsecureLoopback),
            };
        }

        match (&self.ca, &self.cert, &self.key) {
            (Some(ca), Some(cert), Some(key)) => Ok(SecurityConfig::Tls(TlsFiles {
                ca: ca.clone(),
                cert: cert.clone(),
                key: key.clone(),
                crl: self.crl.clone(),
            })),
            _ => Err(
                "missing credentials; pass --ca, --cert and --key (see `leasehold certs issue`), or use a \
                 profile with -c FILE"
                    .into(),
            ),
        }
    }
}

/// The most privileged profile in `dir`, preferring one that this user may read.
fn default_profile(dir: &Path) -> Option<PathBuf> {
    let is_denied = |file: &Path| {
        File::open(file).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
    };
    let profiles = ["admin.toml", "viewer.toml", "routes.toml"].map(|name| dir.join(name));
    profiles
        .into_iter()
        .filter(|file| file.exists())
        .min_by_key(
            |file| match AdminProfile::load(file).map(|profile| profile.security) {
                Ok(SecurityConfig::Tls(files)) => is_denied(&files.key),
                _ => is_denied(file),
            },
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn viewer_profile_is_the_fallback() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(default_profile(dir.path()), None);
        for name in ["viewer.toml", "admin.toml"] {
            File::create(dir.path().join(name)).unwrap();
            assert_eq!(default_profile(dir.path()), Some(dir.path().join(name)));
        }
    }
}
