//! Creates a new site's cluster at the first admin command, if the nodes were started too late to do so themselves.
//!
//! An empty store node cannot tell a first start from a lost disk. `leasehold init` therefore leaves a marker file
//! beside the admin profile. It is removed before the cluster is created, so it never creates a second one.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use jiff::{SignedDuration, Timestamp};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::{output, progress, runtime};
use leasehold_proto::v1;
use leasehold_proto_grpc::services::recovery_client::RecoveryClient;

use super::access::StoreAccess;
use super::error::AdminError;

/// How long to wait for nodes that are still starting.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the nodes may take to restart and elect a leader.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const LIFETIME: SignedDuration = SignedDuration::from_hours(14 * 24);
const VALID_UNTIL: &str = "Valid until ";
const NOT_FORMED: &str =
    "the cluster has not formed yet; check that the store nodes can reach each other";

/// The marker file of an admin profile. It need not exist.
#[derive(Debug)]
pub struct FirstStart(PathBuf);

impl FirstStart {
    #[must_use]
    pub fn of(profile: &Path) -> Self {
        Self(profile.with_extension("first-start"))
    }

    pub fn create(&self) -> io::Result<()> {
        let text = "The first admin command removes this file, and bootstraps the cluster if necessary.\n\
                    Do not keep a copy: it could create an empty cluster after data loss.";
        fs::write(
            &self.0,
            format!("{text}\n{VALID_UNTIL}{:.0}\n", Timestamp::now() + LIFETIME),
        )
    }

    /// Whether the file exists and has not expired. It has a time limit because it stays behind if the site is only
    /// ever used through copies of its profile. A file without a time has no limit.
    fn is_valid(&self) -> bool {
        let Ok(text) = fs::read_to_string(&self.0) else {
            return self.0.exists();
        };

        let until = text.lines().find_map(|line| line.strip_prefix(VALID_UNTIL));
        until.is_none_or(|time| {
            time.parse::<Timestamp>()
                .is_ok_and(|until| Timestamp::now() < until)
        })
    }

    /// Durably removes the file. Returns whether it existed.
    pub fn remove(&self) -> Result<bool, Failure> {
        if !self.0.exists() {
            return Ok(false);
        }

        match fs::remove_file(&self.0)
            .and_then(|()| File::open(self.0.with_file_name("."))?.sync_all())
        {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(Failure::other(format!(
                "cannot remove {}: {error}; the first command with this profile needs write access to its \
                 directory",
                self.0.display()
            ))),
        }
    }

    /// Bootstraps the cluster if the file is valid and the site is unused. Must be called outside a tokio runtime.
    pub fn run(&self, access: &StoreAccess) -> Result<(), Failure> {
        if !self.is_valid() {
            let _ = self.remove();
            return Ok(());
        }

        let node =
            |address: &String| StoreAccess::new(vec![address.clone()], access.security().clone());
        let nodes: Vec<StoreAccess> = access.addresses().iter().map(node).collect();

        let bootstrap = progress::with_spinner("bootstrapping the cluster", self.bootstrap(&nodes));
        if runtime()?.block_on(bootstrap)? {
            output::eprint(
                "Bootstrapped a new cluster. If this site has served clients before, do not apply a network: run `leasehold recover`.",
            );
        }
        Ok(())
    }

    /// Returns whether this call created the cluster.
    async fn bootstrap(&self, nodes: &[StoreAccess]) -> Result<bool, Failure> {
        let is_settled =
            |all: &[v1::InspectAnswer]| all.len() == nodes.len() || all.iter().any(is_in_use);
        let problem = "cannot bootstrap the cluster until all store nodes are running";
        let found = inspect_until(nodes, is_settled, START_TIMEOUT, problem).await?;

        // The site is not new, or the nodes will create the cluster themselves.
        if found.iter().any(is_in_use) || found.iter().all(|node| node.first_start) {
            // The nodes do not need the file, so its directory may be read-only.
            let _ = self.remove();
            let is_formed = |all: &[v1::InspectAnswer]| !all.iter().all(is_forming);
            inspect_until(nodes, is_formed, BOOTSTRAP_TIMEOUT, NOT_FORMED).await?;
            return Ok(false);
        }

        // Only the command that removes the file may create a cluster, so that there is never a
        // second one.
        if !self.remove()? {
            return Ok(false);
        }

        let members = found.iter().map(|n| v1::PlanMember {
            name: n.name.clone(),
            address: n.address.clone(),
        });
        let cluster_id = getrandom::u64().map_err(Failure::other)?.max(1);
        let plan = v1::RecoveryPlan {
            cluster_id,
            incarnation: 1,
            members: members.collect(),
            restore: None,
        };

        for (node, found) in nodes.iter().zip(&found) {
            let request = v1::StartPlanRequest {
                plan: Some(plan.clone()),
                inspected: found.state,
                replace_running: false,
                revoke_tokens: false,
            };
            let started = node
                .call_on(async |to| RecoveryClient::new(to).start_plan(request.clone()).await)
                .await;
            started.map_err(|error| {
                Failure::other(format!(
                    "{error}\nTo finish bootstrapping, run `leasehold recover --new-cluster`."
                ))
            })?;
        }

        let is_ready = |all: &[v1::InspectAnswer]| {
            let mut joined = all
                .iter()
                .filter_map(|n| n.state)
                .filter(|state| state.cluster_id == cluster_id);
            joined.clone().count() == nodes.len() && joined.any(|state| state.is_leader)
        };
        inspect_until(nodes, is_ready, BOOTSTRAP_TIMEOUT, NOT_FORMED).await?;
        Ok(true)
    }
}

/// Whether the site has or had a cluster, or is getting one in another way.
fn is_in_use(node: &v1::InspectAnswer) -> bool {
    let mut hellos = node.hellos.iter().filter_map(|seen| seen.hello.as_ref());
    let has_served = hellos.any(|hello| hello.previous.is_some() || hello.resume_epoch != 0);
    has_served
        || node.had_cluster
        || !node.members.is_empty()
        || node.plan.is_some()
        || node.bootstraps
}

fn is_forming(node: &v1::InspectAnswer) -> bool {
    node.first_start && node.state.is_none_or(|state| state.cluster_id == 0)
}

/// Polls the nodes until the responses of the reachable ones satisfy `is_done`.
async fn inspect_until(
    nodes: &[StoreAccess],
    is_done: impl Fn(&[v1::InspectAnswer]) -> bool,
    timeout: Duration,
    problem: &str,
) -> Result<Vec<v1::InspectAnswer>, Failure> {
    let started = Instant::now();
    loop {
        let mut found = Vec::new();
        let mut lines = vec![problem.to_owned()];
        for node in nodes {
            match node
                .call_on(async |to| RecoveryClient::new(to).inspect(v1::InspectRequest {}).await)
                .await
            {
                Ok(response) => found.push(response),
                Err(
                    AdminError::Unreachable { tried, .. } | AdminError::Unavailable { tried, .. },
                ) => {
                    lines.extend(tried.iter().map(ToString::to_string));
                }
                Err(error) => return Err(error.into()),
            }
        }

        if is_done(&found) {
            return Ok(found);
        }
        if started.elapsed() > timeout {
            return Err(Failure::new(ExitKind::Unreachable, lines.join("\n")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
