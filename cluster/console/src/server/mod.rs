//! `leasehold console`: a web UI for the cluster, served on the operator's machine.
//!
//! The page (`cluster/console/web`) is embedded in the binary. This process serves it the HTTP API with the operator's
//! certificate, so the store authorises and audits them.

mod browser;

use std::net::Ipv4Addr;

use clap::Args;
use leasehold_admin::connection::StoreArguments;
use leasehold_common::bytes::hex;
use leasehold_common::exit::Failure;
use leasehold_common::{output, runtime};
use leasehold_http::server::{Files, Local};
use leasehold_proto::v1;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

/// `make console` builds these from their sources.
pub const FILES: Files = &[
    (
        "/",
        "text/html; charset=utf-8",
        include_bytes!("../../web/src/index.html"),
    ),
    (
        "/console.js",
        "text/javascript; charset=utf-8",
        include_bytes!("../../web/built/console.js"),
    ),
    (
        "/console.css",
        "text/css; charset=utf-8",
        include_bytes!("../../web/built/console.css"),
    ),
    (
        "/licenses.txt",
        "text/plain; charset=utf-8",
        include_bytes!("../../web/built/licenses.txt"),
    ),
];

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
    let mut key = [0; 16];
    getrandom::fill(&mut key)
        .map_err(|error| Failure::other(format!("cannot generate an access key: {error}")))?;
    let console = Local {
        access: command.store.access_or_bootstrap()?,
        source: command.store.source()?.to_string(),
        key: hex(&key),
    };

    let runtime = runtime()?;
    let result = runtime.block_on(serve(command, console));
    // Do not wait for a pending DNS lookup.
    runtime.shutdown_background();
    result
}

async fn serve(command: &ConsoleCommand, mut console: Local) -> Result<(), Failure> {
    // Fail early on a wrong address or certificate, like any other command.
    console
        .access
        .call(async |mut store| store.status(v1::StatusRequest { stale: true }).await)
        .await?;
    console.access = console.access.shared().sticky();

    let listen_error = |error| {
        Failure::other(format!(
            "cannot listen on 127.0.0.1:{}: {error}; choose another --port",
            command.port
        ))
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, command.port))
        .await
        .map_err(listen_error)?;
    let port = listener.local_addr().map_err(listen_error)?.port();

    let catch = |kind| {
        signal(kind)
            .map_err(|error| Failure::other(format!("cannot install signal handlers: {error}")))
    };
    let mut terminate = catch(SignalKind::terminate())?;
    let mut interrupt = catch(SignalKind::interrupt())?;
    let mut hangup = catch(SignalKind::hangup())?;

    let link = format!("http://127.0.0.1:{port}/#key={}", console.key);
    output::print(&link)?;
    output::eprint(format_args!(
        "Console running for {}. Do not share the link: it grants the permissions of your certificate. \
         Press Ctrl-C to stop.",
        console.source
    ));

    // The browser reads the redirect file later, so the file must exist while the console runs.
    let _launcher = if command.no_browser {
        None
    } else {
        browser::open(&link, port)
    };

    tokio::select! {
        never = console.serve(listener, FILES) => match never {},
        _ = hangup.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
    }
}
