//! `leasehold certs rotate`: replaces the authority and all certificates while the cluster serves.
//!
//! Has the three steps, and what they print. `folder` changes the authority's files, `holders` those of nodes and
//! people, and `readiness` asks the cluster. Each step does what is left of its work, so it can be repeated.

mod folder;
mod holders;
mod readiness;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::authority::{CA_FILE, CertificateAuthority, DEFAULT_DAYS, Validity};
use super::bundle::Bundle;
use super::error::CertsError;
use super::revocation::in_force;
use crate::admin::StoreArguments;
use crate::exit::{ExitKind, Failure};
use crate::output;
use folder::{Folder, Stage};
use holders::{Holder, Standing};
use readiness::Need;

#[derive(Debug, Subcommand)]
pub(super) enum Step {
    /// Step 1: make a new authority, and have everybody trust both.
    Trust(Places),
    /// Step 2: give each holder a new key, and a certificate of the new authority.
    Reissue {
        #[command(flatten)]
        places: Places,
        /// Days until the new certificates expire.
        #[arg(long, default_value_t = DEFAULT_DAYS)]
        days: u32,
        #[command(flatten)]
        guard: Guard,
    },
    /// Step 3: drop the old authority, once nobody needs it.
    Finish {
        #[command(flatten)]
        places: Places,
        #[command(flatten)]
        guard: Guard,
    },
}

#[derive(Args, Debug)]
pub(super) struct Places {
    /// The authority's folder. Certificates in it, and in the folders that `leasehold init` wrote beside it, are found.
    #[arg(long)]
    dir: PathBuf,
    /// Further folders with certificates and their keys.
    #[arg(value_name = "FOLDER")]
    folders: Vec<PathBuf>,
}

#[derive(Args, Debug)]
pub(super) struct Guard {
    /// Do not ask the cluster, and go on even if the step shuts somebody out.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    store: StoreArguments,
}

pub(super) fn run(step: &Step) -> Result<(), Failure> {
    let (Step::Trust(places) | Step::Reissue { places, .. } | Step::Finish { places, .. }) = step;
    let mut rotation = Rotation::open(places)?;
    // All is printed at the end, so that a reader who leaves interrupts nothing.
    let done = match step {
        Step::Trust(_) => rotation.trust(),
        Step::Reissue { days, guard, .. } => rotation.reissue(Validity::days(*days)?, guard),
        Step::Finish { guard, .. } => rotation.finish(guard),
    };
    if !rotation.said.is_empty() {
        output::print(rotation.said.join("\n"))?;
    }
    done
}

struct Rotation {
    authority: Folder,
    /// The folders that get the authority's `ca.pem` and `crl.pem`.
    folders: Vec<PathBuf>,
    holders: Vec<Holder>,
    said: Vec<String>,
}

impl Rotation {
    /// Reads everything, so that a file that cannot be used is found before another one is changed.
    fn open(places: &Places) -> Result<Self, CertsError> {
        let authority = Folder::open(&places.dir)?;
        let (mut folders, mut all) = (Vec::new(), Vec::new());
        for folder in holders::folders(&places.dir, &places.folders)? {
            let holders = holders::holders(&authority, &folder)?;
            let ca = folder.join(CA_FILE);
            // Where all certificates are of another authority, their holders need the files as they are.
            let trusts_us = holders.is_empty() && ca.exists() && {
                let theirs = Bundle::certificates(&ca)?.items;
                theirs.iter().any(|item| authority.authorities.items.iter().any(|ours| ours.der == item.der))
            };
            if trusts_us || holders.iter().any(|holder| holder.standing != Standing::Foreign) {
                folders.push(folder);
            }
            all.extend(holders);
        }
        Ok(Self { authority, folders, holders: all, said: Vec::new() })
    }

    fn trust(&mut self) -> Result<(), Failure> {
        self.authority.add_authority()?;
        self.said.push(format!("The new authority is {}.", self.authority.newest().authority));
        self.hand_trust()?;
        self.next("Give ca.pem and crl.pem to every machine and administrator.", "reissue");
        Ok(())
    }

    fn reissue(&mut self, validity: Validity, guard: &Guard) -> Result<(), Failure> {
        match self.authority.stage {
            Stage::Settled | Stage::Begun => return Err(self.too_early("trust")),
            Stage::BothTrusted => {
                self.need(guard, Need::Trust, Vec::new())?;
                self.authority.switch_keys()?;
            }
            Stage::NewIssues => {}
        }
        // A folder that is named for the first time must trust the new authority before it gets its certificate.
        self.hand_trust()?;
        let issuer = CertificateAuthority::open(&self.authority.dir)?;
        for holder in &self.holders {
            let what = match holder.standing {
                Standing::Due => {
                    if let Some(why) = holder.reissue(&issuer, validity)? {
                        output::tell(format_args!(
                            "warning: the authority lacks a copy of a certificate: {why}"
                        ));
                    }
                    "has a new key and certificate"
                }
                Standing::Done => "had a new certificate already",
                Standing::Revoked => "is revoked, and gets no new certificate",
                Standing::Expired => {
                    "has expired: if it is needed, `leasehold certs renew` it and repeat this step"
                }
                Standing::Foreign => "is of another authority, and stays as it is",
            };
            self.said.push(format!("{}: {} {what}.", holder.cert.display(), holder.identity));
        }
        self.said.extend(self.left_behind()?);
        self.next("Give each holder its new certificate and key.", "finish");
        Ok(())
    }

    fn finish(&mut self, guard: &Guard) -> Result<(), Failure> {
        match self.authority.stage {
            Stage::Begun => return Err(self.too_early("trust")),
            Stage::BothTrusted => return Err(self.too_early("reissue")),
            Stage::NewIssues => {
                let due = self.holders.iter().filter(|holder| holder.standing == Standing::Due);
                let due = due.map(|holder| {
                    format!(
                        "{} has no new certificate: repeat `leasehold certs rotate reissue`",
                        holder.cert.display()
                    )
                });
                self.need(guard, Need::Certificate, due.chain(self.left_behind()?).collect())?;
            }
            Stage::Settled => {
                // Somebody may be replacing the authority by hand.
                if let Some(holder) = self.holders.iter().find(|holder| holder.standing == Standing::Foreign)
                {
                    let file = holder.cert.display();
                    let why = format!(
                        "no rotation is under way, and {file} is of another authority: nothing was changed"
                    );
                    return Err(Failure::new(ExitKind::Other, why));
                }
                self.said.push("No rotation is under way: `trust` begins one.".to_owned());
            }
        }
        self.authority.drop_old()?;
        self.hand_trust()?;
        self.said.push(format!(
            "In these files only {} is trusted now.\nGive ca.pem and crl.pem to every machine and administrator once more: until then a node accepts the old authority, and `leasehold doctor` names it. Take a new backup of {}.",
            self.authority.newest().authority,
            self.authority.dir.display()
        ));
        Ok(())
    }

    fn hand_trust(&mut self) -> Result<(), CertsError> {
        for folder in &self.folders {
            if holders::hand_trust(&self.authority, folder)? {
                self.said.push(format!("{}: what it trusts is brought up to date.", folder.display()));
            }
        }
        Ok(())
    }

    /// Holders that have a certificate of the old authority in force, and none of the new one.
    fn left_behind(&self) -> Result<Vec<String>, CertsError> {
        let copies = in_force(&self.authority.dir, |_| true)?;
        let of = |signer| copies.iter().filter(move |copy| copy.signer == signer).map(|copy| &copy.holder);
        let (old, new): (BTreeSet<_>, BTreeSet<_>) = (of(0).collect(), of(1).collect());
        let words = old.difference(&new).map(|holder| {
            let whom = format!("--dir {} --role {} --name {}", self.authority.dir.display(), holder.role(), holder.name());
            format!(
                "{holder} has a certificate of the old authority alone: name its folder with `reissue`, or run `leasehold certs issue {whom}`; if it needs none, `leasehold certs revoke {whom}`"
            )
        });
        Ok(words.collect())
    }

    /// Fails if the files show obstacles, or else the cluster does.
    fn need(&self, guard: &Guard, need: Need, mut obstacles: Vec<String>) -> Result<(), Failure> {
        if guard.force {
            return Ok(());
        }
        if obstacles.is_empty() {
            obstacles = readiness::ask(&guard.store, &self.authority.newest().authority, need).map_err(|failure| {
                let advice = "Nothing was changed, since this step asks the cluster first. If it does not run, add --force.";
                Failure::new(failure.kind, format!("{failure}\n{advice}"))
            })?;
        }
        if obstacles.is_empty() {
            return Ok(());
        }
        let list = obstacles.join("\n  ");
        Err(Failure::new(
            ExitKind::NeedsPerson,
            format!(
                "Nothing was changed, since this step would shut somebody out:\n  {list}\nMend that and repeat the step, or add --force."
            ),
        ))
    }

    fn too_early(&self, first: &'static str) -> Failure {
        CertsError::TooEarly { first, dir: self.authority.dir.clone() }.into()
    }

    fn next(&mut self, task: &str, step: &str) {
        self.said.push(format!(
            "{task} Then: leasehold certs rotate {step} --dir {}",
            self.authority.dir.display()
        ));
    }
}
