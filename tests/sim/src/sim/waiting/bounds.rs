//! The longest waits that the manual allows after each kind of fault (docs/design/safety.md).
//!
//! The formulas are copied from the manual rather than shared with the cores, whose arithmetic they check.

use super::plans::FaultKind;
use super::{PROMPTLY, Waits};
use crate::sim::clock::{Nanos, secs};

/// The durations of a pool, whose preferred lifetime is the valid one.
#[derive(Debug, Clone, Copy)]
pub(super) struct PoolSettings {
    pub(super) valid: Nanos,
    pub(super) mclt: Nanos,
    pub(super) autonomy: Nanos,
}

/// What the bounds of a run depend on.
#[derive(Debug, Clone, Copy)]
pub(super) struct Settings {
    /// The pool whose addresses are observed.
    pub(super) scarce: PoolSettings,
    /// The pool whose clients are observed.
    pub(super) roomy: PoolSettings,
    pub(super) has_partner: bool,
    /// How long the fault itself lasts.
    pub(super) outage: Nanos,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Bounds {
    pub(super) waits: Waits,
    /// How many unused addresses may stay unusable after the outage.
    pub(super) closed: usize,
}

const ANY_NUMBER: usize = usize::MAX;

fn with_margin(duration: Nanos) -> Nanos {
    duration + secs(5 + 1) + duration / 1000
}

impl PoolSettings {
    /// R3: how far ahead the store acknowledges a lease, which is T1 plus a lifetime.
    fn acknowledged(self) -> Nanos {
        self.valid / 2 + self.valid
    }

    /// R4: the time until a session with this much autonomy left has fully expired for unused addresses.
    fn closed_for(self, autonomy: Nanos) -> Nanos {
        with_margin(autonomy + self.mclt)
    }

    /// R2: the same for a lease that has just ended.
    fn held_for(self, autonomy: Nanos) -> Nanos {
        self.closed_for(autonomy.max(self.acknowledged()))
    }

    /// R11.
    fn restore_wait(self) -> Nanos {
        with_margin(self.autonomy + self.acknowledged() + self.mclt)
    }
}

impl Settings {
    pub(super) fn bounds(&self, kind: FaultKind) -> Bounds {
        match kind {
            FaultKind::None | FaultKind::LeaderCrash => unnoticed(),
            FaultKind::CleanRestart => self.clean_restart(),
            FaultKind::ProcessCrash | FaultKind::Reboot => self.crash(),
            FaultKind::CrashWithoutJournal => self.crash_without_journal(),
            FaultKind::MachineLost => self.machine_lost(),
            FaultKind::PowerCut => self.power_cut(),
            FaultKind::Partition => self.partition(),
            FaultKind::StoreOutage => self.store_outage(),
            FaultKind::Handover => self.handover(),
            FaultKind::Restore => self.restore(self.roomy.restore_wait()),
            FaultKind::RestoreOfSlash64 => self.restore(0),
        }
    }

    /// R5: a partner takes over at once.
    fn unless_partner(&self, wait: Nanos) -> Nanos {
        if self.has_partner { 0 } else { wait }
    }

    fn clean_restart(&self) -> Bounds {
        let wait = self.unless_partner(self.outage);
        Bounds {
            waits: Waits {
                unused: wait,
                ended: 0,
                unserved: wait,
            },
            closed: 0,
        }
    }

    /// R12: addresses wait only until the next process starts. No range is in use when these runs have their fault.
    fn crash(&self) -> Bounds {
        let waits = Waits {
            unused: self.outage,
            ended: self.outage,
            unserved: self.unless_partner(self.outage),
        };
        Bounds { waits, closed: 0 }
    }

    /// R6: autonomy ends when the next process starts.
    fn crash_without_journal(&self) -> Bounds {
        let waits = Waits {
            unused: self.outage + self.scarce.closed_for(0),
            ended: self.scarce.held_for(self.outage),
            unserved: self.unless_partner(self.outage),
        };
        Bounds {
            waits,
            closed: ANY_NUMBER,
        }
    }

    /// R4: nothing proves that the process has ended.
    fn machine_lost(&self) -> Bounds {
        let waits = Waits {
            unused: self.scarce.closed_for(self.scarce.autonomy),
            ended: self.scarce.held_for(self.scarce.autonomy),
            unserved: self.unless_partner(self.outage),
        };
        Bounds {
            waits,
            closed: ANY_NUMBER,
        }
    }

    fn power_cut(&self) -> Bounds {
        let mut bounds = self.crash();
        bounds.waits.unserved = self.outage;
        bounds
    }

    /// R4: past its shortest autonomy, a session is treated as if its machine were lost.
    fn partition(&self) -> Bounds {
        let Bounds {
            mut waits,
            mut closed,
        } = self.store_outage();
        if self.has_partner {
            // R2: if both partners extended a lease, the later report undoes its Release.
            waits.ended = waits.ended.max(with_margin(self.scarce.valid));
            waits.unserved = 0;
        }
        if self.outage + PROMPTLY >= self.scarce.autonomy.min(self.roomy.autonomy) {
            let lost = self.machine_lost();
            waits.unused = waits.unused.max(lost.waits.unused);
            waits.ended = waits.ended.max(lost.waits.ended);
            closed = lost.closed;
        }
        Bounds { waits, closed }
    }

    /// R2 and R4: only the store frees and grants addresses, but clients are served until autonomy ends.
    fn store_outage(&self) -> Bounds {
        let unserved = self.outage.saturating_sub(self.roomy.autonomy);
        // R9: both partners may assign a lease, and the unused one is released at T1.
        let (unused, closed) = if self.has_partner {
            (self.outage + self.scarce.mclt / 2, ANY_NUMBER)
        } else {
            (self.outage, 0)
        };
        Bounds {
            waits: Waits {
                unused,
                ended: self.outage,
                unserved,
            },
            closed,
        }
    }

    /// R11: only the old leases are subject to the wait.
    fn handover(&self) -> Bounds {
        let mut bounds = self.store_outage();
        bounds.waits.ended += self.scarce.restore_wait();
        bounds
    }

    /// R11: each pool has its own wait.
    fn restore(&self, roomy_wait: Nanos) -> Bounds {
        let wait = self.outage + self.scarce.restore_wait();
        let unserved = self.outage + roomy_wait;
        // R9: both partners answer for a pool that was empty, and the unused lease is released at T1.
        let wait = wait
            + if self.has_partner {
                self.scarce.mclt / 2
            } else {
                0
            };
        Bounds {
            waits: Waits {
                unused: wait,
                ended: wait,
                unserved,
            },
            closed: ANY_NUMBER,
        }
    }
}

fn unnoticed() -> Bounds {
    Bounds {
        waits: Waits::default(),
        closed: 0,
    }
}
