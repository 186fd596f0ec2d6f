//! `leasehold admin follow`: prints each change of events, leases or pools, until it is interrupted.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::Ipv6Addr;
use std::time::Duration;

use clap::Subcommand;
use leasehold_proto::event::event_label;
use leasehold_proto::feed::FeedError;
use leasehold_proto::time::span_words;
use leasehold_proto::v1::{self, lease_selection::By, watch_leases_request::From};
use leasehold_proto::words::Duid;
use leasehold_store::history::moment_text;
use serde::Serialize;

use super::connect::{AdminError, StoreAccess};
use super::following::{Following, Piece};
use super::history::moment;
use super::view::{self, JsonRecord, prefix_text, some};
use super::{AdminCommand, client, hex};
use crate::exit::{ExitKind, Failure};
use crate::output::{self, harmless};

/// The time between two attempts while no store node answers.
const PAUSE: Duration = Duration::from_millis(250);

#[derive(Debug, Subcommand)]
pub(super) enum Followed {
    /// Print events as they occur.
    Events {
        /// Resume after event N, or use 0 to start at the oldest [default: new events only].
        #[arg(long, value_name = "N")]
        after: Option<u64>,
    },
    /// Print leases as they are assigned, extended or ended.
    Leases {
        /// Show only this client (DUID in hex; colons or dashes are optional).
        #[arg(long, value_parser = client::parse_duid, conflicts_with = "address")]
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
        Some(v1::Revision { incarnation: incarnation.parse().ok()?, index: index.parse().ok()? })
    };
    read().ok_or_else(|| "expected a `revision` from the JSON output, such as 1.2345".to_owned())
}

/// Whether the store has answered yet, and whether it is known to be away.
#[derive(Default)]
struct Contact {
    had: bool,
    is_lost: bool,
}

impl Contact {
    fn is_there(&mut self) {
        if !self.had {
            output::tell("following changes; press Ctrl-C to stop");
        } else if self.is_lost {
            output::tell("reconnected to the store");
        }
        (self.had, self.is_lost) = (true, false);
    }

    /// Waits for the next attempt. Fails if the store has never answered, since the profile may be wrong.
    async fn is_away(&mut self, why: impl Display) -> Result<(), Failure> {
        if !self.had {
            return Err(Failure::new(ExitKind::Unreachable, why));
        }
        if !std::mem::replace(&mut self.is_lost, true) {
            output::tell(format_args!("waiting for the store: {why}"));
        }
        tokio::time::sleep(PAUSE).await;
        Ok(())
    }

    async fn next<P: Piece>(&mut self, following: &mut Following<P>) -> Result<P, Failure> {
        loop {
            match following.next().await {
                Ok(piece) => {
                    self.is_there();
                    return Ok(piece);
                }
                Err(error @ (AdminError::Unreachable { .. } | AdminError::Unable { .. })) => {
                    self.is_away(error).await?
                }
                Err(error) => return Err(error.into()),
            }
        }
    }
}

fn print(command: &AdminCommand, record: &impl Serialize, words: &str) -> Result<(), Failure> {
    if !command.filter.keeps(record)? {
        return Ok(());
    }
    output::print(command.output.one_of_many(record, |_| harmless(words))?)
}

pub(super) async fn run(
    command: &AdminCommand,
    access: &StoreAccess,
    what: &Followed,
) -> Result<String, Failure> {
    match what {
        Followed::Events { after } => events(command, access, *after).await,
        Followed::Leases { duid, address, after } => {
            let by_duid = duid.as_ref().map(|duid| By::Duid(duid.as_bytes().to_vec()));
            let by = by_duid.or(address.map(|address| By::Address(address.octets().to_vec())));
            leases(command, access, &v1::LeaseSelection { by, ..Default::default() }, *after).await
        }
        Followed::Pools => pools(command, access).await,
    }
}

async fn events(command: &AdminCommand, access: &StoreAccess, after: Option<u64>) -> Result<String, Failure> {
    let after = after.map(|number| v1::EventPosition { incarnation: 0, number });
    let (mut following, mut contact) = (Following::<v1::EventPiece>::new(access, after), Contact::default());
    loop {
        let piece = contact.next(&mut following).await?;
        for event in &piece.events {
            let v1::EventInfo { number, subject, what, reason, .. } = event;
            let what = event_label(what);
            let words = format!("{number}  {}  {subject}  {what}  {reason}", moment::text(event.unix_ms));
            print(command, &view::event(event, piece.cluster_time_ms), &words)?;
        }
    }
}

async fn pools(command: &AdminCommand, access: &StoreAccess) -> Result<String, Failure> {
    let (mut following, mut contact) = (Following::<v1::PoolPiece>::new(access, None), Contact::default());
    let mut known: BTreeMap<u32, v1::PoolInfo> = BTreeMap::new();
    loop {
        let v1::PoolPiece { is_whole, mut pools, mut removed, cluster_time_ms, .. } =
            contact.next(&mut following).await?;
        if is_whole {
            removed = known.keys().filter(|id| pools.iter().all(|pool| pool.id != **id)).copied().collect();
        }
        pools.retain(|pool| known.insert(pool.id, pool.clone()).as_ref() != Some(pool));
        for pool in view::pools(&v1::ListPoolsAnswer { pools, cluster_time_ms }) {
            let leases: String =
                pool.leases.iter().map(|(state, count)| format!(", {count} {state}")).collect();
            let words = format!(
                "{}  {} granted, {} closed, {} not granted{leases}",
                pool.pool, pool.granted, pool.closed, pool.free
            );
            print(command, &pool, &words)?;
        }
        for pool in removed.iter().filter_map(|id| known.remove(id)) {
            let record = JsonRecord(vec![
                ("pool", pool.name.as_str().into()),
                ("id", pool.id.into()),
                ("removed", true.into()),
            ]);
            // It lacks most fields that a filter may name.
            output::print(command.output.one_of_many(&record, |_| format!("{}  removed", pool.name))?)?;
        }
    }
}

async fn leases(
    command: &AdminCommand,
    access: &StoreAccess,
    selection: &v1::LeaseSelection,
    after: Option<v1::Revision>,
) -> Result<String, Failure> {
    let feed = access.feed().map_err(|error| Failure::new(ExitKind::Configuration, error))?;
    let (mut watch, mut contact) = (feed.watch(selection, after.map(From::After)), Contact::default());
    loop {
        match watch.next().await {
            Ok(piece) => {
                contact.is_there();
                piece.leases.iter().try_for_each(|lease| print_lease(command, &piece, lease))?;
            }
            Err(error @ FeedError::Unavailable(_)) => contact.is_away(error).await?,
            Err(error) => return Err(Failure::new(ExitKind::Refused, error)),
        }
    }
}

fn print_lease(command: &AdminCommand, piece: &v1::LeasePiece, lease: &v1::HeldLease) -> Result<(), Failure> {
    let (prefix, duid) = (lease.prefix.as_ref().map(prefix_text).unwrap_or_default(), hex(&lease.duid));
    let revision = piece.revision.unwrap_or_default();
    let valid_secs = Some(lease.valid_left_secs).filter(|secs| *secs != u32::MAX);
    let state = match valid_secs {
        _ if lease.ended => "ended".to_owned(),
        Some(secs) => format!("valid for {}", span_words(u64::from(secs) * 1000)),
        None => "valid forever".to_owned(),
    };
    let words = format!("{}  {prefix}  {}  {duid}  {state}", moment::text(piece.unix_ms), lease.link);
    let record = JsonRecord(vec![
        ("revision", format!("{}.{}", revision.incarnation, revision.index).into()),
        ("time", moment_text(piece.unix_ms).into()),
        ("lease", prefix.into()),
        ("ended", lease.ended.into()),
        ("link", lease.link.as_str().into()),
        ("duid", duid.into()),
        ("ia", if lease.kind() == v1::IaKind::Pd { "pd" } else { "na" }.into()),
        ("iaid", lease.iaid.into()),
        ("valid_left_secs", valid_secs.into()),
        ("fqdn", lease.name.as_ref().and_then(|name| some(&name.fqdn)).into()),
    ]);
    print(command, &record, &words)
}
