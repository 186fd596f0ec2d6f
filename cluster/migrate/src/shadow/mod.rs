//! `leasehold shadow`: captures a live server's traffic and reports where Leasehold would respond differently
//! (docs/guides/migration.md).
//!
//! `capture` reads datagrams and `pairs` matches messages with responses. The `twin` produces Leasehold's response,
//! `compare` and `options` find the differences, and `tally` counts them. `lease_sync` keeps the twin's leases in
//! step with the live server's.

mod capture;
mod compare;
mod lease_sync;
mod options;
mod pairs;
mod tally;
mod twin;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use clap::{ArgGroup, Args};
use leasehold_client::hosts::read_hosts;
use leasehold_common::bytes::hex;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::format::Output;
use leasehold_common::output;
use leasehold_config::{NetworkConfig, parse_duration};
use leasehold_frontend_core::codec::decode;
use leasehold_frontend_core::codec::reply::ServerMessage;
use leasehold_frontend_core::codec::wire::opt;
use leasehold_frontend_core::engine::{Interface, Packet};
use leasehold_model::network::Network;
use leasehold_model::options::Dictionary;
use leasehold_proto::types::did_you_mean;
use leasehold_proto::v1;
use nix::sys::signal::{SigSet, Signal};

use capture::CaptureEvent;
use compare::{Comparison, Difference};
use pairs::{Pair, Pairs};
use tally::Tally;
use twin::Twin;

/// Maximum number of datagrams queued for comparison.
const QUEUE_LEN: usize = 16_384;
/// The twin is reset at this many leases, to bound memory. It relearns each lease on renewal.
const LEARNT_MAX: usize = 500_000;

/// Arguments of `leasehold shadow`.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("from").args(["interface", "read"]).required(true)))]
pub struct ShadowCommand {
    /// Network file to compare with the live server.
    network: PathBuf,
    /// Capture on the interfaces that match this name or pattern. LINK is the link of their directly attached clients.
    /// May be repeated.
    #[arg(long, value_name = "NAME[=LINK]")]
    interface: Vec<String>,
    /// Read a pcap or pcapng file instead of capturing.
    #[arg(long, value_name = "FILE")]
    read: Option<PathBuf>,
    /// Link of the directly attached clients in the capture file.
    #[arg(long, requires = "read", conflicts_with = "interface")]
    link: Option<String>,
    /// Additional host reservations, in the CSV format of `leasehold hosts import`.
    #[arg(long, value_name = "FILE")]
    hosts: Option<PathBuf>,
    /// Capture for this long, for example 10m [default: until Ctrl-C].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, conflicts_with = "read")]
    duration: Option<Duration>,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Output::Table)]
    output: Output,
}

/// What is needed to rebuild the twin.
struct TwinInputs {
    wire: v1::Network,
    hosts: Vec<v1::Host>,
    interfaces: Vec<Interface>,
}

struct Shadow {
    twin: Twin,
    twin_inputs: TwinInputs,
    network: Arc<Network>,
    dictionary: Dictionary,
    /// The server DUIDs in the network file.
    server_duids: Vec<Vec<u8>>,
    pairs: Pairs,
    tally: Tally,
    /// Whether to print the first difference of each kind immediately.
    is_live: bool,
}

/// Runs `leasehold shadow`.
///
/// # Errors
///
/// Fails if a file cannot be read or an interface cannot be captured.
pub fn run(command: &ShadowCommand) -> Result<(), Failure> {
    let config_error = |reason: String| Failure::new(ExitKind::Configuration, reason);
    let network = NetworkConfig::load(&command.network)
        .map_err(|errors| config_error(errors.to_string()))?
        .to_wire();
    let hosts = command
        .hosts
        .as_ref()
        .map(|file| read_hosts(file, &network.definitions))
        .transpose()
        .map_err(config_error)?;
    let interfaces = select_interfaces(command, &network)?;

    let mut shadow = Shadow::new(network, &hosts.unwrap_or_default(), interfaces.clone())
        .map_err(config_error)?;
    match &command.read {
        Some(file) => capture::read(file, |event| shadow.handle(event)).map_err(config_error)?,
        None => shadow
            .listen(&interfaces, command.duration)
            .map_err(Failure::other)?,
    }

    let tally = shadow.finish();
    output::print(command.output.render(&tally, |tally| tally.text())?)
}

/// The interfaces to capture on, each with the link of its directly attached clients. A capture file counts as one
/// interface.
fn select_interfaces(
    command: &ShadowCommand,
    network: &v1::Network,
) -> Result<Vec<Interface>, Failure> {
    let mut sources = Vec::new();
    for argument in &command.interface {
        sources.push(match argument.split_once('=') {
            Some((pattern, link)) => (pattern, Some(link)),
            None => (argument.as_str(), None),
        });
    }
    if command.read.is_some() {
        sources.push(("capture", command.link.as_deref()));
    }

    let links = || network.links.iter().map(|link| link.name.as_str());
    if let Some(unknown) = sources
        .iter()
        .filter_map(|(_, link)| *link)
        .find(|name| !links().any(|link| link == *name))
    {
        return Err(Failure::usage(format!(
            "there is no link `{unknown}`{}",
            did_you_mean(unknown, links())
        )));
    }

    let mut selected = BTreeMap::new();
    for (pattern, link) in sources {
        let names = if command.read.is_some() {
            vec![pattern.to_owned()]
        } else {
            capture::interfaces_matching(pattern).map_err(Failure::other)?
        };
        for name in names {
            // An exact name overrides a pattern. Among patterns, the first one wins.
            if name == pattern || !selected.contains_key(&name) {
                selected.insert(name, link.map(str::to_owned));
            }
        }
    }

    let interfaces = (1..).zip(selected).map(|(index, (name, link))| Interface {
        index,
        name,
        link,
        relays: true,
    });
    Ok(interfaces.collect())
}

impl Shadow {
    fn new(
        wire: v1::Network,
        hosts: &[v1::Host],
        interfaces: Vec<Interface>,
    ) -> Result<Self, String> {
        let server_duids = wire
            .relationships
            .iter()
            .flat_map(|ours| ours.former_server_duids.iter().chain([&ours.server_duid]))
            .cloned()
            .collect();
        let dictionary = Dictionary::new(&wire.definitions).unwrap_or_default();

        let (twin, network) = Twin::new(wire.clone(), hosts, interfaces.clone())?;
        Ok(Self {
            twin,
            twin_inputs: TwinInputs {
                wire,
                hosts: hosts.to_vec(),
                interfaces,
            },
            network,
            dictionary,
            server_duids,
            pairs: Pairs::default(),
            tally: Tally::default(),
            is_live: false,
        })
    }

    fn listen(
        &mut self,
        interfaces: &[Interface],
        duration: Option<Duration>,
    ) -> Result<(), String> {
        let sockets: Vec<_> = interfaces
            .iter()
            .map(|interface| capture::open(&interface.name))
            .collect::<Result<_, _>>()?;

        let started = Instant::now();
        let (sender, incoming) = mpsc::sync_channel(QUEUE_LEN);

        // New threads inherit the blocked signals, so only the thread that waits for them receives them.
        let signals = SigSet::from_iter([Signal::SIGINT, Signal::SIGTERM]);
        signals
            .thread_block()
            .map_err(|error| format!("cannot install signal handlers: {error}"))?;

        for (at, socket) in sockets.into_iter().enumerate() {
            let sender = sender.clone();
            std::thread::spawn(move || capture::listen(&socket, at, started, &sender));
        }
        std::thread::spawn(move || signals.wait().map(|_| sender.send(CaptureEvent::End(None))));

        self.is_live = true;
        output::eprint("Listening without responding. Press Ctrl-C to stop and print a summary.");
        while duration.is_none_or(|duration| started.elapsed() < duration) {
            match incoming
                .recv_timeout(Duration::from_millis(200))
                .map(|incoming| self.handle(incoming))
            {
                Ok(true) => {}
                Err(RecvTimeoutError::Timeout) => self.advance_to(started.elapsed()),
                Ok(false) | Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        Ok(())
    }

    /// Returns `false` at the end of the capture.
    fn handle(&mut self, event: CaptureEvent) -> bool {
        match event {
            CaptureEvent::Datagram(datagram) => {
                self.advance_to(datagram.at);
                if let Some(pair) = self.pairs.push(datagram) {
                    self.compare_pair(&pair);
                }
            }
            CaptureEvent::Missed(count) => self.tally.missed_packets += count,
            CaptureEvent::End(reason) => {
                if let Some(reason) = reason {
                    output::eprint(format_args!("warning: {reason}"));
                }
                return false;
            }
        }
        true
    }

    fn advance_to(&mut self, now: Duration) {
        while let Some(pair) = self.pairs.pop_overdue(now) {
            self.compare_pair(&pair);
        }

        let TwinInputs {
            wire,
            hosts,
            interfaces,
        } = &self.twin_inputs;
        if self.twin.learnt >= LEARNT_MAX
            && let Ok(fresh) = Twin::new(wire.clone(), hosts, interfaces.clone())
        {
            (self.twin, self.network) = fresh;
        }

        self.twin.advance_to(now);
    }

    fn compare_pair(
        &mut self,
        Pair {
            message: datagram,
            client,
            response,
        }: &Pair,
    ) {
        // Declared first, because the two responses must share a borrow lifetime.
        let twin_response;
        let Ok(live) = response.as_deref().map(ServerMessage::decode).transpose() else {
            self.tally.missed_packets += 1;
            return;
        };

        // Readdress the message to the twin, so that a different server DUID does not mask other differences.
        let server = live.as_ref().and_then(|live| live.server_id);
        let ours = self.network.relationships[0].server_duid.clone();
        let addressee = pairs::innermost(&datagram.payload)
            .and_then(|(inner, _)| pairs::option(inner, opt::SERVER_ID));
        let is_for_us = addressee.is_some_and(|addressee| {
            Some(addressee) == server || self.server_duids.iter().any(|duid| duid == addressee)
        });
        let readdressed = if is_for_us {
            pairs::with_server_id(&datagram.payload, ours.as_bytes(), 0)
        } else {
            None
        };

        let bytes = readdressed.as_ref().unwrap_or(&datagram.payload);
        let message = decode(bytes).ok().map(|decoded| decoded.message);
        if let Some((message, live)) = message.as_ref().zip(live.as_ref()) {
            lease_sync::before_request(&mut self.twin, message, live);
        }

        let (source, source_port) = datagram.source;
        let interface_index = u32::try_from(datagram.interface + 1).unwrap_or(0);
        let event;
        (twin_response, event) = self.twin.handle(
            &Packet {
                bytes,
                source,
                source_port,
                destination: datagram.destination,
                interface_index,
                link_layer: datagram.link_layer,
            },
            *client,
        );

        let response = twin_response
            .as_deref()
            .and_then(|response| ServerMessage::decode(pairs::innermost(response)?.0).ok());
        let mut comparison = Comparison {
            network: &self.network,
            dictionary: &self.dictionary,
            machine: &self.twin.machine,
            message: message.as_ref(),
            event: &event,
            differences: Vec::new(),
        };
        comparison.compare(live.as_ref(), response.as_ref());

        if let Some(server) =
            server.filter(|server| self.server_duids.iter().all(|duid| duid != server))
        {
            let ours = self
                .server_duids
                .first()
                .filter(|duid| !duid.is_empty())
                .map_or("a generated DUID".to_owned(), |duid| hex(duid));
            comparison.record_if_different("server DUID", [hex(server), ours], |_| {
                "clients renew with the DUID of their current server: set `server_duid`".to_owned()
            });
        }

        let differences = comparison.differences;
        self.tally.answered += u64::from(live.is_some());
        self.record(differences, &event, *client);

        lease_sync::after_response(&mut self.twin, live.as_ref(), response.as_ref());
    }

    /// Counts a compared message and its differences.
    fn record(&mut self, differences: Vec<Difference>, event: &v1::TraceEvent, client: Ipv6Addr) {
        self.tally.compared += 1;
        self.tally.alike += u64::from(differences.is_empty());
        self.tally.only_expected += u64::from(
            !differences.is_empty() && differences.iter().all(|difference| difference.is_expected),
        );

        let client_label = if event.duid.is_empty() {
            client.to_string()
        } else {
            hex(&event.duid)
        };
        let kind = if event.message.is_empty() {
            "message"
        } else {
            &event.message
        };
        for difference in differences {
            let new = self
                .tally
                .add([kind, &event.link, &client_label], difference);
            if self.is_live
                && let Some(new) = new
            {
                output::eprint(new.line());
            }
        }
    }

    fn finish(mut self) -> Tally {
        self.tally.unfinished = self.pairs.pending() as u64;
        self.tally.lone_answers = self.pairs.unmatched_responses;
        self.tally.finish();
        self.tally
    }
}
