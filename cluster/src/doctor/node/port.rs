//! Who holds a node's port. The kernel's tables say that; binding the port would keep a starting node from it.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use leasehold_proto::identity::Role;

use crate::doctor::report::{Verdict, finding};

/// The state of a TCP socket that listens, as the kernel prints it.
const LISTENING: &str = "0A";

/// The port of a node: TCP for a store node, UDP for a frontend.
pub(super) struct Port<'f> {
    pub(super) role: Role,
    pub(super) address: SocketAddr,
    /// The node's file. Its process has it among its arguments.
    pub(super) file: &'f Path,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Holder {
    Nobody,
    /// The node itself.
    Own,
    Other {
        program: String,
        pid: String,
    },
    /// Why that cannot be told.
    Unknown(String),
}

impl Port<'_> {
    fn protocol(&self) -> &'static str {
        if self.role == Role::Store { "tcp" } else { "udp" }
    }

    pub(super) fn holder(&self) -> Holder {
        let table = format!(
            "/proc/thread-self/net/{}{}",
            self.protocol(),
            if self.address.is_ipv6() { "6" } else { "" }
        );
        let sockets = match fs::read_to_string(&table) {
            Ok(text) => self.sockets(&text),
            Err(error) => return Holder::Unknown(format!("{table} cannot be read: {error}")),
        };
        if sockets.is_empty() {
            return Holder::Nobody;
        }
        let processes = fs::read_dir("/proc").into_iter().flatten().flatten().map(|entry| entry.path());
        let holders: Vec<PathBuf> = processes.filter(|process| has_any(process, &sockets)).collect();
        match holders.first() {
            None => {
                Holder::Unknown("the port is in use; run this as root to identify the process".to_owned())
            }
            Some(_) if holders.iter().any(|process| names(process, self.file)) => Holder::Own,
            Some(process) => Holder::Other {
                program: fs::read_to_string(process.join("comm")).unwrap_or_default().trim().to_owned(),
                pid: process.file_name().unwrap_or_default().display().to_string(),
            },
        }
    }

    /// The sockets in a table of the kernel that take this port, named as the descriptors of a process name them.
    fn sockets(&self, table: &str) -> BTreeSet<PathBuf> {
        let socket = |line: &str| {
            let fields: Vec<&str> = line.split_ascii_whitespace().collect();
            let (local, ours) = (local_address(fields.get(1)?)?, self.address);
            let overlaps =
                local.ip() == ours.ip() || local.ip().is_unspecified() || ours.ip().is_unspecified();
            let serves = self.role != Role::Store || *fields.get(3)? == LISTENING;
            let inode = fields.get(9)?;
            (local.port() == ours.port() && overlaps && serves).then(|| format!("socket:[{inode}]").into())
        };
        table.lines().filter_map(socket).collect()
    }

    pub(super) fn judge(&self, holder: &Holder) -> Vec<Verdict> {
        let (role, file) = (self.role, self.file.display());
        let port = format!("{} {}", self.protocol().to_uppercase(), self.address);
        let start = format!(
            "`systemctl start leasehold-{role}`, or without the package `leasehold {role} -c {file}`"
        );
        vec![match holder {
            Holder::Own => Verdict::Well(format!("running and listening on {port}")),
            Holder::Unknown(why) => Verdict::Unchecked(format!("{port}: {why}")),
            Holder::Nobody => finding(
                format!("nothing is listening on {port}: the node is stopped or uses another address"),
                format!("start it: {start}. If it exits, check `journalctl -u leasehold-{role}`"),
            ),
            Holder::Other { program, pid } => finding(
                format!("{program} (pid {pid}) is using {port} and was not started with {file}"),
                format!(
                    "stop that process (`systemctl status {pid}` shows its unit), then start the node: \
                     {start}"
                ),
            ),
        }]
    }
}

/// Reads `ADDRESS:PORT` in hexadecimal digits. The kernel prints the address in words of this machine's byte order.
fn local_address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;
    let mut octets = Vec::new();
    for at in (0..words.len()).step_by(8) {
        octets.extend(u32::from_str_radix(words.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    }
    let address: IpAddr = match <[u8; 4]>::try_from(&octets[..]) {
        Ok(octets) => Ipv4Addr::from(octets).into(),
        Err(_) => Ipv6Addr::from(<[u8; 16]>::try_from(&octets[..]).ok()?).into(),
    };
    Some(SocketAddr::new(address, u16::from_str_radix(port, 16).ok()?))
}

fn has_any(process: &Path, sockets: &BTreeSet<PathBuf>) -> bool {
    let mut descriptors = fs::read_dir(process.join("fd")).into_iter().flatten().flatten();
    descriptors.any(|descriptor| fs::read_link(descriptor.path()).is_ok_and(|open| sockets.contains(&open)))
}

/// Whether a process has this file among its arguments.
fn names(process: &Path, file: &Path) -> bool {
    let (Ok(arguments), Ok(file)) = (fs::read(process.join("cmdline")), fs::canonicalize(file)) else {
        return false;
    };
    String::from_utf8_lossy(&arguments).split('\0').any(|word| {
        let path = ["--config=", "-c=", "-c"].iter().find_map(|flag| word.strip_prefix(flag)).unwrap_or(word);
        fs::canonicalize(process.join("cwd").join(path)).is_ok_and(|named| named == file)
    })
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, UdpSocket};

    use super::*;

    #[test]
    fn the_holder_of_a_port_is_found_in_both_families_and_only_at_its_address() {
        let (tcp, udp) = (TcpListener::bind("127.0.0.1:0").unwrap(), UdpSocket::bind("[::1]:0").unwrap());
        let holder = |role, address| Port { role, address, file: Path::new("/no/such/file") }.holder();
        let (tcp, udp) = (tcp.local_addr().unwrap(), udp.local_addr().unwrap());
        let any = SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), udp.port());
        for found in [holder(Role::Store, tcp), holder(Role::Frontend, udp), holder(Role::Frontend, any)] {
            assert!(matches!(found, Holder::Other { .. }), "{found:?}");
        }
        let elsewhere = SocketAddr::new(Ipv4Addr::new(127, 0, 0, 2).into(), tcp.port());
        assert_eq!(holder(Role::Store, elsewhere), Holder::Nobody);
    }
}
