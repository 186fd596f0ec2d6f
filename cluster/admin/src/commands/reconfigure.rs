//! `leasehold reconfigure`: makes clients renew, rebind or request information immediately.
//!
//! The store counts the eligible clients, and the frontends send the messages.

use clap::{Args, Subcommand, ValueEnum};
use leasehold_client::StoreAccess;
use leasehold_client::json::Wire;
use leasehold_client::selectors::parse_duid;
use leasehold_common::exit::Failure;
use leasehold_proto::types::Duid;
use leasehold_proto::v1;
use leasehold_proto::v1::reconfigure_request::Whom;

use crate::options::GlobalOptions;

/// Whom, and for what.
#[derive(Args, Debug)]
#[command(subcommand_negates_reqs = true)]
pub(crate) struct ReconfigureCommand {
    #[command(flatten)]
    whom: TargetArgs,
    /// Message that the clients should send in response.
    #[arg(long, value_enum, required = true)]
    message: Option<Message>,
    #[command(subcommand)]
    action: Option<ReconfigureAction>,
}

#[derive(Debug, Subcommand)]
enum ReconfigureAction {
    /// Replace the secret behind all reconfigure keys, for example after a backup has leaked.
    ///
    /// Each client gets a new key when it next renews, and ignores Reconfigure messages until then.
    ReplaceSecret,
}

#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
struct TargetArgs {
    /// Reconfigure this client (DUID in hex; colons or dashes are optional).
    #[arg(long, value_parser = parse_duid)]
    duid: Option<Duid>,
    /// Reconfigure all clients on this link.
    #[arg(long)]
    link: Option<String>,
    /// Reconfigure all clients with a lease from this pool.
    ///
    /// Under `[auto]`, specify one shard of the pool, such as lan#0.
    #[arg(long)]
    pool: Option<String>,
    /// Reconfigure all clients.
    #[arg(long)]
    all: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Message {
    /// Extend leases and refresh options.
    Renew = v1::ReconfigureMessage::Renew as isize,
    /// Like renew, but any server may respond.
    Rebind = v1::ReconfigureMessage::Rebind as isize,
    /// Refresh options only.
    InformationRequest = v1::ReconfigureMessage::InformationRequest as isize,
}

impl Message {
    fn name(self) -> &'static str {
        match self {
            Self::Renew => "Renew",
            Self::Rebind => "Rebind",
            Self::InformationRequest => "Information-request",
        }
    }
}

impl ReconfigureCommand {
    fn request(&self, message: Message) -> v1::ReconfigureRequest {
        let TargetArgs {
            duid,
            link,
            pool,
            all,
        } = &self.whom;
        let duid = duid
            .as_ref()
            .map(|duid| Whom::Duid(duid.as_bytes().to_vec()));
        let link = link.clone().map(Whom::Link);
        let pool = pool.clone().map(Whom::Pool);
        let whom = duid
            .or(link)
            .or(pool)
            .or_else(|| all.then_some(Whom::Everyone(true)));
        v1::ReconfigureRequest {
            whom,
            message: message as i32,
        }
    }
}

/// Submits the request to the store.
pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    arguments: &ReconfigureCommand,
) -> Result<String, Failure> {
    let (None, Some(message)) = (&arguments.action, arguments.message) else {
        return replace_secret(global, access).await;
    };

    let request = arguments.request(message);
    let response = access
        .call(async |mut store| store.reconfigure(request.clone()).await)
        .await?;

    global.render(&Wire(response), |Wire(answer)| {
        format!(
            "Reconfigure request {}: asking the clients of {} leases to send {}",
            answer.number,
            answer.leases,
            message.name()
        )
    })
}

async fn replace_secret(global: &GlobalOptions, access: &StoreAccess) -> Result<String, Failure> {
    let request = v1::ReplaceReconfigureSecretRequest {};
    let answer = access
        .call(async |mut store| store.replace_reconfigure_secret(request).await)
        .await?;

    global.render(&Wire(answer), |Wire(answer)| {
        let outcome = match answer.changed {
            true => "Replaced the Reconfigure secret. Clients get a new key when they next renew.",
            false => "Nothing was changed, because no link has ever used Reconfigure.",
        };
        outcome.to_owned()
    })
}
