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
    /// Step 1: create a new CA and trust it alongside the old one.
    Trust(Places),
    /// Step 2: issue new keys and certificates from the new CA.
    Reissue {
        #[command(flatten)]
        places: Places,
        /// Validity period in days.
        #[arg(long, default_value_t = DEFAULT_DAYS)]
        days: u32,
        #[command(flatten)]
        guard: Guard,
    },
    /// Step 3: stop trusting the old CA and delete its key.
    Finish {
        #[command(flatten)]
        places: Places,
        #[command(flatten)]
        guard: Guard,
    },
}

#[derive(Args, Debug)]
pub(super) struct Places {
    /// CA directory.
    ///
    /// The rotation covers the certificates in this directory and in the directories that `leasehold init`
    /// created next to it.
    #[arg(long)]
    dir: PathBuf,
    /// Additional directories that contain certificates and keys.
    #[arg(value_name = "DIR")]
    folders: Vec<PathBuf>,
}

#[derive(Args, Debug)]
pub(super) struct Guard {
    /// Skip the readiness checks, even if this locks out a node or user.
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
        self.said.push(format!("The new CA is {}.", self.authority.newest().authority));
        self.hand_trust()?;
        self.next("Copy ca.pem and crl.pem to every machine and administrator.", "reissue");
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
                            "warning: cannot save a copy of the certificate in the CA directory: {why}"
                        ));
                    }
                    "has a new key and certificate"
                }
                Standing::Done => "already has a new certificate",
                Standing::Revoked => "is revoked and was skipped",
                Standing::Expired => {
                    "has expired; if it is still needed, run `leasehold certs renew` and repeat this step"
                }
                Standing::Foreign => "was issued by another CA and was skipped",
            };
            self.said.push(format!("{}: {} {what}.", holder.cert.display(), holder.identity));
        }
        self.said.extend(self.left_behind()?);
        self.next("Copy each new certificate and key to its node or user.", "finish");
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
                        "{} has not been reissued; run `leasehold certs rotate reissue` again",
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
                        "no rotation is in progress and {file} was issued by another CA; nothing was \
                         changed"
                    );
                    return Err(Failure::new(ExitKind::Other, why));
                }
                self.said.push(
                    "No rotation is in progress. To start one, run `leasehold certs rotate trust`."
                        .to_owned(),
                );
            }
        }
        self.authority.drop_old()?;
        self.hand_trust()?;
        self.said.push(format!(
            "These files now trust only {}.\nCopy ca.pem and crl.pem to every machine and administrator \
             again. Nodes accept the old CA until you do; `leasehold doctor` lists those that still trust \
             it. Then take a new backup of {}.",
            self.authority.newest().authority,
            self.authority.dir.display()
        ));
        Ok(())
    }

    fn hand_trust(&mut self) -> Result<(), CertsError> {
        for folder in &self.folders {
            if holders::hand_trust(&self.authority, folder)? {
                self.said.push(format!("{}: updated the trusted CAs.", folder.display()));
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
            let whom = format!(
                "--dir {} --role {} --name {}",
                self.authority.dir.display(),
                holder.role(),
                holder.name()
            );
            format!(
                "{holder} has no certificate from the new CA; pass its directory to `reissue`, or run \
                 `leasehold certs issue {whom}`. If it no longer needs one, run `leasehold certs revoke \
                 {whom}`"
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
                let advice = "Nothing was changed because the cluster's readiness could not be checked. If the \
                    cluster is not running, add --force.";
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
                "Nothing was changed because this step would lock out a node or user:\n  {list}\nFix \
                 these problems and repeat the step, or add --force."
            ),
        ))
    }

    fn too_early(&self, first: &'static str) -> Failure {
        CertsError::TooEarly { first, dir: self.authority.dir.clone() }.into()
    }

    fn next(&mut self, task: &str, step: &str) {
        self.said.push(format!(
            "{task} Then run: leasehold certs rotate {step} --dir {}",
            self.authority.dir.display()
        ));
    }
}
