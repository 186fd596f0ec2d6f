//! `leasehold console`: a web UI for the cluster, served on the operator's machine.
//!
//! The page (`cluster/console/web`) is embedded in the binary. This process forwards its requests with the operator's
//! certificate, so the store authorises and audits them.

mod actions;
mod browser;
mod client;
mod guard;
mod needle;
mod network;
mod overview;
mod search;
mod server;
mod trace;

use std::cell::RefCell;
use std::net::Ipv4Addr;
use std::rc::Rc;

use clap::Args;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

use super::StoreArguments;
use super::connect::StoreAccess;
use crate::exit::{ExitKind, Failure};
use crate::output;
use guard::Guard;
use overview::Overview;

/// Arguments of `leasehold console`.
#[derive(Args, Debug)]
pub(crate) struct ConsoleCommand {
    /// Port to listen on at 127.0.0.1 [default: any free port].
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    port: u16,
    /// Print the link without opening a browser.
    #[arg(long)]
    no_browser: bool,
    #[command(flatten)]
    store: StoreArguments,
}

/// State shared by all requests.
struct Console {
    access: StoreAccess,
    /// Description of the context or profile.
    source: String,
    guard: Guard,
    overview: RefCell<Overview>,
}

impl Console {
    /// Whether to use stale reads, because the leader is unavailable.
    fn stale(&self) -> bool {
        self.overview.borrow().is_stale()
    }
}

pub(crate) fn run(command: &ConsoleCommand) -> Result<(), Failure> {
    let console = Rc::new(Console {
        access: command.store.access()?.sticky(),
        source: command.store.source()?.to_string(),
        guard: Guard::new()?,
        overview: RefCell::default(),
    });
    let runtime = crate::cli::runtime()?;
    let result = tokio::task::LocalSet::new().block_on(&runtime, serve(command, console));
    // Do not wait for a pending DNS lookup.
    runtime.shutdown_background();
    result
}

async fn serve(command: &ConsoleCommand, console: Rc<Console>) -> Result<(), Failure> {
    // This client does not retry during an election, so that the page can show it.
    let poll_access =
        StoreAccess::new(console.access.addresses().to_vec(), console.access.security().clone()).sticky();
    // Fail early on a wrong address or certificate, like any other command.
    overview::poll(&console.overview, &poll_access).await?;
    let listen_error = |error| {
        other_error(format!("cannot listen on 127.0.0.1:{}: {error}; choose another --port", command.port))
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, command.port)).await.map_err(listen_error)?;
    let port = listener.local_addr().map_err(listen_error)?.port();
    let catch =
        |kind| signal(kind).map_err(|error| other_error(format!("cannot install signal handlers: {error}")));
    let (mut terminate, mut interrupt) = (catch(SignalKind::terminate())?, catch(SignalKind::interrupt())?);
    let mut hangup = catch(SignalKind::hangup())?;

    let link = format!("http://127.0.0.1:{port}/#key={}", console.guard.key());
    output::print(&link)?;
    output::eprint(format_args!(
        "Console running for {}. Do not share the link: it grants the permissions of your certificate. \
         Press Ctrl-C to stop.",
        console.source
    ));
    let _launcher = if command.no_browser { None } else { browser::open(&link, port) };
    tokio::select! {
        never = server::serve(listener, &console) => match never {},
        never = overview::poll_loop(&console.overview, &poll_access) => match never {},
        _ = hangup.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
    }
}

fn other_error(message: impl std::fmt::Display) -> Failure {
    Failure::new(ExitKind::Other, message)
}

fn usage_error(message: impl std::fmt::Display) -> Failure {
    Failure::new(ExitKind::Usage, message)
}
