//! Lists and removes lease hooks, and warns about their problems.

use std::time::Duration;

use leasehold_model::network::auto::configured_name;
use leasehold_proto::time::format_millis;
use leasehold_proto::v1::{self, Warning, WarningCode};
use leasehold_store_core::machine::{Command, Hook, Outcome};
use tonic::Status;

use super::{AdminService, errors};
use crate::replica::Replica;

/// Long enough for a receiver to restart without a warning.
const LAG_MAX_SECS: u64 = 300;
/// Matches the alert `LeaseholdHookEventsDropped`.
const DROPS_SHOWN_FOR: Duration = Duration::from_secs(3600);

impl Replica {
    pub(super) fn hook_infos(&self) -> Vec<v1::HookInfo> {
        self.machine
            .hooks()
            .iter()
            .map(|(id, hook)| self.hook_info(id, hook))
            .collect()
    }

    fn hook_info(&self, id: u64, hook: &Hook) -> v1::HookInfo {
        let v1::HookSettings {
            name,
            events,
            links,
            pools,
            queue_limit_bytes,
            ..
        } = hook.settings.clone();
        let Hook {
            pending,
            delivered,
            dropped,
            queue_bytes,
            ..
        } = *hook;

        let oldest = self.machine.hooks().events_from(id, 0).next();
        let problem = match self.node_file.hook(&name) {
            _ if !self.manager.is_leading() => None,
            None => Some("the hook is not in the leader's file".to_owned()),
            Some(own) if pending > 0 => own.problem.lock().clone(),
            Some(_) => None,
        };

        v1::HookInfo {
            lag_secs: oldest.map_or(0, |event| {
                self.time().as_millis().saturating_sub(event.row.at_ms) / 1000
            }),
            problem: problem.unwrap_or_default(),
            name,
            events,
            links,
            pools,
            pending,
            delivered,
            dropped,
            queue_bytes,
            queue_limit_bytes,
        }
    }

    pub(super) fn hook_warnings(&self) -> Vec<Warning> {
        let mut warnings = Vec::new();
        for (id, hook) in self.machine.hooks().iter() {
            let v1::HookInfo {
                name,
                links,
                pools,
                pending,
                lag_secs,
                dropped,
                problem,
                ..
            } = self.hook_info(id, hook);
            let mut warn = |code, text: String| {
                warnings.push(Warning::new(code, format!("hook {name} {text}")))
            };

            if lag_secs > LAG_MAX_SECS {
                let why = if problem.is_empty() {
                    "the receiver is not keeping up"
                } else {
                    &problem
                };
                let lag = format_millis(lag_secs * 1000);
                warn(
                    WarningCode::HookLagging,
                    format!("is {lag} behind ({pending} pending): {why}"),
                );
            }
            if dropped > 0 && self.time() < hook.dropped_at + DROPS_SHOWN_FOR {
                let text = format!("has dropped events in the last hour ({dropped} in total)");
                warn(WarningCode::HookEventsDropped, text);
            }

            let Some(network) = self.machine.network() else {
                continue;
            };
            for link in links
                .iter()
                .filter(|name| network.links.iter().all(|link| link.name != **name))
            {
                warn(
                    WarningCode::HookMisconfigured,
                    format!("selects link {link}, which does not exist"),
                );
            }
            for pool in pools.iter().filter(|name| {
                network
                    .pools
                    .iter()
                    .all(|pool| configured_name(&pool.name) != *name)
            }) {
                warn(
                    WarningCode::HookMisconfigured,
                    format!("selects pool {pool}, which does not exist"),
                );
            }
        }
        warnings
    }
}

impl AdminService {
    pub(super) async fn handle_remove_hook(
        &self,
        name: &str,
        by: &str,
    ) -> Result<v1::RemoveHookAnswer, Status> {
        self.prepare_write().await?;

        if self.replica.lock().node_file.hook(name).is_some() {
            return Err(Status::failed_precondition(format!(
                "hook {name} is still configured on {}: delete it from every store node's file and run \
                 `systemctl reload leasehold-store` first",
                self.name
            )));
        }

        let unknown =
            || Status::not_found("there is no hook with that name: see `leasehold hooks`");
        self.replica
            .lock()
            .machine
            .hooks()
            .named(name)
            .ok_or_else(unknown)?;

        let discarded = match self.propose(Command::RemoveHook(name.to_owned())).await? {
            Outcome::HookRemoved(discarded) => discarded.ok_or_else(unknown)?,
            other => return Err(errors::unexpected(&other)),
        };

        let reason = format!("{by}; pending events discarded: {discarded}");
        self.replica
            .lock()
            .record_event(&format!("hook {name}"), "removed", &reason, false);
        Ok(v1::RemoveHookAnswer { discarded })
    }
}
