//! A program on a pseudo-terminal, and what the screen of that terminal shows.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::process::{Command, ExitStatus};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use leasehold_tests::cluster::Ending;
use nix::pty::{Winsize, openpty};
use nix::sys::signal::{Signal, kill};
use nix::sys::termios::{LocalFlags, tcgetattr};

use crate::site::PATIENCE;

pub(crate) struct Terminal {
    program: Ending,
    keyboard: File,
    device: OwnedFd,
    screen: Arc<Mutex<vt100::Parser>>,
}

impl Terminal {
    pub(crate) fn run(command: &mut Command, columns: u16, lines: u16) -> Self {
        let size = Winsize { ws_row: lines, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
        let pair = openpty(Some(&size), None).unwrap();
        let device = || pair.slave.try_clone().unwrap();
        command.env("TERM", "xterm").stdin(device()).stdout(device()).stderr(device());
        let program = Ending(command.spawn().unwrap());
        let screen = Arc::new(Mutex::new(vt100::Parser::new(lines, columns, 0)));
        let keyboard = File::from(pair.master);
        let (mut wire, fed) = (keyboard.try_clone().unwrap(), Arc::clone(&screen));
        std::thread::spawn(move || {
            let mut octets = [0; 4096];
            while let Ok(count @ 1..) = wire.read(&mut octets) {
                fed.lock().unwrap().process(&octets[..count]);
            }
        });
        Self { program, keyboard, device: pair.slave, screen }
    }

    pub(crate) fn press(&self, keys: &str) {
        (&self.keyboard).write_all(keys.as_bytes()).unwrap();
    }

    pub(crate) fn resize(&self, columns: u16, lines: u16) {
        self.screen.lock().unwrap().screen_mut().set_size(lines, columns);
        let mut stty = Command::new("stty");
        stty.args(["cols", &columns.to_string(), "rows", &lines.to_string()]);
        assert!(stty.stdin(self.device.try_clone().unwrap()).status().unwrap().success());
    }

    /// The screen, a line for each of its lines.
    pub(crate) fn text(&self) -> String {
        let parser = self.screen.lock().unwrap();
        parser.screen().rows(0, u16::MAX).map(|line| line + "\n").collect()
    }

    pub(crate) fn expect(&self, what: &str, test: impl Fn(&str) -> bool) -> String {
        let passed = in_time(|| Some(self.text()).filter(|text| test(text)));
        passed.unwrap_or_else(|| panic!("the screen lacks {what}:\n{}", self.text()))
    }

    pub(crate) fn shows(&self, words: &str) -> String {
        self.expect(words, |text| text.contains(words))
    }

    pub(crate) fn terminate(&self) {
        kill(nix::unistd::Pid::from_raw(self.program.0.id().try_into().unwrap()), Signal::SIGTERM).unwrap();
    }

    /// Waits for the end of the program, which must leave the terminal as a shell needs it.
    pub(crate) fn end(&mut self) -> ExitStatus {
        let status = in_time(|| self.program.0.try_wait().unwrap()).expect("the program ends");
        assert!(tcgetattr(&self.device).unwrap().local_flags.contains(LocalFlags::ICANON | LocalFlags::ECHO));
        let is_ordinary = |screen: &vt100::Screen| !screen.alternate_screen() && !screen.hide_cursor();
        in_time(|| is_ordinary(self.screen.lock().unwrap().screen()).then_some(()))
            .expect("the first screen, with a cursor");
        status
    }
}

fn in_time<T>(mut look: impl FnMut() -> Option<T>) -> Option<T> {
    let began = Instant::now();
    loop {
        match look() {
            None if began.elapsed() < PATIENCE => std::thread::sleep(Duration::from_millis(20)),
            found => return found,
        }
    }
}
