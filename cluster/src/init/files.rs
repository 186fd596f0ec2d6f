//! The files of a new site, laid out as the package's units expect them.

use std::fs;
use std::path::Path;

use jiff::{SignedDuration, Timestamp};
use leasehold_admin::certs::{CertificateAuthority, DEFAULT_DAYS, Validity};
use leasehold_client::FirstStart;
use leasehold_common::exit::Failure;
use leasehold_config::address::is_loopback;
use leasehold_proto::v1::StoreMember;
use leasehold_proto_grpc::files::replace;
use leasehold_proto_grpc::identity::{FIRST_ADMIN, FIRST_STORE, Identity, Role};
use leasehold_proto_grpc::signer::{SIGNER_FILE, add_host_names, hosts_of};

use super::network::{GENERATED_FILE, NetworkFile};
use super::site::{Node, Site};
use crate::config::AnyConfig;
use crate::setup::address::own_host_names;
use crate::setup::node_files::{NodeFiles, create_private_dir, write_error};

/// Long enough to copy the files and start the machines. After that, the first admin command creates the cluster.
const FIRST_START_WITHIN: SignedDuration = SignedDuration::from_hours(24);

/// Every entry that may be created in the site's directory. `admin.toml` comes last, and marks a complete site.
pub(super) const TOP_LEVEL: [&str; 12] = [
    "store.toml",
    "frontend.toml",
    "admin.first-start",
    "viewer.toml",
    GENERATED_FILE,
    "authority",
    "admin",
    "viewer",
    "store",
    "frontend",
    "machines",
    "admin.toml",
];

/// Writes the site into an empty directory. `packaged` means that the nodes will run as the package's services.
pub(super) fn write(site: &Site, dir: &Path, packaged: bool) -> Result<(), Failure> {
    if let NetworkFile::Generated { text, .. } = &site.network {
        write_checked(&dir.join(GENERATED_FILE), text)?;
    }
    create_private_dir(&dir.join("authority"))?;
    let ca = CertificateAuthority::create(&dir.join("authority"), &site.cluster)?;

    let member = |node: &Node| StoreMember {
        name: node.name.clone(),
        address: site.address_of(node),
    };
    let stores: Vec<StoreMember> = site.stores.iter().map(member).collect();
    let texts = NodeFiles {
        cluster: &site.cluster,
        stores: &stores,
        metrics: Some(site.metrics),
        http: site.http,
        is_packaged: packaged,
        has_crl: true,
        bootstrap_until: Some(Timestamp::now() + FIRST_START_WITHIN),
    };
    let signer = site.has_signer.then(|| ca.signer()).transpose()?;

    let write_role = |dir: &Path, role: Role, name: &str, text: String| {
        write_certificate(
            &ca,
            signer.as_deref(),
            &dir.join(role.as_str()),
            role,
            name,
            &certificate_hosts(site, name),
        )?;
        write_checked(&dir.join(format!("{role}.toml")), &text)
    };
    let write_node = |node: &Node, role: Role, text: String| -> Result<(), Failure> {
        let dir = match &node.host {
            Some(host) => dir.join("machines").join(host),
            None => dir.to_owned(),
        };

        // Nodes on the same machine share one viewer profile.
        if !dir.join("viewer.toml").exists() {
            let viewer = Identity::new(ca.cluster(), role, node.name.as_str())
                .map_err(Failure::usage)?
                .viewer();
            write_role(
                &dir,
                Role::Viewer,
                viewer.name(),
                texts.profile(Role::Viewer),
            )?;
        }
        write_role(&dir, role, &node.name, text)
    };

    for node in &site.stores {
        write_node(
            node,
            Role::Store,
            texts.store(&node.name, &site.address_of(node)),
        )?;
    }

    let link = site.network.link();
    let attached = site.interface.clone().map(|name| (name, link.to_owned()));
    for node in &site.frontends {
        // The files for another machine are copied to its package's directory.
        let texts = NodeFiles {
            is_packaged: packaged || node.host.is_some(),
            ..texts
        };
        write_node(
            node,
            Role::Frontend,
            texts.frontend(
                &node.name,
                attached.as_slice(),
                site.relay_interface.as_deref(),
            ),
        )?;
    }

    FirstStart::of(&dir.join("admin.toml"))
        .create()
        .map_err(|error| write_error(dir, &error))?;
    write_role(
        dir,
        Role::Admin,
        &admin_name(site)?,
        texts.profile(Role::Admin),
    )
}

/// A profile that renews must end with the first machine, and its name is what ties it to that machine.
fn admin_name(site: &Site) -> Result<String, Failure> {
    let first = &site.stores[0].name;
    if !site.has_signer || first == FIRST_STORE {
        return Ok(FIRST_ADMIN.to_owned());
    }

    let node = Identity::new(site.cluster.as_str(), Role::Store, first.as_str())
        .map_err(Failure::usage)?;
    Ok(node.local_admin().name().to_owned())
}

/// The host names and addresses for a certificate. Only store nodes have any.
fn certificate_hosts(site: &Site, name: &str) -> Vec<String> {
    let Some(node) = site.stores.iter().find(|node| node.name == name) else {
        return Vec::new();
    };

    let address = site.address_of(node);
    let mut hosts = hosts_of(&address);
    if node.host.is_none() && !is_loopback(&address) {
        add_host_names(&mut hosts, &own_host_names(&address));
    }
    hosts
}

fn write_certificate(
    ca: &CertificateAuthority,
    signer: Option<&str>,
    cert_dir: &Path,
    role: Role,
    name: &str,
    hosts: &[String],
) -> Result<(), Failure> {
    create_private_dir(cert_dir)?;
    let issued = ca
        .issue_for_hosts(
            role,
            name,
            hosts,
            Validity::days(DEFAULT_DAYS)?,
            cert_dir,
            signer.is_some(),
        )?
        .files;

    let install = || -> std::io::Result<()> {
        fs::rename(&issued.cert, cert_dir.join("cert.pem"))?;
        fs::rename(&issued.key, cert_dir.join("key.pem"))?;
        fs::copy(ca.ca_file(), cert_dir.join("ca.pem"))?;
        fs::copy(ca.crl_file(), cert_dir.join("crl.pem"))?;
        if role == Role::Store
            && let Some(text) = signer
        {
            replace(&cert_dir.join(SIGNER_FILE), text)?;
        }
        Ok(())
    };
    install().map_err(|error| write_error(cert_dir, &error))
}

/// Writes a file, and fails if it does not load as a valid configuration.
fn write_checked(path: &Path, text: &str) -> Result<(), Failure> {
    fs::write(path, text).map_err(|error| write_error(path, &error))?;

    AnyConfig::load(path).map(drop).map_err(|errors| {
        let lines: Vec<String> = errors
            .0
            .iter()
            .map(|error| format!("  {}: {}", error.field, error.message))
            .collect();
        let file = path.file_name().unwrap_or_default().display();
        Failure::usage(format!(
            "no files were written because {file} would have errors:\n{}",
            lines.join("\n")
        ))
    })
}
