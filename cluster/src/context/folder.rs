//! The user's contexts on disk. `contexts/NAME.toml` is a profile or a link to one, and `current-context` has a name.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use leasehold_proto::identity::check_name;

use crate::config::Source;
use crate::exit::{ExitKind, Failure};

/// The variable that chooses a context for one shell.
pub(crate) const VARIABLE: &str = "LEASEHOLD_CONTEXT";

/// The folder that holds them. It need not exist.
#[derive(Debug)]
pub(crate) struct Contexts(PathBuf);

impl Contexts {
    /// `$XDG_CONFIG_HOME/leasehold`, or `~/.config/leasehold`.
    pub(crate) fn of_user() -> Result<Self, Failure> {
        let named = std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
        let folder = named.or_else(|| Some(std::env::home_dir()?.join(".config")));
        let homeless = || {
            Failure::new(
                ExitKind::Other,
                "cannot locate the directory for contexts; set HOME or XDG_CONFIG_HOME",
            )
        };
        Ok(Self(folder.ok_or_else(homeless)?.join("leasehold")))
    }

    /// The context that the variable names, or else `context use`.
    pub(crate) fn chosen() -> Result<Option<String>, Failure> {
        match std::env::var_os(VARIABLE).filter(|name| !name.is_empty()) {
            Some(name) => Ok(Some(name.to_string_lossy().into_owned())),
            None => Self::of_user().map_or(Ok(None), |contexts| contexts.current()),
        }
    }

    /// All names, in order.
    pub(crate) fn names(&self) -> Vec<String> {
        let files = std::fs::read_dir(self.0.join("contexts")).into_iter().flatten().flatten();
        let names =
            files.filter_map(|file| Some(file.file_name().to_str()?.strip_suffix(".toml")?.to_owned()));
        let mut names: Vec<String> = names.filter(|name| self.file(name).is_ok()).collect();
        names.sort();
        names
    }

    /// The profile of a context. A link is followed once, since the paths in a profile count from its own folder.
    pub(crate) fn profile(&self, name: &str) -> Result<PathBuf, Failure> {
        let file = self.file(name)?;
        if file.symlink_metadata().is_err() {
            let others = match self.names().join(", ") {
                names if names.is_empty() => format!("add it with `leasehold context add {name} -c PROFILE`"),
                names => format!("available contexts: {names}"),
            };
            let message = format!("there is no context `{name}` in {}; {others}", self.0.display());
            return Err(Failure::new(ExitKind::Usage, message));
        }
        Ok(file.read_link().map(|target| file.with_file_name("").join(target)).unwrap_or(file))
    }

    /// The context that `context use` chose.
    pub(super) fn current(&self) -> Result<Option<String>, Failure> {
        let file = self.current_file();
        // A service may be barred from the home that its environment names.
        if !file.exists() {
            return Ok(None);
        }
        let source = Source::read(&file).map_err(|errors| Failure::new(ExitKind::Configuration, errors))?;
        Ok(Some(source.text.trim_start_matches('\u{feff}').trim().to_owned()).filter(|name| !name.is_empty()))
    }

    /// Replaces the file in one step, so that a command which starts meanwhile goes to one cluster or the other.
    pub(super) fn set_current(&self, name: Option<&str>) -> Result<(), Failure> {
        let file = self.current_file();
        let write = || -> io::Result<()> {
            std::fs::create_dir_all(&self.0)?;
            let mut draft = tempfile::NamedTempFile::new_in(&self.0)?;
            writeln!(draft, "{}", name.unwrap_or_default())?;
            draft.persist(&file)?;
            Ok(())
        };
        write().map_err(failed("write", &file))
    }

    /// Adds a context, whose file `make` creates. It must fail if the file exists.
    pub(super) fn add(&self, name: &str, make: impl FnOnce(&Path) -> io::Result<()>) -> Result<(), Failure> {
        let file = self.file(name)?;
        std::fs::create_dir_all(self.0.join("contexts")).map_err(failed("write", &file))?;
        make(&file).map_err(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => Failure::new(
                ExitKind::Usage,
                format!("context `{name}` already exists; remove it first or choose another name"),
            ),
            _ => failed("write", &file)(error),
        })
    }

    /// Removes a context, and not the profile to which it links.
    pub(super) fn remove(&self, name: &str) -> Result<(), Failure> {
        self.profile(name)?;
        let file = self.file(name)?;
        std::fs::remove_file(&file).map_err(failed("remove", &file))
    }

    fn file(&self, name: &str) -> Result<PathBuf, Failure> {
        check_name("context name", name).map_err(|error| Failure::new(ExitKind::Usage, error))?;
        Ok(self.0.join("contexts").join(format!("{name}.toml")))
    }

    fn current_file(&self) -> PathBuf {
        self.0.join("current-context")
    }
}

fn failed(verb: &'static str, file: &Path) -> impl Fn(io::Error) -> Failure + use<> {
    let file = file.display().to_string();
    move |error| Failure::new(ExitKind::Other, format!("cannot {verb} {file}: {error}"))
}
