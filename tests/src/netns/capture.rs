//! Captures the UDP datagrams on one of the lab's bridges, so that tests need not trust what processes report.
//!
//! A dedicated thread reads a packet(7) socket in the bridges' namespace. [`Capture::stop`] returns the number of
//! frames the kernel dropped, so that missed traffic is not mistaken for absent traffic. Timestamps come from the
//! kernel and use one clock for all namespaces.

use std::io::IoSliceMut;
use std::net::Ipv6Addr;
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use nix::errno::Errno;
use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg, setsockopt, sockopt};
use nix::sys::time::{TimeSpec, TimeVal, TimeValLike as _};

use super::lab::Lab;
use super::node::Node;

/// Socket buffer size in bytes. It holds frames while the reader is descheduled.
const BUFFER_LEN: usize = 16 << 20;
/// Maximum time that a read blocks, and thus that stopping the thread takes.
const READ_TIMEOUT_MS: i64 = 100;
/// The largest IPv6 packet other than a jumbogram, in bytes.
const PACKET_LEN_MAX: usize = 65_575;

const IPV6_HEADER_LEN: usize = 40;
const UDP_HEADER_LEN: usize = 8;
const NEXT_HEADER_UDP: u8 = 17;

/// A captured UDP datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Datagram<'a> {
    /// The kernel's wall-clock timestamp. Use it only for differences.
    pub at: Duration,
    pub source: (Ipv6Addr, u16),
    pub destination: (Ipv6Addr, u16),
    pub payload: &'a [u8],
}

/// A running capture; it ends when this value is dropped.
#[derive(Debug)]
pub struct Capture {
    stopping: Arc<AtomicBool>,
    thread: Option<JoinHandle<Result<u32>>>,
}

impl Lab {
    /// Starts capturing on a bridge (`near`, `far` or `store`). Fragments are not reassembled, since the lab's DHCPv6
    /// messages fit in one frame.
    ///
    /// # Errors
    ///
    /// If the bridge does not exist or the socket cannot be opened.
    pub fn capture(
        &self,
        bridge: &str,
        mut on_datagram: impl FnMut(&Datagram<'_>) + Send + 'static,
    ) -> Result<Capture> {
        // A bridge passes forwarded frames to a packet socket only while the bridge is promiscuous.
        self.ip(Node::Core, &["link", "set", bridge, "promisc", "on"])?;
        let socket = self.inside(Node::Core, || open(bridge))?;
        let socket = socket.with_context(|| format!("cannot capture on the bridge {bridge}"))?;
        let stopping = Arc::new(AtomicBool::new(false));
        let stop_flag = Arc::clone(&stopping);
        let thread = std::thread::Builder::new()
            .name("capture".to_owned())
            .spawn(move || read(&socket, &stop_flag, &mut on_datagram))
            .context("no thread for the capture")?;
        Ok(Capture {
            stopping,
            thread: Some(thread),
        })
    }
}

impl Capture {
    /// Ends the capture and returns how many frames the kernel dropped.
    ///
    /// # Errors
    /// When reading the socket had failed.
    pub fn stop(mut self) -> Result<u32> {
        self.stopping.store(true, Ordering::Relaxed);
        let thread = self.thread.take().context("a capture is stopped once")?;
        thread
            .join()
            .map_err(|_| anyhow!("the capture's thread panicked"))?
    }
}

impl Drop for Capture {
    fn drop(&mut self) {
        self.stopping.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // Only `stop` reports the thread's error.
            let _ = thread.join();
        }
    }
}

/// Opens a packet socket on one interface of this thread's namespace. Packets begin with their IPv6 header.
#[expect(
    unsafe_code,
    reason = "neither std nor nix can open and bind a packet socket"
)]
fn open(interface: &str) -> Result<OwnedFd> {
    let index = nix::net::if_::if_nametoindex(interface)?;
    let ethertype = u16::try_from(libc::ETH_P_IPV6)?.to_be();
    // With protocol 0 the socket receives nothing until bound, so it never sees other interfaces.
    // SAFETY: no pointers are passed, and the returned descriptor is new and exclusively owned.
    let socket = unsafe {
        let number = Errno::result(libc::socket(
            libc::AF_PACKET,
            libc::SOCK_DGRAM | libc::SOCK_CLOEXEC,
            0,
        ))?;
        OwnedFd::from_raw_fd(number)
    };
    setsockopt(&socket, sockopt::RcvBufForce, &BUFFER_LEN)?;
    setsockopt(&socket, sockopt::ReceiveTimestampns, &true)?;
    setsockopt(
        &socket,
        sockopt::ReceiveTimeout,
        &TimeVal::milliseconds(READ_TIMEOUT_MS),
    )?;
    let address = libc::sockaddr_ll {
        sll_family: u16::try_from(libc::AF_PACKET)?,
        sll_protocol: ethertype,
        sll_ifindex: i32::try_from(index)?,
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 0,
        sll_addr: [0; 8],
    };
    let length = libc::socklen_t::try_from(size_of::<libc::sockaddr_ll>())?;
    // SAFETY: the pointer is to a live sockaddr_ll and the length is its own.
    Errno::result(unsafe { libc::bind(socket.as_raw_fd(), (&raw const address).cast(), length) })?;
    Ok(socket)
}

/// How many frames the kernel has dropped on a packet socket since the last call.
#[expect(unsafe_code, reason = "nix does not know PACKET_STATISTICS")]
fn dropped(socket: &OwnedFd) -> Result<u32> {
    let mut statistics = libc::tpacket_stats {
        tp_packets: 0,
        tp_drops: 0,
    };
    let mut length = libc::socklen_t::try_from(size_of::<libc::tpacket_stats>())?;
    // SAFETY: both pointers are to live values, and the length is that of the first.
    Errno::result(unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::SOL_PACKET,
            libc::PACKET_STATISTICS,
            (&raw mut statistics).cast(),
            &raw mut length,
        )
    })?;
    Ok(statistics.tp_drops)
}

/// Reads until `stopping` is set and the socket is drained. Returns the number of dropped frames.
fn read(
    socket: &OwnedFd,
    stopping: &AtomicBool,
    on_datagram: &mut dyn FnMut(&Datagram<'_>),
) -> Result<u32> {
    let mut buffer = vec![0; PACKET_LEN_MAX];
    let mut control = nix::cmsg_space!(TimeSpec);
    loop {
        // Check this before reading, so that every frame from before the end is read.
        let last = stopping.load(Ordering::Relaxed);
        let mut slices = [IoSliceMut::new(&mut buffer)];
        let flags = if last {
            MsgFlags::MSG_DONTWAIT
        } else {
            MsgFlags::empty()
        };
        let (length, at) =
            match recvmsg::<()>(socket.as_raw_fd(), &mut slices, Some(&mut control), flags) {
                Ok(message) => (message.bytes, timestamp(message.cmsgs()?)),
                Err(Errno::EAGAIN) if last => return dropped(socket),
                Err(Errno::EAGAIN | Errno::EINTR) => continue,
                Err(errno) => return Err(errno).context("cannot read the capture's socket"),
            };
        ensure!(at.is_some(), "a frame has no timestamp");
        if let (Some(at), Some(packet)) = (at, buffer.get(..length))
            && let Some(datagram) = datagram(at, packet)
        {
            on_datagram(&datagram);
        }
    }
}

fn timestamp(mut controls: impl Iterator<Item = ControlMessageOwned>) -> Option<Duration> {
    controls.find_map(|control| match control {
        ControlMessageOwned::ScmTimestampns(time) => Some(Duration::from(time)),
        _ => None,
    })
}

/// The UDP datagram in an IPv6 packet without extension headers.
fn datagram(at: Duration, packet: &[u8]) -> Option<Datagram<'_>> {
    let (header, rest) = packet.split_at_checked(IPV6_HEADER_LEN)?;
    if header[0] >> 4 != 6 || header[6] != NEXT_HEADER_UDP {
        return None;
    }
    let address = |at: usize| {
        let bytes: [u8; 16] = header.get(at..at + 16)?.try_into().ok()?;
        Some(Ipv6Addr::from(bytes))
    };
    let (udp, body) = rest.split_at_checked(UDP_HEADER_LEN)?;
    let number = |at: usize| u16::from_be_bytes([udp[at], udp[at + 1]]);
    // Frames may be padded, so use the length from the UDP header.
    let payload = body.get(..usize::from(number(4)).checked_sub(UDP_HEADER_LEN)?)?;
    Some(Datagram {
        at,
        source: (address(8)?, number(0)),
        destination: (address(24)?, number(2)),
        payload,
    })
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;
    use std::sync::mpsc;

    use super::*;
    use crate::netns::{Place, in_lab};

    #[test]
    #[ignore = "suite: system"]
    fn bridged_datagram_is_captured_once() {
        in_lab("bridged_datagram_is_captured_once", |lab| {
            let client = lab.add_client(Place::Direct)?;
            let (sender, seen) = mpsc::channel();
            let capture = lab.capture("near", move |datagram| {
                if datagram.destination.1 == 5007 {
                    // The test may have ended already.
                    let _ = sender.send(datagram.payload.to_vec());
                }
            })?;
            let index = lab.inside(client, || nix::net::if_::if_nametoindex("eth0"))??;
            let socket = lab.inside(client, || UdpSocket::bind("[::]:0"))??;
            for text in ["one", "two"] {
                let target = std::net::SocketAddrV6::new("ff02::1:2".parse()?, 5007, 0, index);
                socket.send_to(text.as_bytes(), target)?;
            }
            assert_eq!(seen.recv_timeout(Duration::from_secs(5))?, b"one");
            assert_eq!(seen.recv_timeout(Duration::from_secs(5))?, b"two");
            assert_eq!(capture.stop()?, 0);
            assert!(seen.try_recv().is_err(), "a datagram was seen twice");
            Ok(())
        })
        .unwrap();
    }

    #[test]
    fn non_udp_and_malformed_packets_are_ignored() {
        let mut packet = vec![0; IPV6_HEADER_LEN + UDP_HEADER_LEN + 3];
        packet[0] = 0x60;
        packet[6] = NEXT_HEADER_UDP;
        packet[IPV6_HEADER_LEN + 3] = 99;
        packet[IPV6_HEADER_LEN + 5] = 10;
        let seen = datagram(Duration::ZERO, &packet).unwrap();
        assert_eq!(
            (seen.destination.1, seen.payload.len()),
            (99, 2),
            "padding is excluded"
        );
        for (at, byte) in [
            (0, 0x40),
            (6, 58),
            (IPV6_HEADER_LEN + 5, 7),
            (IPV6_HEADER_LEN + 5, 12),
        ] {
            let mut other = packet.clone();
            other[at] = byte;
            assert_eq!(datagram(Duration::ZERO, &other), None);
        }
        assert_eq!(datagram(Duration::ZERO, &packet[..45]), None);
    }
}
