//! The configuration of a load run, with its command-line arguments and defaults.

use std::net::{Ipv6Addr, SocketAddrV6};
use std::time::Duration;

use clap::{Args, ValueEnum};
use leasehold_common::format::Output;
use leasehold_config::parse_duration;

use crate::avalanche::Avalanche;
use crate::client::Behaviour;
use crate::transport::Target;

/// Maximum number of clients in a run. A million clients use about 400 MB.
pub(crate) const CLIENTS_MAX: u32 = 10_000_000;

/// Default limit on concurrent exchanges, used if neither a rate nor a limit is set.
pub(crate) const IN_FLIGHT_DEFAULT: u32 = 64;

const CLIENTS_DEFAULT: u32 = 1_000;
pub(crate) const AVALANCHE_CLIENTS_DEFAULT: u32 = 100_000;

const DURATION_DEFAULT: Duration = Duration::from_secs(10);
/// Default time limit for an avalanche: ten times the initial Renew retransmission timeout.
pub(crate) const AVALANCHE_DURATION_DEFAULT: Duration = Duration::from_secs(100);

/// Default wait for outstanding responses at the end: enough to retransmit a Solicit or Request, but not a Renew.
const GRACE_DEFAULT: Duration = Duration::from_secs(5);

/// The configuration of a load run.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    pub target: Target,
    pub clients: u32,
    pub behaviour: Behaviour,
    /// Exchanges (new leases, renewals, releases) started per second. `None` means unlimited.
    pub rate_per_sec: Option<f64>,
    /// Exempts renewals from the rate limit. Otherwise they queue behind new clients.
    pub renews_when_due: bool,
    /// Maximum number of clients awaiting a response. `None` means unlimited.
    pub in_flight: Option<u32>,
    /// How long to keep starting exchanges. An avalanche ends earlier if all clients are bound.
    pub duration: Duration,
    /// Starts all clients at once, some with leases. The rate and in-flight limits then apply only to the warm-up.
    pub avalanche: Option<Avalanche>,
    /// Makes each client repeatedly obtain and release its leases.
    pub cycle: bool,
    pub release_at_end: bool,
    /// How long to wait for responses after the last exchange has started.
    pub grace: Duration,
    /// Determines DUIDs, transaction ids and retransmission times. With the same seed, a run has the same clients.
    pub seed: u64,
}

impl Plan {
    /// A default plan for clients behind a relay that forwards to all `servers`. They request addresses,
    /// [`IN_FLIGHT_DEFAULT`] at a time, for 10 s.
    #[must_use]
    pub fn relayed(servers: Vec<SocketAddrV6>, link_address: Ipv6Addr, clients: u32) -> Self {
        Self {
            target: Target::Relay {
                servers,
                link_address,
                has_lines: false,
            },
            clients,
            behaviour: Behaviour {
                addresses: true,
                prefixes: false,
                rapid_commit: false,
                renew_after: None,
            },
            rate_per_sec: None,
            renews_when_due: false,
            in_flight: Some(IN_FLIGHT_DEFAULT),
            duration: DURATION_DEFAULT,
            avalanche: None,
            cycle: false,
            release_at_end: false,
            grace: GRACE_DEFAULT,
            seed: 1,
        }
    }

    /// The run number, which is embedded in every DUID.
    #[must_use]
    pub fn run_number(&self) -> u32 {
        let folded = (self.seed ^ (self.seed >> 32)) & u64::from(u32::MAX);
        u32::try_from(folded).unwrap_or(0)
    }
}

/// Which IAs clients ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Ia {
    /// An address.
    Na,
    /// A delegated prefix.
    Pd,
    /// An address and a delegated prefix.
    Both,
}

/// Arguments of `leasehold load`.
#[derive(Args, Debug)]
pub struct LoadCommand {
    /// Act as a relay and forward each message to every --server.
    #[arg(
        long,
        requires = "server",
        conflicts_with = "interface",
        required_unless_present = "interface"
    )]
    relay: bool,
    /// Server to relay to, such as [::1]:1547 (repeatable).
    #[arg(long, value_name = "[ADDR]:PORT")]
    server: Vec<SocketAddrV6>,
    /// The relay's address on the clients' link.
    #[arg(
        long,
        value_name = "ADDR",
        requires = "relay",
        required_if_eq("relay", "true")
    )]
    link_address: Option<Ipv6Addr>,
    /// Put each client on its own line, with the Interface-Id port-1, port-2 and so on.
    #[arg(long, requires = "relay")]
    lines: bool,
    /// Run the clients directly on this interface.
    ///
    /// The clients send multicast from port 546, which requires root or CAP_NET_BIND_SERVICE.
    #[arg(long, value_name = "NAME")]
    interface: Option<String>,
    /// Number of clients [default: 1000, or 100000 with --avalanche].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=i64::from(CLIENTS_MAX)))]
    clients: Option<u32>,
    /// Type of lease that each client requests.
    #[arg(long, value_enum, default_value_t = Ia::Na)]
    ia: Ia,
    /// Request Rapid Commit.
    #[arg(long)]
    rapid_commit: bool,
    /// Exchanges to start per second, such as 500/s.
    #[arg(long, value_parser = parse_rate, value_name = "N/s")]
    rate: Option<f64>,
    /// Maximum number of concurrent exchanges [default: 64, unless --rate is set].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    in_flight: Option<u32>,
    /// How long to generate load [default: 10s].
    ///
    /// With --avalanche, this is the time limit and defaults to 100s.
    #[arg(long, value_parser = parse_duration)]
    duration: Option<Duration>,
    /// Simulate recovery from an outage by starting all clients within this window.
    ///
    /// Returning clients obtain their leases before the measurement starts.
    #[arg(long, value_name = "WINDOW", value_parser = parse_duration, conflicts_with_all = ["rate", "renew_interval", "cycle"])]
    avalanche: Option<Duration>,
    /// Percentage of clients that already have a lease.
    #[arg(long, default_value_t = 50, requires = "avalanche", value_parser = clap::value_parser!(u32).range(0..=100))]
    returning: u32,
    /// Percentage of returning clients that send Rebind instead of Renew.
    #[arg(long, default_value_t = 50, requires = "avalanche", value_parser = clap::value_parser!(u32).range(0..=100))]
    rebinding: u32,
    /// Renew this long after each Reply instead of at T1 (0s renews continuously).
    #[arg(long, value_parser = parse_duration)]
    renew_interval: Option<Duration>,
    /// Make each client repeatedly obtain and release a lease.
    #[arg(long, conflicts_with = "renew_interval")]
    cycle: bool,
    /// Release all leases at the end, at the same rate as the run.
    #[arg(long)]
    release_at_end: bool,
    /// Seed for client identities; the same seed produces the same clients [default: random].
    #[arg(long)]
    seed: Option<u64>,
    /// Report the CPU time that these processes use per exchange.
    #[arg(long, num_args = 1.., value_name = "PID")]
    pub(crate) report_cpu: Vec<u32>,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
}

impl LoadCommand {
    /// The plan that the arguments describe.
    ///
    /// # Errors
    /// When an interface does not exist, or there is no source of randomness.
    pub(crate) fn plan(&self) -> Result<Plan, String> {
        let target = match (&self.interface, self.link_address) {
            (Some(name), _) => {
                let index = nix::net::if_::if_nametoindex(name.as_str()).map_err(|errno| {
                    format!("interface {name}: {errno}; run `ip link` to list interfaces")
                })?;
                Target::Direct {
                    interface_index: index,
                }
            }
            (None, Some(link_address)) => Target::Relay {
                servers: self.server.clone(),
                link_address,
                has_lines: self.lines,
            },
            (None, None) => {
                return Err(
                    "specify --interface, or --relay with --server and --link-address".to_owned(),
                );
            }
        };

        let seed = match self.seed {
            Some(seed) => seed,
            None => getrandom::u64().map_err(|error| {
                format!("cannot generate a random seed: {error}; specify --seed")
            })?,
        };

        let in_flight = match (self.in_flight, self.rate) {
            (None, None) => Some(IN_FLIGHT_DEFAULT),
            (limit, _) => limit,
        };
        let avalanche = self.avalanche.map(|window| Avalanche {
            window,
            returning_percent: self.returning,
            rebinding_percent: self.rebinding,
        });
        let (clients, duration) = match avalanche {
            None => (CLIENTS_DEFAULT, DURATION_DEFAULT),
            Some(_) => (AVALANCHE_CLIENTS_DEFAULT, AVALANCHE_DURATION_DEFAULT),
        };

        Ok(Plan {
            target,
            clients: self.clients.unwrap_or(clients),
            behaviour: Behaviour {
                addresses: self.ia != Ia::Pd,
                prefixes: self.ia != Ia::Na,
                rapid_commit: self.rapid_commit,
                renew_after: self.renew_interval,
            },
            rate_per_sec: self.rate,
            renews_when_due: false,
            in_flight,
            duration: self.duration.unwrap_or(duration),
            avalanche,
            cycle: self.cycle,
            release_at_end: self.release_at_end,
            grace: GRACE_DEFAULT,
            seed,
        })
    }
}

fn parse_rate(text: &str) -> Result<f64, String> {
    let number = text.strip_suffix("/s").unwrap_or(text);
    match number.parse::<f64>() {
        Ok(rate) if (0.001..=10_000_000.0).contains(&rate) => Ok(rate),
        _ => Err(format!(
            "invalid rate `{text}`: expected 0.001/s to 10000000/s"
        )),
    }
}
