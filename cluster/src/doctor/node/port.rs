//! Finds the process that owns a node's port. Reads `/proc`, because a test bind could take the port from a starting
//! node.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use leasehold_proto_grpc::identity::Role;

use crate::doctor::report::{Verdict, finding};

/// `TCP_LISTEN` as it appears in `/proc/net/tcp`.
const LISTENING: &str = "0A";

/// The port of a node: TCP for a store node, UDP for a frontend.
pub(super) struct Port<'f> {
    pub(super) role: Role,
    pub(super) address: SocketAddr,
    /// The node file, which identifies the node's process by its command line.
    pub(super) file: &'f Path,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PortOwner {
    Unbound,
    /// The node itself.
    ThisNode,
    Other {
        program: String,
        pid: String,
    },
    /// The owner could not be determined, for this reason.
    Unknown(String),
}

impl Port<'_> {
    fn protocol(&self) -> &'static str {
        if self.role == Role::Store {
            "tcp"
        } else {
            "udp"
        }
    }

    pub(super) fn owner(&self) -> PortOwner {
        let table = format!(
            "/proc/thread-self/net/{}{}",
            self.protocol(),
            if self.address.is_ipv6() { "6" } else { "" }
        );
        let sockets = match fs::read_to_string(&table) {
            Ok(text) => self.sockets(&text),
            Err(error) => return PortOwner::Unknown(format!("{table} cannot be read: {error}")),
        };
        if sockets.is_empty() {
            return PortOwner::Unbound;
        }

        let processes = fs::read_dir("/proc")
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path());
        let owners: Vec<PathBuf> = processes
            .filter(|process| has_any_socket(process, &sockets))
            .collect();
        let Some(first) = owners.first() else {
            return PortOwner::Unknown(
                "the port is in use; run this as root to identify the process".to_owned(),
            );
        };

        if owners
            .iter()
            .any(|process| has_file_argument(process, self.file))
        {
            return PortOwner::ThisNode;
        }
        PortOwner::Other {
            program: fs::read_to_string(first.join("comm"))
                .unwrap_or_default()
                .trim()
                .to_owned(),
            pid: first.file_name().unwrap_or_default().display().to_string(),
        }
    }

    /// Returns the sockets in a `/proc/net` table that use this port, as `socket:[inode]` link targets.
    fn sockets(&self, table: &str) -> BTreeSet<PathBuf> {
        table.lines().filter_map(|line| self.socket(line)).collect()
    }

    /// Returns the socket in one line of such a table, if it uses this port.
    fn socket(&self, line: &str) -> Option<PathBuf> {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let local = local_address(fields.get(1)?)?;
        let ours = self.address;

        let overlaps =
            local.ip() == ours.ip() || local.ip().is_unspecified() || ours.ip().is_unspecified();
        let is_listening = self.role != Role::Store || *fields.get(3)? == LISTENING;
        let inode = fields.get(9)?;
        (local.port() == ours.port() && overlaps && is_listening)
            .then(|| format!("socket:[{inode}]").into())
    }

    pub(super) fn check(&self, owner: &PortOwner) -> Vec<Verdict> {
        let role = self.role;
        let file = self.file.display();
        let port = format!("{} {}", self.protocol().to_uppercase(), self.address);
        let start = format!(
            "`systemctl start leasehold-{role}`, or without the package `leasehold {role} -c {file}`"
        );

        vec![match owner {
            PortOwner::ThisNode => Verdict::Pass(format!("running and listening on {port}")),
            PortOwner::Unknown(reason) => Verdict::Unchecked(format!("{port}: {reason}")),
            PortOwner::Unbound => finding(
                format!(
                    "nothing is listening on {port}: the node is stopped or uses another address"
                ),
                format!("start it: {start}. If it exits, check `journalctl -u leasehold-{role}`"),
            ),
            PortOwner::Other { program, pid } => finding(
                format!("{program} (pid {pid}) is using {port} and was not started with {file}"),
                format!(
                    "stop that process (`systemctl status {pid}` shows its unit), then start the node: \
                     {start}"
                ),
            ),
        }]
    }
}

/// Parses a hexadecimal `ADDRESS:PORT`. The kernel prints the address as 32-bit words in native byte order.
fn local_address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;
    let mut bytes = Vec::new();
    for at in (0..words.len()).step_by(8) {
        bytes.extend(
            u32::from_str_radix(words.get(at..at + 8)?, 16)
                .ok()?
                .to_ne_bytes(),
        );
    }

    let address: IpAddr = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(bytes) => Ipv4Addr::from(bytes).into(),
        Err(_) => Ipv6Addr::from(<[u8; 16]>::try_from(&bytes[..]).ok()?).into(),
    };
    Some(SocketAddr::new(
        address,
        u16::from_str_radix(port, 16).ok()?,
    ))
}

fn has_any_socket(process: &Path, sockets: &BTreeSet<PathBuf>) -> bool {
    let mut descriptors = fs::read_dir(process.join("fd"))
        .into_iter()
        .flatten()
        .flatten();
    descriptors.any(|descriptor| {
        fs::read_link(descriptor.path()).is_ok_and(|open| sockets.contains(&open))
    })
}

/// Whether a process has this file among its arguments.
fn has_file_argument(process: &Path, file: &Path) -> bool {
    let (Ok(arguments), Ok(file)) = (fs::read(process.join("cmdline")), fs::canonicalize(file))
    else {
        return false;
    };
    String::from_utf8_lossy(&arguments).split('\0').any(|arg| {
        let path = ["--config=", "-c=", "-c"]
            .iter()
            .find_map(|flag| arg.strip_prefix(flag))
            .unwrap_or(arg);
        fs::canonicalize(process.join("cwd").join(path)).is_ok_and(|resolved| resolved == file)
    })
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, UdpSocket};

    use super::*;

    #[test]
    fn finds_port_owner_by_address_for_ipv4_and_ipv6() {
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let udp = UdpSocket::bind("[::1]:0").unwrap();
        let owner = |role, address| {
            Port {
                role,
                address,
                file: Path::new("/no/such/file"),
            }
            .owner()
        };

        let tcp = tcp.local_addr().unwrap();
        let udp = udp.local_addr().unwrap();
        let any = SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), udp.port());
        for found in [
            owner(Role::Store, tcp),
            owner(Role::Frontend, udp),
            owner(Role::Frontend, any),
        ] {
            assert!(matches!(found, PortOwner::Other { .. }), "{found:?}");
        }
        let elsewhere = SocketAddr::new(Ipv4Addr::new(127, 0, 0, 2).into(), tcp.port());
        assert_eq!(owner(Role::Store, elsewhere), PortOwner::Unbound);
    }
}
