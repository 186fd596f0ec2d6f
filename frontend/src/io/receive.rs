//! Receives up to [`BATCH_LEN`] datagrams per system call, with their packet information.
//!
//! Datagrams longer than [`DATAGRAM_LEN_MAX`] are marked as truncated, and the loop drops and counts them (SEC-06
//! requires tolerating 65,535 bytes, not serving them).
//!
//! Invariant: raw pointers into the buffers live for at most one call.

use std::net::{Ipv6Addr, SocketAddrV6};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use nix::errno::Errno;

use super::socket::ServerSocket;
use super::sys;

/// Maximum datagrams per call. Larger batches are no cheaper per datagram, and every answer waits for its whole
/// batch.
pub const BATCH_LEN: usize = 64;

/// Maximum datagram size in bytes. This is ample for a message with the most relays and all their options, and 64
/// buffers fit in a core's L2 cache.
pub const DATAGRAM_LEN_MAX: usize = 4_096;

/// Room for the packet information (20 bytes), the time of arrival (16 bytes) and the kernel's drop counter (4 bytes),
/// each with header and padding.
const CONTROL_LEN: usize = 128;

/// A datagram with its kernel metadata.
#[derive(Clone, Copy, Debug)]
pub struct Received<'a> {
    /// The payload; cut at [`DATAGRAM_LEN_MAX`] when `truncated`. May be empty.
    pub bytes: &'a [u8],
    /// Includes the scope ID for a link-local address.
    pub source: SocketAddrV6,
    /// A local address or a multicast group.
    pub destination: Ipv6Addr,
    /// The interface that received it.
    pub interface_index: u32,
    /// Time spent in the socket buffer. Negligible unless the process stalled.
    pub age: Duration,
    /// The packet loop never passes truncated datagrams to its handler.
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

/// The metadata extracted from a message header.
#[derive(Clone, Copy)]
struct ReceivedHeader {
    len: usize,
    truncated: bool,
    age: Duration,
    /// Source, destination and interface index, if the kernel provided them.
    addresses: Option<(SocketAddrV6, Ipv6Addr, u32)>,
}

/// Reusable buffers that hold the most recent batch.
pub(super) struct RecvBatch {
    buffers: Box<[u8]>,
    names: Box<[libc::sockaddr_in6]>,
    controls: Box<[Control]>,
    iovecs: Box<[libc::iovec]>,
    headers: Box<[libc::mmsghdr]>,
    envelopes: Vec<ReceivedHeader>,
    kernel_drops: Option<u32>,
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
        let iovec = libc::iovec {
            iov_base: std::ptr::null_mut(),
            iov_len: 0,
        };
        Self {
            buffers: vec![0; BATCH_LEN * DATAGRAM_LEN_MAX].into_boxed_slice(),
            names: vec![name; BATCH_LEN].into_boxed_slice(),
            controls: vec![Control([0; CONTROL_LEN]); BATCH_LEN].into_boxed_slice(),
            iovecs: vec![iovec; BATCH_LEN].into_boxed_slice(),
            headers: vec![sys::zeroed_header(); BATCH_LEN].into_boxed_slice(),
            envelopes: Vec::with_capacity(BATCH_LEN),
            kernel_drops: None,
        }
    }

    /// Receives a batch without blocking and returns its size. `EAGAIN` and `EINTR` yield an empty batch.
    #[expect(unsafe_code, reason = "recvmmsg takes raw pointers to the buffers")]
    pub(super) fn receive(&mut self, socket: &ServerSocket) -> Result<usize, Errno> {
        self.envelopes.clear();
        self.kernel_drops = None;
        self.init_headers();

        // SAFETY: `init_headers` has just pointed every header at its own buffers, with their true lengths. `self` is
        // borrowed mutably, so nothing else references them.
        let received = match unsafe { sys::recvmmsg(socket.fd(), &mut self.headers) } {
            Ok(received) => received,
            Err(Errno::EAGAIN | Errno::EINTR) => return Ok(0),
            Err(errno) => return Err(errno),
        };

        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        for (header, name) in self.headers.iter().zip(self.names.iter()).take(received) {
            let control = read_control(&header.msg_hdr);
            self.kernel_drops = control.drops.or(self.kernel_drops);

            let is_inet6 = header.msg_hdr.msg_namelen as usize >= size_of::<libc::sockaddr_in6>()
                && i32::from(name.sin6_family) == libc::AF_INET6;
            self.envelopes.push(ReceivedHeader {
                len: (header.msg_len as usize).min(DATAGRAM_LEN_MAX),
                truncated: header.msg_hdr.msg_flags & libc::MSG_TRUNC != 0,
                age: control
                    .arrived
                    .map_or(Duration::ZERO, |arrived| now.saturating_sub(arrived)),
                addresses: match (is_inet6, control.packet_info) {
                    (true, Some((destination, index))) => {
                        Some((socket_address(name), destination, index))
                    }
                    _ => None,
                },
            });
        }
        Ok(received)
    }

    /// The datagrams of the last call in the order of arrival; `None` for one without packet information.
    pub(super) fn iter(&self) -> impl Iterator<Item = Option<Received<'_>>> {
        self.envelopes
            .iter()
            .zip(self.buffers.as_chunks::<DATAGRAM_LEN_MAX>().0)
            .map(|(envelope, buffer)| {
                let (source, destination, interface_index) = envelope.addresses?;
                let bytes = &buffer[..envelope.len];
                let ReceivedHeader { age, truncated, .. } = *envelope;
                Some(Received {
                    bytes,
                    source,
                    destination,
                    interface_index,
                    age,
                    truncated,
                })
            })
    }

    /// Datagrams dropped by the kernel for lack of buffer space since the socket was opened, modulo 2^32. `None` if
    /// the last batch did not report them.
    pub(super) fn kernel_drops(&self) -> Option<u32> {
        self.kernel_drops
    }

    fn init_headers(&mut self) {
        let buffers = self.buffers.as_chunks_mut::<DATAGRAM_LEN_MAX>().0;
        let slots = self
            .headers
            .iter_mut()
            .zip(self.iovecs.iter_mut())
            .zip(self.names.iter_mut());
        for (((header, iovec), name), (control, buffer)) in
            slots.zip(self.controls.iter_mut().zip(buffers))
        {
            *iovec = libc::iovec {
                iov_base: buffer.as_mut_ptr().cast(),
                iov_len: buffer.len(),
            };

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

#[expect(clippy::cast_possible_truncation, reason = "28 bytes")]
pub(super) const SOCKADDR_LEN: libc::socklen_t = size_of::<libc::sockaddr_in6>() as libc::socklen_t;

fn socket_address(name: &libc::sockaddr_in6) -> SocketAddrV6 {
    let address = Ipv6Addr::from(name.sin6_addr.s6_addr);
    SocketAddrV6::new(
        address,
        u16::from_be(name.sin6_port),
        name.sin6_flowinfo,
        name.sin6_scope_id,
    )
}

/// A datagram's parsed control messages.
#[derive(Default)]
struct ControlData {
    packet_info: Option<(Ipv6Addr, u32)>,
    drops: Option<u32>,
    /// When the kernel received the datagram, by the wall clock.
    arrived: Option<Duration>,
}

#[expect(
    unsafe_code,
    reason = "control messages are walked by the C library's macros"
)]
fn read_control(header: &libc::msghdr) -> ControlData {
    let mut parsed = ControlData::default();
    // SAFETY: the header was filled by a successful receive and its control buffer lives, is aligned and holds
    // `msg_controllen` bytes of well-formed control messages; CMSG_FIRSTHDR yields null when there is none.
    let mut control = unsafe { libc::CMSG_FIRSTHDR(header) };
    // Terminates because the control buffer is finite.
    while !control.is_null() {
        // SAFETY: not null, so it points to a whole control header inside the buffer.
        let (level, kind) = unsafe { ((*control).cmsg_level, (*control).cmsg_type) };
        // SAFETY: as above; the data follows the header within the buffer.
        let data = unsafe { libc::CMSG_DATA(control) };
        match (level, kind) {
            (libc::IPPROTO_IPV6, libc::IPV6_PKTINFO) => {
                // SAFETY: the kernel writes a complete in6_pktinfo for this type, and the read is unaligned.
                let info = unsafe { data.cast::<libc::in6_pktinfo>().read_unaligned() };
                parsed.packet_info =
                    Some((Ipv6Addr::from(info.ipi6_addr.s6_addr), info.ipi6_ifindex));
            }
            (libc::SOL_SOCKET, libc::SCM_TIMESTAMPNS) => {
                // SAFETY: the kernel writes a complete timespec for this type, and the read is unaligned.
                let at = unsafe { data.cast::<libc::timespec>().read_unaligned() };
                let secs = u64::try_from(at.tv_sec).ok();
                let nanos = u32::try_from(at.tv_nsec).ok();
                parsed.arrived = secs
                    .zip(nanos)
                    .map(|(secs, nanos)| Duration::new(secs, nanos));
            }
            (libc::SOL_SOCKET, libc::SO_RXQ_OVFL) => {
                // SAFETY: the kernel writes four bytes for this type.
                parsed.drops = Some(unsafe { data.cast::<u32>().read_unaligned() });
            }
            _ => {}
        }

        // SAFETY: `control` is a header inside this buffer; null at the end.
        control = unsafe { libc::CMSG_NXTHDR(header, control) };
    }

    // If the control buffer was too small, it may hold half a message and cannot be used.
    if header.msg_flags & libc::MSG_CTRUNC != 0 {
        ControlData::default()
    } else {
        parsed
    }
}
