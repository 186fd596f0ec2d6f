//! `leasehold console`: a page on the operator's own machine that shows the cluster, and acts on it.
//!
//! The page (`cluster/console`) is part of the program. It asks this process, which asks the store with the operator's
//! certificate. So the store decides what the page may do, and audits it.

mod acts;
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

/// What all requests share.
struct Console {
    access: StoreAccess,
    /// The context or profile, in words.
    source: String,
    guard: Guard,
    overview: RefCell<Overview>,
}

impl Console {
    /// Whether reads must take what a node knows by itself, since the store has no leader.
    fn stale(&self) -> bool {
        self.overview.borrow().is_stale()
    }
}

pub(crate) fn run(command: &ConsoleCommand) -> Result<(), Failure> {
    let console = Rc::new(Console {
        access: command.store.access()?.staying(),
        source: command.store.source()?.to_string(),
        guard: Guard::new()?,
        overview: RefCell::default(),
    });
    let runtime = crate::cli::runtime()?;
    let ended = tokio::task::LocalSet::new().block_on(&runtime, serve(command, console));
    // A look-up in the DNS may still be under way.
    runtime.shutdown_background();
    ended
}

async fn serve(command: &ConsoleCommand, console: Rc<Console>) -> Result<(), Failure> {
    // This access waits for no election: the page is to show it.
    let looking =
        StoreAccess::new(console.access.addresses().to_vec(), console.access.security().clone()).staying();
    // A wrong address or certificate is told as by any other command.
    overview::look(&console.overview, &looking).await?;
    let no_port =
        |error| other(format!("cannot listen on 127.0.0.1:{}: {error}; choose another --port", command.port));
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, command.port)).await.map_err(no_port)?;
    let port = listener.local_addr().map_err(no_port)?.port();
    let catch =
        |kind| signal(kind).map_err(|error| other(format!("cannot install signal handlers: {error}")));
    let (mut terminate, mut interrupt) = (catch(SignalKind::terminate())?, catch(SignalKind::interrupt())?);
    let mut hangup = catch(SignalKind::hangup())?;

    let link = format!("http://127.0.0.1:{port}/#key={}", console.guard.key());
    output::print(&link)?;
    output::tell(format_args!(
        "Console running for {}. Do not share the link: it grants the permissions of your certificate. \
         Press Ctrl-C to stop.",
        console.source
    ));
    let _launcher = if command.no_browser { None } else { browser::open(&link, port) };
    tokio::select! {
        never = server::serve(listener, &console) => match never {},
        never = overview::keep_looking(&console.overview, &looking) => match never {},
        _ = hangup.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
    }
}

fn other(message: impl std::fmt::Display) -> Failure {
    Failure::new(ExitKind::Other, message)
}

/// What was typed cannot be understood.
fn unclear(message: impl std::fmt::Display) -> Failure {
    Failure::new(ExitKind::Usage, message)
}
