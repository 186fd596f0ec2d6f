//! Replaces the CA of a site with join tokens in one command.
//!
//! It gives the store nodes the new files, and running frontends fetch theirs. Profiles and frontends that are not in use
//! follow later (`leasehold_proto_grpc::succession`). The CA directory shows which steps are complete, and the old CA
//! leaves it last, so the command can be repeated after an interruption.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;
use leasehold_client::{AdminError, StoreAccess, refresh};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::{output, runtime};
use leasehold_proto::v1;
use leasehold_proto_grpc::process::process_info;
use leasehold_proto_grpc::tls::{Material, TlsFiles, certificates_in, root_subject};

use super::ca_dir::{CaDir, Stage};
use super::credentials::ROLE_DIRS;
use crate::certs::bundle::Bundle;
use crate::certs::ca::CertificateAuthority;
use crate::certs::files::{CA_FILE, CRL_FILE, ISSUED_DIR, file_error, read, replace};
use crate::certs::online::{install, issued_certificates, store_nodes};
use crate::commands::{access, token};
use crate::confirm;
use crate::connection::StoreArguments;

/// A frontend asks the store for new files once a minute.
const STEP_TIMEOUT: Duration = Duration::from_secs(90);
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(500);

#[derive(Args, Debug)]
pub(super) struct OnlineArgs {
    /// CA directory, which is created if it was lost [default: `authority` beside the profile].
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Go on even if some certificates cannot be carried over to the new CA.
    #[arg(long)]
    force: bool,
    /// Skip the confirmation prompt (shown only in a terminal).
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    store: StoreArguments,
}

struct Rotation {
    access: StoreAccess,
    nodes: Vec<v1::StoreNodeInfo>,
    dir: PathBuf,
}

pub(super) fn run(args: &OnlineArgs) -> Result<(), Failure> {
    let access = args.store.access_or_bootstrap()?;
    args.store.print_context();
    let Some(files) = access
        .security()
        .files()
        .filter(|_| access.is_renewing())
        .cloned()
    else {
        return Err(Failure::usage(
            "this profile is not renewed automatically; with an offline CA, start with `leasehold certs rotate trust`",
        ));
    };

    let beside_profile = args
        .store
        .profile_file()?
        .map(|file| file.with_file_name("authority"));
    let dir = args.dir.clone().or(beside_profile);
    let rotation = Rotation {
        nodes: store_nodes(&access)?,
        dir: dir.ok_or_else(|| Failure::usage("specify the CA directory with --dir"))?,
        access,
    };

    rotation.prepare(args, &files)?;
    rotation.trust()?;
    rotation.reissue()?;
    rotation.finish()?;

    output::print(format!(
        "The CA is replaced. Other profiles get a new certificate when they are next used.\n\
         Give {} to the programs and proxies that use the HTTP API or gRPC, and back up {}.",
        rotation.dir.join(CA_FILE).display(),
        rotation.dir.display()
    ))?;
    print_api_tokens(&rotation.access)
}

/// Comes last, because an intruder could create a token as long as the old CA was trusted.
fn print_api_tokens(access: &StoreAccess) -> Result<(), Failure> {
    let mut tokens = runtime()?.block_on(token::list(access, false))?;
    tokens.retain(|token| token.api);
    if tokens.is_empty() {
        return Ok(());
    }

    output::print(format_args!(
        "\nThese API tokens still work. End any that you do not recognise with `leasehold token revoke ID`.\n{}",
        token::format_table(&tokens).trim_end()
    ))
}

impl Rotation {
    /// Checks that nobody would be locked out, and asks for confirmation.
    fn prepare(&self, args: &OnlineArgs, files: &TlsFiles) -> Result<(), Failure> {
        // Fails unless this is an administrator, and the leader runs a release that can do it.
        runtime()?.block_on(access::list(&self.access, false))?;
        if let Some(node) = self.nodes.iter().find(|node| !node.reachable) {
            return Err(needs_attention(format!(
                "Nothing was changed, because {} is down and would be locked out. Start, replace or remove it first.",
                node.name
            )));
        }

        let own = Material::load(files).map_err(Failure::other)?;
        let mut issued = certificates_beside(files, &own);
        let has_dir = self.dir.join(CA_FILE).exists();
        let mut plan = "The CA will be replaced. Programs that have their own copy of ca.pem will need the new one.".to_owned();
        if has_dir {
            let ca = CaDir::open(&self.dir)?;
            if !ca
                .cas
                .items
                .iter()
                .any(|ca| own.trusted().contains(&ca.ca_subject))
            {
                return Err(needs_attention(format!(
                    "Nothing was changed, because the CA in {} is not this cluster's current one. Pass the current one or a new \
                     directory with --dir.",
                    self.dir.display()
                )));
            }
            if ca.stage != Stage::Idle {
                "The interrupted rotation will be continued.".clone_into(&mut plan);
            }
            issued.extend(issued_certificates(&self.dir)?);
        } else if own.trusted().len() > 1 {
            return Err(needs_attention(
                "Nothing was changed, because a rotation is in progress. Pass its CA directory with --dir.".to_owned(),
            ));
        } else {
            plan += &format!(" The new CA's key will be kept in {}.", self.dir.display());
        }

        self.install(v1::InstallSignerRequest {
            issued,
            ..Default::default()
        })?;
        if !args.force {
            self.require_nobody_left_out()?;
        }
        confirm::plan(&plan, args.yes)?;

        if has_dir {
            Ok(())
        } else {
            self.create_dir(files)
        }
    }

    fn require_nobody_left_out(&self) -> Result<(), Failure> {
        let all = runtime()?.block_on(access::list(&self.access, false))?;
        let lost: String = all
            .iter()
            .filter(|info| info.kind == "certificate" && !info.survives_rotation)
            .map(|info| format!("  {} {} ({})\n", info.role, info.name, info.id))
            .collect();
        if lost.is_empty() {
            return Ok(());
        }

        Err(needs_attention(format!(
            "Nothing was changed, because these certificates would stop working:\n{lost}\
             They come from `certs issue`, from an `init` whose CA directory is elsewhere, or from a stolen key. Pass \
             that directory with --dir, or let their owners join with a token. To lock them out, add --force."
        )))
    }

    /// No step needs the old key.
    fn create_dir(&self, files: &TlsFiles) -> Result<(), Failure> {
        let crl = files.crl.as_ref().ok_or_else(|| {
            Failure::usage("the profile has no `crl`; pass the CA directory with --dir")
        })?;
        let issued = self.dir.join(ISSUED_DIR);
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&issued)
            .map_err(file_error(&issued))?;

        replace(&self.dir.join(CRL_FILE), &pem(&Bundle::crls(crl)?))?;
        replace(
            &self.dir.join(CA_FILE),
            &pem(&Bundle::certificates(&files.ca)?),
        )?;
        Ok(())
    }

    fn trust(&self) -> Result<(), Failure> {
        let mut ca = CaDir::open(&self.dir)?;
        if ca.stage == Stage::Switched {
            return Ok(());
        }

        ca.add_ca()?;
        output::eprint("Step 1 of 3: trusting the new CA. Frontends take up to a minute.");
        self.install(v1::InstallSignerRequest {
            ca: pem(&ca.cas),
            crl: pem(&ca.crls),
            ..Default::default()
        })?;

        let new = ca.newest().ca_subject.clone();
        self.wait_for_all(|process| process.trusted.contains(&new))?;
        runtime()?.block_on(self.revoke_join_tokens())?;
        Ok(ca.switch_keys()?)
    }

    /// They name the old CA, so they are about to become useless.
    async fn revoke_join_tokens(&self) -> Result<(), AdminError> {
        for info in token::list(&self.access, false).await? {
            if !info.api {
                token::revoke(&self.access, &info.id).await?;
            }
        }
        Ok(())
    }

    fn reissue(&self) -> Result<(), Failure> {
        output::eprint("Step 2 of 3: renewing the certificates.");
        let ca = CertificateAuthority::open(&self.dir)?;
        self.install(v1::InstallSignerRequest {
            signer: ca.signer()?,
            ..Default::default()
        })?;
        self.wait_for_all(|process| process.authority == ca.subject)
    }

    fn finish(&self) -> Result<(), Failure> {
        output::eprint("Step 3 of 3: removing the old CA.");
        let mut ca = CaDir::open(&self.dir)?;
        let new = ca.newest().clone();
        let crls = ca
            .crls
            .items
            .iter()
            .filter(|crl| crl.ca_subject == new.ca_subject);
        self.install(v1::InstallSignerRequest {
            ca: new.pem.clone(),
            crl: crls.map(|crl| crl.pem.as_str()).collect(),
            ..Default::default()
        })?;

        self.wait_for_all(|process| process.trusted == [new.ca_subject.as_str()])?;
        Ok(ca.drop_old()?)
    }

    fn install(&self, request: v1::InstallSignerRequest) -> Result<(), Failure> {
        install(&self.access, &self.nodes, &request)
    }

    /// Waits until this profile, all store nodes and all running frontends are ready.
    fn wait_for_all(&self, is_ready: impl Fn(&v1::ProcessInfo) -> bool) -> Result<(), Failure> {
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            refresh(&self.access, REFRESH_TIMEOUT).ok();
            let waiting = self.not_ready(&is_ready)?;
            if waiting.is_empty() {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(needs_attention(format!(
                    "The rotation is incomplete, because these have not loaded the new files: {}. Check their logs, \
                     and that they can write to their certificate directories. Then run this command again.",
                    waiting.join(", ")
                )));
            }
            std::thread::sleep(POLL);
        }
    }

    fn not_ready(
        &self,
        is_ready: impl Fn(&v1::ProcessInfo) -> bool,
    ) -> Result<Vec<String>, Failure> {
        let request = v1::StatusRequest::default();
        let status = self
            .access
            .call(async |mut store| store.status(request).await);
        let processes = runtime()?.block_on(status)?.processes;

        let mut waiting = Vec::new();
        for node in &self.nodes {
            if !processes
                .iter()
                .any(|process| process.role == "store" && process.name == node.name)
            {
                waiting.push(format!("store {}", node.name));
            }
        }
        for process in &processes {
            if !process.info.as_ref().is_some_and(&is_ready) {
                waiting.push(format!("{} {}", process.role, process.name));
            }
        }
        if !is_ready(&process_info(self.access.security())) {
            waiting.push("this profile".to_owned());
        }
        Ok(waiting)
    }
}

/// The certificates of this machine, in DER. They are authentic even if the CA directory is elsewhere.
fn certificates_beside(profile: &TlsFiles, own: &Material) -> Vec<Vec<u8>> {
    let of_machine = ROLE_DIRS.map(|role| {
        profile
            .cert
            .with_file_name(Path::new("..").join(role).join("cert.pem"))
    });
    let chains = of_machine
        .iter()
        .filter_map(|file| Some(certificates_in(&read(file).ok()?)));
    let current =
        chains.filter(|chain| root_subject(chain).is_some_and(|ca| own.trusted().contains(&ca)));
    current.map(|chain| chain[0].to_vec()).collect()
}

fn pem(bundle: &Bundle) -> String {
    bundle.items.iter().map(|item| item.pem.as_str()).collect()
}

fn needs_attention(message: String) -> Failure {
    Failure::new(ExitKind::NeedsAttention, message)
}
