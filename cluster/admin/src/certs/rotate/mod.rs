//! `leasehold certs rotate`: replaces the CA and all certificates without downtime.
//!
//! `ca_dir` updates the CA's files, `credentials` those of nodes and users, and `readiness` checks the running
//! cluster. Each of the three steps is idempotent. `online` does all three on a site with join tokens.

mod ca_dir;
mod credentials;
mod online;
mod readiness;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_proto_grpc::signer::{SIGNER_FILE, Signer};

use super::bundle::Bundle;
use super::ca::CertificateAuthority;
use super::error::CertsError;
use super::files::CA_FILE;
use super::revocation::valid_certs;
use super::validity::{DEFAULT_DAYS, Validity};
use crate::connection::StoreArguments;
use ca_dir::{CaDir, Stage};
pub(super) use credentials::site_dirs;
use credentials::{CertStatus, Credential};
pub(super) use readiness::Requirement;

#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub(super) struct RotateCommand {
    #[command(subcommand)]
    step: Option<Step>,
    #[command(flatten)]
    online: online::OnlineArgs,
}

#[derive(Debug, Subcommand)]
enum Step {
    /// Step 1: create a new CA and trust it alongside the old one.
    Trust(DirArgs),
    /// Step 2: issue new keys and certificates from the new CA.
    Reissue {
        #[command(flatten)]
        places: DirArgs,
        /// Validity period in days.
        #[arg(long, default_value_t = DEFAULT_DAYS)]
        days: u32,
        #[command(flatten)]
        guard: ReadinessArgs,
    },
    /// Step 3: stop trusting the old CA and delete its key.
    Finish {
        #[command(flatten)]
        places: DirArgs,
        #[command(flatten)]
        guard: ReadinessArgs,
    },
}

#[derive(Args, Debug)]
pub(super) struct DirArgs {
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
pub(super) struct ReadinessArgs {
    /// Skip the readiness checks, even if this locks out a node or user.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    pub(super) store: StoreArguments,
}

impl ReadinessArgs {
    /// Fails if there are local `obstacles` or the cluster is not ready, unless `--force` is set.
    pub(super) fn require(
        &self,
        ca: &str,
        requirement: Requirement,
        mut obstacles: Vec<String>,
    ) -> Result<(), Failure> {
        if self.force {
            return Ok(());
        }

        if obstacles.is_empty() {
            obstacles = readiness::check(&self.store, ca, requirement).map_err(|failure| {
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
            ExitKind::NeedsAttention,
            format!(
                "Nothing was changed because this step would lock out a node or user:\n  {list}\nFix \
                 these problems and repeat the step, or add --force."
            ),
        ))
    }
}

pub(super) fn run(command: &RotateCommand) -> Result<(), Failure> {
    match &command.step {
        Some(step) => run_step(step),
        None => online::run(&command.online),
    }
}

fn run_step(step: &Step) -> Result<(), Failure> {
    let (Step::Trust(places) | Step::Reissue { places, .. } | Step::Finish { places, .. }) = step;
    let mut rotation = Rotation::open(places)?;

    // Print only at the end, so that a broken pipe cannot interrupt a step.
    let result = match step {
        Step::Trust(_) => rotation.trust(),
        Step::Reissue { days, guard, .. } => rotation.reissue(Validity::days(*days)?, guard),
        Step::Finish { guard, .. } => rotation.finish(guard),
    };
    if result.is_ok() && !matches!(step, Step::Trust(_)) {
        rotation.check_signer();
    }

    if !rotation.messages.is_empty() {
        output::print(rotation.messages.join("\n"))?;
    }
    result
}

struct Rotation {
    ca: CaDir,
    /// The directories that receive `ca.pem` and `crl.pem`.
    dirs: Vec<PathBuf>,
    credentials: Vec<Credential>,
    messages: Vec<String>,
}

impl Rotation {
    /// Reads all files up front, so that an invalid one is detected before anything is changed.
    fn open(args: &DirArgs) -> Result<Self, CertsError> {
        let ca = CaDir::open(&args.dir)?;

        let mut dirs = Vec::new();
        let mut all = Vec::new();
        for dir in site_dirs(&args.dir, &args.folders)? {
            let credentials = credentials::find(&ca, &dir)?;
            let ca_file = dir.join(CA_FILE);

            // A directory without certificates belongs to this cluster if it already trusts one of its CAs. A directory
            // whose certificates are all from another CA does not.
            let trusts_us = credentials.is_empty() && ca_file.exists() && {
                let theirs = Bundle::certificates(&ca_file)?.items;
                theirs
                    .iter()
                    .any(|item| ca.cas.items.iter().any(|ours| ours.has_same_key(item)))
            };
            if trusts_us
                || credentials
                    .iter()
                    .any(|owner| owner.status != CertStatus::Foreign)
            {
                dirs.push(dir);
            }
            all.extend(credentials);
        }

        Ok(Self {
            ca,
            dirs,
            credentials: all,
            messages: Vec::new(),
        })
    }

    fn trust(&mut self) -> Result<(), Failure> {
        self.ca.add_ca()?;
        self.messages
            .push(format!("The new CA is {}.", self.ca.newest().ca_subject));
        self.distribute_trust()?;
        self.suggest_next(
            "Copy ca.pem and crl.pem to every machine and administrator.",
            "reissue",
        );
        Ok(())
    }

    fn reissue(&mut self, validity: Validity, guard: &ReadinessArgs) -> Result<(), Failure> {
        match self.ca.stage {
            Stage::Idle | Stage::Started => return Err(self.too_early("trust")),
            Stage::BothTrusted => {
                guard.require(&self.ca.newest().ca_subject, Requirement::Trust, Vec::new())?;
                self.ca.switch_keys()?;
            }
            Stage::Switched => {}
        }

        // A newly specified directory must trust the new CA before it gets a new certificate.
        self.distribute_trust()?;

        let issuer = CertificateAuthority::open(&self.ca.dir)?;
        for owner in &self.credentials {
            let what = match owner.status {
                CertStatus::Due => {
                    if let Some(why) = owner.reissue(&issuer, validity)? {
                        output::eprint(format_args!(
                            "warning: cannot save a copy of the certificate in the CA directory: {why}"
                        ));
                    }
                    "has a new key and certificate"
                }
                CertStatus::Done => "already has a new certificate",
                CertStatus::Revoked => "is revoked and was skipped",
                CertStatus::Expired => {
                    "has expired; if it is still needed, run `leasehold certs renew` and repeat this step"
                }
                CertStatus::Foreign => "was issued by another CA and was skipped",
            };
            self.messages.push(format!(
                "{}: {} {what}.",
                owner.cert.display(),
                owner.identity
            ));
        }

        self.messages.extend(self.not_reissued()?);
        self.suggest_next(
            "Copy each new certificate and key to its node or user.",
            "finish",
        );
        Ok(())
    }

    fn finish(&mut self, guard: &ReadinessArgs) -> Result<(), Failure> {
        match self.ca.stage {
            Stage::Started => return Err(self.too_early("trust")),
            Stage::BothTrusted => return Err(self.too_early("reissue")),
            Stage::Switched => {
                let due = self
                    .credentials
                    .iter()
                    .filter(|owner| owner.status == CertStatus::Due);
                let due = due.map(|owner| {
                    format!(
                        "{} has not been reissued; run `leasehold certs rotate reissue` again",
                        owner.cert.display()
                    )
                });
                guard.require(
                    &self.ca.newest().ca_subject,
                    Requirement::Certificate,
                    due.chain(self.not_reissued()?).collect(),
                )?;
            }
            Stage::Idle => {
                // An operator may be replacing the CA manually.
                if let Some(owner) = self
                    .credentials
                    .iter()
                    .find(|owner| owner.status == CertStatus::Foreign)
                {
                    let file = owner.cert.display();
                    let why = format!(
                        "no rotation is in progress and {file} was issued by another CA; nothing was \
                         changed"
                    );
                    return Err(Failure::other(why));
                }
                self.messages.push(
                    "No rotation is in progress. To start one, run `leasehold certs rotate trust`."
                        .to_owned(),
                );
            }
        }

        self.ca.drop_old()?;
        self.distribute_trust()?;
        self.messages.push(format!(
            "These files now trust only {}.\nCopy ca.pem and crl.pem to every machine and administrator \
             again. Nodes accept the old CA until you do; `leasehold doctor` lists those that still trust \
             it. Then take a new backup of {}.",
            self.ca.newest().ca_subject,
            self.ca.dir.display()
        ));
        Ok(())
    }

    fn distribute_trust(&mut self) -> Result<(), CertsError> {
        for dir in &self.dirs {
            if credentials::update_trust(&self.ca, dir)? {
                self.messages
                    .push(format!("{}: updated the trusted CAs.", dir.display()));
            }
        }
        Ok(())
    }

    /// Lists the identities with a valid certificate from the old CA but none from the new one.
    fn not_reissued(&self) -> Result<Vec<String>, CertsError> {
        let copies = valid_certs(&self.ca.dir, |_| true)?;
        let of = |signer| {
            copies
                .iter()
                .filter(move |copy| copy.signer == signer)
                .map(|copy| &copy.identity)
        };
        // Index 0 is the old CA, and 1 the new one.
        let old: BTreeSet<_> = of(0).collect();
        let new: BTreeSet<_> = of(1).collect();

        let messages = old.difference(&new).map(|owner| {
            let flags =
                format!("--dir {} --role {} --name {}", self.ca.dir.display(), owner.role(), owner.name());
            format!(
                "{owner} has no certificate from the new CA; pass its directory to `reissue`, or run \
                 `leasehold certs issue {flags}`. If it no longer needs one, run `leasehold certs revoke \
                 {flags}`"
            )
        });
        Ok(messages.collect())
    }

    fn check_signer(&mut self) {
        let newest = [self.ca.newest().der.clone().into()];
        if Signer::load(&self.ca.dir.join(SIGNER_FILE), &newest).is_err() {
            self.messages.push(format!(
                "The signer still belongs to the old CA. Replace it before `finish`: leasehold certs signer --dir {}",
                self.ca.dir.display()
            ));
        }
    }

    fn too_early(&self, first: &'static str) -> Failure {
        CertsError::TooEarly {
            first,
            dir: self.ca.dir.clone(),
        }
        .into()
    }

    fn suggest_next(&mut self, task: &str, step: &str) {
        self.messages.push(format!(
            "{task} Then run: leasehold certs rotate {step} --dir {}",
            self.ca.dir.display()
        ));
    }
}
