//! The store nodes that a node or profile has learned of, saved beside its certificate.
//!
//! Each line of the file is an address, optionally followed by a name. The list is only a hint, because every server
//! is still verified by its certificate. A missing or read-only file therefore leaves just the configured addresses.

use std::fs;
use std::path::{Path, PathBuf};

use leasehold_proto::v1::StoreMember;

use crate::files;
use crate::tls::{Security, endpoint};

fn file_of(cert: &Path) -> PathBuf {
    cert.with_extension("members")
}

/// Reads the list saved beside the certificate `cert`.
#[must_use]
pub fn load(cert: &Path) -> Vec<StoreMember> {
    let text = fs::read_to_string(file_of(cert)).unwrap_or_default();
    let lines = text
        .lines()
        .map(|line| line.split_once(' ').unwrap_or((line, "")));
    let valid = lines.filter(|(address, _)| endpoint(address).is_ok());
    valid
        .map(|(address, name)| StoreMember {
            name: name.to_owned(),
            address: address.to_owned(),
        })
        .collect()
}

/// Saves the list unless it is empty or unchanged. Blocks.
pub fn save(cert: &Path, members: &[StoreMember]) {
    if members.is_empty() || load(cert) == members {
        return;
    }

    let lines: Vec<String> = members
        .iter()
        .map(|node| format!("{} {}\n", node.address, node.name))
        .collect();
    if let Err(error) = files::replace(&file_of(cert), lines.concat()) {
        tracing::debug!(%error, "cannot save the list of store nodes");
    }
}

/// Like [`save`], for clients, which do not need the names.
pub fn save_addresses(cert: &Path, mut addresses: Vec<String>) {
    addresses.sort();
    let members = addresses.into_iter().map(|address| StoreMember {
        name: String::new(),
        address,
    });
    save(cert, &members.collect::<Vec<_>>());
}

/// The configured addresses, followed by the learned ones.
#[must_use]
pub fn addresses(configured: &[String], security: &Security) -> Vec<String> {
    let mut all = configured.to_vec();
    let Some(files) = security.files() else {
        return all;
    };

    // A profile learns only when it is used, so also consult the nodes that `init` or `join` put beside it.
    let local = ["store", "frontend"]
        .map(|role| load(&files.cert.with_file_name(format!("../{role}/cert.pem"))));
    for member in [load(&files.cert), local.concat()].concat() {
        if !all.contains(&member.address) {
            all.push(member.address);
        }
    }
    all
}
