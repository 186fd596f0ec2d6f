//! `leasehold follow`: streams events, lease changes or pool changes until interrupted.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::Ipv6Addr;
use std::time::Duration;

use clap::Subcommand;
use leasehold_client::json::{Timed, Wire};
use leasehold_client::model::count;
use leasehold_client::selectors::parse_duid;
use leasehold_client::view::prefix_text;
use leasehold_client::{AdminError, Chunk, StoreAccess, Watcher};
use leasehold_common::bytes::hex;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output::{self, sanitize};
use leasehold_proto::event::event_label;
use leasehold_proto::time::format_millis;
use leasehold_proto::types::Duid;
use leasehold_proto::v1;
use leasehold_proto::v1::lease_selection::By;
use leasehold_proto::v1::watch_leases_request::From;
use leasehold_proto_grpc::feed::FeedError;
use leasehold_store_formats::history::format_timestamp;
use leasehold_store_formats::wall_clock::WallClock;
use serde::Serialize;
use serde_json::json;

use crate::datetime;
use crate::options::GlobalOptions;
use crate::view::lease_counts;

const RETRY_DELAY: Duration = Duration::from_millis(250);

#[derive(Debug, Subcommand)]
pub(crate) enum FollowTarget {
    /// Print events as they occur.
    Events {
        /// Resume after event N, or use 0 to start at the oldest [default: new events only].
        #[arg(long, value_name = "N")]
        after: Option<u64>,
    },
    /// Print leases as they are assigned, extended or ended.
    Leases {
        /// Show only this client (DUID in hex; colons or dashes are optional).
        #[arg(long, value_parser = parse_duid, conflicts_with = "address")]
        duid: Option<Duid>,
        /// Show only this address, or the delegated prefix that contains it.
        #[arg(long)]
        address: Option<Ipv6Addr>,
        /// Resume after this `revision` from the JSON output, such as 1.2345 [default: new changes only].
        #[arg(long, value_name = "REVISION", value_parser = parse_revision)]
        after: Option<v1::Revision>,
    },
    /// Print all pools, then print a pool again whenever it changes.
    Pools,
}

fn parse_revision(text: &str) -> Result<v1::Revision, String> {
    let read = || {
        let (incarnation, index) = text.split_once('.')?;
        Some(v1::Revision {
            incarnation: incarnation.parse().ok()?,
            index: index.parse().ok()?,
        })
    };
    read().ok_or_else(|| "expected a `revision` from the JSON output, such as 1.2345".to_owned())
}

/// Tracks connectivity, so that each change is reported once.
#[derive(Default)]
struct Connectivity {
    was_connected: bool,
    is_lost: bool,
}

impl Connectivity {
    fn on_connected(&mut self) {
        if !self.was_connected {
            output::eprint("following changes; press Ctrl-C to stop");
        } else if self.is_lost {
            output::eprint("reconnected to the store");
        }
        self.was_connected = true;
        self.is_lost = false;
    }

    /// Waits for the next attempt. Fails if the store has never answered, since the profile may be wrong.
    async fn on_unavailable(&mut self, why: impl Display) -> Result<(), Failure> {
        if !self.was_connected {
            return Err(Failure::new(ExitKind::Unreachable, why));
        }

        if !self.is_lost {
            self.is_lost = true;
            output::eprint(format_args!("waiting for the store: {why}"));
        }
        tokio::time::sleep(RETRY_DELAY).await;
        Ok(())
    }

    async fn next<P: Chunk>(&mut self, watcher: &mut Watcher<P>) -> Result<P, Failure> {
        loop {
            match watcher.next().await {
                Ok(chunk) => {
                    self.on_connected();
                    return Ok(chunk);
                }
                Err(error @ (AdminError::Unreachable { .. } | AdminError::Unavailable { .. })) => {
                    self.on_unavailable(error).await?
                }
                Err(error) => return Err(error.into()),
            }
        }
    }
}

fn print(global: &GlobalOptions, record: &impl Serialize, line: &str) -> Result<(), Failure> {
    if !global.filter.matches(record)? {
        return Ok(());
    }
    output::print(global.output.render_item(record, |_| sanitize(line))?)
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    target: &FollowTarget,
) -> Result<String, Failure> {
    match target {
        FollowTarget::Events { after } => events(global, access, *after).await,
        FollowTarget::Leases {
            duid,
            address,
            after,
        } => {
            let by_duid = duid.as_ref().map(|duid| By::Duid(duid.as_bytes().to_vec()));
            let by = by_duid.or(address.map(|address| By::Address(address.octets().to_vec())));
            leases(
                global,
                access,
                &v1::LeaseSelection {
                    by,
                    ..Default::default()
                },
                *after,
            )
            .await
        }
        FollowTarget::Pools => pools(global, access).await,
    }
}

async fn events(
    global: &GlobalOptions,
    access: &StoreAccess,
    after: Option<u64>,
) -> Result<String, Failure> {
    let after = after.map(|number| v1::EventPosition {
        incarnation: 0,
        number,
    });
    let mut watcher = Watcher::<v1::EventPiece>::new(access, after);
    let mut connectivity = Connectivity::default();

    loop {
        let chunk = connectivity.next(&mut watcher).await?;
        for event in &chunk.events {
            let v1::EventInfo {
                number,
                subject,
                what,
                reason,
                ..
            } = event;
            let what = event_label(what);
            let line = format!(
                "{number}  {}  {subject}  {what}  {reason}",
                datetime::text(event.unix_ms)
            );
            print(global, &Wire(event.clone()), &line)?;
        }
    }
}

async fn pools(global: &GlobalOptions, access: &StoreAccess) -> Result<String, Failure> {
    let mut watcher = Watcher::<v1::PoolPiece>::new(access, None);
    let mut connectivity = Connectivity::default();
    let mut known: BTreeMap<u32, v1::PoolInfo> = BTreeMap::new();

    loop {
        let v1::PoolPiece {
            is_whole,
            mut pools,
            mut removed,
            cluster_time_ms,
            ..
        } = connectivity.next(&mut watcher).await?;

        // A complete list does not name the removed pools, so they are the known ones that it
        // lacks.
        if is_whole {
            removed = known
                .keys()
                .filter(|id| pools.iter().all(|pool| pool.id != **id))
                .copied()
                .collect();
        }

        // Remember each pool, and print only those that have changed.
        pools.retain(|pool| known.insert(pool.id, pool.clone()).as_ref() != Some(pool));
        let clock = WallClock::of_response(&[], cluster_time_ms, 0);
        for pool in &pools {
            let record = Timed {
                message: pool,
                clock: &clock,
            };
            print(global, &record, &pool_line(pool))?;
        }

        for pool in removed.iter().filter_map(|id| known.remove(id)) {
            let record = json!({ "name": pool.name, "id": pool.id, "removed": true });
            // Not filtered, because the record has few of the filterable fields.
            output::print(
                global
                    .output
                    .render_item(&record, |_| format!("{}  removed", pool.name))?,
            )?;
        }
    }
}

fn pool_line(pool: &v1::PoolInfo) -> String {
    let mut line = format!(
        "{}  {} granted, {} closed, {} not granted",
        pool.name,
        count(&pool.granted),
        count(&pool.closed),
        count(&pool.free)
    );
    if pool.leases.iter().any(|entry| entry.count > 0) {
        line += &format!(", {}", lease_counts(&pool.leases));
    }
    line
}

async fn leases(
    global: &GlobalOptions,
    access: &StoreAccess,
    selection: &v1::LeaseSelection,
    after: Option<v1::Revision>,
) -> Result<String, Failure> {
    let feed = access
        .feed()
        .map_err(|error| Failure::new(ExitKind::Configuration, error))?;
    let mut watch = feed.watch(selection, after.map(From::After)).with_info();
    let mut connectivity = Connectivity::default();

    loop {
        match watch.next().await {
            Ok(chunk) => {
                connectivity.on_connected();
                for lease in &chunk.leases {
                    print_lease(global, &chunk, lease)?;
                }
            }
            Err(error @ FeedError::Unavailable(_)) => connectivity.on_unavailable(error).await?,
            Err(error) => return Err(Failure::new(ExitKind::Refused, error)),
        }
    }
}

fn print_lease(
    global: &GlobalOptions,
    chunk: &v1::LeasePiece,
    lease: &v1::HeldLease,
) -> Result<(), Failure> {
    let prefix = lease.prefix.as_ref().map(prefix_text).unwrap_or_default();
    let duid = hex(&lease.duid);
    let revision = chunk.revision.unwrap_or_default();
    let valid_secs = Some(lease.valid_left_secs).filter(|secs| *secs != u32::MAX);
    let state = match valid_secs {
        _ if lease.ended => "ended".to_owned(),
        Some(secs) => format!("valid for {}", format_millis(u64::from(secs) * 1000)),
        None => "valid forever".to_owned(),
    };

    let line = format!(
        "{}  {prefix}  {}  {duid}  {state}",
        datetime::text(chunk.unix_ms),
        lease.link
    );

    // Each line stands alone, so it repeats the position of its chunk.
    let mut record = json!(Wire(lease.clone()));
    record["revision"] = format!("{}.{}", revision.incarnation, revision.index).into();
    record["time"] = format_timestamp(chunk.unix_ms).into();
    print(global, &record, &line)
}
