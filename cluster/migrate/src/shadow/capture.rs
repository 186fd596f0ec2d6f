//! Passively captures DHCPv6 datagrams on interfaces, or reads them from a capture file.

use std::fs::File;
use std::io::{BufRead, BufReader, IoSliceMut};
use std::net::Ipv6Addr;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::mpsc::SyncSender;
use std::time::{Duration, Instant};

use etherparse::{EtherType, NetSlice, SlicedPacket, TransportSlice};
use nix::errno::Errno;
use nix::sys::socket::{self, ControlMessageOwned, LinkAddr, MsgFlags, SockaddrLike, sockopt};
use pcap_file::DataLink;
use pcap_file::pcap::PcapReader;
use pcap_file::pcapng::{Block, PcapNgReader};
use socket2::{Domain, SockFilter, Socket, Type};

pub(super) const SERVER_PORT: u16 = 547;
/// Enough for a few seconds of a busy server's traffic.
const BUFFER_LEN: usize = 32 << 20;
/// The first bytes of a pcapng file.
const PCAPNG_MAGIC: &[u8] = b"\n\r\r\n";

#[derive(Debug)]
pub(super) struct Datagram {
    /// Time since an arbitrary origin shared by all datagrams.
    pub(super) at: Duration,
    /// Index into the list of captured interfaces.
    pub(super) interface: usize,
    pub(super) source: (Ipv6Addr, u16),
    pub(super) destination: Ipv6Addr,
    /// The source address of the frame.
    pub(super) link_layer: Option<[u8; 6]>,
    pub(super) payload: Vec<u8>,
}

#[derive(Debug)]
pub(super) enum CaptureEvent {
    Datagram(Datagram),
    /// The number of packets that were dropped, truncated or fragmented.
    Missed(u64),
    /// The capture has ended, with a reason if it was abnormal.
    End(Option<String>),
}

fn datagram(
    packet: &SlicedPacket<'_>,
    at: Duration,
    interface: usize,
    link_layer: Option<[u8; 6]>,
) -> Option<CaptureEvent> {
    let Some(NetSlice::Ipv6(ip)) = &packet.net else {
        return None;
    };

    let is_dhcp = |ports: [u16; 2]| ports.contains(&SERVER_PORT);
    let Some(TransportSlice::Udp(udp)) = &packet.transport else {
        if !ip.is_payload_fragmented() {
            return None;
        }

        // Fragments are not reassembled. The first one starts with the UDP ports.
        let [a, b, c, d] = *ip.payload().payload.first_chunk()?;
        return is_dhcp([u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d])])
            .then_some(CaptureEvent::Missed(1));
    };

    is_dhcp([udp.source_port(), udp.destination_port()]).then(|| {
        let source = (ip.header().source_addr(), udp.source_port());
        let destination = ip.header().destination_addr();
        CaptureEvent::Datagram(Datagram {
            at,
            interface,
            source,
            destination,
            link_layer,
            payload: udp.payload().to_vec(),
        })
    })
}

/// Decodes one frame of the capture file at `path`. Fails if its link type is not supported.
fn frame_event(
    path: &Path,
    kind: DataLink,
    data: &[u8],
    original_len: u32,
    at: Duration,
) -> Result<Option<CaptureEvent>, String> {
    let packet = match kind {
        DataLink::ETHERNET => SlicedPacket::from_ethernet(data).ok(),
        DataLink::RAW | DataLink::IPV6 => SlicedPacket::from_ip(data).ok(),
        DataLink::LINUX_SLL | DataLink::LINUX_SLL2 => {
            // The offset of the EtherType in the header, and the header's length.
            let (type_at, len) = if kind == DataLink::LINUX_SLL {
                (14, 16)
            } else {
                (0, 20)
            };
            data.split_at_checked(len).and_then(|(header, rest)| {
                let ether_type = u16::from_be_bytes([header[type_at], header[type_at + 1]]);
                SlicedPacket::from_ether_type(EtherType(ether_type), rest).ok()
            })
        }
        other => {
            return Err(format!(
                "{}: unsupported link type {other:?}: capture on Ethernet, or with -i any",
                path.display()
            ));
        }
    };

    let link_layer = match kind {
        DataLink::ETHERNET | DataLink::LINUX_SLL => data.get(6..),
        DataLink::LINUX_SLL2 => data.get(12..),
        _ => None,
    };
    let link_layer = link_layer.and_then(<[u8]>::first_chunk).copied();

    let truncated =
        (packet.is_none() && data.len() < original_len as usize).then_some(CaptureEvent::Missed(1));
    Ok(packet
        .and_then(|packet| datagram(&packet, at, 0, link_layer))
        .or(truncated))
}

/// Passes the datagrams in a pcap or pcapng file to `handle` until it returns `false`.
pub(super) fn read(
    path: &Path,
    mut handle: impl FnMut(CaptureEvent) -> bool,
) -> Result<(), String> {
    let describe = |error: &dyn std::error::Error| {
        format!(
            "{}: cannot be read as pcap or pcapng: {error}",
            path.display()
        )
    };
    let mut file = BufReader::new(File::open(path).map_err(|error| describe(&error))?);
    let mut frame = |kind, data: &[u8], original_len: u32, at| {
        let event = frame_event(path, kind, data, original_len, at)?;
        Ok::<_, String>(event.is_none_or(&mut handle))
    };

    // An interrupted capture leaves a truncated file, whose complete packets are still usable.
    let mut broken = None;
    if file
        .fill_buf()
        .map_err(|error| describe(&error))?
        .starts_with(PCAPNG_MAGIC)
    {
        let mut reader = PcapNgReader::new(file).map_err(|error| describe(&error))?;
        while let Some(Ok((block, _))) = reader
            .next_block()
            .map(|next| next.map_err(|_| broken = Some(())))
        {
            let Block::EnhancedPacket(packet) = block else {
                continue;
            };
            let packet = packet.into_owned();
            let kind = reader
                .packet_interface(&packet)
                .map_or(DataLink::ETHERNET, |interface| interface.linktype);
            if !frame(kind, &packet.data, packet.original_len, packet.timestamp)? {
                break;
            }
        }
    } else {
        let mut reader = PcapReader::new(file).map_err(|error| describe(&error))?;
        let kind = reader.header().datalink;
        while let Some(Ok(packet)) = reader
            .next_packet()
            .map(|next| next.map_err(|_| broken = Some(())))
        {
            if !frame(kind, packet.data(), packet.orig_len(), packet.timestamp())? {
                break;
            }
        }
    }

    handle(CaptureEvent::End(broken.map(|()| {
        format!(
            "{} is truncated; comparing the complete packets only",
            path.display()
        )
    })));
    Ok(())
}

/// The names of the existing interfaces that match a name or shell-style pattern. Fails if there are none.
pub(super) fn interfaces_matching(text: &str) -> Result<Vec<String>, String> {
    let pattern =
        glob::Pattern::new(text).map_err(|error| format!("invalid pattern `{text}`: {error}"))?;
    let all = nix::net::if_::if_nameindex()
        .map_err(|error| format!("cannot list the interfaces: {error}"))?;

    let names = all
        .iter()
        .map(|found| found.name().to_string_lossy().into_owned());
    let names: Vec<_> = names.filter(|name| pattern.matches(name)).collect();
    if names.is_empty() {
        Err(format!("there is no interface `{text}`"))
    } else {
        Ok(names)
    }
}

/// Opens a socket that captures both directions on an interface.
pub(super) fn open(name: &str) -> Result<Socket, String> {
    let index = nix::net::if_::if_nametoindex(name)
        .map_err(|_| format!("there is no interface `{name}`"))?;
    let describe = |error: std::io::Error| {
        format!("cannot capture on {name}: {error}. This requires root or CAP_NET_RAW")
    };

    let socket = Socket::new(Domain::PACKET, Type::DGRAM, None).map_err(describe)?;
    socket.attach_filter(&filter()).map_err(describe)?;
    if socket::setsockopt(&socket, sockopt::RcvBufForce, &BUFFER_LEN).is_err() {
        socket.set_recv_buffer_size(BUFFER_LEN).map_err(describe)?;
    }

    let address = libc::sockaddr_ll {
        sll_family: libc::AF_PACKET.try_into().unwrap_or_default(),
        // Only an `ETH_P_ALL` socket sees outgoing packets.
        sll_protocol: u16::try_from(libc::ETH_P_ALL).unwrap_or_default().to_be(),
        sll_ifindex: index.cast_signed(),
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 0,
        sll_addr: [0; 8],
    };
    #[expect(
        unsafe_code,
        reason = "nix can construct a LinkAddr only from a raw pointer"
    )]
    // SAFETY: the pointer refers to an initialised `sockaddr_ll` that outlives the call, which copies it.
    let address = unsafe { LinkAddr::from_raw(std::ptr::from_ref(&address).cast(), None) };
    let address = address.ok_or(Errno::EINVAL);

    let bound = socket::setsockopt(&socket, sockopt::RxqOvfl, &1)
        .and_then(|()| socket::bind(socket.as_raw_fd(), &address?));
    bound
        .map_err(|error| describe(error.into()))
        .map(|()| socket)
}

/// A BPF filter that accepts IPv6 UDP from or to port 547, and fragments. See the kernel's networking/filter.rst.
fn filter() -> [SockFilter; 12] {
    const LOAD_HALF: u16 = 0x28;
    const LOAD_BYTE: u16 = 0x30;
    const IF_EQUAL: u16 = 0x15;
    const KEEP: u16 = 0x06;
    const PROTOCOL: u32 = 0xffff_f000;
    let port = SERVER_PORT.into();

    // Each instruction has a code, how many instructions to skip if it is true and if it is false, and a value.
    [
        // Drop anything but IPv6.
        (LOAD_HALF, 0, 0, PROTOCOL),
        (IF_EQUAL, 0, 9, 0x86dd),
        // By the Next Header field, keep fragments and drop anything else but UDP.
        (LOAD_BYTE, 0, 0, 6),
        (IF_EQUAL, 6, 0, 44),
        (IF_EQUAL, 0, 6, 17),
        // Check the source port, then the destination port.
        (LOAD_HALF, 0, 0, 40),
        (IF_EQUAL, 3, 0, port),
        (LOAD_HALF, 0, 0, 42),
        (IF_EQUAL, 1, 0, port),
        // Keeping 0 bytes drops the packet.
        (KEEP, 0, 0, 0),
        (KEEP, 0, 0, u32::MAX),
        (KEEP, 0, 0, 0),
    ]
    .map(|(code, then, otherwise, value)| SockFilter::new(code, then, otherwise, value))
}

/// Forwards captured datagrams until the receiver is dropped.
pub(super) fn listen(
    socket: &Socket,
    interface: usize,
    started: Instant,
    sender: &SyncSender<CaptureEvent>,
) {
    let mut buffer = vec![0; 1 << 16];
    let mut control = nix::cmsg_space!(u32);
    let mut dropped = 0;

    loop {
        let mut parts = [IoSliceMut::new(&mut buffer)];
        let message = match socket::recvmsg::<LinkAddr>(
            socket.as_raw_fd(),
            &mut parts,
            Some(&mut control),
            MsgFlags::empty(),
        ) {
            Ok(message) => message,
            Err(Errno::EINTR | Errno::ENETDOWN) => continue,
            Err(error) => {
                return drop(
                    sender.send(CaptureEvent::End(Some(format!("capture failed: {error}")))),
                );
            }
        };

        // The kernel reports the total number of packets that it has dropped for this socket.
        let count = message
            .cmsgs()
            .into_iter()
            .flatten()
            .find_map(|control| match control {
                ControlMessageOwned::RxqOvfl(count) => Some(count),
                _ => None,
            });
        let missed = count
            .map(|count| count.wrapping_sub(std::mem::replace(&mut dropped, count)))
            .filter(|missed| *missed > 0);

        // On loopback, each packet is captured twice.
        let is_copy = message.address.is_some_and(|from| {
            from.hatype() == libc::ARPHRD_LOOPBACK && from.pkttype() == libc::PACKET_OUTGOING
        });
        let len = message.bytes;
        let link_layer = message.address.and_then(|from| from.addr());
        let event = match SlicedPacket::from_ip(&buffer[..len]) {
            Ok(packet) if !is_copy => datagram(&packet, started.elapsed(), interface, link_layer),
            _ => None,
        };

        if let Some(missed) = missed
            && sender.send(CaptureEvent::Missed(missed.into())).is_err()
        {
            return;
        }
        if let Some(event) = event
            && sender.send(event).is_err()
        {
            return;
        }
    }
}
