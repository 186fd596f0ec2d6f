//! A stateless server with canned responses, as an upper bound for benchmarks.
//!
//! It uses the frontend's packet loop, and answers relayed messages with an address derived from the client's DUID.

use std::net::SocketAddrV6;
use std::sync::Arc;

use clap::Args;
use leasehold_common::exit::Failure;
use leasehold_common::output;
use leasehold_frontend::io::{
    InterfaceTable, Outbox, PacketHandler, PacketLoop, Received, ReplyPath, SendLimit,
    ServerSocket, SocketConfig, Waker,
};
use leasehold_frontend_core::codec::wire::{msg, opt};
use leasehold_proto::time::LocalTime;

const RELAY_HEADER_LEN: usize = 34;
const SERVER_DUID: [u8; 10] = [0, 3, 0, 1, 2, 0, 0, 0, 0, 1];
const RECEIVE_BUFFER_LEN: usize = 4 << 20;

/// Arguments of `leasehold bench canned`.
#[derive(Args, Debug)]
pub(super) struct CannedCommand {
    /// Address to listen on, such as [::1]:1547.
    #[arg(long, value_name = "[ADDR]:PORT")]
    listen: SocketAddrV6,
}

/// Serves until the process is killed.
pub(super) fn run(command: &CannedCommand) -> Result<(), Failure> {
    let serve = || -> Result<(), Box<dyn std::error::Error>> {
        let config = SocketConfig {
            local: command.listen,
            receive_buffer_len: RECEIVE_BUFFER_LEN,
        };
        let packets = PacketLoop {
            socket: Arc::new(ServerSocket::open(&config)?),
            interfaces: Arc::new(InterfaceTable::default()),
            waker: Waker::new()?,
            stats: Arc::default(),
            overload_queue: None,
            send_threads: 0,
        };
        output::print(format_args!("canned answers at {}", command.listen))
            .map_err(|failure| failure.message)?;
        Ok(packets.run(&mut CannedServer(Vec::new()))?)
    };
    serve().map_err(Failure::other)
}

/// Holds the response buffer.
struct CannedServer(Vec<u8>);

fn option(mut options: &[u8], wanted: u16) -> Option<&[u8]> {
    loop {
        let ([c0, c1, l0, l1], rest) = options.split_first_chunk()?;
        let (data, rest) = rest.split_at_checked(u16::from_be_bytes([*l0, *l1]).into())?;
        if u16::from_be_bytes([*c0, *c1]) == wanted {
            return Some(data);
        }
        options = rest;
    }
}

fn write_header(out: &mut Vec<u8>, code: u16, len: usize) -> Option<()> {
    out.extend(code.to_be_bytes());
    out.extend(u16::try_from(len).ok()?.to_be_bytes());
    Some(())
}

fn write_option(out: &mut Vec<u8>, code: u16, data: &[u8]) -> Option<()> {
    write_header(out, code, data.len())?;
    out.extend(data);
    Some(())
}

fn write_response(forward: &[u8], out: &mut Vec<u8>) -> Option<()> {
    const IA_LEN: usize = 40;
    let (header, relay_options) = forward.split_first_chunk::<RELAY_HEADER_LEN>()?;
    let ([kind, transaction @ ..], options) =
        option(relay_options, opt::RELAY_MESSAGE)?.split_first_chunk::<4>()?;
    let duid = option(options, opt::CLIENT_ID)?;
    let iaid = option(options, opt::IA_NA)?.first_chunk::<4>()?;

    out.push(msg::RELAY_REPLY);
    out.extend(&header[1..]);
    if let Some(port) = option(relay_options, opt::RELAY_SOURCE_PORT) {
        write_option(out, opt::RELAY_SOURCE_PORT, port)?;
    }

    write_header(
        out,
        opt::RELAY_MESSAGE,
        4 * 4 + duid.len() + SERVER_DUID.len() + IA_LEN,
    )?;
    out.push(if *kind == msg::SOLICIT {
        msg::ADVERTISE
    } else {
        msg::REPLY
    });
    out.extend(transaction);
    write_option(out, opt::CLIENT_ID, duid)?;
    write_option(out, opt::SERVER_ID, &SERVER_DUID)?;

    // One IA_NA with T1 and T2, and one address with its lifetimes.
    write_header(out, opt::IA_NA, IA_LEN)?;
    out.extend(iaid);
    out.extend([1800_u32, 2880].map(u32::to_be_bytes).as_flattened());
    write_header(out, opt::IA_ADDR, 24)?;
    // The first half of the link-address, and the end of the DUID.
    out.extend(&header[2..10]);
    out.extend(duid.last_chunk::<8>()?);
    out.extend([3600_u32, 7200].map(u32::to_be_bytes).as_flattened());
    Some(())
}

impl PacketHandler for CannedServer {
    fn handle(&mut self, _now: LocalTime, packet: &Received<'_>, out: &mut Outbox) {
        self.0.clear();
        if write_response(packet.bytes, &mut self.0).is_some() {
            out.push(
                &self.0,
                ReplyPath {
                    destination: packet.source,
                    interface_index: 0,
                    source: packet.reply_source(),
                },
            );
        }
    }

    fn tick(&mut self, _now: LocalTime, _out: &mut Outbox) {}

    fn send_limit(&self) -> SendLimit {
        SendLimit::NONE
    }

    fn next_deadline(&self) -> Option<LocalTime> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_frontend_core::codec::reply::{ServerMessage, unwrap_relay_reply};

    #[test]
    fn answers_complete_messages_and_ignores_truncated_ones() {
        let mut request = vec![msg::REQUEST, 1, 2, 3];
        write_option(
            &mut request,
            opt::CLIENT_ID,
            &[0, 3, 0, 1, 2, 0, 0, 0, 0, 7],
        );
        write_option(&mut request, opt::IA_NA, &[9; 12]);
        let mut forward = vec![msg::RELAY_FORWARD; RELAY_HEADER_LEN];
        write_option(&mut forward, opt::RELAY_MESSAGE, &request);
        let mut answer = Vec::new();
        write_response(&forward, &mut answer).unwrap();
        let reply = ServerMessage::decode(unwrap_relay_reply(&answer).unwrap().payload).unwrap();
        assert_eq!(
            reply.ias[0].leases().next().unwrap().bits,
            0x0c0c_0c0c_0c0c_0c0c_0001_0200_0000_0007
        );
        assert!(
            (0..forward.len())
                .all(|len| write_response(&forward[..len], &mut Vec::new()).is_none())
        );
    }
}
