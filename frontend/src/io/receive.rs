//! Batched receive: up to [`BATCH_LEN`] datagrams in one system call, each with its packet information.
//!
//! Owns the buffers. Does not look into a datagram. In: the socket. Out: [`Received`], borrowed from the buffers.
//! Datagrams longer than [`DATAGRAM_LEN_MAX`] arrive cut short and marked; the loop drops and counts them (SEC-06: up
//! to 65,535 bytes are tolerated, none is needed). Why 4,096: a relayed message is far shorter than that, even with the
//! largest number of relays and every option they add, and 64 buffers fit the second-level cache of a core. Invariant:
//! raw pointers into the buffers live for one call at most.

use std::net::{Ipv6Addr, SocketAddrV6};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use nix::errno::Errno;

use super::socket::ServerSocket;
use super::sys;

/// At most this many datagrams are received by one call. Why 64: larger batches save nothing more per datagram, and
/// the answers of a batch wait for the whole batch.
pub const BATCH_LEN: usize = 64;

/// The longest datagram taken, in bytes.
pub const DATAGRAM_LEN_MAX: usize = 4_096;

/// Room for the packet information (20 bytes), the time of arrival (16 bytes) and the kernel's drop counter (4 bytes),
/// each with header and padding.
const CONTROL_LEN: usize = 128;

/// One datagram and what the kernel says about it.
#[derive(Clone, Copy, Debug)]
pub struct Received<'a> {
    /// The payload; cut at [`DATAGRAM_LEN_MAX`] when `truncated`. May be empty.
    pub bytes: &'a [u8],
    /// Who sent it: address, port, and for a link-local address the scope id.
    pub source: SocketAddrV6,
    /// The address it was sent to: one of ours, or a multicast group.
    pub destination: Ipv6Addr,
    /// The interface that received it.
    pub interface_index: u32,
    /// How long it has waited in the socket. Longer than a moment only if this process did not run.
    pub age: Duration,
    /// Whether the rest of the datagram was lost. The packet loop gives no such datagram to its handler.
    pub truncated: bool,
}

impl Received<'_> {
    /// The source address for an answer: the address that the datagram was sent to, if unicast.
    #[must_use]
    pub fn reply_source(&self) -> Option<Ipv6Addr> {
        (!self.destination.is_multicast()).then_some(self.destination)
    }
}

#[derive(Clone, Copy)]
#[repr(C, align(8))]
struct Control([u8; CONTROL_LEN]);

/// What is kept of a message header after the call.
#[derive(Clone, Copy)]
struct ReceivedHeader {
    len: usize,
    truncated: bool,
    age: Duration,
    /// Source, destination and interface index; `None` when the kernel did not say.
    addresses: Option<(SocketAddrV6, Ipv6Addr, u32)>,
}

/// Buffers for one batch, and what the last call put there.
pub(super) struct RecvBatch {
    buffers: Box<[u8]>,
    names: Box<[libc::sockaddr_in6]>,
    controls: Box<[Control]>,
    iovecs: Box<[libc::iovec]>,
    headers: Box<[libc::mmsghdr]>,
    envelopes: Vec<ReceivedHeader>,
    /// The kernel's own count of dropped datagrams, as last reported; it wraps around.
    kernel_drops: u32,
}

impl RecvBatch {
    pub(super) fn new() -> Self {
        let name = libc::sockaddr_in6 {
            sin6_family: 0,
            sin6_port: 0,
            sin6_flowinfo: 0,
            sin6_addr: libc::in6_addr { s6_addr: [0; 16] },
            sin6_scope_id: 0,
        };
        let iovec = libc::iovec { iov_base: std::ptr::null_mut(), iov_len: 0 };
        Self {
            buffers: vec![0; BATCH_LEN * DATAGRAM_LEN_MAX].into_boxed_slice(),
            names: vec![name; BATCH_LEN].into_boxed_slice(),
            controls: vec![Control([0; CONTROL_LEN]); BATCH_LEN].into_boxed_slice(),
            iovecs: vec![iovec; BATCH_LEN].into_boxed_slice(),
            headers: vec![sys::zeroed_header(); BATCH_LEN].into_boxed_slice(),
            envelopes: Vec::with_capacity(BATCH_LEN),
            kernel_drops: 0,
        }
    }

    /// Fills the batch with datagrams that wait in the socket. Returns how many came; 0 if none waits.
    ///
    /// # Errors
    /// What the kernel said, except `EAGAIN` and `EINTR`.
    #[expect(unsafe_code, reason = "recvmmsg takes raw pointers to the buffers")]
    pub(super) fn receive(&mut self, socket: &ServerSocket) -> Result<usize, Errno> {
        self.envelopes.clear();
        self.point_headers();
        // SAFETY: `point_headers` has just aimed every header at its own slot of the buffers, with their true
        // lengths; `self` is borrowed mutably, so nobody else refers to them.
        let received = match unsafe { sys::recvmmsg(socket.fd(), &mut self.headers) } {
            Ok(received) => received,
            Err(Errno::EAGAIN | Errno::EINTR) => return Ok(0),
            Err(errno) => return Err(errno),
        };
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        for (header, name) in self.headers.iter().zip(self.names.iter()).take(received) {
            let control = read_control(&header.msg_hdr);
            if let Some(drops) = control.drops {
                self.kernel_drops = drops;
            }
            let is_inet6 = header.msg_hdr.msg_namelen as usize >= size_of::<libc::sockaddr_in6>()
                && i32::from(name.sin6_family) == libc::AF_INET6;
            self.envelopes.push(ReceivedHeader {
                len: (header.msg_len as usize).min(DATAGRAM_LEN_MAX),
                truncated: header.msg_hdr.msg_flags & libc::MSG_TRUNC != 0,
                age: control.arrived.map_or(Duration::ZERO, |arrived| now.saturating_sub(arrived)),
                addresses: match (is_inet6, control.packet_info) {
                    (true, Some((destination, index))) => Some((socket_address(name), destination, index)),
                    _ => None,
                },
            });
        }
        Ok(received)
    }

    /// The datagrams of the last call in the order of arrival; `None` for one without packet information.
    pub(super) fn iter(&self) -> impl Iterator<Item = Option<Received<'_>>> {
        self.envelopes.iter().zip(self.buffers.chunks_exact(DATAGRAM_LEN_MAX)).map(|(envelope, buffer)| {
            let (source, destination, interface_index) = envelope.addresses?;
            let bytes = &buffer[..envelope.len];
            let ReceivedHeader { age, truncated, .. } = *envelope;
            Some(Received { bytes, source, destination, interface_index, age, truncated })
        })
    }

    /// How many datagrams the kernel has dropped for lack of room since the socket was made, modulo 2^32.
    pub(super) fn kernel_drops(&self) -> u32 {
        self.kernel_drops
    }

    fn point_headers(&mut self) {
        let buffers = self.buffers.chunks_exact_mut(DATAGRAM_LEN_MAX);
        let slots = self.headers.iter_mut().zip(self.iovecs.iter_mut()).zip(self.names.iter_mut());
        for (((header, iovec), name), (control, buffer)) in slots.zip(self.controls.iter_mut().zip(buffers)) {
            *iovec = libc::iovec { iov_base: buffer.as_mut_ptr().cast(), iov_len: buffer.len() };
            let header = &mut header.msg_hdr;
            header.msg_name = std::ptr::from_mut(name).cast();
            header.msg_namelen = SOCKADDR_LEN;
            header.msg_iov = iovec;
            header.msg_iovlen = 1;
            header.msg_control = control.0.as_mut_ptr().cast();
            header.msg_controllen = CONTROL_LEN;
            header.msg_flags = 0;
        }
    }
}

/// The length of an IPv6 socket address, as the kernel wants it.
#[expect(clippy::cast_possible_truncation, reason = "28 bytes")]
pub(super) const SOCKADDR_LEN: libc::socklen_t = size_of::<libc::sockaddr_in6>() as libc::socklen_t;

fn socket_address(name: &libc::sockaddr_in6) -> SocketAddrV6 {
    let address = Ipv6Addr::from(name.sin6_addr.s6_addr);
    SocketAddrV6::new(address, u16::from_be(name.sin6_port), name.sin6_flowinfo, name.sin6_scope_id)
}

/// What the control messages of one datagram said.
#[derive(Default)]
struct ControlRead {
    packet_info: Option<(Ipv6Addr, u32)>,
    drops: Option<u32>,
    /// When the kernel received the datagram, by the wall clock.
    arrived: Option<Duration>,
}

#[expect(unsafe_code, reason = "control messages are walked by the C library's macros")]
fn read_control(header: &libc::msghdr) -> ControlRead {
    let mut read = ControlRead::default();
    // SAFETY: the header was filled by a successful receive and its control buffer lives, is aligned and holds
    // `msg_controllen` bytes of well-formed control messages; CMSG_FIRSTHDR yields null when there is none.
    let mut control = unsafe { libc::CMSG_FIRSTHDR(header) };
    // The loop ends: a control buffer holds no more messages than it has room for.
    while !control.is_null() {
        // SAFETY: not null, so it points to a whole control header inside the buffer.
        let (level, kind) = unsafe { ((*control).cmsg_level, (*control).cmsg_type) };
        // SAFETY: as above; the data follows the header within the buffer.
        let data = unsafe { libc::CMSG_DATA(control) };
        match (level, kind) {
            (libc::IPPROTO_IPV6, libc::IPV6_PKTINFO) => {
                // SAFETY: the kernel gives this kind a whole in6_pktinfo; read without assuming alignment.
                let info = unsafe { data.cast::<libc::in6_pktinfo>().read_unaligned() };
                read.packet_info = Some((Ipv6Addr::from(info.ipi6_addr.s6_addr), info.ipi6_ifindex));
            }
            (libc::SOL_SOCKET, libc::SCM_TIMESTAMPNS) => {
                // SAFETY: the kernel gives this kind a whole timespec; read without assuming alignment.
                let at = unsafe { data.cast::<libc::timespec>().read_unaligned() };
                let (secs, nanos) = (u64::try_from(at.tv_sec).ok(), u32::try_from(at.tv_nsec).ok());
                read.arrived = secs.zip(nanos).map(|(secs, nanos)| Duration::new(secs, nanos));
            }
            (libc::SOL_SOCKET, libc::SO_RXQ_OVFL) => {
                // SAFETY: the kernel gives this kind four bytes.
                read.drops = Some(unsafe { data.cast::<u32>().read_unaligned() });
            }
            _ => {}
        }
        // SAFETY: `control` is a header inside this buffer; null at the end.
        control = unsafe { libc::CMSG_NXTHDR(header, control) };
    }
    // If the control buffer was too small, it may hold half a message and cannot be used.
    if header.msg_flags & libc::MSG_CTRUNC != 0 { ControlRead::default() } else { read }
}
