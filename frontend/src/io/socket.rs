//! The server's UDP socket (RFC 9915 §7.1, §7.2; SV-101).
//!
//! The socket is non-blocking and IPv6-only, and reports packet information with every datagram. It receives multicast
//! for every group that any process has joined on any interface. The packet loop drops what is not configured.
//!
//! SO_REUSEADDR stays off. With it, a second DHCPv6 server on the host would start and silently take the first one's
//! unicast packets. Frontends that share a host must bind one address each or use network namespaces.

use std::net::{Ipv6Addr, SocketAddrV6};
use std::num::NonZeroU32;
use std::os::fd::{AsFd, BorrowedFd};

use nix::errno::Errno;
use nix::sys::socket::{setsockopt, sockopt};
use socket2::{Domain, Protocol, SockAddr, Socket, Type};
use thiserror::Error;

/// The UDP port of servers and relays (RFC 9915 §7.2).
pub const SERVER_PORT: u16 = 547;

/// All_DHCP_Relay_Agents_and_Servers, used by clients (RFC 9915 §7.1).
pub const ALL_RELAYS_AND_SERVERS: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 1, 2);

/// All_DHCP_Servers, site-scoped, optionally used by relays (RFC 9915 §7.1).
pub const ALL_SERVERS: Ipv6Addr = Ipv6Addr::new(0xff05, 0, 0, 0, 0, 0, 1, 3);

/// The default receive buffer size in bytes: half a second at 100,000 datagrams/s, given that the kernel doubles the
/// value and charges about 1.3 KiB per small datagram. It must absorb scheduling delays, because an overflow also
/// drops Renews. The memory is not preallocated.
pub const RECEIVE_BUFFER_LEN: usize = 32 << 20;

/// The send buffer size in bytes. A reply awaiting neighbour discovery occupies about 800 bytes, for three seconds if
/// the neighbour never responds. The kernel's default fits 270, so a burst of new hosts or spoofed sources would
/// block all replies. The memory is not preallocated.
const SEND_BUFFER_LEN: usize = 16 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SocketConfig {
    /// The address to bind, normally `[::]:547`. A specific address receives no multicast, which suits relay-only
    /// service and tests. Port 0 picks a free port.
    pub local: SocketAddrV6,
    /// The requested receive buffer size in bytes. The kernel may grant less ([`ServerSocket::receive_buffer_len`]).
    pub receive_buffer_len: usize,
}

impl Default for SocketConfig {
    fn default() -> Self {
        let local = SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, SERVER_PORT, 0, 0);
        Self {
            local,
            receive_buffer_len: RECEIVE_BUFFER_LEN,
        }
    }
}

/// A failure to set up the socket or a related resource.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum SocketError {
    #[error(
        "cannot bind UDP {local}: ports below 1024 require CAP_NET_BIND_SERVICE; set \
         AmbientCapabilities=CAP_NET_BIND_SERVICE in the systemd unit, run `setcap \
         cap_net_bind_service=+ep` on the binary, or run as root"
    )]
    NotPermitted { local: SocketAddrV6 },
    #[error(
        "UDP {local} is in use by another DHCPv6 server or relay (see `ss -ulpn`); stop it, or use a \
         separate address or network namespace for this frontend"
    )]
    InUse { local: SocketAddrV6 },
    #[error(
        "cannot bind UDP {local}: the address is not configured on any interface or is still tentative \
         (see `ip -6 address`); configure it first, or listen on [::]"
    )]
    NoSuchAddress { local: SocketAddrV6 },
    #[error(
        "IPv6 is not available in this kernel; load the ipv6 module and remove any ipv6.disable=1 from the \
         kernel command line"
    )]
    NoIpv6,
    #[error(
        "interface {interface} is configured for direct clients or site multicast, but a socket bound to \
         {local} receives only unicast; listen on [::], or remove those settings from the interface"
    )]
    MulticastNeedsAnyAddress {
        interface: String,
        local: SocketAddrV6,
    },
    #[error("{0}")]
    BadInterfaceName(String),
    #[error("cannot join {group} on interface {interface}: {errno}; {}", join_remedy(*errno))]
    Join {
        interface: String,
        group: Ipv6Addr,
        errno: Errno,
    },
    /// Any other failed system call.
    #[error("{operation}: {errno}")]
    System {
        operation: &'static str,
        errno: Errno,
    },
}

fn join_remedy(errno: Errno) -> &'static str {
    match errno {
        Errno::ENOMEM | Errno::ENOBUFS => {
            "the kernel is short of memory, or net.core.optmem_max is below 10240"
        }
        Errno::ENODEV | Errno::EINVAL | Errno::EADDRNOTAVAIL => {
            "check that IPv6 is enabled on it (sysctl net.ipv6.conf.*.disable_ipv6) and its MTU is at \
             least 1280"
        }
        _ => "will retry",
    }
}

/// The bound socket, shared by the packet thread and the interface monitor.
#[derive(Debug)]
pub struct ServerSocket {
    socket: Socket,
    local: SocketAddrV6,
}

impl ServerSocket {
    /// Opens and binds the socket. [`super::interfaces::InterfaceMonitor`] joins the multicast groups later.
    pub fn open(config: &SocketConfig) -> Result<Self, SocketError> {
        Self::bind(Self::unbound(config.receive_buffer_len)?, config.local)
    }

    /// Opens a socket that receives for the same address and port in a VRF. This one can send there as well.
    pub(super) fn open_in_vrf(&self, vrf_index: NonZeroU32) -> Result<Self, SocketError> {
        // The kernel reports twice the requested size.
        let socket = Self::unbound(self.receive_buffer_len()? / 2)?;
        with_context(
            "binding a socket to the VRF",
            socket.bind_device_by_index_v6(Some(vrf_index)),
        )?;

        // Both sockets must allow sharing the port, but only while the second one binds.
        let share = |socket: &Socket, is_on| {
            with_context("setting SO_REUSEADDR", socket.set_reuse_address(is_on))
        };
        share(&socket, true)?;
        share(&self.socket, true)?;
        let bound = Self::bind(socket, self.local);
        share(&self.socket, false)?;

        let bound = bound?;
        share(&bound.socket, false)?;
        Ok(bound)
    }

    fn unbound(receive_buffer_len: usize) -> Result<Socket, SocketError> {
        let socket =
            Socket::new(Domain::IPV6, Type::DGRAM, Some(Protocol::UDP)).map_err(
                |e| match errno(&e) {
                    Errno::EAFNOSUPPORT => SocketError::NoIpv6,
                    errno => SocketError::System {
                        operation: "opening a UDP socket",
                        errno,
                    },
                },
            )?;

        with_context(
            "making the socket non-blocking",
            socket.set_nonblocking(true),
        )?;
        with_context("setting IPV6_V6ONLY", socket.set_only_v6(true))?;
        // A server sends no multicast. If it ever did by mistake, the packet would stay on the link.
        with_context(
            "setting IPV6_MULTICAST_HOPS",
            socket.set_multicast_hops_v6(1),
        )?;

        setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true).map_err(|errno| {
            SocketError::System {
                operation: "setting IPV6_RECVPKTINFO",
                errno,
            }
        })?;
        setsockopt(&socket, sockopt::RxqOvfl, &1).map_err(|errno| SocketError::System {
            operation: "setting SO_RXQ_OVFL",
            errno,
        })?;
        setsockopt(&socket, sockopt::ReceiveTimestampns, &true).map_err(|errno| {
            SocketError::System {
                operation: "setting SO_TIMESTAMPNS",
                errno,
            }
        })?;

        // Only CAP_NET_ADMIN allows more than net.core.rmem_max. Without it the kernel uses that limit and reports no
        // error.
        if setsockopt(&socket, sockopt::RcvBufForce, &receive_buffer_len).is_err() {
            with_context(
                "setting SO_RCVBUF",
                socket.set_recv_buffer_size(receive_buffer_len),
            )?;
        }
        if setsockopt(&socket, sockopt::SndBufForce, &SEND_BUFFER_LEN).is_err() {
            with_context(
                "setting SO_SNDBUF",
                socket.set_send_buffer_size(SEND_BUFFER_LEN),
            )?;
        }

        Ok(socket)
    }

    fn bind(socket: Socket, local: SocketAddrV6) -> Result<Self, SocketError> {
        socket
            .bind(&SockAddr::from(local))
            .map_err(|e| match errno(&e) {
                Errno::EACCES | Errno::EPERM => SocketError::NotPermitted { local },
                Errno::EADDRINUSE => SocketError::InUse { local },
                Errno::EADDRNOTAVAIL | Errno::ENODEV | Errno::EINVAL => {
                    SocketError::NoSuchAddress { local }
                }
                errno => SocketError::System {
                    operation: "binding the UDP socket",
                    errno,
                },
            })?;

        let bound = with_context("reading the socket's address", socket.local_addr())?;
        // Always IPv6, because the socket is.
        let local = bound.as_socket_ipv6().unwrap_or(local);
        Ok(Self { socket, local })
    }

    /// The bound address, with the actual port if 0 was requested.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddrV6 {
        self.local
    }

    /// The receive buffer size in bytes as reported by the kernel, which doubles the requested value.
    pub fn receive_buffer_len(&self) -> Result<usize, SocketError> {
        with_context("reading SO_RCVBUF", self.socket.recv_buffer_size())
    }

    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

fn with_context<T>(operation: &'static str, result: std::io::Result<T>) -> Result<T, SocketError> {
    result.map_err(|e| SocketError::System {
        operation,
        errno: errno(&e),
    })
}

pub(super) fn errno(error: &std::io::Error) -> Errno {
    Errno::from_raw(error.raw_os_error().unwrap_or(0))
}
