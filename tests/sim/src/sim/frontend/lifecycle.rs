//! Starts, pauses, resumes and terminates frontend processes.

use super::{Sink, engine};
use crate::disk::Disk;
use crate::sim::clock::{Nanos, ms, secs};
use crate::sim::registration_checks::KnownRegistrations;
use crate::sim::store::Position;
use crate::sim::world::{Event, World, trace};
use leasehold_frontend_core::engine::Limits;
use leasehold_proto::time::LocalTime;
use rand::RngExt;
use std::time::Duration;

impl World {
    /// Starts a process with empty state.
    pub(in crate::sim) fn front_start(&mut self, slot: usize) {
        let front = &mut self.fronts[slot];
        if front.up {
            return;
        }
        front.up = true;
        front.generation += 1;
        let limits = Limits {
            updates_per_batch_max: self.plan.updates_per_batch_max,
            ..Limits::production()
        };
        front.engine = engine(&front.id, front.generation, limits);
        if self.plan.journals {
            let machine = u8::try_from(slot).expect("a run has a handful of frontends");
            front
                .disk
                .get_or_insert_with(|| Disk::new(machine))
                .open(&mut front.engine);
        }
        front.paused = false;
        front.clock_stopped_at = None;
        front.stopping = false;
        front.exiting = false;
        front.dialling = false;
        front.connection = None;
        front.wake_at = Nanos::MAX;
        front.inbox.clear();
        front.sink = Sink::default();
        front.batches.clear();
        front.answered = Position::default();
        front.relays.clear();
        front.health_at = LocalTime::ZERO;
        front.requests_read = 0;
        front.requests_read_before = 0;
        front.registered = KnownRegistrations::default();
        self.reset_claims(slot);
        trace!(self, "frontend {slot} starts");
        self.dial_later(slot);
    }

    /// Terminates a process after a crash or clean exit, discarding its state.
    pub(in crate::sim) fn front_die(&mut self, slot: usize) {
        let front = &mut self.fronts[slot];
        if !front.up {
            return;
        }
        front.up = false;
        front.generation += 1;
        front.connection = None;
        self.count_engine(slot);
        let detection_delay = self.rng.random_range(ms(1)..secs(3));
        self.break_connections_of_front(slot, detection_delay);
        trace!(self, "frontend {slot} has exited");
    }

    /// Handles a scheduled exit.
    pub(in crate::sim) fn front_exit(&mut self, slot: usize, generation: u64) {
        if self.fronts[slot].generation == generation && self.fronts[slot].up {
            self.front_die(slot);
        }
        self.ensure_running(slot);
    }

    /// Makes sure that one process of a frontend runs, or will start.
    fn ensure_running(&mut self, slot: usize) {
        if !self.fronts[slot].up && !self.fronts[slot ^ 1].up {
            let delay = self.rng.random_range(ms(100)..secs(5));
            self.after(delay, Event::FrontStart { slot });
        }
    }

    /// Pauses a process. With `stops_clock`, pauses the whole machine, including its clock.
    pub(in crate::sim) fn front_pause(&mut self, slot: usize, duration: Nanos, stops_clock: bool) {
        let front = &mut self.fronts[slot];
        if !front.up || front.paused {
            return;
        }
        front.paused = true;
        front.paused_until = self.now.saturating_add(duration);
        front.clock_stopped_at = stops_clock.then_some(self.now);
        let generation = front.generation;
        trace!(
            self,
            "frontend {slot} is paused{}",
            if stops_clock {
                ", including its clock"
            } else {
                ""
            }
        );
        self.after(duration, Event::FrontResume { slot, generation });
    }

    pub(in crate::sim) fn front_resume(&mut self, slot: usize, generation: u64) {
        let now = self.now;
        let front = &mut self.fronts[slot];
        if front.generation != generation {
            return;
        }
        front.paused = false;
        if let Some(since) = front.clock_stopped_at.take() {
            front.clock.freeze(since, now);
            let local = front.clock.local(now);
            // The shell detects the pause only if its clocks have diverged by more than a second.
            if now - since > secs(1) {
                front
                    .engine
                    .clock_jumped(local, Duration::from_nanos(now - since));
            } else {
                front.clock_lag += Duration::from_nanos(now - since);
            }
        }
        trace!(self, "frontend {slot} resumes");
        self.send_replies(slot);
        self.front_rounds(slot);
    }
}
