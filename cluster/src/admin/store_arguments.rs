//! The options that say where the store is, and who asks it.

use std::path::{Path, PathBuf};

use clap::Args;
use leasehold_proto::tls::{SecurityConfig, TlsFiles};

use super::connect::StoreAccess;
use crate::config::{AdminProfile, PACKAGE_FOLDER, is_loopback, peer_address};
use crate::exit::{ExitKind, Failure};

#[derive(Args, Debug)]
pub(crate) struct StoreArguments {
    /// Profile with [admin] and [tls], instead of --store and certificates [default: /etc/leasehold/admin.toml].
    #[arg(short = 'c', long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
    /// A store node, as store-1:7547; may be repeated.
    #[arg(long, global = true, value_name = "ADDR:PORT", conflicts_with = "config", value_parser = peer_address)]
    store: Vec<String>,
    /// File with the cluster's authority.
    #[arg(long, global = true, value_name = "FILE", conflicts_with = "config")]
    ca: Option<PathBuf>,
    /// File with the administrator's certificate.
    #[arg(long, global = true, value_name = "FILE", conflicts_with = "config")]
    cert: Option<PathBuf>,
    /// File with its private key.
    #[arg(long, global = true, value_name = "FILE", conflicts_with = "config")]
    key: Option<PathBuf>,
    /// File with the authority's revocation list.
    #[arg(long, global = true, value_name = "FILE", conflicts_with = "config")]
    crl: Option<PathBuf>,
    /// Plain text; loopback addresses only.
    #[arg(long, global = true, conflicts_with_all = ["config", "ca", "cert", "key", "crl"])]
    insecure_loopback: bool,
}

impl StoreArguments {
    /// Reads the certificates. Connects to nobody yet.
    pub(crate) fn access(&self) -> Result<StoreAccess, Failure> {
        let usage = |message: String| Failure::new(ExitKind::Usage, message);
        let has_options = self.insecure_loopback || !self.store.is_empty() || self.cert.is_some();
        let usual =
            Some(Path::new(PACKAGE_FOLDER).join("admin.toml")).filter(|file| !has_options && file.exists());
        let (store, security) = match self.config.as_ref().or(usual.as_ref()) {
            Some(file) => {
                let profile = AdminProfile::load(file)
                    .map_err(|errors| Failure::new(ExitKind::Configuration, errors))?;
                (profile.store, profile.security)
            }
            None => {
                if self.store.is_empty() {
                    return Err(usage(
                        "no store node is known: give --store ADDR:PORT, or a profile with -c FILE".into(),
                    ));
                }
                (self.store.clone(), self.security().map_err(usage)?)
            }
        };
        let security = security.open().map_err(|error| Failure::new(ExitKind::Configuration, error))?;
        Ok(StoreAccess::new(store, security))
    }

    fn security(&self) -> Result<SecurityConfig, String> {
        if self.insecure_loopback {
            return match self.store.iter().find(|address| !is_loopback(address)) {
                Some(address) => Err(format!(
                    "`{address}` is not a loopback address, and --insecure-loopback allows no other"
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
        _ => Err("give --ca, --cert and --key (made by `leasehold certs issue --role admin`), or a profile with -c FILE".into()),
    }
    }
}
