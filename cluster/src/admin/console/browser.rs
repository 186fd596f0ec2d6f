//! Opens the console in the operator's browser.

use std::env::var_os;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use tempfile::NamedTempFile;

use crate::output;

/// Returns the file that leads the browser to the link. It is removed when it is dropped.
pub(super) fn open(link: &str, port: u16) -> Option<NamedTempFile> {
    let is_set = |name: &&str| var_os(name).is_some_and(|value| !value.is_empty());
    if !["BROWSER", "DISPLAY", "WAYLAND_DISPLAY"].iter().any(is_set) {
        output::tell(format_args!(
            "No display found. On your own machine, run `ssh -N -L {port}:127.0.0.1:{port} THIS-MACHINE` \
             and open the link there."
        ));
        return None;
    }
    let failed =
        |error| output::tell(format_args!("Cannot start a browser ({error}). Open the link manually."));
    launch(link).map_err(failed).ok()
}

fn launch(link: &str) -> io::Result<NamedTempFile> {
    // All users can read a process's arguments. So these name a file that only this user can read, and not the link.
    let mut file = tempfile::Builder::new().prefix("leasehold-console-").suffix(".html").tempfile()?;
    write!(
        file,
        "<!doctype html><title>Leasehold</title><meta http-equiv=refresh content=\"0;url={link}\">"
    )?;
    // By custom the variable is a list with colons, and `%s` stands for the address.
    let chosen = std::env::var("BROWSER").ok().and_then(|list| shlex::split(list.split(':').next()?));
    let mut words = chosen.into_iter().flatten().filter(|word| word != "%s");
    let mut browser = Command::new(words.next().unwrap_or_else(|| "xdg-open".to_owned()));
    browser.args(words).arg(file.path()).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    // In a group of its own, Ctrl-C does not end the browser.
    let mut started = browser.process_group(0).spawn()?;
    std::thread::spawn(move || {
        if !started.wait().is_ok_and(|status| status.success()) {
            output::tell("The browser exited with an error. Open the link manually.");
        }
    });
    Ok(file)
}
