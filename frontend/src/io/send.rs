//! Sends up to [`BATCH_LEN`] replies from an [`Outbox`] per system call, each with its own source address and
//! interface (RFC 3542 §6.2). Failed replies are not retried.
//!
//! Invariant: raw pointers into the outbox live for at most one call.
//!
//! In a burst, replies of equal size to one relay pass through the kernel together, and are split into their packets at
//! the interface (UDP segmentation offload).

use std::mem::offset_of;
use std::net::{Ipv6Addr, SocketAddrV6};

use leasehold_frontend_core::codec::wire::msg::RELAY_REPLY;
use nix::errno::Errno;

use super::outbox::{Outbox, ReplyPath};
use super::receive::{BATCH_LEN, SOCKADDR_LEN};
use super::socket::ServerSocket;
use super::sys;

/// Fewer replies are sent one by one, because a capture on this machine shows segments as one packet.
const SEGMENTS_MIN: usize = 4;
/// Together, full-size replies must not exceed the largest datagram.
const SEGMENTS_MAX: usize = 40;

/// Two control messages, each padded to the kernel's alignment. Either can be left out.
#[derive(Clone, Copy)]
#[repr(C)]
struct Controls {
    segment_header: libc::cmsghdr,
    segment_len: u16,
    info_header: libc::cmsghdr,
    info: libc::in6_pktinfo,
}

const _: () = assert!(
    offset_of!(Controls, segment_len) == size_of::<libc::cmsghdr>()
        && offset_of!(Controls, info) == INFO_START + size_of::<libc::cmsghdr>()
        && align_of::<libc::cmsghdr>() == 8,
    "the data of a control message follows its header at the kernel's alignment"
);

/// Header and data, excluding trailing padding.
const SEGMENT_CONTROL_LEN: usize = size_of::<libc::cmsghdr>() + size_of::<u16>();
const INFO_CONTROL_LEN: usize = size_of::<libc::cmsghdr>() + size_of::<libc::in6_pktinfo>();
const INFO_START: usize = offset_of!(Controls, info_header);

/// The headers of one call.
pub(super) struct SendBatch {
    names: Box<[libc::sockaddr_in6]>,
    controls: Box<[Controls]>,
    iovecs: Box<[libc::iovec]>,
    headers: Box<[libc::mmsghdr]>,
}

impl SendBatch {
    pub(super) fn new() -> Self {
        let path = ReplyPath {
            destination: SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, 0, 0, 0),
            interface_index: 0,
            source: None,
        };
        let iovec = libc::iovec {
            iov_base: std::ptr::null_mut(),
            iov_len: 0,
        };
        Self {
            names: vec![destination_name(&path); BATCH_LEN].into_boxed_slice(),
            controls: vec![controls(&path, 0); BATCH_LEN].into_boxed_slice(),
            iovecs: vec![iovec; BATCH_LEN].into_boxed_slice(),
            headers: vec![sys::zeroed_header(); BATCH_LEN].into_boxed_slice(),
        }
    }

    /// Sends up to one batch, starting at index `start`, without blocking. Returns the number sent.
    ///
    /// An error means that nothing was sent. Unless `may_segment` is set, it refers to the reply at `start`.
    #[expect(unsafe_code, reason = "sendmmsg takes raw pointers to the replies")]
    pub(super) fn send(
        &mut self,
        socket: &ServerSocket,
        outbox: &Outbox,
        start: usize,
        may_segment: bool,
    ) -> Result<usize, Errno> {
        let end = outbox.len().min(start + BATCH_LEN);
        for ((reply, _), iovec) in outbox.iter_from(start).zip(&mut self.iovecs) {
            // The pointer type is mutable, but the kernel only reads through it.
            *iovec = libc::iovec {
                iov_base: reply.as_ptr().cast_mut().cast(),
                iov_len: reply.len(),
            };
        }

        let iovecs = self.iovecs.as_mut_ptr();
        let slots = self.names.iter_mut().zip(&mut self.controls);
        let mut position = start;
        let mut count = 0;
        for (header, (name, control)) in self.headers.iter_mut().zip(slots) {
            let mut rest = outbox.iter_from(position).take(end - position);
            let Some((reply, path)) = rest.next() else {
                break;
            };
            let segments = if may_segment {
                count_segments((reply, path), rest)
            } else {
                1
            };

            *name = destination_name(path);
            *control = controls(path, reply.len());
            let header = &mut header.msg_hdr;
            header.msg_name = std::ptr::from_mut(name).cast();
            header.msg_namelen = SOCKADDR_LEN;
            header.msg_iov = iovecs.wrapping_add(position - start);
            header.msg_iovlen = segments;
            header.msg_flags = 0;
            attach(header, control, path);

            position += segments;
            count += 1;
        }
        if count == 0 {
            return Ok(0);
        }

        // SAFETY: the first `count` headers have just been pointed at slots of `self`, and those at the outbox's
        // replies, with their true lengths. Both are borrowed until the call returns.
        let sent = unsafe { sys::sendmmsg(socket.fd(), &mut self.headers[..count]) }?;
        let sent = self.headers[..sent].iter();
        Ok(sent.map(|header| header.msg_hdr.msg_iovlen).sum())
    }
}

/// How many replies are sent together, starting with `first`.
fn count_segments<'o>(
    (first, path): (&[u8], &ReplyPath),
    rest: impl Iterator<Item = (&'o [u8], &'o ReplyPath)>,
) -> usize {
    if first.first() != Some(&RELAY_REPLY) {
        return 1;
    }

    let alike = rest
        .take(SEGMENTS_MAX - 1)
        .take_while(|(reply, other)| reply.len() == first.len() && *other == path);
    match 1 + alike.count() {
        ..SEGMENTS_MIN => 1,
        segments => segments,
    }
}

/// Points a header at the control messages that it needs.
fn attach(header: &mut libc::msghdr, controls: &mut Controls, path: &ReplyPath) {
    let has_info = path.interface_index != 0 || path.source.is_some();
    let start = if header.msg_iovlen > 1 { 0 } else { INFO_START };
    // With the trailing padding, Linux would allocate memory for each reply, which can fail.
    let end = INFO_START + if has_info { INFO_CONTROL_LEN } else { 0 };

    header.msg_control = std::ptr::from_mut(controls).wrapping_byte_add(start).cast();
    header.msg_controllen = end - start;
}

fn destination_name(path: &ReplyPath) -> libc::sockaddr_in6 {
    let address = path.destination.ip();
    // Only link-local addresses take a scope ID, which must match the packet information.
    let scoped = address.is_unicast_link_local() || is_link_local_multicast(address);
    let scope_id = match (scoped, path.interface_index) {
        (false, _) => 0,
        (true, 0) => path.destination.scope_id(),
        (true, index) => index,
    };

    libc::sockaddr_in6 {
        sin6_family: ADDRESS_FAMILY,
        sin6_port: path.destination.port().to_be(),
        sin6_flowinfo: 0,
        sin6_addr: libc::in6_addr {
            s6_addr: address.octets(),
        },
        sin6_scope_id: scope_id,
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the constant is 10")]
const ADDRESS_FAMILY: libc::sa_family_t = libc::AF_INET6 as libc::sa_family_t;

fn is_link_local_multicast(address: &Ipv6Addr) -> bool {
    let bytes = address.octets();
    bytes[0] == 0xff && bytes[1] & 0x0f == 0x02
}

fn controls(path: &ReplyPath, reply_len: usize) -> Controls {
    Controls {
        segment_header: libc::cmsghdr {
            cmsg_len: SEGMENT_CONTROL_LEN,
            cmsg_level: libc::SOL_UDP,
            cmsg_type: libc::UDP_SEGMENT,
        },
        segment_len: u16::try_from(reply_len).unwrap_or(u16::MAX),
        info_header: libc::cmsghdr {
            cmsg_len: INFO_CONTROL_LEN,
            cmsg_level: libc::IPPROTO_IPV6,
            cmsg_type: libc::IPV6_PKTINFO,
        },
        info: libc::in6_pktinfo {
            ipi6_addr: libc::in6_addr {
                s6_addr: path.source.unwrap_or(Ipv6Addr::UNSPECIFIED).octets(),
            },
            ipi6_ifindex: path.interface_index,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(port: u16) -> ReplyPath {
        ReplyPath {
            destination: SocketAddrV6::new(Ipv6Addr::LOCALHOST, port, 0, 0),
            interface_index: 0,
            source: None,
        }
    }

    /// `replies` are message types, lengths and ports.
    fn segments(replies: &[(u8, usize, u16)]) -> usize {
        let mut outbox = Outbox::new();
        for &(kind, len, port) in replies {
            outbox.push(&vec![kind; len], path(port));
        }

        let mut all = outbox.iter_from(0);
        count_segments(all.next().unwrap(), all)
    }

    #[test]
    fn only_a_burst_of_equal_replies_to_one_relay_is_segmented() {
        let alike = (RELAY_REPLY, 100, 547);
        assert_eq!(segments(&[alike; 3]), 1);
        assert_eq!(segments(&[alike; 4]), 4);
        assert_eq!(segments(&[alike; 64]), SEGMENTS_MAX);
        assert_eq!(segments(&[(7, 100, 546); 8]), 1);

        for other in [(RELAY_REPLY, 99, 547), (RELAY_REPLY, 100, 548)] {
            assert_eq!(segments(&[alike, alike, alike, alike, other, alike]), 4);
        }
    }
}
