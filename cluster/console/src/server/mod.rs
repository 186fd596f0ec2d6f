//! `leasehold console`: a web UI for the cluster, served on the operator's machine.
//!
//! The page (`cluster/console/web`) is embedded in the binary. This process forwards its requests with the operator's
//! certificate, so the store authorises and audits them.

mod api;
mod browser;
mod guard;
mod http;
mod poller;
mod state;

use std::cell::RefCell;
use std::net::Ipv4Addr;
use std::rc::Rc;

use clap::Args;
use leasehold_admin::client::{StoreAccess, StoreArguments};
use leasehold_common::exit::Failure;
use leasehold_common::{output, runtime};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

use guard::Guard;
use state::Console;

/// Arguments of `leasehold console`.
#[derive(Args, Debug)]
pub struct ConsoleCommand {
    /// Port to listen on at 127.0.0.1 [default: any free port].
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    port: u16,
    /// Print the link without opening a browser.
    #[arg(long)]
    no_browser: bool,
    #[command(flatten)]
    store: StoreArguments,
}

pub fn run(command: &ConsoleCommand) -> Result<(), Failure> {
    let console = Rc::new(Console {
        access: command.store.access_or_bootstrap()?.sticky(),
        source: command.store.source()?.to_string(),
        guard: Guard::new()?,
        overview: RefCell::default(),
    });
    let runtime = runtime()?;
    let result = tokio::task::LocalSet::new().block_on(&runtime, serve(command, console));
    // Do not wait for a pending DNS lookup.
    runtime.shutdown_background();
    result
}

async fn serve(command: &ConsoleCommand, console: Rc<Console>) -> Result<(), Failure> {
    // This client does not retry during an election, so that the page can show it.
    let poll_access =
        StoreAccess::new(console.access.addresses().to_vec(), console.access.security().clone())
            .with_learned_members()
            .sticky();
    // Fail early on a wrong address or certificate, like any other command.
    poller::poll(&console.overview, &poll_access).await?;
    let listen_error = |error| {
        Failure::other(format!("cannot listen on 127.0.0.1:{}: {error}; choose another --port", command.port))
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, command.port)).await.map_err(listen_error)?;
    let port = listener.local_addr().map_err(listen_error)?.port();
    let catch = |kind| {
        signal(kind).map_err(|error| Failure::other(format!("cannot install signal handlers: {error}")))
    };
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
        never = http::serve(listener, &console) => match never {},
        never = poller::poll_loop(&console.overview, &poll_access) => match never {},
        _ = hangup.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
    }
}
