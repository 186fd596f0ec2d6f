//! The demo's verdict, from what clients were promised and what the store has at the end.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;

use crate::run::{FinalLease, Outcome};

#[derive(Debug, Default)]
pub(super) struct Verdict {
    leases_assigned: u64,
    renewals_answered: u64,
    longest_new_lease: Duration,
    longest_renewal: Duration,
    unanswered_at_end: u64,
    committed: usize,
    committed_lost: Vec<String>,
    promised_not_in_store: Vec<String>,
    assigned_twice: u64,
    invalid_responses: u64,
    expired_or_withdrawn: u64,
    elapsed: Duration,
}

/// The store's leases: the client DUID for each address or prefix.
pub(super) type Committed = BTreeMap<Prefix, Vec<u8>>;

/// The active leases in a listing.
pub(super) fn active(listing: &[v1::LeaseInfo]) -> Committed {
    listing
        .iter()
        .filter_map(|info| Lease::try_from(info.lease.as_ref()?).ok())
        .filter(|lease| lease.state == LeaseState::Active)
        .map(|lease| (lease.prefix, lease.binding.duid.as_bytes().to_vec()))
        .collect()
}

impl Verdict {
    /// Compares what the clients hold with the leases that were committed before the failures, and with the store at
    /// the end. No client released anything, so each committed lease must still belong to the same client. The
    /// exception is a lease that its client never used: when a frontend dies, its partner may answer a message again,
    /// and the client keeps the first answer.
    pub(super) fn evaluate(
        runs: &[Outcome],
        before: &Committed,
        after: &Committed,
        elapsed: Duration,
    ) -> Self {
        let mut verdict = Self {
            committed: before.len(),
            elapsed,
            ..Self::default()
        };
        for (prefix, duid) in before {
            let held = runs.iter().flat_map(|run| &run.held);
            if after.get(prefix) != Some(duid) && !uses_another(held, *prefix, duid) {
                verdict.committed_lost.push(prefix.to_string());
            }
        }

        let mut owners: BTreeMap<Prefix, &FinalLease> = BTreeMap::new();
        for run in runs {
            let report = &run.report;
            let waits = &report.longest_waits;
            verdict.leases_assigned += report.leases_given;
            verdict.renewals_answered += report.renewals_answered;
            let ms = |a: u64, b: u64| Duration::from_millis(a.max(b));
            verdict.longest_new_lease = verdict
                .longest_new_lease
                .max(ms(waits.new_lease_ms, waits.unanswered_new_lease_ms));
            verdict.longest_renewal = verdict
                .longest_renewal
                .max(ms(waits.renewal_ms, waits.unanswered_renewal_ms));
            verdict.unanswered_at_end += report.clients_unanswered;
            verdict.assigned_twice += report.double_promises;
            verdict.invalid_responses += report.wrong_answers.values().sum::<u64>();
            verdict.expired_or_withdrawn += report.leases_expired + report.leases_lost;

            for held in &run.held {
                // Each run finds double promises among its own clients. This finds those between the two runs.
                if owners
                    .insert(held.prefix, held)
                    .is_some_and(|other| other.duid != held.duid)
                {
                    verdict.assigned_twice += 1;
                }
                if after.get(&held.prefix) != Some(&held.duid) {
                    verdict
                        .promised_not_in_store
                        .push(describe_missing(held, after));
                }
            }
        }
        verdict
    }

    pub(super) fn is_clean(&self) -> bool {
        self.leases_assigned > 0
            && self.renewals_answered > 0
            && self.unanswered_at_end == 0
            && self.committed_lost.is_empty()
            && self.promised_not_in_store.is_empty()
            && self.assigned_twice == 0
            && self.invalid_responses == 0
            && self.expired_or_withdrawn == 0
    }
}

/// Describes a client's lease that the store lacks, and what the store has instead.
fn describe_missing(held: &FinalLease, store: &Committed) -> String {
    let instead: Vec<String> = store
        .iter()
        .filter(|(_, duid)| **duid == held.duid)
        .map(|(prefix, _)| prefix.to_string())
        .collect();
    let has = if instead.is_empty() {
        "nothing".to_owned()
    } else {
        instead.join(", ")
    };

    let duid: String = held.duid.iter().map(|byte| format!("{byte:02x}")).collect();
    format!(
        "{} held by client {duid} (the store has {has} for this client)",
        held.prefix
    )
}

/// Whether the client holds other addresses (or prefixes), and not this one.
fn uses_another<'h>(
    held: impl Iterator<Item = &'h FinalLease>,
    lease: Prefix,
    duid: &[u8],
) -> bool {
    let mut theirs = held
        .filter(|held| held.duid == duid && held.prefix.is_address() == lease.is_address())
        .map(|held| held.prefix)
        .peekable();
    theirs.peek().is_some() && theirs.all(|prefix| prefix != lease)
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = |d: Duration| format!("{} ms", d.as_millis());
        let rows = [
            ("clients assigned a lease", self.leases_assigned.to_string()),
            ("successful renewals", self.renewals_answered.to_string()),
            ("longest wait for a new lease", ms(self.longest_new_lease)),
            ("longest wait for a renewal", ms(self.longest_renewal)),
            (
                "clients still waiting at the end",
                self.unanswered_at_end.to_string(),
            ),
            (
                "leases committed before the failures",
                self.committed.to_string(),
            ),
            (
                "committed leases lost",
                self.committed_lost.len().to_string(),
            ),
            (
                "client leases missing from the store",
                self.promised_not_in_store.len().to_string(),
            ),
            (
                "addresses or prefixes assigned twice",
                self.assigned_twice.to_string(),
            ),
            (
                "leases expired or withdrawn",
                self.expired_or_withdrawn.to_string(),
            ),
            ("invalid responses", self.invalid_responses.to_string()),
            ("total time", format!("{:.1} s", self.elapsed.as_secs_f64())),
        ];

        writeln!(
            f,
            "Result: {}",
            if self.is_clean() { "PASSED" } else { "FAILED" }
        )?;
        for (label, value) in rows {
            writeln!(f, "  {label:<44}{value:>10}")?;
        }

        for (how, prefixes) in [
            ("lost", &self.committed_lost),
            ("missing from the store", &self.promised_not_in_store),
        ] {
            for prefix in prefixes.iter().take(10) {
                writeln!(f, "  {how}: {prefix}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_frontend_core::codec::ia::IaKind;

    fn committed(entries: &[(u128, u8)]) -> Committed {
        entries
            .iter()
            .map(|(bits, client)| (Prefix::address(*bits), vec![*client]))
            .collect()
    }

    #[test]
    fn missing_or_reassigned_committed_lease_is_lost() {
        let before = committed(&[(1, 1), (2, 2), (3, 3)]);
        let after = committed(&[(1, 1), (2, 9)]);
        let verdict = Verdict::evaluate(&[], &before, &after, Duration::ZERO);
        assert_eq!(verdict.committed_lost.len(), 2);
        assert!(!verdict.is_clean());
    }

    #[test]
    fn lease_unused_by_its_client_is_not_lost() {
        let held = |bits, duid: u8| FinalLease {
            duid: vec![duid],
            kind: IaKind::Na,
            iaid: 1,
            prefix: Prefix::address(bits),
        };
        let all = [held(1, 1), held(2, 2)];
        assert!(uses_another(all.iter(), Prefix::address(3), &[1]));
        assert!(
            !uses_another(all.iter(), Prefix::address(1), &[1]),
            "it holds just this one"
        );
        assert!(
            !uses_another(all.iter(), Prefix::address(3), &[9]),
            "it holds nothing"
        );
    }

    #[test]
    fn a_demo_in_which_nothing_was_leased_is_not_clean() {
        let verdict = Verdict::evaluate(&[], &committed(&[]), &committed(&[]), Duration::ZERO);
        assert!(!verdict.is_clean());
    }
}
