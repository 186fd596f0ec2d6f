//! The leader's task that sends the DNS updates which wait in the machine, and commits their results (DN-14).
//!
//! Does not decide which names there are. Updates of one name or one address are sent one after the other, and the next
//! only once the last result is committed. A zone whose servers are slow or away holds up no other.
//!
//! Limitations: RFC 2136 has no fencing, so an update from a stalled leader can overwrite its successor's. A
//! rename's AAAA update can wait up to 5 s behind a PTR update to an unreachable server.

mod keys;
mod line;
#[cfg(test)]
mod tests;
mod updates;
mod zone;

pub(super) use keys::Keys;
pub use keys::KeysError;

use super::clock;
use super::leader::AdminCommand;
use super::replica::{Replica, lock};
use crate::raft::RaftNode;
use futures::future::{BoxFuture, Fuse, FusedFuture};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use hickory_proto::rr::TSigner;
use leasehold_proto::time::LocalTime;
use leasehold_proto::v1::{self, UpdateState};
use leasehold_store_core::machine::{Command, NAMES_AT_ONCE, NameJob};
use line::{Line, Problem};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use updates::{Verdict, carry_out};
use zone::Zone;

/// A node sends updates for this long after a quorum has confirmed that it leads. A new leader first waits as long.
const LEADS_FOR: Duration = Duration::from_secs(2);
const LOOK_EACH: Duration = Duration::from_millis(250);
/// The file of keys is read again after this time, so that keys change without a restart.
const KEYS_EACH: Duration = Duration::from_secs(5);
/// The most updates under way, in all zones.
const UNDER_WAY_MAX: usize = 64;

pub(super) struct Updater {
    node: RaftNode<Replica>,
    commands: mpsc::Sender<AdminCommand>,
    keys_file: Option<PathBuf>,
}

type Finished = (NameJob, Line, Result<Verdict, Problem>);

/// The work of one time of leading.
struct Term<'u> {
    updater: &'u Updater,
    leads_until: watch::Receiver<LocalTime>,
    keys: Option<(LocalTime, Result<Keys, String>)>,
    zones: BTreeMap<String, Zone>,
    under_way: FuturesUnordered<BoxFuture<'static, Finished>>,
    /// The addresses and names of jobs that are under way, or whose results are not committed yet.
    busy: (BTreeSet<u128>, BTreeSet<String>),
    results: Vec<(NameJob, Verdict)>,
}

impl Updater {
    pub(super) fn new(
        node: RaftNode<Replica>,
        commands: mpsc::Sender<AdminCommand>,
        keys_file: Option<PathBuf>,
    ) -> Self {
        Self { node, commands, keys_file }
    }

    /// Runs for as long as the node does.
    pub(super) async fn run(self, mut leading: watch::Receiver<bool>) {
        while leading.wait_for(|leads| *leads).await.is_ok() {
            let (confirmed, leads_until) = watch::channel(LocalTime::ZERO);
            let (zones, under_way, busy, results) = Default::default();
            let term = Term { updater: &self, leads_until, keys: None, zones, under_way, busy, results };
            tokio::select! {
                _ = leading.changed() => {}
                () = self.confirm(confirmed) => {}
                () = term.work() => {}
            }
        }
    }

    /// Has a quorum confirm that this node leads, for as long as there are zones.
    async fn confirm(&self, leads_until: watch::Sender<LocalTime>) {
        sleep(LEADS_FOR).await;
        loop {
            let asked_at = clock::now();
            let has_zones = {
                let machine = &lock(self.node.holder()).machine;
                machine.zones_waited_for().next().is_some()
                    || machine.network().is_some_and(|network| !network.to_wire().zones.is_empty())
            };
            if has_zones && matches!(timeout(LEADS_FOR, self.node.linearizable()).await, Ok(Ok(_))) {
                leads_until.send_replace(asked_at + LEADS_FOR);
            }
            sleep(LEADS_FOR / 4).await;
        }
    }

    /// Returns when the results are committed, or may be lost. Then their updates still wait, and are sent again.
    async fn commit(&self, results: Vec<(NameJob, Verdict)>) -> Vec<NameJob> {
        let result = |(job, verdict): &(NameJob, Verdict)| {
            let (state, problem) = match verdict {
                Verdict::Done => (UpdateState::Done, String::new()),
                Verdict::Taken => (UpdateState::Taken, String::new()),
                Verdict::Refused(why) => (UpdateState::Refused, why.clone()),
            };
            let v1::NameRow { address, version, removing, .. } = job.row.clone();
            v1::NameResult {
                address,
                version,
                removing,
                reverse: job.is_reverse,
                state: state.into(),
                problem,
            }
        };
        let (reply, outcome) = oneshot::channel();
        let command = Command::NameResults(results.iter().map(result).collect());
        if self.commands.send(AdminCommand { command, reply }).await.is_ok() {
            outcome.await.ok();
        }
        results.into_iter().map(|(job, _)| job).collect()
    }
}

impl Term<'_> {
    async fn work(mut self) {
        let names_wait = Arc::clone(&lock(self.updater.node.holder()).names_wait);
        let mut committing = std::pin::pin!(Fuse::terminated());
        let mut looks = interval(LOOK_EACH);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            self.begin_jobs();
            if committing.is_terminated() && !self.results.is_empty() {
                committing.set(self.updater.commit(std::mem::take(&mut self.results)).fuse());
            }
            tokio::select! {
                Some(finished) = self.under_way.next() => self.finish(finished),
                jobs = &mut committing => jobs.iter().for_each(|job| self.release(job)),
                () = names_wait.notified() => {}
                _ = looks.tick() => {}
            }
        }
    }

    fn release(&mut self, job: &NameJob) {
        self.busy.0.remove(&job.address);
        self.busy.1.remove(&job.row.fqdn);
    }

    fn begin_jobs(&mut self) {
        let now = clock::now();
        if now >= *self.leads_until.borrow() {
            return;
        }
        let mut jobs = Vec::new();
        {
            let machine = &lock(self.updater.node.holder()).machine;
            for name in machine.zones_waited_for() {
                let zone = self.zones.entry(name.to_owned()).or_default();
                for (address, row) in machine.names_waiting_for(name).take(NAMES_AT_ONCE) {
                    let is_full = self.under_way.len() + jobs.len() >= UNDER_WAY_MAX
                        || self.busy.0.len() >= NAMES_AT_ONCE / 2;
                    if is_full || zone.room(now) == 0 {
                        break;
                    }
                    if self.busy.0.contains(&address) || self.busy.1.contains(&row.fqdn) {
                        continue;
                    }
                    let Some(job) = machine.name_job(name, address) else { continue };
                    self.busy.0.insert(address);
                    self.busy.1.insert(row.fqdn.clone());
                    zone.under_way += 1;
                    jobs.push((
                        name.to_owned(),
                        machine.network().and_then(|network| network.zone_named(name)).cloned(),
                        job,
                    ));
                }
            }
        }
        jobs.into_iter()
            .for_each(|(name, configured, job)| self.begin(name, configured.unwrap_or_default(), job));
    }

    fn begin(&mut self, name: String, configured: v1::Zone, job: NameJob) {
        let signer = self.signer(&configured.key);
        let zone = self.zones.entry(name.clone()).or_default();
        let server = zone.server(&configured.servers).cloned().unwrap_or_default();
        let stream = zone.idle.pop().filter(|(to, _)| *to == server).map(|(_, stream)| stream);
        let mut line =
            Line { zone: name, server, signer: None, stream, leads_until: self.leads_until.clone() };
        self.under_way.push(Box::pin(async move {
            let outcome = match signer {
                _ if line.server.is_empty() => Ok(Verdict::Refused(
                    "the zone has been removed from the network configuration".to_owned(),
                )),
                Err(why) => Err(Problem::OfZone(why)),
                Ok(signer) => {
                    line.signer = signer;
                    carry_out(&job, &mut line).await
                }
            };
            (job, line, outcome)
        }));
    }

    fn signer(&mut self, key: &str) -> Result<Option<TSigner>, String> {
        if key.is_empty() {
            return Ok(None);
        }
        let file = self
            .updater
            .keys_file
            .as_ref()
            .ok_or("`[dns] keys` is not set on the leader: set it on all store nodes")?;
        let now = clock::now();
        self.keys.take_if(|(read_at, _)| *read_at + KEYS_EACH <= now);
        let (_, keys) =
            self.keys.get_or_insert_with(|| (now, Keys::read(file).map_err(|error| error.to_string())));
        let signer = keys.as_ref().map_err(Clone::clone)?.named(key);
        signer
            .cloned()
            .map(Some)
            .ok_or_else(|| format!("{} on the leader has no key `{key}`", file.display()))
    }

    fn finish(&mut self, (job, line, outcome): Finished) {
        let now = clock::now();
        let mut replica = lock(self.updater.node.holder());
        let zone = self.zones.entry(line.zone.clone()).or_default();
        zone.under_way -= 1;
        let subject = format!("zone {}", line.zone);
        let outcome = match outcome {
            Ok(verdict) => Ok(verdict),
            Err(Problem::Failure) if zone.gives_up(job.address) => {
                Ok(Verdict::Refused("the server repeatedly returned SERVFAIL".to_owned()))
            }
            Err(Problem::Failure) => Err(format!("{} returned SERVFAIL: check its log", line.server)),
            Err(Problem::OfZone(why)) => Err(why),
            Err(Problem::NotLeading) => return self.release(&job),
        };
        let verdict = match outcome {
            Ok(verdict) => verdict,
            Err(why) => {
                let configured = replica.machine.network().and_then(|network| network.zone_named(&line.zone));
                if zone.has_failed(configured.map_or(0, |zone| zone.servers.len()), now)
                    && replica.zone_problems.insert(line.zone, why.clone()).is_none()
                    && zone.may_tell("waits", now)
                {
                    replica.note_event(&subject, "updates wait", &why, true);
                }
                return self.release(&job);
            }
        };
        zone.answered();
        zone.idle.extend(line.stream.map(|stream| (line.server, stream)));
        if replica.zone_problems.remove(&line.zone).is_some() && zone.may_tell("goes on", now) {
            replica.note_event(&subject, "updates go on", "the DNS server is responding", false);
        }
        let trouble = match &verdict {
            Verdict::Done => None,
            Verdict::Taken => {
                Some(("a name is taken", "the name belongs to another client or was added manually"))
            }
            Verdict::Refused(why) => Some(("an update is refused", why.as_str())),
        };
        if let Some((what, why)) = trouble.filter(|(what, _)| zone.may_tell(what, now)) {
            let reason = format!(
                "{} for {}: {why}. See `leasehold admin names --unfinished`",
                job.row.fqdn,
                Ipv6Addr::from(job.address)
            );
            replica.note_event(&subject, what, &reason, verdict != Verdict::Taken);
        }
        self.results.push((job, verdict));
    }
}
