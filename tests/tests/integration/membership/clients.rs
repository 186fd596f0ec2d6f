//! Client load during membership changes.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;
use std::time::Duration;

use leasehold_load::client::Behaviour;
use leasehold_load::{Plan, Run};
use leasehold_tests::cluster::{LINK_ADDRESS, expect_clean};
use serde_json::Value;

use super::site::{Site, until};
use crate::site::TIMEOUT;

impl Site {
    /// Runs `action` while clients renew and new ones arrive. Checks that all were served and their leases recorded.
    pub(super) fn under_load(&mut self, what: &str, action: impl FnOnce(&mut Self)) {
        let rate: u32 =
            std::env::var("LEASEHOLD_MEMBERSHIP_RATE").map_or(100, |rate| rate.parse().unwrap());
        let plan = |clients, per_second: u32, seed| Plan {
            in_flight: None,
            rate_per_sec: Some(per_second.into()),
            duration: TIMEOUT * 10,
            grace: TIMEOUT,
            seed,
            ..Plan::relayed(self.servers.clone(), LINK_ADDRESS, clients)
        };
        let renewing = plan(rate, rate, 1);
        let arriving = plan(6000, 10, 2);
        let behaviour = Behaviour {
            renew_after: Some(Duration::from_secs(1)),
            ..renewing.behaviour
        };
        let runs = [
            Plan {
                behaviour,
                ..renewing
            },
            arriving,
        ]
        .map(|plan| Run::start(plan).unwrap());

        let wait_for_renewals = || {
            let goal = runs[0].snapshot().renewals_answered + u64::from(rate) / 2;
            until("renewals", || {
                (runs[0].snapshot().renewals_answered >= goal)
                    .then_some(())
                    .ok_or_else(String::new)
            });
        };
        wait_for_renewals();
        action(self);
        wait_for_renewals();

        for run in runs.iter() {
            run.finish_early();
        }
        let outcomes = runs.map(|run| run.join().unwrap());
        let report = &outcomes[0].report;
        println!(
            "{what}: {:.0} exchanges/s for {:.0} s, renewals lost {}, retransmissions {}, longest wait {} ms",
            report.exchanges_per_second,
            report.seconds,
            report.leases_lost + report.leases_expired + report.clients_unanswered,
            report.retransmissions.values().sum::<u64>(),
            report.longest_waits.renewal_ms
        );

        for outcome in outcomes.iter() {
            expect_clean(what, outcome);
        }
        until("all leases in the store", || {
            let leases = self.list(&["leases", "--state", "active"]);
            let address =
                |lease: &Value| lease["address"].as_str()?.split('/').next()?.parse().ok();
            let recorded: BTreeSet<Ipv6Addr> = leases.iter().filter_map(address).collect();
            let held = outcomes.iter().flat_map(|outcome| &outcome.held);
            match held
                .filter(|held| !recorded.contains(&Ipv6Addr::from_bits(held.prefix.bits())))
                .count()
            {
                0 => Ok(()),
                missing => Err(format!("{missing} are missing")),
            }
        });
    }
}
