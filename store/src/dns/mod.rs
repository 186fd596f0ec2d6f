//! The leader task that sends the machine's pending DNS updates and commits their results (DN-14).
//!
//! Updates for one name or address are serialised: the next is sent only after the previous result is committed. A
//! slow or unreachable zone does not delay other zones. Refused updates are retried when nothing else is pending.
//!
//! Limitations: RFC 2136 has no fencing, so an update from a stalled leader can overwrite its successor's. A rename's
//! AAAA update can wait up to 5 s behind a PTR update to an unreachable server.

mod connection;
mod keys;
mod strays;
#[cfg(test)]
mod tests;
mod updates;
mod zone;

pub(crate) use keys::Keys;
pub use keys::KeysError;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, Fuse, FusedFuture, join};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use leasehold_proto::time::LocalTime;
use leasehold_proto::v1::{self, UpdateState};
use leasehold_store_core::machine::{Command, Machine, NAMES_PER_BATCH, NameJob};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use crate::clock;
use crate::outbox::Outbox;
use crate::replica::dns::DnsState;
use connection::{Connection, Problem};
use keys::KeyFile;
use strays::Search;
use updates::Verdict;
use zone::Zone;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum number of updates in flight across all zones.
const IN_FLIGHT_MAX: usize = 64;

/// A job that has ended, with the connection that it used.
struct JobResult {
    job: NameJob,
    connection: Connection,
    outcome: Result<Verdict, Problem>,
}

/// The updater's state for one leadership term.
struct Term<'u> {
    outbox: &'u Outbox,
    state: &'u DnsState,
    leader_until: watch::Receiver<LocalTime>,
    keys: KeyFile,
    zones: BTreeMap<String, Zone>,
    in_flight: FuturesUnordered<BoxFuture<'static, JobResult>>,
    /// The addresses of the jobs that are in flight or whose results are not committed yet.
    busy_addresses: BTreeSet<u128>,
    /// The names of the same jobs.
    busy_names: BTreeSet<String>,
    results: Vec<(NameJob, Verdict)>,
}

/// Whether there is a configured zone, or one that still has pending updates.
fn has_zones(machine: &Machine) -> bool {
    machine.pending_zones().next().is_some()
        || machine
            .network()
            .is_some_and(|network| !network.to_wire().zones.is_empty())
}

/// Runs for as long as the node does.
pub(crate) async fn run(outbox: Outbox, keys_file: Option<PathBuf>) {
    let outbox = &outbox;
    let state = Arc::clone(&outbox.node.replica().lock().dns);
    let keys = || KeyFile::new(keys_file.clone());
    let work = |leader_until: watch::Receiver<LocalTime>| {
        let search = Search {
            replica: outbox.node.replica(),
            outbox,
            keys: keys(),
            leader_until: leader_until.clone(),
        };
        let term = Term {
            outbox,
            state: &state,
            leader_until,
            keys: keys(),
            zones: BTreeMap::new(),
            in_flight: FuturesUnordered::new(),
            busy_addresses: BTreeSet::new(),
            busy_names: BTreeSet::new(),
            results: Vec::new(),
        };
        join(term.work(), search.run()).map(drop)
    };
    outbox.while_leading(has_zones, work).await;
}

/// Returns once the results are committed or possibly lost. Updates whose results are lost stay pending and are
/// resent.
async fn commit(outbox: &Outbox, results: Vec<(NameJob, Verdict)>) -> Vec<NameJob> {
    let names = results
        .iter()
        .map(|(job, verdict)| name_result(job, verdict));
    let command = Command::NameResults(names.collect());
    outbox.commit(command).await;
    results.into_iter().map(|(job, _)| job).collect()
}

fn name_result(job: &NameJob, verdict: &Verdict) -> v1::NameResult {
    let (state, problem) = match verdict {
        Verdict::Done => (UpdateState::Done, String::new()),
        Verdict::Taken => (UpdateState::Taken, String::new()),
        Verdict::Refused(why) => (UpdateState::Refused, why.clone()),
    };
    v1::NameResult {
        address: job.row.address.clone(),
        version: job.row.version,
        removing: job.row.removing,
        reverse: job.is_reverse,
        state: state.into(),
        problem,
    }
}

impl Term<'_> {
    async fn work(mut self) {
        let mut committing = std::pin::pin!(Fuse::terminated());
        let mut poll = interval(POLL_INTERVAL);
        poll.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            self.start_jobs();
            if committing.is_terminated() && !self.results.is_empty() {
                committing.set(commit(self.outbox, std::mem::take(&mut self.results)).fuse());
            }

            tokio::select! {
                Some(finished) = self.in_flight.next() => self.finish(finished),
                jobs = &mut committing => {
                    for job in &jobs {
                        self.release(job);
                    }
                }
                () = self.state.wake.notified() => {}
                _ = poll.tick() => {}
            }
        }
    }

    fn release(&mut self, job: &NameJob) {
        self.busy_addresses.remove(&job.address);
        self.busy_names.remove(&job.row.fqdn);
    }

    fn start_jobs(&mut self) {
        let now = clock::now();
        if now >= *self.leader_until.borrow() {
            return;
        }

        let mut jobs = Vec::new();
        {
            let machine = &self.outbox.node.replica().lock().machine;
            // The pending updates may undo later ones that the store has lost.
            if machine.is_rolled_back() {
                return;
            }

            let refused = machine.refused_names();
            for name in machine
                .pending_zones()
                .chain(refused.keys().map(String::as_str))
            {
                let zone = self.zones.entry(name.to_owned()).or_default();
                let mut pending = machine.pending_names(name).take(NAMES_PER_BATCH);
                while self.in_flight.len() + jobs.len() < IN_FLIGHT_MAX
                    && self.busy_addresses.len() < NAMES_PER_BATCH / 2
                    && zone.capacity(now) > 0
                {
                    let is_idle = |address, row: &v1::NameRow| {
                        !self.busy_addresses.contains(&address)
                            && !self.busy_names.contains(&row.fqdn)
                    };
                    let next =
                        pending.find_map(|(address, row)| is_idle(address, row).then_some(address));
                    let Some(address) = next.or_else(|| zone.next_retry(refused.get(name)?, now))
                    else {
                        break;
                    };
                    let Some(job) = machine
                        .name_job(name, address)
                        .filter(|job| is_idle(address, &job.row))
                    else {
                        break;
                    };

                    self.busy_addresses.insert(address);
                    self.busy_names.insert(job.row.fqdn.clone());
                    zone.in_flight += 1;
                    let configured = machine
                        .network()
                        .and_then(|network| network.zone_named(name))
                        .cloned();
                    jobs.push((name.to_owned(), configured, job));
                }
            }
        }

        for (name, configured, job) in jobs {
            self.start_job(name, configured.unwrap_or_default(), job);
        }
    }

    fn start_job(&mut self, name: String, configured: v1::Zone, job: NameJob) {
        let signer = self.keys.signer(&configured.key);
        let zone = self.zones.entry(name.clone()).or_default();
        let server = zone
            .server(&configured.servers, clock::now())
            .cloned()
            .unwrap_or_default();
        let stream = zone
            .idle
            .pop()
            .filter(|(to, _)| *to == server)
            .map(|(_, stream)| stream);

        let mut connection = Connection {
            zone: name,
            server,
            signer: None,
            stream,
            leader_until: self.leader_until.clone(),
        };
        self.in_flight.push(Box::pin(async move {
            let outcome = match signer {
                _ if connection.server.is_empty() => Ok(Verdict::Refused(
                    "the zone has been removed from the network configuration".to_owned(),
                )),
                Err(why) => Err(Problem::Zone(why)),
                Ok(signer) => {
                    connection.signer = signer;
                    connection.run(&job, &configured.servers).await
                }
            };
            JobResult {
                job,
                connection,
                outcome,
            }
        }));
    }

    fn finish(&mut self, result: JobResult) {
        let JobResult {
            job,
            connection,
            outcome,
        } = result;
        let now = clock::now();
        let replica = self.outbox.node.replica();
        let zone = self.zones.entry(connection.zone.clone()).or_default();
        zone.in_flight -= 1;

        let subject = format!("zone {}", connection.zone);
        let verdict = match outcome {
            Ok(verdict) => verdict,
            Err(Problem::NotLeading) => return self.release(&job),
            Err(Problem::Zone(why)) => {
                zone.record_failure(now);
                let earlier = self
                    .state
                    .problems
                    .lock()
                    .insert(connection.zone, why.clone());
                if earlier.is_none() && zone.reports.admit("waits", now) {
                    replica
                        .lock()
                        .record_event(&subject, "updates wait", &why, true);
                }
                return self.release(&job);
            }
        };

        zone.record_response(&connection.server, matches!(verdict, Verdict::Refused(_)));
        zone.idle
            .extend(connection.stream.map(|stream| (connection.server, stream)));
        let solved = self.state.problems.lock().remove(&connection.zone);
        if solved.is_some() && zone.reports.admit("goes on", now) {
            replica.lock().record_event(
                &subject,
                "updates go on",
                "the DNS server is responding",
                false,
            );
        }

        let update = if job.is_reverse {
            &job.row.reverse
        } else {
            &job.row.forward
        };
        let failure = match &verdict {
            Verdict::Done => None,
            // A retry that fails in the same way needs no log entry.
            Verdict::Refused(why)
                if update.as_ref().is_some_and(|update| update.problem == *why) =>
            {
                return self.release(&job);
            }
            Verdict::Taken => Some((
                "a name is taken",
                "the name belongs to a host reservation or another client, or was added manually",
            )),
            Verdict::Refused(why) => Some(("an update is refused", why.as_str())),
        };

        if let Some((what, why)) = failure.filter(|(what, _)| zone.reports.admit(what, now)) {
            let reason = format!(
                "{} for {}: {why}. See `leasehold names --unfinished`",
                job.row.fqdn,
                Ipv6Addr::from(job.address)
            );
            replica
                .lock()
                .record_event(&subject, what, &reason, verdict != Verdict::Taken);
        }
        self.results.push((job, verdict));
    }
}
