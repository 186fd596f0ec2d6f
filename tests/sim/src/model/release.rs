//! R12: a Release need not wait under R2 for a session that was dead before the client sent it.
//!
//! The margin in this rule covers the Release's time in the network, so these Releases can be delayed. A delayed
//! Release is lost if its recipient learns of a newer promise first, because the manual assumes that an old Release
//! does not end a newer lease.

use super::config::{Config, Sabotage};
use super::state::{Event, Process, Tick, Update, World};
use super::store::{Rules, number};

impl Process {
    /// Notes that the process has read the proof of a session's death.
    pub(super) fn on_death(&mut self, config: &Config, now: Tick, dead: u8) {
        let margin = if config.has(Sabotage::SkippedWithoutMargin) {
            0
        } else {
            config.packet_delay
        };
        self.skips_from[usize::from(dead)] = Some(now + margin);
    }

    /// A bit mask of the sessions that a Release received now may skip.
    pub(super) fn skips(&self, now: Tick) -> u8 {
        let mut mask = 0;
        for (s, from) in self.skips_from.iter().enumerate() {
            if from.is_some_and(|from| from <= now) {
                mask |= 1 << s;
            }
        }
        mask
    }
}

impl World {
    /// Publishes the proof that a session is dead, and ignores its batches from now on. A delayed renewal of a lease
    /// that has since been freed would otherwise be refused, and reported as a conflict (R8).
    pub(super) fn publish_death(&mut self, rules: Rules<'_>, s: usize) {
        self.emit(self.readers(), Event::Death { session: number(s) });
        if !rules.has(Sabotage::DeadSessionAccepted) {
            self.sessions[s].sent.clear();
            self.sessions[s].journal = None;
        }
    }

    /// A bit mask of the sessions that the store does not wait for after a Release.
    pub(super) fn skipped_by(&self, rules: Rules<'_>, release: &Update) -> u8 {
        let mut mask = release.skips;
        if rules.has(Sabotage::UnseenDeathSkipped) {
            for (s, session) in self.sessions.iter().enumerate() {
                mask |= u8::from(session.autonomy_ended_at.is_some()) << s;
            }
        }
        mask
    }

    /// A client stops using its lease and sends a Release, which arrives within the packet delay or is lost.
    pub(super) fn post_release(&mut self, config: &Config, s: usize, address: usize) -> Option<()> {
        let record = self.sessions[s].process.as_mut()?.records[address].as_mut()?;
        record.release_due = Some(self.now + config.packet_delay);
        self.held_until[usize::from(record.client)][address] = 0;
        Some(())
    }
}
