//! `leasehold routes`: the delegated prefixes and their next hops, as lines or as routes of the kernel (docs/guides/integrations.md).
//!
//! It asks the store and no frontend. While the store is out of reach, the routes stay as they are.

mod kernel;
mod lines;
mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::Args;
use leasehold_proto::feed::{Feed, FeedError, Watch};
use leasehold_proto::v1::watch_leases_request::From;
use leasehold_proto::v1::{HeldLease, LeaseSelection, Revision, ShowNetworkRequest};
use leasehold_proto::words::Prefix;

use crate::admin::connect::StoreAccess;
use crate::admin::{Output, StoreArguments};
use crate::config::parse_prefix_or_address;
use crate::exit::{ExitKind, Failure};
use crate::output;
use kernel::Kernel;
use lines::lines;
use table::{RouteTable, Router};

const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How often the kernel's routes are compared with the wanted ones, if that takes little time.
const MEND_EACH: Duration = Duration::from_secs(2);
/// Comparing takes at most this part of the time.
const MEND_SHARE: u32 = 50;
/// How long the routes may wait for the names of the links.
const NETWORK_WITHIN: Duration = Duration::from_millis(500);
const SELECTION: LeaseSelection = LeaseSelection { by: None, link_address: Vec::new(), only_prefixes: true };

#[derive(Args, Debug)]
pub(crate) struct RoutesCommand {
    /// Interface of this router and the link it is attached to (repeatable).
    ///
    /// Prefixes delegated on that link are routed directly to the clients through the interface.
    #[arg(long, value_name = "NAME=LINK", value_parser = parse_interface)]
    interface: Vec<(String, String)>,
    /// With --interface, also route the prefixes of other links through their relays.
    #[arg(long, requires = "interface")]
    upstream: bool,
    /// Include only clients whose relay matches this address or prefix (repeatable).
    #[arg(long, value_name = "ADDRESS", value_parser = parse_prefix_or_address)]
    relay: Vec<Prefix>,
    /// Aggregate routes per pool, or per block of this prefix length.
    ///
    /// Each aggregate points to one of the relays that serve its prefixes. Prefixes behind other relays keep their
    /// individual routes.
    #[arg(long, value_name = "LENGTH", num_args = 0..=1, default_missing_value = "0", value_parser = clap::value_parser!(u8).range(..=128))]
    aggregate: Option<u8>,
    /// Install the routes in the kernel instead of printing them.
    #[arg(long)]
    kernel: bool,
    /// Kernel routing table [default: main].
    #[arg(long, requires = "kernel", value_parser = clap::value_parser!(u32).range(1..))]
    table: Option<u32>,
    /// Routing protocol number for the installed routes.
    ///
    /// Any other route in the table with this protocol number and metric 2048 is removed.
    #[arg(long, requires = "kernel", default_value_t = 200, value_parser = clap::value_parser!(u8).range(5..))]
    protocol: u8,
    /// Exit after printing or installing the current routes.
    #[arg(long)]
    once: bool,
    /// Print only the changes after this revision, if the store still has them.
    #[arg(long, value_name = "REVISION", conflicts_with_all = ["kernel", "aggregate", "once"], value_parser = parse_revision)]
    after: Option<Revision>,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Output::Table)]
    output: Output,
    #[command(flatten)]
    store: StoreArguments,
}

fn parse_interface(text: &str) -> Result<(String, String), String> {
    let fits = |name: &str| {
        (1..=15).contains(&name.len())
            && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.@".contains(&b))
    };
    let both = text.split_once('=').filter(|(name, link)| fits(name) && !link.is_empty());
    both.map(|(name, link)| (link.to_owned(), name.to_owned()))
        .ok_or_else(|| "expected an interface and its link, such as eth1=lan".to_owned())
}

fn parse_revision(text: &str) -> Result<Revision, String> {
    let read = text
        .split_once('.')
        .and_then(|(incarnation, index)| Some((incarnation.parse().ok()?, index.parse().ok()?)));
    read.map(|(incarnation, index)| Revision { incarnation, index })
        .ok_or_else(|| "expected a revision from earlier output, such as 1.4711".to_owned())
}

pub(crate) fn run(command: &RoutesCommand) -> Result<(), Failure> {
    let access = command.store.access()?;
    command.store.tell_context();
    let router = Router {
        interfaces: command.interface.iter().cloned().collect(),
        relays: command.relay.clone(),
        is_upstream: command.upstream || command.interface.is_empty(),
    };
    let kernel = command.kernel.then_some(Kernel {
        table: command.table.unwrap_or(libc::RT_TABLE_MAIN.into()),
        protocol: command.protocol,
    });
    crate::cli::runtime()?.block_on(async {
        let feed = access.feed().map_err(|error| Failure::new(ExitKind::Configuration, error))?;
        let table = RouteTable::new(router, command.aggregate);
        Follower {
            command,
            access: &access,
            feed,
            table,
            kernel,
            mend_at: Instant::now(),
            problems: [None, None],
        }
        .follow()
        .await
    })
}

struct Follower<'c> {
    command: &'c RoutesCommand,
    access: &'c StoreAccess,
    feed: Feed,
    table: RouteTable,
    kernel: Option<Kernel>,
    mend_at: Instant,
    /// What was last told of the store and of the kernel, so that it is told once.
    problems: [Option<String>; 2],
}

impl<'c> Follower<'c> {
    fn links(&self) -> BTreeSet<&'c str> {
        self.command.interface.iter().map(|(link, _)| link.as_str()).collect()
    }

    fn links_without(&self, leases: &[HeldLease]) -> BTreeSet<&'c str> {
        let mut links = self.links();
        for lease in leases {
            links.remove(lease.link.as_str());
        }
        links
    }

    async fn follow(mut self) -> Result<(), Failure> {
        let mut watch: Option<Watch> =
            self.command.after.map(|after| self.feed.watch(&SELECTION, Some(From::After(after))));
        // After `--after`, the routes from before are known only to the reader.
        let mut knows_all = false;
        loop {
            let is_all = watch.is_none();
            let next = match &mut watch {
                Some(watch) => {
                    watch.next().await.map(|piece| (piece.revision.unwrap_or_default(), piece.leases))
                }
                None => self.all_leases().await,
            };
            match next {
                Ok((revision, leases)) => {
                    self.problem(0, None);
                    knows_all |= is_all;
                    let unknown = if is_all { self.links_without(&leases) } else { BTreeSet::new() };
                    // The question to the store delays the routes only if every link may be mistyped.
                    let none_is_known = unknown.len() == self.links().len();
                    if none_is_known {
                        self.check_links(unknown.clone()).await?;
                    }
                    self.take(revision, &leases, is_all, knows_all).await?;
                    if !none_is_known {
                        self.check_links(unknown).await?;
                    }
                    if self.command.once {
                        return self.problems[1].take().map_or(Ok(()), |_| {
                            Err(Failure::new(ExitKind::Other, "failed to install some routes in the kernel"))
                        });
                    }
                    watch.get_or_insert_with(|| self.feed.watch(&SELECTION, Some(From::After(revision))));
                }
                Err(FeedError::TooOld) => watch = None,
                Err(error) if self.command.once => return Err(Failure::new(ExitKind::Unreachable, error)),
                Err(error) => {
                    self.problem(0, Some(error.to_string()));
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
            if knows_all && self.mend_at <= Instant::now() {
                self.mend().await;
            }
        }
    }

    /// A mistyped link would lose its routes. One link that is gone must not keep the others from theirs.
    async fn check_links(&self, mut unknown: BTreeSet<&str>) -> Result<(), Failure> {
        if unknown.is_empty() {
            return Ok(());
        }
        let request = ShowNetworkRequest { stale: true, ..Default::default() };
        let asked = self.access.call(async |mut store| store.show_network(request).await);
        let Ok(Ok(network)) = tokio::time::timeout(NETWORK_WITHIN, asked).await else { return Ok(()) };
        for link in &network.links {
            unknown.remove(link.name.as_str());
        }
        let Some(link) = unknown.first() else { return Ok(()) };
        let why = output::harmless(&format!(
            "--interface: the network has no link `{link}`; see `leasehold admin network show`"
        ));
        if unknown.len() == self.links().len() {
            return Err(Failure::new(ExitKind::Configuration, why));
        }
        output::tell(format!("warning: {why}"));
        Ok(())
    }

    async fn all_leases(&self) -> Result<(Revision, Vec<HeldLease>), FeedError> {
        let (mut pieces, mut all) = (self.feed.query(&SELECTION).await?, (Revision::default(), Vec::new()));
        while let Some(piece) = pieces.next().await? {
            all.0 = piece.revision.unwrap_or_default();
            all.1.extend(piece.leases);
        }
        Ok(all)
    }

    async fn take(
        &mut self,
        revision: Revision,
        leases: &[HeldLease],
        is_all: bool,
        knows_all: bool,
    ) -> Result<(), Failure> {
        let mut changes = self.table.take(leases, is_all);
        match self.kernel {
            Some(_) if is_all => self.mend().await,
            Some(kernel) if !changes.is_empty() => {
                if kernel.change(&changes).await.is_err() {
                    self.mend_at = self.mend_at.min(Instant::now() + RETRY_PAUSE);
                }
            }
            Some(_) => {}
            None => {
                if is_all {
                    changes = self
                        .table
                        .routes()
                        .iter()
                        .map(|(prefix, hop)| (*prefix, Some(hop.clone())))
                        .collect();
                } else if !knows_all {
                    changes = self.table.as_they_are(leases);
                }
                if is_all || !changes.is_empty() {
                    output::print(lines(self.command.output, revision, &changes, is_all)?)?;
                }
            }
        }
        Ok(())
    }

    async fn mend(&mut self) {
        let Some(kernel) = self.kernel else { return };
        let began = Instant::now();
        let problem = kernel.mend(self.table.routes()).await.err();
        // An interface may come up a moment after this command, when the router starts.
        let pause = if problem.is_some() { RETRY_PAUSE } else { MEND_EACH };
        self.mend_at = Instant::now() + pause.max(began.elapsed() * MEND_SHARE);
        self.problem(1, problem.map(|why| format!("cannot update kernel routes: {why}")));
    }

    fn problem(&mut self, of: usize, problem: Option<String>) {
        match (&self.problems[of], &problem) {
            (None, Some(why)) => output::tell(output::harmless(&format!("warning: {why}"))),
            (Some(_), None) => {
                output::tell(["reconnected to the store", "kernel routes are up to date again"][of])
            }
            _ => {}
        }
        self.problems[of] = problem;
    }
}
