//! Asks the kernel how long an interface has had IPv6. Only netlink has this; `ip` and sysfs do not show it.

use std::os::fd::{AsRawFd, OwnedFd};
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, setsockopt, socket,
};
use nix::time::ClockId;
use nix::{setsockopt_impl, sockopt_impl};

/// The size of `nlmsghdr` and `ifaddrmsg` together.
const HEADERS_LEN: usize = 24;
const TYPE_AT: usize = 4;
const INDEX_AT: usize = 20;
/// The offset of `cstamp` in an `IFA_CACHEINFO` attribute.
const CREATED_AT: usize = 12;
const DATAGRAM_LEN_MAX: usize = 32 << 10;
/// The kernel's tick counter can be ahead of its clock, which must not make a new address look ancient.
const TICK_LEAD_MAX: Duration = Duration::from_millis(100);

sockopt_impl!(
    /// Makes the kernel apply a request's filter.
    StrictCheck,
    SetOnly,
    libc::SOL_NETLINK,
    libc::NETLINK_GET_STRICT_CHK,
    bool
);

/// The age of the interface's oldest IPv6 address, or zero if it has none.
pub(super) fn ipv6_uptime(index: u32) -> nix::Result<Duration> {
    let created = creation_times(index)?;
    let now = Duration::from(ClockId::CLOCK_MONOTONIC.now()?);
    let ages = created.into_iter().map(|created| age(created, now));
    Ok(ages.max().unwrap_or_default())
}

/// `created` is in hundredths of a second since boot, and wraps after 497 days.
#[expect(
    clippy::cast_possible_truncation,
    reason = "wraps like the kernel's counter"
)]
fn age(created: u32, now: Duration) -> Duration {
    let now = ((now + TICK_LEAD_MAX).as_millis() / 10) as u32;
    Duration::from_millis(10) * now.wrapping_sub(created)
}

#[expect(clippy::cast_possible_truncation, reason = "the constants are small")]
fn request_addresses(index: u32) -> nix::Result<OwnedFd> {
    let netlink = socket(
        AddressFamily::Netlink,
        SockType::Raw,
        SockFlag::SOCK_CLOEXEC,
        SockProtocol::NetlinkRoute,
    )?;
    // Before Linux 4.20 this fails, and the response covers all interfaces.
    let _ = setsockopt(&netlink, StrictCheck, &true);

    let mut request = Vec::new();
    request.extend((HEADERS_LEN as u32).to_ne_bytes());
    request.extend(libc::RTM_GETADDR.to_ne_bytes());
    request.extend(((libc::NLM_F_REQUEST | libc::NLM_F_DUMP) as u16).to_ne_bytes());
    // The sequence number and port.
    request.extend([0; 8]);
    request.extend([libc::AF_INET6 as u8, 0, 0, 0]);
    request.extend(index.to_ne_bytes());
    send(netlink.as_raw_fd(), &request, MsgFlags::empty())?;
    Ok(netlink)
}

fn creation_times(index: u32) -> nix::Result<Vec<u32>> {
    let netlink = request_addresses(index)?;
    let mut buffer = vec![0; DATAGRAM_LEN_MAX];
    let mut times = Vec::new();

    loop {
        // The kernel queues each part of the response during the previous call.
        let len = recv(netlink.as_raw_fd(), &mut buffer, MsgFlags::MSG_DONTWAIT)?;
        let mut messages = &buffer[..len];
        while !messages.is_empty() {
            let len = u32::from_ne_bytes(field(messages, 0)?);
            let message = take(&mut messages, len as usize)?;
            match u16::from_ne_bytes(field(message, TYPE_AT)?).into() {
                libc::NLMSG_DONE => return Ok(times),
                libc::NLMSG_ERROR => return Err(Errno::EPROTO),
                _ => {}
            }
            if field(message, INDEX_AT)? == index.to_ne_bytes() {
                times.push(creation_time(&message[HEADERS_LEN..])?);
            }
        }
    }
}

fn creation_time(mut attributes: &[u8]) -> nix::Result<u32> {
    loop {
        let len = u16::from_ne_bytes(field(attributes, 0)?);
        let attribute = take(&mut attributes, len.into())?;
        if field(attribute, 2)? == libc::IFA_CACHEINFO.to_ne_bytes() {
            return field(attribute, CREATED_AT).map(u32::from_ne_bytes);
        }
    }
}

/// Removes a message or attribute, with its padding, from the front.
fn take<'b>(bytes: &mut &'b [u8], len: usize) -> nix::Result<&'b [u8]> {
    bytes
        .split_off(..len.next_multiple_of(4))
        .ok_or(Errno::EBADMSG)
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> nix::Result<[u8; N]> {
    let found = bytes.get(at..).and_then(<[u8]>::first_chunk);
    found.copied().ok_or(Errno::EBADMSG)
}
