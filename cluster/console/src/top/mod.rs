//! `leasehold top`: a live, single-screen view of the cluster.

mod frame;
mod sections;

use std::cell::RefCell;
use std::convert::Infallible;
use std::io::{self, BufWriter, IsTerminal, Read, Write};
use std::time::Duration;

use clap::Args;
use leasehold_admin::connection::StoreArguments;
use leasehold_client::StoreAccess;
use leasehold_common::exit::Failure;
use leasehold_common::{output, runtime};
use ratatui::Terminal;
use ratatui::backend::TermionBackend;
use ratatui::termion::raw::IntoRawMode;
use ratatui::termion::screen::IntoAlternateScreen;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

use crate::dashboard::{Dashboard, Snapshot};

/// Frontends report their counters every second.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Each redraw picks up terminal resizes and writes only the changes.
const REDRAW_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum extra polls to obtain rates for a one-shot snapshot.
const RATE_POLLS_MAX: usize = 3;
/// q, Q, Ctrl-C and Ctrl-D.
const QUIT_KEYS: &[u8] = b"qQ\x03\x04";

/// Arguments of `leasehold top`.
#[derive(Args, Debug)]
pub struct TopCommand {
    /// Print one snapshot and exit (the default without a terminal).
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    store: StoreArguments,
}

pub fn run(command: &TopCommand) -> Result<(), Failure> {
    let access = command.store.access_or_bootstrap()?.sticky();
    let source = command.store.source()?.to_string();
    let runtime = runtime()?;

    let mut board = Dashboard::default();
    // Poll once first, so that a wrong address or certificate fails as in any other command.
    board.add(runtime.block_on(Snapshot::fetch(&access, board.cursor()))?);

    let is_dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
    if command.once || is_dumb || output::terminal_size().is_none() || !io::stdin().is_terminal() {
        for _ in 0..RATE_POLLS_MAX {
            if board.lacks_rates() {
                std::thread::sleep(POLL_INTERVAL);
                board.add(runtime.block_on(Snapshot::fetch(&access, board.cursor()))?);
            }
        }
        return output::print(frame::text(&board, &source));
    }

    let board = RefCell::new(board);
    let result = runtime.block_on(async {
        tokio::select! {
            result = draw_loop(&board, &source) => result,
            never = poll_loop(&board, &access) => match never {},
        }
    });

    let _ = io::stdout().flush();
    // A DNS lookup may still be in progress.
    runtime.shutdown_background();
    result.map_err(|error| Failure::other(format!("cannot use the terminal: {error}")))
}

async fn poll_loop(board: &RefCell<Dashboard>, access: &StoreAccess) -> Infallible {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let known = board.borrow().cursor();
        match Snapshot::fetch(access, known).await {
            Ok(snapshot) => board.borrow_mut().add(snapshot),
            Err(error) => board.borrow_mut().problem = Some(error.to_string()),
        }
    }
}

/// Redraws until a quit key or signal. Dropping `terminal` restores the terminal, even on panic.
async fn draw_loop(board: &RefCell<Dashboard>, source: &str) -> io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;

    let screen = BufWriter::new(io::stdout().into_raw_mode()?).into_alternate_screen()?;
    let mut terminal = Terminal::new(TermionBackend::new(screen))?;

    // Reading keys blocks, so a thread does it. It drops `quit` at a quit key or at the end of
    // input.
    let (quit, mut has_quit) = oneshot::channel::<()>();
    std::thread::spawn(move || {
        io::stdin()
            .lock()
            .bytes()
            .map_while(Result::ok)
            .find(|key| QUIT_KEYS.contains(key));
        drop(quit);
    });

    let source = format!("{source}; q to quit");
    loop {
        terminal.draw(|screen| frame::draw(&board.borrow(), &source, screen.buffer_mut()))?;
        tokio::select! {
            () = tokio::time::sleep(REDRAW_INTERVAL) => {}
            _ = &mut has_quit => return Ok(()),
            _ = terminate.recv() => return Ok(()),
            _ = interrupt.recv() => return Ok(()),
        }
    }
}
