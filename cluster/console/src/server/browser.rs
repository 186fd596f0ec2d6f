//! Opens the console in the operator's browser.

use std::env::var_os;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use leasehold_common::output;
use tempfile::NamedTempFile;

/// Opens the link through a temporary redirect file, which is deleted when the result is dropped.
pub(super) fn open(link: &str, port: u16) -> Option<NamedTempFile> {
    let is_set = |name: &&str| var_os(name).is_some_and(|value| !value.is_empty());
    if !["BROWSER", "DISPLAY", "WAYLAND_DISPLAY"].iter().any(is_set) {
        output::eprint(format_args!(
            "No display found. On your own machine, run `ssh -N -L {port}:127.0.0.1:{port} THIS-MACHINE` \
             and open the link there."
        ));
        return None;
    }

    match launch(link) {
        Ok(file) => Some(file),
        Err(error) => {
            output::eprint(format_args!(
                "Cannot start a browser ({error}). Open the link manually."
            ));
            None
        }
    }
}

fn launch(link: &str) -> io::Result<NamedTempFile> {
    // Process arguments are visible to all users, so pass a private file instead of the secret link.
    let mut file = tempfile::Builder::new()
        .prefix("leasehold-console-")
        .suffix(".html")
        .tempfile()?;
    write!(
        file,
        "<!doctype html><title>Leasehold</title><meta http-equiv=refresh content=\"0;url={link}\">"
    )?;

    // By convention, `BROWSER` is a colon-separated list in which `%s` is the URL.
    let command = std::env::var("BROWSER")
        .ok()
        .and_then(|list| shlex::split(list.split(':').next()?));
    let mut args = command.into_iter().flatten().filter(|word| word != "%s");
    let mut browser = Command::new(args.next().unwrap_or_else(|| "xdg-open".to_owned()));
    browser
        .args(args)
        .arg(file.path())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());

    // A separate process group keeps Ctrl-C from killing the browser.
    let mut child = browser.process_group(0).spawn()?;
    std::thread::spawn(move || {
        if !child.wait().is_ok_and(|status| status.success()) {
            output::eprint("The browser exited with an error. Open the link manually.");
        }
    });

    Ok(file)
}
