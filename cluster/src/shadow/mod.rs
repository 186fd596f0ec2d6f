//! `leasehold shadow`: hears what a live server is asked and answers, and tells where Leasehold would answer otherwise
//! (docs/guides/migration.md).
//!
//! `capture` hears datagrams, and `pairs` finds the answer to each message. The `twin` gives its own, `compare` and
//! `options` find the differences, and `tally` counts them. `following` keeps the twin's leases those of the live server.

mod capture;
mod compare;
mod following;
mod options;
mod pairs;
mod tally;
#[cfg(test)]
mod tests;
mod twin;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use clap::{ArgGroup, Args};
use leasehold_frontend::codec::decode;
use leasehold_frontend::codec::reply::ServerMessage;
use leasehold_frontend::codec::wire::opt;
use leasehold_frontend::engine::{Interface, Packet};
use leasehold_proto::network::Network;
use leasehold_proto::options::Dictionary;
use leasehold_proto::v1;
use leasehold_proto::words::did_you_mean;
use nix::sys::signal::{SigSet, Signal};

use crate::admin::{Output, hex, read_hosts};
use crate::config::{NetworkConfig, parse_span};
use crate::exit::{ExitKind, Failure};
use crate::output;
use capture::Heard;
use compare::Comparison;
use pairs::{Pair, Pairs};
use tally::Tally;
use twin::Twin;

/// The most datagrams that wait to be compared.
const QUEUE_LEN: usize = 16_384;
/// At this number of leases the twin forgets them all, to bound its memory. It learns each again when its client renews.
const LEARNT_MAX: usize = 500_000;

/// Arguments of `leasehold shadow`.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("from").args(["interface", "read"]).required(true)))]
pub struct ShadowCommand {
    /// Network file to compare with the live server.
    network: PathBuf,
    /// Capture on this interface of the live server. LINK is the link of its directly attached clients. May be repeated.
    #[arg(long, value_name = "NAME[=LINK]")]
    interface: Vec<String>,
    /// Read a pcap or pcapng file instead of capturing.
    #[arg(long, value_name = "FILE")]
    read: Option<PathBuf>,
    /// Link of the directly attached clients in the capture file.
    #[arg(long, requires = "read", conflicts_with = "interface")]
    link: Option<String>,
    /// Additional host reservations, in the CSV format of `admin hosts import`.
    #[arg(long, value_name = "FILE")]
    hosts: Option<PathBuf>,
    /// Capture for this long, for example 10m [default: until Ctrl-C].
    #[arg(long, value_name = "DURATION", value_parser = parse_span, conflicts_with = "read")]
    duration: Option<Duration>,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Output::Table)]
    output: Output,
}

struct Shadow {
    twin: Twin,
    /// What the twin is made of.
    parts: (v1::Network, Vec<v1::Host>, Vec<Interface>),
    network: Arc<Network>,
    dictionary: Dictionary,
    /// Those that the network file has.
    server_duids: Vec<Vec<u8>>,
    pairs: Pairs,
    tally: Tally,
    /// Whether the first difference of each kind is told at once.
    is_live: bool,
}

/// Runs `leasehold shadow`.
///
/// # Errors
/// A file cannot be read, or an interface cannot be listened on.
pub fn run(command: &ShadowCommand) -> Result<(), Failure> {
    let wrong = |why: String| Failure::new(ExitKind::Configuration, why);
    let network =
        NetworkConfig::load(&command.network).map_err(|errors| wrong(errors.to_string()))?.to_wire();
    let hosts = command
        .hosts
        .as_ref()
        .map(|file| read_hosts(file, &network.definitions))
        .transpose()
        .map_err(wrong)?;
    let named = command
        .interface
        .iter()
        .map(|said| said.split_once('=').map_or((&said[..], None), |(name, link)| (name, Some(link))));
    let named = named.chain(command.read.as_ref().map(|_| ("capture", command.link.as_deref())));
    let interface = |(index, (name, link)): (u32, (&str, Option<&str>))| Interface {
        index,
        name: name.to_owned(),
        link: link.map(str::to_owned),
        relays: true,
    };
    let interfaces: Vec<Interface> = (1..).zip(named).map(interface).collect();
    let links = || network.links.iter().map(|link| link.name.as_str());
    if let Some(unknown) = interfaces
        .iter()
        .filter_map(|interface| interface.link.as_deref())
        .find(|name| !links().any(|link| link == *name))
    {
        return Err(Failure::new(
            ExitKind::Usage,
            format!("there is no link `{unknown}`{}", did_you_mean(unknown, links())),
        ));
    }
    let mut shadow = Shadow::new(network, &hosts.unwrap_or_default(), interfaces.clone()).map_err(wrong)?;
    match &command.read {
        Some(file) => capture::read(file, |heard| shadow.take(heard)).map_err(wrong)?,
        None => {
            shadow.listen(&interfaces, command.duration).map_err(|why| Failure::new(ExitKind::Other, why))?
        }
    }
    let tally = shadow.close();
    output::print(command.output.whole(&tally, |tally| tally.text())?)
}

impl Shadow {
    fn new(wire: v1::Network, hosts: &[v1::Host], interfaces: Vec<Interface>) -> Result<Self, String> {
        let server_duids = wire.relationships.iter().map(|ours| ours.server_duid.clone()).collect();
        let dictionary = Dictionary::new(&wire.definitions).unwrap_or_default();
        let (twin, network) = Twin::new(wire.clone(), hosts, interfaces.clone())?;
        Ok(Self {
            twin,
            parts: (wire, hosts.to_vec(), interfaces),
            network,
            dictionary,
            server_duids,
            pairs: Pairs::default(),
            tally: Tally::default(),
            is_live: false,
        })
    }

    fn listen(&mut self, interfaces: &[Interface], duration: Option<Duration>) -> Result<(), String> {
        let sockets: Vec<_> =
            interfaces.iter().map(|interface| capture::open(&interface.name)).collect::<Result<_, _>>()?;
        let (began, (to, heard)) = (Instant::now(), mpsc::sync_channel(QUEUE_LEN));
        let signals = SigSet::from_iter([Signal::SIGINT, Signal::SIGTERM]);
        signals.thread_block().map_err(|error| format!("cannot install signal handlers: {error}"))?;
        for (at, socket) in sockets.into_iter().enumerate() {
            let to = to.clone();
            std::thread::spawn(move || capture::listen(&socket, at, began, &to));
        }
        std::thread::spawn(move || signals.wait().map(|_| to.send(Heard::End(None))));
        self.is_live = true;
        output::tell("Listening without responding. Press Ctrl-C to stop and print a summary.");
        while duration.is_none_or(|duration| began.elapsed() < duration) {
            match heard.recv_timeout(Duration::from_millis(200)).map(|heard| self.take(heard)) {
                Ok(true) => {}
                Err(RecvTimeoutError::Timeout) => self.reach(began.elapsed()),
                Ok(false) | Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        Ok(())
    }

    /// Returns whether more is to come.
    fn take(&mut self, heard: Heard) -> bool {
        match heard {
            Heard::Datagram(datagram) => {
                self.reach(datagram.at);
                if let Some(pair) = self.pairs.take(datagram) {
                    self.judge(&pair);
                }
            }
            Heard::Missed(count) => self.tally.missed_packets += count,
            Heard::End(why) => {
                why.into_iter().for_each(|why| output::tell(format_args!("warning: {why}")));
                return false;
            }
        }
        true
    }

    fn reach(&mut self, now: Duration) {
        while let Some(pair) = self.pairs.overdue(now) {
            self.judge(&pair);
        }
        let (wire, hosts, interfaces) = &self.parts;
        if self.twin.learnt >= LEARNT_MAX
            && let Ok(anew) = Twin::new(wire.clone(), hosts, interfaces.clone())
        {
            (self.twin, self.network) = anew;
        }
        self.twin.reach(now);
    }

    fn judge(&mut self, Pair { message: datagram, client, answer }: &Pair) {
        // Declared first, since both answers are compared as of one lifetime.
        let own_answer;
        let Ok(live) = answer.as_deref().map(ServerMessage::decode).transpose() else {
            self.tally.missed_packets += 1;
            return;
        };
        // The twin stands in for whichever server answered. So a DUID that differs hides no other difference.
        let (server, ours) = (
            live.as_ref().and_then(|live| live.server_id),
            self.network.relationships[0].server_duid.clone(),
        );
        let asked =
            pairs::innermost(&datagram.payload).and_then(|(inner, _)| pairs::option(inner, opt::SERVER_ID));
        let is_for_us = asked
            .is_some_and(|asked| Some(asked) == server || self.server_duids.iter().any(|duid| duid == asked));
        let readdressed = pairs::addressed_to(&datagram.payload, ours.as_bytes(), 0).filter(|_| is_for_us);
        let bytes = readdressed.as_ref().unwrap_or(&datagram.payload);
        let message = decode(bytes).ok().map(|decoded| decoded.message);
        if let Some((message, live)) = message.as_ref().zip(live.as_ref()) {
            following::before(&mut self.twin, message, live);
        }
        let ((source, source_port), destination) = (datagram.source, datagram.destination);
        let interface_index = u32::try_from(datagram.interface + 1).unwrap_or(0);
        let event;
        (own_answer, event) =
            self.twin.ask(&Packet { bytes, source, source_port, destination, interface_index }, *client);
        let answer =
            own_answer.as_deref().and_then(|answer| ServerMessage::decode(pairs::innermost(answer)?.0).ok());
        let (network, dictionary, machine) = (&*self.network, &self.dictionary, &self.twin.machine);
        let mut comparison = Comparison {
            network,
            dictionary,
            machine,
            message: message.as_ref(),
            event: &event,
            found: Vec::new(),
        };
        comparison.compare(live.as_ref(), answer.as_ref());
        if let Some(server) = server.filter(|server| self.server_duids.iter().all(|duid| duid != server)) {
            let ours = self
                .server_duids
                .first()
                .filter(|duid| !duid.is_empty())
                .map_or("a generated DUID".to_owned(), |duid| hex(duid));
            comparison.differ("server DUID", [hex(server), ours], |_| {
                "clients renew with the DUID of their current server: set `server_duid`".to_owned()
            });
        }
        let found = comparison.found;
        self.tally.compared += 1;
        self.tally.answered += u64::from(live.is_some());
        self.tally.alike += u64::from(found.is_empty());
        self.tally.only_expected +=
            u64::from(!found.is_empty() && found.iter().all(|difference| difference.is_expected));
        let who = if event.duid.is_empty() { client.to_string() } else { hex(&event.duid) };
        for difference in found {
            let kind = if event.message.is_empty() { "message" } else { &event.message };
            if let Some(new) = self.tally.add([kind, &event.link, &who], difference).filter(|_| self.is_live)
            {
                output::tell(new.line());
            }
        }
        following::after(&mut self.twin, live.as_ref(), answer.as_ref());
    }

    fn close(mut self) -> Tally {
        (self.tally.unfinished, self.tally.lone_answers) =
            (self.pairs.waiting() as u64, self.pairs.lone_answers);
        self.tally.close();
        self.tally
    }
}
