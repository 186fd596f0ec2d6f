//! `leasehold routes`: prints routes for delegated prefixes or installs them in the kernel
//! (docs/guides/integrations.md).
//!
//! It queries only the store. Routes stay unchanged while the store is unreachable, and a list of leases that may be
//! incomplete only adds routes.

mod attached;
mod kernel;
mod lines;
mod netlink;
mod subscribers;
mod table;
mod uptime;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::{Duration, Instant, UNIX_EPOCH};

use clap::Args;
use leasehold_admin::connection::StoreArguments;
use leasehold_client::{StoreAccess, keep_profile_renewed};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::format::Output;
use leasehold_common::{output, runtime};
use leasehold_config::parse_prefix_or_address;
use leasehold_frontend_core::engine::Interface;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1::watch_leases_request::From;
use leasehold_proto::v1::{HeldLease, LeasePiece, LeaseSelection, Revision, ShowNetworkRequest};
use leasehold_proto_grpc::feed::{Feed, FeedError, Watch};

use attached::{Attachment, Candidates, has_wildcard};
use kernel::Kernel;
use lines::lines;
use subscribers::{Subscribers, silence, system_device};
use table::{Attached, RouteTable, Router};
use uptime::ipv6_uptime;

const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Interval between successful reconciliations of the kernel's routes, unless they are slow.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(2);
/// The pause after a reconciliation is at least this multiple of its duration.
const RECONCILE_PAUSE_FACTOR: u32 = 50;
/// Maximum time by which fetching the link names may delay the routes.
const NETWORK_QUERY_TIMEOUT: Duration = Duration::from_millis(500);
const SELECTION: LeaseSelection = LeaseSelection {
    by: None,
    link_address: Vec::new(),
    only_prefixes: true,
};

#[derive(Args, Debug)]
pub(crate) struct RoutesCommand {
    /// Interface of this router and the link it is attached to (repeatable).
    ///
    /// Prefixes delegated on that link are routed directly to the clients through the interface. NAME can be a
    /// pattern and LINK can be `*`, as in `vlan*=*`. Each link then uses the interface with an address in its first
    /// prefix, or else the one on which each client was heard, as with `ppp*=subscribers`.
    #[arg(long, value_name = "NAME=LINK", value_parser = parse_interface)]
    interface: Vec<Attachment>,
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

fn parse_interface(text: &str) -> Result<Attachment, String> {
    let is_plain = |name: &str| {
        name.bytes()
            .all(|b| b.is_ascii_alphanumeric() || b"-_.@*?[]!".contains(&b))
    };
    let pair = text
        .split_once('=')
        .filter(|(name, link)| is_plain(name) && !link.is_empty());
    let (name, link) = pair.ok_or("expected an interface and its link, such as eth1=lan")?;
    Ok((link.to_owned(), name.parse()?))
}

fn parse_revision(text: &str) -> Result<Revision, String> {
    let parsed = text
        .split_once('.')
        .and_then(|(incarnation, index)| Some((incarnation.parse().ok()?, index.parse().ok()?)));
    parsed
        .map(|(incarnation, index)| Revision { incarnation, index })
        .ok_or_else(|| "expected a revision from earlier output, such as 1.4711".to_owned())
}

pub(crate) fn run(command: &RoutesCommand) -> Result<(), Failure> {
    let access = command.store.access()?;
    keep_profile_renewed(&access);
    command.store.print_context();

    let exact = command
        .interface
        .iter()
        .filter(|argument| !has_wildcard(argument));
    let mut router = Router {
        interfaces: exact
            .map(|(link, name)| (link.clone(), name.as_str().to_owned()))
            .collect(),
        candidates: Candidates::read(&command.interface),
        subscribers: Subscribers::new(&command.interface),
        relays: command.relay.clone(),
        is_upstream: command.upstream || command.interface.is_empty(),
    };
    let kernel = command
        .kernel
        .then(|| Kernel::new(command.table, command.protocol));

    runtime()?.block_on(async {
        let feed = access
            .feed()
            .map_err(|error| Failure::new(ExitKind::Configuration, error))?;

        if let Some(kernel) = &kernel
            && command.interface.iter().any(has_wildcard)
        {
            // If this fails, so does the first reconciliation, which reports it.
            for (prefix, name) in kernel.interfaces().await.unwrap_or_default() {
                router.subscribers.inherit(prefix, &name, system_device);
            }
        }

        let table = RouteTable::new(router, command.aggregate);
        Follower {
            command,
            access: &access,
            feed,
            table,
            kernel,
            reconcile_at: Instant::now(),
            has_snapshot: false,
            is_incomplete: false,
            store_problem: Problem::new("reconnected to the store"),
            kernel_problem: Problem::new("kernel routes are up to date again"),
            unplaced_links: BTreeSet::new(),
        }
        .follow()
        .await
    })
}

/// An error that may last, and is reported once when it starts and once when it ends.
struct Problem {
    is_present: bool,
    end_message: &'static str,
}

impl Problem {
    fn new(end_message: &'static str) -> Self {
        Self {
            is_present: false,
            end_message,
        }
    }

    fn set(&mut self, reason: &str) {
        if !self.is_present {
            output::eprint(output::sanitize(&format!("warning: {reason}")));
        }
        self.is_present = true;
    }

    fn clear(&mut self) {
        if self.is_present {
            output::eprint(self.end_message);
        }
        self.is_present = false;
    }
}

struct Follower<'c> {
    command: &'c RoutesCommand,
    access: &'c StoreAccess,
    feed: Feed,
    table: RouteTable,
    kernel: Option<Kernel>,
    reconcile_at: Instant,
    /// Whether `table` has all routes. With `--after`, only the consumer knows the earlier ones.
    has_snapshot: bool,
    /// Whether the last snapshot may have lacked leases.
    is_incomplete: bool,
    store_problem: Problem,
    kernel_problem: Problem,
    /// The links for which a prefix without an interface has been reported.
    unplaced_links: BTreeSet<String>,
}

impl<'c> Follower<'c> {
    fn links(&self) -> BTreeSet<&'c str> {
        self.command
            .interface
            .iter()
            .map(|(link, _)| link.as_str())
            .collect()
    }

    fn links_without_leases(&self, leases: &[HeldLease]) -> BTreeSet<&'c str> {
        let mut links = self.links();
        links.remove(Interface::ANY_LINK);
        for lease in leases {
            links.remove(lease.link.as_str());
        }
        links
    }

    async fn follow(mut self) -> Result<(), Failure> {
        let mut watch: Option<Watch> = self
            .command
            .after
            .map(|after| self.feed.watch(&SELECTION, Some(From::After(after))));
        let mut scanned_at = Instant::now();
        let mut last_revision = Revision::default();

        loop {
            if scanned_at.elapsed() >= RECONCILE_INTERVAL {
                scanned_at = Instant::now();
                let candidates = Candidates::read(&self.command.interface);
                if candidates != self.table.router.candidates {
                    // Any route may have changed, so start again from a snapshot.
                    self.table.router.candidates = candidates;
                    watch = None;
                }

                let moved = self.table.router.subscribers.scan(system_device);
                if !moved.is_empty() {
                    self.apply(last_revision, &moved, false).await?;
                }
            }

            let is_snapshot = watch.is_none();
            let next = match &mut watch {
                Some(watch) => watch.next().await,
                None => self.all_leases().await,
            };
            match next {
                // Only a new snapshot shows which of the spared routes have no lease.
                Ok(chunk) if !is_snapshot && self.is_incomplete && !chunk.is_incomplete => {
                    watch = None;
                }
                Ok(chunk) => {
                    if is_snapshot {
                        self.set_incomplete(chunk.is_incomplete);
                    }
                    let revision = chunk.revision.unwrap_or_default();
                    let mut leases = chunk.leases;
                    last_revision = revision;
                    let unix_ms =
                        u64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis())
                            .unwrap_or(0);
                    leases.extend(self.table.router.subscribers.update(
                        &leases,
                        is_snapshot,
                        unix_ms,
                        system_device,
                        |device| ipv6_uptime(device.index).ok(),
                    ));
                    self.report_unplaced(&leases);
                    self.store_problem.clear();
                    self.has_snapshot |= is_snapshot;

                    let unknown = if is_snapshot {
                        self.links_without_leases(&leases)
                    } else {
                        BTreeSet::new()
                    };
                    // Delay the routes for this query only if every link name may be mistyped.
                    let none_is_known = unknown.len() == self.links().len();
                    if none_is_known {
                        self.check_links(unknown.clone()).await?;
                    }
                    self.apply(revision, &leases, is_snapshot).await?;
                    if !none_is_known {
                        self.check_links(unknown).await?;
                    }

                    if self.command.once {
                        return self.outcome();
                    }
                    watch.get_or_insert_with(|| {
                        self.feed.watch(&SELECTION, Some(From::After(revision)))
                    });
                }
                Err(FeedError::TooOld) => watch = None,
                Err(error) if self.command.once => {
                    return Err(Failure::new(ExitKind::Unreachable, error));
                }
                Err(error) => {
                    self.store_problem.set(&error.to_string());
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }

            if self.has_snapshot && self.reconcile_at <= Instant::now() {
                self.reconcile().await;
            }
        }
    }

    fn set_incomplete(&mut self, is_incomplete: bool) {
        if is_incomplete && !self.is_incomplete {
            output::eprint(
                "warning: the store has no leader or is recovering, so it may lack leases; keeping the routes that it \
                 does not know of",
            );
        }
        self.is_incomplete = is_incomplete;

        if let Some(kernel) = &mut self.kernel {
            kernel.start_over(is_incomplete);
        }
    }

    /// The result of `--once`.
    fn outcome(&self) -> Result<(), Failure> {
        if self.kernel_problem.is_present {
            return Err(Failure::other(
                "failed to install some routes in the kernel",
            ));
        }

        // A script would take the printed list for the whole table.
        if self.is_incomplete && self.kernel.is_none() {
            return Err(Failure::new(
                ExitKind::Unreachable,
                "the list may be incomplete, so remove no routes; see `leasehold status`",
            ));
        }
        Ok(())
    }

    /// Checks that the links exist, because a mistyped name would lose its routes. Fails only if none exists, so that
    /// one removed link does not block the others.
    async fn check_links(&self, mut unknown: BTreeSet<&str>) -> Result<(), Failure> {
        if unknown.is_empty() {
            return Ok(());
        }

        let request = ShowNetworkRequest {
            stale: true,
            ..Default::default()
        };
        let call = self
            .access
            .call(async |mut store| store.show_network(request.clone()).await);
        let Ok(Ok(network)) = tokio::time::timeout(NETWORK_QUERY_TIMEOUT, call).await else {
            return Ok(());
        };

        for link in &network.links {
            unknown.remove(link.name.as_str());
        }
        let Some(link) = unknown.first() else {
            return Ok(());
        };

        let reason = output::sanitize(&format!(
            "--interface: the network has no link `{link}`; see `leasehold network show`"
        ));
        if unknown.len() == self.links().len() {
            return Err(Failure::new(ExitKind::Configuration, reason));
        }
        output::eprint(format!("warning: {reason}"));
        Ok(())
    }

    /// Warns once per link about a prefix that gets no route although its link is attached.
    fn report_unplaced(&mut self, leases: &[HeldLease]) {
        let links = self.links();
        for lease in leases {
            if !lease.ended
                && lease.relay.is_some()
                && links.contains(lease.link.as_str())
                && matches!(self.table.router.attachment_of(lease), Attached::Elsewhere)
                && self.unplaced_links.insert(lease.link.clone())
            {
                output::eprint(output::sanitize(&format!(
                    "warning: some prefixes on link `{}` have no direct route, because no interface has an address on \
                     the link and their leases name no matching interface; see docs/guides/providers.md#routes",
                    lease.link
                )));
            }
        }
    }

    /// A snapshot, as one chunk.
    async fn all_leases(&self) -> Result<LeasePiece, FeedError> {
        let mut chunks = self.feed.query(&SELECTION).await?;
        let mut all = LeasePiece::default();
        let mut first_received = None;

        while let Some(chunk) = chunks.next().await? {
            all.revision = chunk.revision;
            all.is_incomplete |= chunk.is_incomplete;
            all.age_ms = chunk.age_ms;
            all.leases.extend(chunk.leases);
            first_received.get_or_insert_with(Instant::now);
        }

        // A client's silence is compared with the present age of its interface, so it must reach the present too.
        let transfer = first_received.map_or(Duration::ZERO, |at| at.elapsed());
        let age = Duration::from_millis(all.age_ms) + transfer;
        for lease in &mut all.leases {
            lease.silent_ms = u64::try_from((silence(lease) + age).as_millis()).unwrap_or(u64::MAX);
        }
        Ok(all)
    }

    async fn apply(
        &mut self,
        revision: Revision,
        leases: &[HeldLease],
        is_snapshot: bool,
    ) -> Result<(), Failure> {
        let mut changes = self.table.apply(leases, is_snapshot);
        if let Some(kernel) = &mut self.kernel
            && !is_snapshot
        {
            for (prefix, _) in self.table.routes_for(leases) {
                kernel.confirm(prefix);
            }
        }

        match &self.kernel {
            Some(_) if is_snapshot => self.reconcile().await,
            Some(kernel) if !changes.is_empty() => {
                if kernel.apply(&changes).await.is_err() {
                    self.reconcile_at = self.reconcile_at.min(Instant::now() + RETRY_DELAY);
                }
            }
            Some(_) => {}
            None => {
                if is_snapshot {
                    changes = self
                        .table
                        .routes()
                        .iter()
                        .map(|(prefix, hop)| (*prefix, Some(hop.clone())))
                        .collect();
                } else if !self.has_snapshot || self.is_incomplete {
                    changes = self.table.routes_for(leases);
                }
                if is_snapshot || !changes.is_empty() {
                    let is_reset = is_snapshot && !self.is_incomplete;
                    output::print(lines(self.command.output, revision, &changes, is_reset)?)?;
                }
            }
        }
        Ok(())
    }

    async fn reconcile(&mut self) {
        let Some(kernel) = &mut self.kernel else {
            return;
        };
        let started = Instant::now();
        let problem = kernel.reconcile(self.table.routes()).await.err();

        // At boot, an interface may come up shortly after this command starts.
        let pause = if problem.is_some() {
            RETRY_DELAY
        } else {
            RECONCILE_INTERVAL
        };
        self.reconcile_at = Instant::now() + pause.max(started.elapsed() * RECONCILE_PAUSE_FACTOR);

        match problem {
            Some(reason) => self
                .kernel_problem
                .set(&format!("cannot update kernel routes: {reason}")),
            None => self.kernel_problem.clear(),
        }
    }
}
