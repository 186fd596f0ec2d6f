//! The life of a frontend's process: it starts, pauses, goes on and ends.

use super::{Sink, engine};
use crate::sim::clock::{Nanos, ms, secs};
use crate::sim::registered::Registered;
use crate::sim::world::{Event, World, note};
use leasehold_frontend::engine::Limits;
use leasehold_proto::time::LocalTime;
use rand::Rng;
use std::time::Duration;

impl World {
    /// Starts a process without any memory.
    pub(in crate::sim) fn front_start(&mut self, slot: usize) {
        let front = &mut self.fronts[slot];
        if front.up {
            return;
        }
        front.up = true;
        front.life += 1;
        let limits =
            Limits { updates_per_batch_max: self.plan.updates_per_batch_max, ..Limits::in_service() };
        front.engine = engine(&front.id, front.life, limits);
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
        front.relays.clear();
        front.health_at = LocalTime::ZERO;
        front.orders_read = 0;
        front.orders_read_before = 0;
        front.registered = Registered::default();
        self.forget_all_claims(slot);
        note!(self, "frontend {slot} starts");
        self.dial_later(slot);
    }

    /// A process ends, by a crash or by itself: its memory is lost.
    pub(in crate::sim) fn front_die(&mut self, slot: usize) {
        let front = &mut self.fronts[slot];
        if !front.up {
            return;
        }
        front.up = false;
        front.life += 1;
        front.connection = None;
        self.count_engine(slot);
        let notice = self.rng.random_range(ms(1)..secs(3));
        self.break_connections_of_front(slot, notice);
        note!(self, "frontend {slot} is gone");
    }

    /// Ends a process at its planned time.
    pub(in crate::sim) fn front_exit(&mut self, slot: usize, life: u64) {
        if self.fronts[slot].life == life && self.fronts[slot].up {
            self.front_die(slot);
        }
        self.ensure_runs(slot);
    }

    /// Makes sure that one process of a frontend runs, or will start.
    fn ensure_runs(&mut self, slot: usize) {
        if !self.fronts[slot].up && !self.fronts[slot ^ 1].up {
            let delay = self.rng.random_range(ms(100)..secs(5));
            self.after(delay, Event::FrontStart { slot });
        }
    }

    /// Pauses a process for a while; with `stops_clock`, its whole machine with its clock.
    pub(in crate::sim) fn front_pause(&mut self, slot: usize, span: Nanos, stops_clock: bool) {
        let front = &mut self.fronts[slot];
        if !front.up || front.paused {
            return;
        }
        front.paused = true;
        front.paused_until = self.now.saturating_add(span);
        front.clock_stopped_at = stops_clock.then_some(self.now);
        let life = front.life;
        note!(self, "frontend {slot} is paused{}", if stops_clock { ", clock and all" } else { "" });
        self.after(span, Event::FrontResume { slot, life });
    }

    /// Ends the pause of a process.
    pub(in crate::sim) fn front_resume(&mut self, slot: usize, life: u64) {
        let now = self.now;
        let front = &mut self.fronts[slot];
        if front.life != life {
            return;
        }
        front.paused = false;
        if let Some(since) = front.clock_stopped_at.take() {
            front.clock.stood_still(since, now);
            let local = front.clock.local(now);
            // The shell first notices that its clocks have moved apart by more than a second.
            if now - since > secs(1) {
                front.engine.clock_jumped(local);
            } else {
                front.behind += Duration::from_nanos(now - since);
            }
        }
        note!(self, "frontend {slot} goes on");
        self.send_replies(slot);
        self.front_rounds(slot);
    }
}
