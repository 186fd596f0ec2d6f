//! A blocking socket for the kernel's routing messages (see rtnetlink(7)).

use std::io::{self, Read as _};
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd};

use netlink_packet_core::{
    Emitable as _, NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkBuffer, NetlinkMessage,
    NetlinkPayload,
};
use netlink_packet_route::RouteNetlinkMessage;
use nix::sys::socket::{NetlinkAddr, bind};
use socket2::{Socket, Type};

/// The kernel fills at most 32 KiB per datagram, unless a single message is longer.
const BUFFER_LEN: usize = 1 << 16;

#[derive(Debug)]
pub struct Netlink {
    socket: Socket,
    buffer: Vec<u8>,
}

impl Netlink {
    /// Opens a socket in the calling thread's network namespace.
    pub fn open() -> io::Result<Self> {
        let socket = Socket::new(
            libc::AF_NETLINK.into(),
            Type::DGRAM,
            Some(libc::NETLINK_ROUTE.into()),
        )?;
        Ok(Self {
            socket,
            buffer: vec![0; BUFFER_LEN],
        })
    }

    /// Opens a socket that becomes readable when an interface or an IPv6 address changes.
    pub(super) fn watch_interfaces() -> io::Result<Self> {
        let netlink = Self::open()?;
        let groups = (libc::RTMGRP_LINK | libc::RTMGRP_IPV6_IFADDR).cast_unsigned();
        bind(netlink.socket.as_raw_fd(), &NetlinkAddr::new(0, groups))?;
        netlink.socket.set_nonblocking(true)?;
        Ok(netlink)
    }

    /// Discards the notifications so far. If they overflowed, the socket remains readable once more.
    pub(super) fn discard_changes(&mut self) {
        const DATAGRAMS_MAX: usize = 10_000;

        for _ in 0..DATAGRAMS_MAX {
            if self.socket.read(&mut self.buffer).is_err() {
                return;
            }
        }
    }

    /// Passes all objects of the request's kind to `visit`, except those that the library cannot decode.
    pub fn dump(
        &mut self,
        request: RouteNetlinkMessage,
        visit: impl FnMut(RouteNetlinkMessage),
    ) -> io::Result<()> {
        self.exchange(request, NLM_F_DUMP, visit)
    }

    /// Makes one change.
    pub fn change(&mut self, request: RouteNetlinkMessage, flags: u16) -> io::Result<()> {
        self.exchange(request, flags | NLM_F_ACK, drop)
    }

    fn exchange(
        &mut self,
        request: RouteNetlinkMessage,
        flags: u16,
        mut visit: impl FnMut(RouteNetlinkMessage),
    ) -> io::Result<()> {
        let mut request = NetlinkMessage::from(request);
        request.header.flags = NLM_F_REQUEST | flags;
        let mut bytes = Vec::new();
        request.emit(&mut bytes).map_err(io::Error::other)?;
        self.socket.send(&bytes)?;

        // The kernel ends every response with `Done` or `Error`.
        loop {
            let len = self.socket.read(&mut self.buffer)?;
            let mut rest = &self.buffer[..len];
            while !rest.is_empty() {
                let header = NetlinkBuffer::new(rest).map_err(io::Error::other)?;
                let message_len = (header.length() as usize).next_multiple_of(4);

                match NetlinkMessage::deserialize(rest).map(|message| message.payload) {
                    Ok(NetlinkPayload::InnerMessage(message)) => visit(message),
                    Ok(NetlinkPayload::Done(done)) => return result_of(done.code.unwrap_or(0)),
                    Ok(NetlinkPayload::Error(error)) => return result_of(error.code),
                    _ => {}
                }
                rest = rest.get(message_len..).unwrap_or_default();
            }
        }
    }
}

fn result_of(code: i32) -> io::Result<()> {
    match code {
        0.. => Ok(()),
        _ => Err(io::Error::from_raw_os_error(code.saturating_neg())),
    }
}

impl AsFd for Netlink {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}
