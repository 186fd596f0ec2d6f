//! Generates the certificates, node files and admin profile of a loopback cluster, using free ports.

use std::net::{Ipv6Addr, SocketAddrV6, TcpListener, UdpSocket};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use leasehold_admin::certs::{CertificateAuthority, CertsError, Validity};
use leasehold_config::{ConfigErrors, SOCKET_PATH_MAX};
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::signer::hosts_of;
use leasehold_proto_grpc::tls::TlsError;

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
    #[error("no free port on [::1]: {0}; check that IPv6 is enabled on the loopback interface")]
    Port(std::io::Error),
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

    /// Rewrites the store nodes' files with `[http]` as their last table, and returns its addresses. This is not the
    /// default because released versions refuse that table.
    pub fn enable_http(&self) -> Result<Vec<SocketAddrV6>, LayoutError> {
        let enable = |(name, address): &(String, SocketAddrV6)| {
            let http = free_address()?;
            let text = format!(
                "{}\n[http]\nlisten = \"{http}\"\n",
                self.files.store(name, *address, "")
            );
            self.write(&self.config_file(name), &text).map(|()| http)
        };
        self.files.stores.iter().map(enable).collect()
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

/// Returns a loopback address whose TCP and UDP ports are currently free.
///
/// The port is below Linux's ephemeral range, so the kernel does not assign it to another socket while its node is
/// stopped. Successive calls return different ports.
///
/// # Errors
///
/// Fails if no port can be bound.
pub fn free_address() -> Result<SocketAddrV6, LayoutError> {
    const PORTS: Range<u16> = 10_000..29_000;
    static TRIED: AtomicUsize = AtomicUsize::new(0);
    // Spread out the starting ports of processes with consecutive PIDs.
    let start = (std::process::id() as usize % PORTS.len()) * 7919;
    let mut last_error = std::io::ErrorKind::AddrInUse.into();
    for _ in 0..1000 {
        let offset = (start + TRIED.fetch_add(1, Ordering::Relaxed)) % PORTS.len();
        let port = PORTS.start + u16::try_from(offset).unwrap_or(0);
        let address = SocketAddrV6::new(Ipv6Addr::LOCALHOST, port, 0, 0);
        match TcpListener::bind(address).and_then(|_| UdpSocket::bind(address)) {
            Ok(_) => return Ok(address),
            Err(error) => last_error = error,
        }
    }
    Err(LayoutError::Port(last_error))
}
