//! Either machine comes back from an image of any earlier moment, also after it was replaced.
//!
//! The other machine keeps running, so the pair must recover without a restore. The operator follows every advice to take
//! over, on both machines. Prefixes are assigned in order, so a range that is granted twice causes duplicates.

use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use leasehold_tests::netns::{Lab, Side, in_lab, wait_until};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::TIMEOUT;
use super::clients::Clients;
use super::machine::Machine;
use super::servers::{self, Failover, LOCK_ON_DISK, Server, is_healthy_pair, start_service};
use crate::timing::nemesis::run_seeds;

const ROUNDS_PER_TRIAL: u64 = 6;
const ROUTERS_PER_VISIT: u8 = 5;
/// A newer image of a frontend's disk cannot be distinguished from a power cut.
const IMAGE_AGE: Duration = Duration::from_secs(11);
/// A reverted node needs this long to elect itself. A correct one does not, so there is no condition to wait for.
const TIME_TO_GO_WRONG: Duration = Duration::from_secs(8);
const HEAL_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The other machine takes over, and an image of it is saved meanwhile.
    PowerCut,
    Replacement,
    Revert,
}

struct Trial<'lab> {
    machines: [Machine<'lab>; 2],
    /// Each machine's images, oldest first.
    images: [Vec<PathBuf>; 2],
    failover: Failover,
    clients: Clients,
    next_router: u8,
    rng: SmallRng,
}

impl<'lab> Trial<'lab> {
    fn start(lab: &'lab Lab, seed: u64) -> Result<Self> {
        let failover = [Failover::Automatic, Failover::Operator][usize::from(seed % 2 == 1)];
        let mut trial = Self {
            machines: [Machine::new(lab, Side::A)?, Machine::new(lab, Side::B)?],
            images: Default::default(),
            failover,
            clients: Clients::new(lab)?,
            next_router: 100,
            rng: SmallRng::seed_from_u64(seed),
        };

        servers::start_first_machine(&mut trial.machines[0], failover, "in-order")?;
        trial.save_image(0, "alone")?;

        let [first, second] = &mut trial.machines;
        servers::add_second_machine(first, second, failover)?;
        trial.save_image(1, "joined")?;
        Ok(trial)
    }

    fn save_image(&mut self, at: usize, when: &str) -> Result<()> {
        let machine = &mut self.machines[at];
        let image = machine.lab.dir().join(format!("image-{at}-{when}"));
        machine.save_image(&image)?;
        self.images[at].push(image);
        Ok(())
    }

    fn round(&mut self, round: u64) -> Result<()> {
        sleep(IMAGE_AGE);
        let at = self.rng.random_range(0..2);
        let fault = [
            Fault::PowerCut,
            Fault::Replacement,
            Fault::Revert,
            Fault::Revert,
        ][self.rng.random_range(0..4)];
        println!("round {round}: {fault:?} of machine {at}");

        self.machines[at].power_off()?;
        match fault {
            Fault::PowerCut => {
                self.take_over_from(at)?;
                self.save_image(1 - at, &format!("takeover-{round}"))?;
                self.machines[at].power_cycle()?;
                self.boot(at)?;
            }
            Fault::Replacement => self.replace(at)?,
            Fault::Revert => self.revert(at)?,
        }

        self.heal(at)?;
        self.visit()?;
        self.save_image(at, &format!("healthy-{round}"))
    }

    fn boot(&mut self, at: usize) -> Result<()> {
        let machine = &mut self.machines[at];
        machine.lab.heal(machine.node())?;
        start_service(machine, "store")?;
        start_service(machine, "frontend")
    }

    fn revert(&mut self, at: usize) -> Result<()> {
        if self.rng.random_bool(0.5) {
            self.take_over_from(at)?;
        }

        let image = &self.images[at][self.rng.random_range(0..self.images[at].len())];
        println!("  to {}", image.display());
        self.machines[at].load_image(Some(image))?;
        self.boot(at)?;

        sleep(TIME_TO_GO_WRONG);
        self.follow_advice(at)?;
        self.visit()
    }

    /// Asks a machine to take over if its `status` suggests that. It may refuse.
    fn follow_advice(&self, at: usize) -> Result<()> {
        let [other, _] = self.machines[1 - at].names();
        let output = self.machines[at].run(&format!(
            "$0 status -c admin.toml 2>&1 | grep -e '--lost {other}' && $0 recover --lost {other} --yes -c admin.toml 2>&1 || true"
        ))?;
        ensure!(!output.contains("Plan: restore"), "{output}");
        Ok(())
    }

    fn take_over_from(&self, lost: usize) -> Result<()> {
        let survivor = &self.machines[1 - lost];
        wait_until("a takeover", TIMEOUT, || {
            if self.failover == Failover::Operator {
                self.follow_advice(1 - lost)?;
            }
            let nodes = survivor.run("$0 nodes -c admin.toml");
            Ok(nodes
                .is_ok_and(|nodes| nodes.contains("learner") && !nodes.contains("no leader"))
                .then_some(()))
        })
    }

    fn replace(&mut self, at: usize) -> Result<()> {
        self.take_over_from(at)?;
        let names = self.machines[at].names().join(" ");
        let script = format!(
            "$0 replace-machine {names} --i-made-sure -c admin.toml 2>&1 | grep -o 'lh1-[^ ]*' | xargs"
        );
        let tokens = wait_until("the tokens", TIMEOUT, || {
            Ok(Some(self.machines[1 - at].run(&script)?).filter(|tokens| tokens.contains("lh1-")))
        })?;

        // Nothing reaches the machine in this image once its certificate is revoked, and it knows of no other.
        self.images[at].retain(|image| !image.ends_with("image-0-alone"));

        let machine = &mut self.machines[at];
        machine.load_image(None)?;
        machine.lab.heal(machine.node())?;
        machine.run(&format!(
            "$0 join {} --dir . --relay-interface eth0; {LOCK_ON_DISK}",
            tokens.trim()
        ))?;
        Server::Leasehold.start(machine)
    }

    /// Replaces the machine if it does not rejoin because it had been replaced before.
    fn heal(&mut self, at: usize) -> Result<()> {
        if self.wait_healthy(at).is_ok() {
            return Ok(());
        }

        let refusal = self.machines[at].run("$0 status -c admin.toml 2>&1 || true")?;
        let logs: String = self.machines[at]
            .services
            .iter()
            .map(|service| service.output())
            .collect();
        ensure!(
            [&refusal, &logs]
                .iter()
                .any(|text| text.contains("revoked")),
            "the machine has not rejoined: {refusal}"
        );

        self.machines[at].power_off()?;
        self.replace(at)?;
        self.wait_healthy(at)
    }

    fn wait_healthy(&self, at: usize) -> Result<()> {
        let other = &self.machines[1 - at];
        wait_until("a healthy pair", HEAL_TIMEOUT, || {
            Ok(is_healthy_pair(other, self.failover).then_some(()))
        })
        .with_context(|| format!("{:?}", other.run("$0 status --check -c admin.toml")))
    }

    /// New routers ask each machine separately. Not every one has to answer.
    fn visit(&mut self) -> Result<()> {
        let mut is_served = false;
        for machine in &self.machines {
            let routers = self.next_router..self.next_router + ROUTERS_PER_VISIT;
            self.next_router = routers.end;
            self.clients.reach(machine.lab, &[machine.side]);
            is_served |= self
                .clients
                .serve_numbers(&[routers], Duration::from_secs(3))?[0]
                .is_some();
        }

        let duplicates = self.clients.duplicates();
        ensure!(duplicates == 0, "{duplicates} leases were assigned twice");
        ensure!(is_served, "neither machine serves");
        Ok(())
    }
}

// Covers R11 and R12.
#[test]
#[ignore = "suite: random"]
fn either_machine_can_return_from_any_image() {
    run_seeds(ROUNDS_PER_TRIAL, |seed, rounds, done| {
        in_lab("either_machine_can_return_from_any_image", |lab| {
            let mut trial = Trial::start(lab, seed)?;
            println!("seed {seed}: {:?}", trial.failover);
            trial.visit()?;

            (0..rounds).try_for_each(|round| {
                *done += 1;
                trial.round(round)
            })
        })
    });
}
