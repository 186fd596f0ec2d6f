//! Runs the witness's protocol on two machines, and interleaves them at every request.
//!
//! Raft is reduced to what a takeover depends on. Each log entry assigns the next address, so a fork or a lost entry
//! assigns one twice. There are no timeouts: a node claims at any moment, even while its partner is healthy.

mod node;
mod site;

use std::cell::RefCell;
use std::rc::Rc;
use std::task::{Context, Waker};

use leasehold_proto::sabotage::{self, Mechanism};

use site::Site;

const STEPS: usize = 6000;

/// What happened in a run without a violation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub takeovers: u64,
    pub reverted_machines: u64,
    pub reverted_witnesses: u64,
}

/// Runs one seed with the `off` safeguards disabled.
///
/// # Errors
/// Describes the violation, and the events that led to it.
pub fn run(seed: u64, off: &[Mechanism]) -> Result<Counts, String> {
    sabotage::switch_off(off);
    let site = Rc::new(RefCell::new(Site::new(seed)));
    let mut processes = [None, None];
    let mut context = Context::from_waker(Waker::noop());

    let result = (0..STEPS).try_for_each(|_| {
        let at = site.borrow_mut().step()?;
        let boot = site.borrow().machines[at].boot;
        if processes[at].as_ref().map(|(started, _)| *started) != boot {
            processes[at] = boot.map(|boot| (boot, Box::pin(node::run(Rc::clone(&site), at))));
        }
        if let Some((_, process)) = &mut processes[at] {
            let _ = process.as_mut().poll(&mut context);
        }
        Ok(())
    });

    sabotage::switch_off(&[]);
    result.map(|()| site.borrow().counts)
}
