//! Runs a program for an event.

use std::io::{self, Read};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::{AccessFlags, Pid, access};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{ChildStderr, Command};

use crate::config::ProgramConfig;
use crate::error::{Failure, FailureKind};
use crate::event::{Event, plain_text};
use crate::{kea, launcher, sandbox};

/// `EX_DATAERR` in sysexits.h.
const REJECTED: i32 = 65;
/// `EX_TEMPFAIL`.
const TRY_LATER: i32 = 75;
const STDERR_LEN_MAX: usize = 1024;
/// A process that left the group can keep standard error open indefinitely.
const STDERR_WAIT: Duration = Duration::from_millis(100);

/// Finds the mistakes that would make every run fail.
pub(crate) fn check(program: &ProgramConfig) -> Result<(), String> {
    sandbox::rules(program)?;

    let path = program.path.display();
    if !program.path.is_file() || access(&program.path, AccessFlags::X_OK).is_err() {
        return Err(format!(
            "{path} is not a file that this user can execute; correct the path or run `chmod a+rx` on it"
        ));
    }

    let mut start = Vec::new();
    std::fs::File::open(&program.path)
        .and_then(|file| file.take(256).read_to_end(&mut start))
        .map_err(|error| format!("cannot read {path}: {error}"))?;
    let first_line = start
        .split(|byte| *byte == b'\n')
        .next()
        .unwrap_or_default();
    match first_line {
        [b'#', b'!', .., b'\r'] => Err(format!(
            "{path} has Windows line endings (CRLF); save it with LF"
        )),
        [b'#', b'!', ..] | [0x7f, b'E', b'L', b'F', ..] => Ok(()),
        _ => Err(format!(
            "{path} must start with a line such as #!/bin/sh, in UTF-8 without a byte order mark"
        )),
    }
}

pub(crate) async fn deliver(program: &ProgramConfig, event: &Event) -> Result<(), Failure> {
    let payload = event.payload();
    run(program, None, &variables(&payload), &format!("{payload}\n")).await
}

/// The input of each call has a line for each of its events, and the `LEASEHOLD_` variables describe the first.
pub(crate) async fn deliver_as_kea(
    program: &ProgramConfig,
    events: &[Event],
) -> Result<(), Failure> {
    for call in kea::calls(events) {
        let input: String = call
            .payloads
            .iter()
            .map(|payload| format!("{payload}\n"))
            .collect();
        let own = call.payloads.first().map(variables).unwrap_or_default();
        run(
            program,
            Some(call.point),
            &[own, call.variables].concat(),
            &input,
        )
        .await?;
    }
    Ok(())
}

fn variables(payload: &Value) -> Vec<(String, String)> {
    let fields = [payload, &payload["data"]]
        .into_iter()
        .filter_map(Value::as_object)
        .flatten();
    fields
        .filter(|(_, value)| !value.is_object())
        .map(|(name, value)| {
            (
                format!("LEASEHOLD_{}", name.to_uppercase()),
                plain_text(value),
            )
        })
        .collect()
}

async fn run(
    program: &ProgramConfig,
    argument: Option<&str>,
    variables: &[(String, String)],
    input: &str,
) -> Result<(), Failure> {
    let cannot_start = |error| Failure::unavailable("cannot start the program", error);
    let mut command = Command::from(launcher::command(program, variables).map_err(cannot_start)?);
    let (status, stderr) = supervise(command.args(argument), input)
        .await
        .map_err(cannot_start)?;

    let mut detail = String::from_utf8_lossy(stderr.trim_ascii()).replace(char::is_control, " ");
    if detail.contains("Permission denied") {
        detail.push_str(" (the sandbox denies paths that are not in the hook's `read` or `write`)");
    }
    if status.success() {
        if !detail.is_empty() {
            let program = program.path.display();
            // Log reference: A hook's program wrote `detail` to standard error but exited with status 0, so the event
            // counts as delivered. Check that the program did its work.
            tracing::warn!(event = "hook_error_output", %program, detail, "a hook's program wrote to standard error");
        }
        return Ok(());
    }

    let kind = match status.code() {
        Some(REJECTED) => FailureKind::Rejected,
        Some(TRY_LATER) => FailureKind::Busy(Duration::ZERO),
        Some(launcher::CANNOT_EXECUTE) => FailureKind::Unavailable,
        _ => FailureKind::Failed,
    };
    Err(Failure {
        reason: format!("the program failed ({status})"),
        detail,
        kind,
    })
}

/// Returns the exit status and the end of standard error.
async fn supervise(command: &mut Command, input: &str) -> io::Result<(ExitStatus, Vec<u8>)> {
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    let mut child = command.process_group(0).kill_on_drop(true).spawn()?;
    let group = child
        .id()
        .map(|id| ProcessGroup(Pid::from_raw(id.cast_signed())));
    let (mut stdin, mut stderr) = child
        .stdin
        .take()
        .zip(child.stderr.take())
        .ok_or(io::ErrorKind::BrokenPipe)?;

    let mut tail = Vec::new();
    let pipes = async {
        // The program does not have to read its input.
        let write = async move { stdin.write_all(input.as_bytes()).await.ok() };
        tokio::join!(write, read_tail(&mut stderr, &mut tail));
    };
    let status = tokio::select! {
        status = child.wait() => status?,
        () = pipes => child.wait().await?,
    };

    // Kill whatever the program left running, and then read the rest of its output.
    drop(group);
    let _ = tokio::time::timeout(STDERR_WAIT, read_tail(&mut stderr, &mut tail)).await;
    Ok((status, tail))
}

async fn read_tail(stderr: &mut ChildStderr, tail: &mut Vec<u8>) {
    tail.reserve(4 * STDERR_LEN_MAX);
    while let Ok(1..) = stderr.read_buf(tail).await {
        tail.drain(..tail.len().saturating_sub(STDERR_LEN_MAX));
    }
}

/// Kills the group when dropped, which includes timeouts and the loss of leadership.
struct ProcessGroup(Pid);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        let _ = killpg(self.0, Signal::SIGKILL);
    }
}
