//! Runs a program on a pseudo-terminal and emulates its screen.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::process::{Command, ExitStatus};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use leasehold_tests::cluster::KillOnDrop;
use nix::pty::{Winsize, openpty};
use nix::sys::signal::{Signal, kill};
use nix::sys::termios::{LocalFlags, tcgetattr};

use crate::site::TIMEOUT;

pub(crate) struct Terminal {
    program: KillOnDrop,
    keyboard: File,
    device: OwnedFd,
    screen: Arc<Mutex<vt100::Parser>>,
}

impl Terminal {
    pub(crate) fn run(command: &mut Command, columns: u16, lines: u16) -> Self {
        let size = Winsize {
            ws_row: lines,
            ws_col: columns,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        let pair = openpty(Some(&size), None).unwrap();
        let device = || pair.slave.try_clone().unwrap();
        command
            .env("TERM", "xterm")
            .stdin(device())
            .stdout(device())
            .stderr(device());
        let program = KillOnDrop(command.spawn().unwrap());

        let screen = Arc::new(Mutex::new(vt100::Parser::new(
            lines.try_into().unwrap(),
            columns.try_into().unwrap(),
            0,
        )));
        let keyboard = File::from(pair.master);
        let mut reader = keyboard.try_clone().unwrap();
        let shared_screen = Arc::clone(&screen);
        std::thread::spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(count @ 1..) = reader.read(&mut bytes) {
                shared_screen.lock().unwrap().process(&bytes[..count]);
            }
        });

        Self {
            program,
            keyboard,
            device: pair.slave,
            screen,
        }
    }

    pub(crate) fn press(&self, keys: &str) {
        (&self.keyboard).write_all(keys.as_bytes()).unwrap();
    }

    pub(crate) fn resize(&self, columns: u16, lines: u16) {
        self.screen
            .lock()
            .unwrap()
            .screen_mut()
            .set_size(lines.try_into().unwrap(), columns.try_into().unwrap());
        let mut stty = Command::new("stty");
        stty.args(["cols", &columns.to_string(), "rows", &lines.to_string()]);
        assert!(
            stty.stdin(self.device.try_clone().unwrap())
                .status()
                .unwrap()
                .success()
        );
    }

    /// The screen contents, one line per row.
    pub(crate) fn text(&self) -> String {
        let parser = self.screen.lock().unwrap();
        parser
            .screen()
            .rows(0, u16::MAX)
            .map(|line| line + "\n")
            .collect()
    }

    pub(crate) fn expect(&self, what: &str, test: impl Fn(&str) -> bool) -> String {
        let passed = poll_until(|| Some(self.text()).filter(|text| test(text)));
        passed.unwrap_or_else(|| panic!("the screen lacks {what}:\n{}", self.text()))
    }

    pub(crate) fn wait_for_text(&self, expected: &str) -> String {
        self.expect(expected, |text| text.contains(expected))
    }

    pub(crate) fn terminate(&self) {
        kill(
            nix::unistd::Pid::from_raw(self.program.0.id().try_into().unwrap()),
            Signal::SIGTERM,
        )
        .unwrap();
    }

    /// Waits for the program to exit, and asserts that it restored the terminal's state.
    pub(crate) fn wait_exit(&mut self) -> ExitStatus {
        let status = poll_until(|| self.program.0.try_wait().unwrap()).expect("the program ends");
        assert!(
            tcgetattr(&self.device)
                .unwrap()
                .local_flags
                .contains(LocalFlags::ICANON | LocalFlags::ECHO)
        );
        let is_restored =
            |screen: &vt100::Screen| !screen.alternate_screen() && !screen.hide_cursor();
        poll_until(|| is_restored(self.screen.lock().unwrap().screen()).then_some(()))
            .expect("the main screen with a visible cursor");
        status
    }
}

fn poll_until<T>(mut check: impl FnMut() -> Option<T>) -> Option<T> {
    let started = Instant::now();
    loop {
        match check() {
            None if started.elapsed() < TIMEOUT => std::thread::sleep(Duration::from_millis(20)),
            found => return found,
        }
    }
}
