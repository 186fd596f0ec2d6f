//! The RPCs for this node's lease history.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use leasehold_model::network::Network;
use leasehold_model::search::{Field, Identifiers, Needle};
use leasehold_proto::convert;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::types::{Duid, IaKind, Prefix};
use leasehold_proto::v1::find_holdings_request::Of;
use leasehold_proto::v1::{self, ChangeKind, TimeSpan};
use leasehold_store_core::machine::{Change, ChangedRecord};
use leasehold_store_formats::history::{format_timestamp, hex};
use leasehold_store_raft::SideRecord;
use leasehold_store_raft::TimedLock;
use leasehold_store_raft::rocks::DiskError;
use tonic::Status;

use super::AdminService;
use super::matches::Matches;
use super::scan::mac_needle;
use crate::clock;
use crate::history::spans::{self, span};
use crate::history::{self, ASSIGNMENTS_MAX, Clocks, History, HistoryQuery};
use crate::replica::{Replica, SharedReplica};

/// A lease assigned during an outage is recorded within this time after it.
const REPORT_DELAY_MS: u64 = 60_000;
/// Maximum number of clients and addresses whose history one request reads.
const QUERIES_MAX: usize = 256;

/// Which of a query's assignments are wanted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    /// Those that match the needle or one of the routers.
    Matching,
    All,
}

/// What to look up in the history.
#[derive(Default)]
pub(super) struct Subjects {
    queries: BTreeMap<HistoryQuery, Wanted>,
    needle: Needle,
    /// The clients' current addresses. The machine has no index of fixed leases and registrations by client.
    addresses: Vec<u128>,
    /// The DUIDs and link-local addresses of routers whose assignments are wanted, although they do not match `needle`.
    routers: BTreeSet<(Vec<u8>, Vec<u8>)>,
}

impl Subjects {
    fn of_prefix(prefix: Prefix, replica: &SharedReplica, history: &History) -> Self {
        let mut matches = Matches::new(replica, ASSIGNMENTS_MAX);
        matches.add_overlapping(prefix);
        let current = matches.iter().filter_map(|(_, record)| record.assignment());
        let mut addresses = Vec::from_iter(current.map(|(inner, _)| inner.bits()));
        addresses.sort_unstable();
        addresses.dedup();

        // The usual question is about one delegated prefix, which the index answers.
        let network = replica.lock().machine.network().cloned();
        let is_one_lease = prefix.is_address()
            || !history.has_longer_prefixes(prefix)
                && network.is_some_and(|network| is_only_delegated(&network, prefix));
        let query = if is_one_lease {
            HistoryQuery::Address(prefix.bits())
        } else {
            HistoryQuery::Overlapping(prefix)
        };

        Self {
            queries: [(query, Wanted::All)].into(),
            addresses,
            ..Self::default()
        }
    }

    pub(super) fn of_search(needle: Needle, matches: &Matches<'_>) -> Self {
        // The legacy layout of the history has no index by MAC address, but a DUID-LL can be derived from one.
        let duids = [
            Duid::new(needle.bytes()).ok(),
            needle.bytes().try_into().ok().map(Duid::from_ethernet),
        ];
        let mut queries: BTreeMap<_, _> = duids
            .into_iter()
            .flatten()
            .map(|duid| (HistoryQuery::Client(duid), Wanted::Matching))
            .collect();
        queries.extend(
            needle
                .prefix()
                .map(|prefix| (HistoryQuery::Address(prefix.bits()), Wanted::All)),
        );

        let mut addresses = Vec::new();
        let mut routers = BTreeSet::new();
        for (hit, record) in matches.iter() {
            let Some((prefix, duid)) = record.assignment() else {
                continue;
            };
            addresses.push(prefix.bits());
            if hit.by != Field::Address {
                // The history does not record names or Relay-Ids.
                let mut wants_all = hit.is_partial
                    || matches!(
                        hit.by,
                        Field::Name | Field::Host | Field::Description | Field::RelayId
                    );

                // Other subscribers' routers may have the same DUID.
                if wants_all && let Some(address) = matches.router_on_line(record) {
                    routers.insert((duid.as_bytes().to_vec(), address.octets().to_vec()));
                    wants_all = false;
                }

                let query = HistoryQuery::Client(duid.clone());
                if wants_all {
                    queries.insert(query, Wanted::All);
                } else {
                    queries.entry(query).or_insert(Wanted::Matching);
                }
            } else if needle
                .prefix()
                .is_some_and(|wanted| wanted.contains(prefix))
            {
                queries.insert(HistoryQuery::Address(prefix.bits()), Wanted::All);
            }
        }

        Self {
            queries,
            needle,
            addresses,
            routers,
        }
    }

    fn matches(&self, holder: &v1::Holder) -> bool {
        let is_wanted_router = holder.path.as_ref().is_some_and(|path| {
            self.routers
                .contains(&(holder.duid.clone(), path.peer_address.clone()))
        });
        is_wanted_router || self.needle.matches_exactly(&Identifiers::of_holder(holder))
    }

    /// Returns the assignments, oldest first, and whether some were omitted. Blocks.
    fn read(
        mut self,
        history: &History,
        replica: &TimedLock<Replica>,
        during: TimeSpan,
    ) -> Result<(Vec<v1::Holding>, bool), DiskError> {
        for term in self.needle.terms() {
            for duid in history.clients_with(term, during.from_unix_ms, QUERIES_MAX + 1)? {
                self.queries
                    .entry(HistoryQuery::Client(duid))
                    .or_insert(Wanted::Matching);
            }
        }

        // A lease that ends after this point is in the history by the time that is read, and is filtered out then.
        let queries = self.queries.keys().take(QUERIES_MAX);
        let states: Vec<_> = queries
            .map(|query| current_state(&replica.lock(), query, &self.addresses))
            .collect();
        history.save();

        let mut all = Vec::new();
        let mut more = self.queries.len() > QUERIES_MAX;
        for ((query, wanted), state) in self.queries.iter().zip(states) {
            let (mut found, is_truncated) =
                history.assignments(query, during, state, clock::unix_ms())?;
            found.retain(|assignment| {
                *wanted == Wanted::All
                    || assignment
                        .holder
                        .as_ref()
                        .is_some_and(|holder| self.matches(holder))
            });
            all.append(&mut found);
            all.sort_by_key(|assignment| assignment.from_unix_ms);
            // Several addresses can lead to the same delegated prefix.
            all.dedup();
            more |= is_truncated || all.len() > ASSIGNMENTS_MAX;
            all.truncate(ASSIGNMENTS_MAX);
        }
        Ok((all, more))
    }
}

impl AdminService {
    pub(super) async fn assignments(
        &self,
        request: v1::FindHoldingsRequest,
    ) -> Result<v1::FindHoldingsAnswer, Status> {
        let invalid = |error: &dyn std::error::Error| Status::invalid_argument(error.to_string());
        let needle = match &request.of {
            Some(Of::Address(bytes)) => {
                let query = HistoryQuery::Address(
                    convert::address(bytes, "address").map_err(|e| invalid(&e))?,
                );
                let subjects = Subjects {
                    queries: [(query, Wanted::All)].into(),
                    ..Subjects::default()
                };
                return self
                    .assignments_of(subjects, request.during, request.stale)
                    .await;
            }
            Some(Of::Prefix(prefix)) => {
                let address =
                    convert::address(&prefix.address, "prefix").map_err(|e| invalid(&e))?;
                let prefix = Prefix::new(address, prefix.length_bits).map_err(|e| invalid(&e))?;
                let subjects =
                    Subjects::of_prefix(prefix, &self.replica, &*self.history(request.stale)?);
                return self
                    .assignments_of(subjects, request.during, request.stale)
                    .await;
            }
            Some(Of::Duid(bytes)) => Needle::only(
                Field::Duid,
                Duid::new(bytes).map_err(|e| invalid(&e))?.as_bytes(),
            ),
            Some(Of::Mac(bytes)) => mac_needle(bytes)?,
            Some(Of::Line(text)) if !text.trim().is_empty() => Needle::of_line(text),
            Some(Of::Line(_)) | None => {
                return Err(Status::invalid_argument(
                    "specify an address, a prefix, a DUID, a MAC address or a line",
                ));
            }
        };

        let mut matches = Matches::new(&self.replica, ASSIGNMENTS_MAX);
        matches.add_exact(&needle).await;
        self.assignments_of(
            Subjects::of_search(needle, &matches),
            request.during,
            request.stale,
        )
        .await
    }

    pub(super) async fn assignments_of(
        &self,
        subjects: Subjects,
        period: Option<TimeSpan>,
        stale: bool,
    ) -> Result<v1::FindHoldingsAnswer, Status> {
        let during = during(period)?;
        let node = self.name.clone();
        let replica = Arc::clone(&self.replica);
        self.with_history(stale, move |history| {
            history.save();
            let now = clock::unix_ms();
            let mut missing = history.missing(period, now, !stale);
            let mut gaps = history.missing(None, now, !stale);
            let (assignments, more) = subjects.read(history, &replica, during)?;

            let held = assignments
                .iter()
                .map(|assignment| span(assignment.from_unix_ms, assignment.until_unix_ms));
            // A gap outside the requested period may hide the end of an assignment.
            gaps.retain(|gap| held.clone().any(|held| spans::overlap(held, *gap)));
            for gap in gaps {
                spans::add(&mut missing, gap);
            }

            // Nobody else can have had an address while it was held.
            let is_covered = held
                .clone()
                .any(|held| spans::extend(Some(held), during) == held);
            let limited = if is_covered {
                Vec::new()
            } else {
                history.limited(during)
            };

            let near = held.map(|held| {
                span(
                    held.from_unix_ms.saturating_sub(REPORT_DELAY_MS),
                    held.until_unix_ms,
                )
            });
            let outages = history.outages(&near.chain(period).collect::<Vec<_>>());
            let recorded_from_unix_ms = history.recorded_from(now);
            Ok(v1::FindHoldingsAnswer {
                holdings: assignments,
                more,
                missing,
                node,
                outages,
                recorded_from_unix_ms,
                limited,
            })
        })
        .await
    }

    pub(super) async fn changes(
        &self,
        request: v1::ListChangesRequest,
    ) -> Result<v1::ListChangesAnswer, Status> {
        let during = during(request.during)?;
        let node = self.name.clone();
        self.with_history(request.stale, move |history| {
            if request.after.is_empty() {
                history.save();
            }

            let now = clock::unix_ms();
            // Compute the gaps first, so that no period counts as covered unless its changes are included.
            let missing = history.missing(request.during, now, !request.stale);
            let (changes, next) = history.changes(during, &request.after, now)?;
            Ok(v1::ListChangesAnswer {
                changes,
                next,
                missing,
                node,
                outages: history.outages(&[during]),
                limited: history.limited(during),
            })
        })
        .await
    }

    pub(super) async fn merge_pages(
        &self,
        pages: Vec<v1::HistoryPage>,
    ) -> Result<v1::MergeHistoryAnswer, Status> {
        for span in pages
            .iter()
            .flat_map(|page| page.complete.iter().chain(&page.outages))
        {
            during(Some(*span))?;
        }

        let merged = self.with_history(false, |history| {
            Ok(pages
                .into_iter()
                .try_for_each(|page| history.backfill(page)))
        });
        merged.await?.map_err(Status::failed_precondition)?;
        Ok(v1::MergeHistoryAnswer {
            node: self.name.clone(),
        })
    }

    pub(super) fn history(&self, stale: bool) -> Result<Arc<History>, Status> {
        self.replica.lock().history.clone().ok_or_else(|| {
            let message = format!(
                "{} keeps no history: set `keep` under [history] in each store node's file and restart \
                 the nodes",
                self.name
            );
            // Another node may answer a stale read.
            if stale { Status::unavailable(message) } else { Status::failed_precondition(message) }
        })
    }

    async fn with_history<T: Send + 'static>(
        &self,
        stale: bool,
        read: impl FnOnce(&History) -> Result<T, DiskError> + Send + 'static,
    ) -> Result<T, Status> {
        let history = self.history(stale)?;
        let permit = Arc::clone(&self.history_reads).acquire_owned().await;
        let reading = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            read(&history)
        });
        let read = reading
            .await
            .map_err(|error| Status::internal(error.to_string()))?;
        read.map_err(|error| Status::unavailable(error.to_string()))
    }
}

/// Whether a prefix lies in a prefix pool, and clients cannot register addresses inside it.
fn is_only_delegated(network: &Network, prefix: Prefix) -> bool {
    network.pools_at(prefix).any(|pool| {
        pool.kind == IaKind::Pd
            && pool.geometry.length_bits() <= prefix.len_bits()
            && network
                .link(pool.link)
                .is_some_and(|link| !link.register_addresses)
    })
}

/// Describes a query for the audit log.
pub(super) fn audit_subject(of: Option<&Of>, during: Option<TimeSpan>) -> String {
    let mut subject = match of {
        Some(Of::Address(bytes)) => super::audit::address(bytes),
        Some(Of::Prefix(prefix)) => format!(
            "{}/{}",
            super::audit::address(&prefix.address),
            prefix.length_bits
        ),
        Some(Of::Duid(bytes)) => format!("DUID {}", hex(bytes)),
        Some(Of::Mac(bytes)) => format!("MAC {}", hex(bytes)),
        Some(Of::Line(text)) => format!("line {text}"),
        None => "all changes".to_owned(),
    };

    let during = during.unwrap_or(span(0, u64::MAX));
    for (word, unix_ms) in [
        ("from", during.from_unix_ms),
        ("until", during.until_unix_ms),
    ] {
        if unix_ms != 0
            && let Some(time) = format_timestamp(unix_ms)
        {
            subject.extend([" ", word, " ", &time]);
        }
    }
    subject
}

fn during(requested: Option<TimeSpan>) -> Result<TimeSpan, Status> {
    match requested.unwrap_or(span(0, u64::MAX)) {
        during if during.from_unix_ms <= during.until_unix_ms => Ok(during),
        _ => Err(Status::invalid_argument(
            "the end time is before the start time",
        )),
    }
}

/// Returns the time and index of the last entry, and the active leases, registrations and expired fixed leases that
/// match a query.
fn current_state(
    replica: &Replica,
    query: &HistoryQuery,
    unindexed: &[u128],
) -> ((u64, u64), Vec<v1::Change>) {
    let machine = &replica.machine;
    let network = machine.network().map(AsRef::as_ref);
    let (leases, addresses): (Vec<Arc<Lease>>, _) = match query {
        HistoryQuery::Address(address) => (
            machine.lease_covering(*address).into_iter().collect(),
            std::slice::from_ref(address),
        ),
        HistoryQuery::Overlapping(_) => {
            let covering = unindexed
                .iter()
                .filter_map(|address| machine.lease_covering(*address));
            (covering.collect(), unindexed)
        }
        HistoryQuery::Client(duid) => {
            let links = network.iter().flat_map(|network| &network.links);
            (
                links
                    .flat_map(|link| machine.leases_of_client(link.id, duid))
                    .collect(),
                unindexed,
            )
        }
    };

    let matches_client =
        |duid: &Duid| !matches!(query, HistoryQuery::Client(requested) if requested != duid);
    let reserved = addresses
        .iter()
        .flat_map(|address| machine.reservations_at(Prefix::address(*address)));
    let fixed = reserved.filter_map(|reservation| {
        let is_expired = machine.fixed_lease(reservation)?.state == LeaseState::Expired;
        let kind = if is_expired {
            ChangeKind::Expired
        } else {
            ChangeKind::Renewed
        };
        Some((kind, reservation.lease.clone()?))
    });
    let leases = fixed.chain(leases.into_iter().map(|lease| (ChangeKind::Renewed, lease)));
    let active = leases.filter(|(_, lease)| {
        lease.state == LeaseState::Active && matches_client(&lease.binding.duid)
    });

    let registered = addresses
        .iter()
        .filter_map(|address| machine.registration(*address));
    let registered = registered.filter(|registration| matches_client(&registration.duid));

    let record = active.map(|(kind, lease)| {
        (
            kind,
            ChangedRecord::Lease(Arc::clone(&lease), machine.pool(lease.pool).cloned()),
        )
    });
    let registered = registered.map(|registration| {
        (
            ChangeKind::Renewed,
            ChangedRecord::Registration(Arc::clone(registration)),
        )
    });

    let clocks = replica.last_clocks().unwrap_or(Clocks {
        time: replica.time(),
        unix_ms: clock::unix_ms(),
    });
    let change = |(kind, record)| {
        history::change(
            &Change {
                made_unix_ms: 0,
                kind,
                record,
                frontend: None,
            },
            network,
            clocks,
            &replica.wall_clock,
        )
    };
    let current = record.chain(registered).map(change);
    ((clocks.unix_ms, machine.applied().0), current.collect())
}
