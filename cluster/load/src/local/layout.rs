//! Generates the certificates, node files and admin profile of a loopback cluster, using free ports.

use std::fs::File;
use std::io::Write as _;
use std::net::SocketAddrV6;
use std::path::{Path, PathBuf};

use leasehold_admin::certs::{CertificateAuthority, CertsError, Validity};
use leasehold_config::{ConfigErrors, SOCKET_PATH_MAX};
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::signer::hosts_of;
use leasehold_proto_grpc::tls::TlsError;

use super::ports::{NoFreePort, free_address};
use super::{NodeFiles, Security};

/// The cluster's name in certificates and files.
const CLUSTER: &str = "local";
/// Certificate validity.
const VALID_DAYS: u32 = 30;

/// The settings of a cluster.
#[derive(Debug, Clone)]
pub struct Options {
    /// An existing directory that holds all files.
    pub dir: PathBuf,
    /// The `leasehold` binary.
    pub binary: PathBuf,
    /// The number of store nodes. They are called `store-1`, `store-2` and so on.
    pub stores: usize,
    /// The frontends' names.
    pub frontends: Vec<String>,
}

/// An error while generating a cluster's files.
#[derive(Debug, thiserror::Error)]
pub enum LayoutError {
    #[error("{}: {source}", path.display())]
    File {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error(transparent)]
    Port(#[from] NoFreePort),
    #[error(transparent)]
    Certificates(#[from] CertsError),
    /// A configuration file or a network file has errors.
    #[error(transparent)]
    Config(#[from] ConfigErrors),
    /// The administrator's certificate cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

/// A cluster's files.
#[derive(Debug)]
pub struct Layout {
    options: Options,
    files: NodeFiles,
    frontends: Vec<(String, SocketAddrV6)>,
}

impl Layout {
    /// Writes all files.
    ///
    /// # Errors
    ///
    /// Fails if a file cannot be written, no port is free or a certificate cannot be issued.
    pub fn create(options: Options) -> Result<Self, LayoutError> {
        let stores = (1..=options.stores)
            .map(|n| Ok((format!("store-{n}"), free_address()?)))
            .collect::<Result<_, LayoutError>>()?;
        let frontends = options
            .frontends
            .iter()
            .map(|name| Ok((name.clone(), free_address()?)))
            .collect::<Result<_, LayoutError>>()?;

        let files = NodeFiles {
            cluster: CLUSTER,
            stores,
            security: Security::Tls {
                dir: "certs",
                has_crl: true,
            },
        };
        let layout = Self {
            options,
            files,
            frontends,
        };

        layout.write_certificates()?;
        for (name, address) in &layout.files.stores {
            layout.write(
                &layout.config_file(name),
                &layout.files.store(name, *address, ""),
            )?;
        }
        for (name, address) in &layout.frontends {
            layout.write(
                &layout.config_file(name),
                &layout.frontend_text(name, *address),
            )?;
        }
        layout.write(&layout.profile_file(), &layout.files.profile("admin"))?;
        Ok(layout)
    }

    /// Appends `[http]` to the store nodes' files, and returns its addresses.
    pub fn enable_http(&self) -> Result<Vec<SocketAddrV6>, LayoutError> {
        let mut addresses = Vec::new();
        for (name, _) in &self.files.stores {
            let address = free_address()?;
            self.append_config(name, &format!("[http]\nlisten = \"{address}\""))?;
            addresses.push(address);
        }
        Ok(addresses)
    }

    /// Appends TOML to the configuration file of a process.
    pub fn append_config(&self, name: &str, text: &str) -> Result<(), LayoutError> {
        let path = self.config_file(name);
        File::options()
            .append(true)
            .open(&path)
            .and_then(|mut file| writeln!(file, "\n{text}"))
            .map_err(|source| LayoutError::File { path, source })
    }

    /// The name and listen address of each store node.
    #[must_use]
    pub fn stores(&self) -> &[(String, SocketAddrV6)] {
        &self.files.stores
    }

    /// The name and DHCPv6 address of each frontend.
    #[must_use]
    pub fn frontends(&self) -> &[(String, SocketAddrV6)] {
        &self.frontends
    }

    #[must_use]
    pub fn binary(&self) -> &Path {
        &self.options.binary
    }

    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.options.dir
    }

    /// The configuration file of a process.
    #[must_use]
    pub fn config_file(&self, name: &str) -> PathBuf {
        self.options.dir.join(format!("{name}.toml"))
    }

    /// The log file of a process.
    #[must_use]
    pub fn log_file(&self, name: &str) -> PathBuf {
        self.options.dir.join(format!("{name}.log"))
    }

    /// The status socket of a frontend, for `leasehold frontend-status`.
    #[must_use]
    pub fn status_socket(&self, name: &str) -> PathBuf {
        self.options.dir.join(format!("{name}.sock"))
    }

    /// The data directory of a store node.
    #[must_use]
    pub fn data_dir(&self, name: &str) -> PathBuf {
        self.options.dir.join(format!("{name}.data"))
    }

    /// The administrator's profile, for `leasehold -c FILE`.
    #[must_use]
    pub fn profile_file(&self) -> PathBuf {
        self.options.dir.join("admin.toml")
    }

    pub fn write(&self, path: &Path, text: &str) -> Result<(), LayoutError> {
        std::fs::write(path, text).map_err(|source| LayoutError::File {
            path: path.to_owned(),
            source,
        })
    }

    /// The certificate directory.
    #[must_use]
    pub fn certificates(&self) -> PathBuf {
        self.options.dir.join("certs")
    }

    fn write_certificates(&self) -> Result<(), LayoutError> {
        let dir = self.certificates();
        let ca = CertificateAuthority::create(&dir, CLUSTER)?;
        let stores = self
            .files
            .stores
            .iter()
            .map(|(name, _)| (Role::Store, name.as_str()));
        let frontends = self
            .frontends
            .iter()
            .map(|(name, _)| (Role::Frontend, name.as_str()));

        for (role, name) in stores.chain(frontends).chain([(Role::Admin, "admin")]) {
            ca.issue_for_hosts(
                role,
                name,
                &hosts_of("[::1]:0"),
                Validity::days(VALID_DAYS)?,
                &dir,
                false,
            )?;
        }
        Ok(())
    }

    fn frontend_text(&self, name: &str, address: SocketAddrV6) -> String {
        // Omit the status socket if its path would be too long.
        let socket = self.status_socket(name);
        let fits = socket.as_os_str().len() <= SOCKET_PATH_MAX;
        let socket = if fits {
            format!("status_socket = \"{name}.sock\"\n")
        } else {
            String::new()
        };
        self.files.frontend(name, Some(address), &socket)
    }
}
