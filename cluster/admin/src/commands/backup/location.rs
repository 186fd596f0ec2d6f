//! Turns the argument of `leasehold backup` into a file. It can also be a directory, or `-` for a standard stream.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, IsTerminal, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use leasehold_common::exit::Failure;
use tempfile::TempDir;

pub(super) struct Location {
    pub(super) file: PathBuf,
    /// Holds the file for a stream, because verification reads it more than once.
    spool: Option<TempDir>,
}

impl Location {
    /// In a directory, the file is named after the time.
    pub(super) fn for_writing(argument: &Path) -> Result<Self, Failure> {
        if argument == Path::new("-") {
            return Self::for_stream(&io::stdout());
        }

        let mut file = argument.to_owned();
        if argument.is_dir() || argument.to_string_lossy().ends_with('/') {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(argument)
                .map_err(failed(argument))?;
            // Two scheduled jobs often start in the same second.
            let time = Timestamp::now().strftime("%Y%m%dT%H%M%S%.6fZ");
            file.push(format!("leasehold-{time}.backup"));
        }
        Ok(Self { file, spool: None })
    }

    /// A directory stands for its newest backup.
    pub(super) fn for_reading(argument: &Path) -> Result<Self, Failure> {
        if argument == Path::new("-") {
            let location = Self::for_stream(&io::stdin())?;
            File::create(&location.file)
                .and_then(|mut file| io::copy(&mut io::stdin(), &mut file))
                .map_err(failed(&location.file))?;
            return Ok(location);
        }

        let mut file = argument.to_owned();
        if argument.is_dir() {
            file = newest(argument).map_err(failed(argument))?;
        }
        Ok(Self { file, spool: None })
    }

    fn for_stream(stream: &impl IsTerminal) -> Result<Self, Failure> {
        if stream.is_terminal() {
            return Err(Failure::usage(
                "a backup is binary data; use `-` with a pipe or redirection, or specify a file",
            ));
        }

        let spool = tempfile::Builder::new()
            .permissions(Permissions::from_mode(0o700))
            .tempdir()
            .map_err(|error| {
                Failure::other(format!(
                    "cannot create a temporary file: {error}; set TMPDIR"
                ))
            })?;
        Ok(Self {
            file: spool.path().join("stream"),
            spool: Some(spool),
        })
    }

    pub(super) fn is_stream(&self) -> bool {
        self.spool.is_some()
    }

    pub(super) fn name(&self) -> String {
        if self.is_stream() {
            "-".to_owned()
        } else {
            self.file.display().to_string()
        }
    }

    pub(super) fn copy_to_stdout(self) -> Result<(), Failure> {
        let mut file = File::open(&self.file).map_err(failed(&self.file))?;
        // Leave nothing behind if a slow transfer is interrupted.
        drop(self.spool);

        let mut out = io::stdout().lock();
        io::copy(&mut file, &mut out)
            .and_then(|_| out.flush())
            .map_err(|error| {
                Failure::other(format!(
                    "cannot write the backup to standard output: {error}"
                ))
            })
    }
}

fn newest(dir: &Path) -> io::Result<PathBuf> {
    let mut backups = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        // A store node may delete an old one meanwhile.
        if path.extension() == Some("backup".as_ref())
            && let Ok(metadata) = path.metadata()
        {
            backups.push((metadata.modified()?, path));
        }
    }

    match backups.into_iter().max() {
        Some((_, path)) => Ok(path),
        None => Err(io::Error::other(
            "no file is named *.backup; specify a file",
        )),
    }
}

fn failed(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::other(format!("{}: {error}", path.display()))
}
