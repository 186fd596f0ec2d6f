//! `leasehold top`: the cluster on one screen, live.

mod frame;
mod sections;

use std::cell::RefCell;
use std::convert::Infallible;
use std::io::{self, BufWriter, IsTerminal, Read, Write};
use std::time::Duration;

use clap::Args;
use ratatui::Terminal;
use ratatui::backend::TermionBackend;
use ratatui::termion::raw::IntoRawMode;
use ratatui::termion::screen::IntoAlternateScreen;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

use crate::admin::StoreArguments;
use crate::admin::board::{Board, Look};
use crate::admin::connect::StoreAccess;
use crate::exit::{ExitKind, Failure};
use crate::output;

/// Frontends tell their counters each second.
const LOOK_EACH: Duration = Duration::from_secs(1);
/// A frame finds a new size of the terminal, and sends only what has changed.
const DRAW_EACH: Duration = Duration::from_millis(200);
/// How many further looks a single frame may wait for rates.
const LOOKS_FOR_RATES: usize = 3;
/// q, Q, Ctrl-C and Ctrl-D.
const QUIT_KEYS: &[u8] = b"qQ\x03\x04";

/// Arguments of `leasehold top`.
#[derive(Args, Debug)]
pub(crate) struct TopCommand {
    /// Print one snapshot and exit (the default without a terminal).
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    store: StoreArguments,
}

pub(crate) fn run(command: &TopCommand) -> Result<(), Failure> {
    let access = command.store.access()?.staying();
    let source = command.store.source()?.to_string();
    let runtime = crate::cli::runtime()?;
    let mut board = Board::default();
    // A wrong address or certificate is told as by any other command.
    board.add(runtime.block_on(Look::take(&access, board.known(), false))?);
    let is_dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
    if command.once || is_dumb || output::size().is_none() || !io::stdin().is_terminal() {
        for _ in 0..LOOKS_FOR_RATES {
            if board.lacks_rates() {
                std::thread::sleep(LOOK_EACH);
                board.add(runtime.block_on(Look::take(&access, board.known(), false))?);
            }
        }
        return output::print(frame::text(&board, &source));
    }
    let board = RefCell::new(board);
    let ended = runtime.block_on(async {
        tokio::select! {
            ended = show(&board, &source) => ended,
            never = keep_looking(&board, &access) => match never {},
        }
    });
    let _ = io::stdout().flush();
    // A look-up in the DNS may still be under way.
    runtime.shutdown_background();
    ended.map_err(|error| Failure::new(ExitKind::Other, format!("cannot use the terminal: {error}")))
}

async fn keep_looking(board: &RefCell<Board>, access: &StoreAccess) -> Infallible {
    loop {
        tokio::time::sleep(LOOK_EACH).await;
        let known = board.borrow().known();
        match Look::take(access, known, false).await {
            Ok(look) => board.borrow_mut().add(look),
            Err(error) => board.borrow_mut().problem = Some(error.to_string()),
        }
    }
}

/// Draws until a key or a signal ends it. The terminal is restored when `terminal` is dropped, also by a panic.
async fn show(board: &RefCell<Board>, source: &str) -> io::Result<()> {
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let screen = BufWriter::new(io::stdout().into_raw_mode()?).into_alternate_screen()?;
    let mut terminal = Terminal::new(TermionBackend::new(screen))?;
    let (quit, mut has_quit) = oneshot::channel::<()>();
    std::thread::spawn(move || {
        io::stdin().lock().bytes().map_while(Result::ok).find(|key| QUIT_KEYS.contains(key));
        drop(quit);
    });
    let source = format!("{source}; q to quit");
    loop {
        terminal.draw(|screen| frame::draw(&board.borrow(), &source, screen.buffer_mut()))?;
        tokio::select! {
            () = tokio::time::sleep(DRAW_EACH) => {}
            _ = &mut has_quit => return Ok(()),
            _ = terminate.recv() => return Ok(()),
            _ = interrupt.recv() => return Ok(()),
        }
    }
}
